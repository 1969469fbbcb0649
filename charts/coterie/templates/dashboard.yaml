{{- $values := (.Values.monitoring).dashboard | default dict }}
{{- if $values.enabled }}
{{- $labels := $values.labels | default (dict "grafana_dashboard" "1") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "coterie.fullname" . }}-dashboard
  namespace: {{ $values.namespace | default .Release.Namespace | quote }}
  labels: {{- merge (dict) $labels (include "coterie.labels" . | fromYaml) | toYaml | nindent 4 }}
  {{- with $values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  coterie.json: | {{- .Files.Get "monitoring/dashboard.json" | trim | nindent 4 }}
{{- end }}
