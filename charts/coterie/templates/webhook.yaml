{{- if .Values.injection.enabled }}
# The operator fills in the CA bundles.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ include "coterie.fullname" . }}.{{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
webhooks:
  # Injects a client sidecar into pods with the label `coterie.dev/inject`, and sees no other pods.
  - name: inject.coterie.dev
    admissionReviewVersions: [v1]
    sideEffects: None
    # A pod would not work without its sidecar, so it is rejected and its controller retries.
    failurePolicy: Fail
    reinvocationPolicy: IfNeeded
    timeoutSeconds: 10
    clientConfig:
      service:
        name: {{ include "coterie.fullname" . }}
        namespace: {{ .Release.Namespace }}
        path: /inject
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
        scope: Namespaced
    objectSelector:
      matchExpressions:
        - {key: coterie.dev/inject, operator: Exists}
    {{- with .Values.watchNamespace }}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ . }}
    {{- end }}
  # Lets a drain evict a member whose application is not ready, if its peers are up. It admits the evictions of all other pods.
  - name: evict.coterie.dev
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    # Without an answer the PodDisruptionBudget decides, so no drain depends on the operator.
    failurePolicy: Ignore
    timeoutSeconds: 5
    clientConfig:
      service:
        name: {{ include "coterie.fullname" . }}
        namespace: {{ .Release.Namespace }}
        path: /evict
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods/eviction]
        scope: Namespaced
    # An eviction does not carry its pod's labels.
    matchConditions:
      - name: has-an-ordinal
        expression: request.name.matches('-[0-9]{1,3}$')
    {{- with .Values.watchNamespace }}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ . }}
    {{- end }}
{{- end }}
