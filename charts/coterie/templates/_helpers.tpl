{{- define "coterie.name" -}}
{{- default "coterie-operator" .Values.nameOverride | trunc 53 | trimSuffix "-" -}}
{{- end -}}

{{- define "coterie.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 53 | trimSuffix "-" -}}
{{- else if contains .Release.Name (include "coterie.name" .) -}}
{{- include "coterie.name" . -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "coterie.name" .) | trunc 53 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "coterie.selector" -}}
app.kubernetes.io/name: coterie
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{/* A version as the value of a label. Flux appends `+DIGEST` to the version of a chart. */}}
{{- define "coterie.labelValue" -}}
{{- replace "+" "_" . | trunc 63 | trimAll "-_." | quote -}}
{{- end -}}

{{- define "coterie.labels" -}}
{{ include "coterie.selector" . }}
app.kubernetes.io/part-of: coterie
app.kubernetes.io/version: {{ include "coterie.labelValue" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "coterie.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end -}}

{{- define "coterie.serviceAccount" -}}
{{- default (include "coterie.fullname" .) .Values.serviceAccount.name -}}
{{- end -}}

{{/* An image tag as text. `--set` reads digits as an exact integer. A number from YAML has lost its spelling: 0123456 is 42798. */}}
{{- define "coterie.tag" -}}
{{- if kindIs "float64" . -}}
{{- fail "image.tag or sidecar.image.tag is a number, which may have lost digits: quote it in the values file, or give it with --set-string" -}}
{{- else if not (kindIs "invalid" .) -}}
{{- . -}}
{{- end -}}
{{- end -}}

{{- define "coterie.operatorTag" -}}
{{- include "coterie.tag" .Values.image.tag | default .Chart.AppVersion -}}
{{- end -}}

{{- define "coterie.image" -}}
{{- printf "%s:%s" .Values.image.repository (include "coterie.operatorTag" .) -}}
{{- end -}}

{{- define "coterie.sidecarImage" -}}
{{- $tag := include "coterie.tag" .Values.sidecar.image.tag | default (include "coterie.operatorTag" .) -}}
{{- printf "%s:%s" (default .Values.image.repository .Values.sidecar.image.repository) $tag -}}
{{- end -}}

{{/* Cluster-wide, or in the one namespace that is watched. */}}
{{- define "coterie.roleKind" -}}
{{- if .Values.watchNamespace }}Role{{ else }}ClusterRole{{ end -}}
{{- end -}}

{{/* The operator's log filter. The operator exits on one that has no known level, so the chart refuses it first. */}}
{{- define "coterie.log" -}}
{{- $level := "(off|error|warn|info|debug|trace|[0-5])" -}}
{{- $hasLevel := regexMatch (printf "(?i)(^|,) *%s *(,|$)" $level) .Values.log -}}
{{- range splitList "," .Values.log -}}
{{- $target := ternary "[a-z0-9_:]*" "((coterie|openraft)[a-z0-9_:]*)?" $hasLevel -}}
{{- if not (regexMatch (printf "(?i)^([^ ]+=%s|%s)$" $level $target) (trim .)) -}}
{{- fail (printf "log: `%s` is not a log level; use error, warn, info, debug, trace or off, or a list such as `info,kube=debug`" (trim .)) -}}
{{- end -}}
{{- end -}}
{{- .Values.log -}}
{{- end -}}
