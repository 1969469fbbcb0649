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
    # A service mesh's webhook may rewrite the sidecar's probes afterwards.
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
  # Gives a copy of a pod with a sidecar, as from `kubectl debug --copy-to`, the sidecar's labels and annotations again.
  - name: copy.coterie.dev
    admissionReviewVersions: [v1]
    sideEffects: None
    # No label narrows this webhook to Coterie's pods, so a failure must stop nothing.
    failurePolicy: Ignore
    timeoutSeconds: 5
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
        - {key: coterie.dev/inject, operator: DoesNotExist}
        - {key: coterie.dev/cluster, operator: DoesNotExist}
    matchConditions:
      - name: has-a-sidecar
        expression: >-
          has(object.spec.volumes) && object.spec.volumes.exists(it, it.name == 'coterie-configuration') &&
          (object.spec.containers.exists(it, it.name == 'coterie') ||
          has(object.spec.initContainers) && object.spec.initContainers.exists(it, it.name == 'coterie'))
    {{- with .Values.watchNamespace }}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ . }}
    {{- end }}
{{- end }}
