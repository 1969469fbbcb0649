{{- $values := (.Values.monitoring).prometheusRule | default dict }}
{{- if $values.enabled }}
{{- if not (.Values.monitoring.podMonitor).enabled }}
{{- fail "monitoring.prometheusRule.enabled: the rules read the jobs of the chart's PodMonitors; set monitoring.podMonitor.enabled too" }}
{{- end }}
{{- /* The Prometheus Operator names a job NAMESPACE/PODMONITOR. So each release alerts on its own pods only. */}}
{{- $job := printf "%s/%s" .Release.Namespace (include "coterie.fullname" .) }}
{{- $file := .Files.Get "monitoring/rules.yaml" }}
{{- $file = replace `job="coterie-sidecars"` (printf `job="%s-sidecars"` $job) $file }}
{{- $file = replace `job="coterie-operator"` (printf `job="%s"` $job) $file }}
{{- $file = replace "namespace: coterie-system" (printf "namespace: %q" .Release.Namespace) $file }}
{{- $group := first (fromYaml $file).groups }}
{{- $runbooks := $values.runbookUrl | default "docs/alerts" }}
{{- $changes := $values.alerts | default dict }}
{{- $rules := list }}
{{- $names := list }}
{{- range $rule := $group.rules }}
  {{- $change := get $changes ($rule.alert | default "") | default dict }}
  {{- with $rule.alert }}
    {{- $names = append $names . }}
    {{- $_ := set $rule.annotations "runbook_url" (printf "%s/%s.md" (trimSuffix "/" $runbooks) .) }}
    {{- $_ := mergeOverwrite $rule (pick $change "for" "labels") }}
  {{- end }}
  {{- if dig "enabled" true $change }}
    {{- $rules = append $rules $rule }}
  {{- end }}
{{- end }}
{{- range $name, $_ := $changes }}
  {{- if not (has $name $names) }}
    {{- fail (printf "monitoring.prometheusRule.alerts: there is no alert %s; choose from %s" $name (join ", " $names)) }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "coterie.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (dict) ($values.labels | default dict) (include "coterie.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  groups: {{- list (set $group "rules" $rules) | toYaml | nindent 4 }}
{{- end }}
