{{- if .Values.injection.enabled }}
# A ResourceQuota demands the amounts that it counts of every container, and Kubernetes does not say where those of an injected one
# are set. This policy refuses the same pods just before, with the fix. The webhook cannot: a later one may add the amount.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "coterie.fullname" . }}.{{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: ResourceQuota}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
    objectSelector:
      matchExpressions:
        - {key: coterie.dev/inject, operator: Exists}
    {{- with .Values.watchNamespace }}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ . }}
    {{- end }}
  variables:
    - name: sidecars
      expression: dyn(object.spec).?initContainers.orValue([]).filter(it, it.name == 'coterie')
    # Resources of the whole pod satisfy a quota. Of the scopes, only those that the pod certainly has are followed.
    - name: applies
      expression: >-
        !has(object.spec.resources) && !has(params.spec.scopeSelector) && params.spec.?scopes.orValue([]).all(scope,
          scope == (has(object.spec.activeDeadlineSeconds) ? 'Terminating' : 'NotTerminating') ||
          scope == 'NotBestEffort' && variables.sidecars.all(it, has(it.resources.requests)))
    - name: missing
      expression: >-
        ['limits.cpu', 'limits.memory', 'requests.cpu', 'requests.memory'].filter(amount,
          dyn(params.spec).?hard.orValue({}).exists(key, amount == key || amount == 'requests.' + key) &&
          variables.sidecars.exists(it, !it.resources[?amount.split('.')[0]][?amount.split('.')[1]].hasValue()))
  validations:
    - expression: "!variables.applies || variables.missing.size() == 0"
      reason: Forbidden
      messageExpression: >-
        'the sidecar has no ' + variables.missing[0] + ', which the ResourceQuota `' + params.metadata.name +
        '` demands: set the Cluster\'s spec.clients.resources.' + variables.missing[0]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "coterie.fullname" . }}.{{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
spec:
  policyName: {{ include "coterie.fullname" . }}.{{ .Release.Namespace }}
  validationActions: [Deny]
  # Every quota of the pod's namespace.
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
{{- end }}
