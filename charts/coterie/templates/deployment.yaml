apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "coterie.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
spec:
  # The replica that holds the Lease is active, and the others stand by. Clusters keep running while no replica runs.
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "coterie.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "coterie.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "coterie.serviceAccount" . }}
      # The operator calls the API server.
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # The image names its user, and a platform may assign another.
      {{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
      securityContext: {{- toYaml (merge (dict) (.Values.podSecurityContext | default dict) $restricted) | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "coterie.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/coterie-operator]
          args: [run]
          env:
            - name: COTERIE_SIDECAR_IMAGE
              value: {{ include "coterie.sidecarImage" . | quote }}
            {{- if include "coterie.tag" .Values.sidecar.image.tag }}
            - name: COTERIE_SIDECAR_PINNED
              value: "true"
            {{- end }}
            {{- with .Values.sidecar.maxConcurrentUpgrades }}
            - name: COTERIE_MAX_CONCURRENT_UPGRADES
              value: {{ . | quote }}
            {{- end }}
            - name: COTERIE_LEASE
              value: {{ include "coterie.fullname" . }}
            - name: COTERIE_SERVICE
              value: {{ include "coterie.fullname" . }}
            {{- if .Values.injection.enabled }}
            - name: COTERIE_WEBHOOK
              value: {{ include "coterie.fullname" . }}.{{ .Release.Namespace }}
            {{- end }}
            - name: COTERIE_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: COTERIE_POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: COTERIE_LOG
              value: {{ include "coterie.log" . | quote }}
            {{- with .Values.watchNamespace }}
            - name: COTERIE_NAMESPACE
              value: {{ . | quote }}
            {{- end }}
          ports:
            - name: health
              containerPort: 8080
            - name: https
              containerPort: 9443
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 2
          lifecycle:
            # The API server may still call the webhook briefly after the pod has left the Service.
            preStop:
              sleep: {seconds: 3}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
          terminationMessagePolicy: FallbackToLogsOnError
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "coterie.selector" . | nindent 14 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "coterie.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # An unhealthy replica must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "coterie.selector" . | nindent 6 }}
{{- end }}
