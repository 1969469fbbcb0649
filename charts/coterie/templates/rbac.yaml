{{- /* One rule for each thing that the operator does, and nothing else. Server-side apply needs create and patch; get, since
       nothing is applied over an object that is not the Cluster's. */}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ include "coterie.roleKind" . }}
metadata:
  name: {{ include "coterie.fullname" . }}
  {{- with .Values.watchNamespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
rules:
  # Reads and watches what users ask for. patch: the finalizer of a PartitionGroup.
  - apiGroups: [coterie.dev]
    resources: [clusters]
    verbs: [get, list, watch]
  - apiGroups: [coterie.dev]
    resources: [partitiongroups]
    verbs: [list, watch, patch]
  - apiGroups: [coterie.dev]
    resources: [recoveries]
    verbs: [list, watch]
  # Reports what it sees.
  - apiGroups: [coterie.dev]
    resources: [clusters/status, partitiongroups/status, recoveries/status]
    verbs: [patch]
  # Names a Cluster as the owner of what it makes, where Kubernetes checks that (OwnerReferencesPermissionEnforcement).
  - apiGroups: [coterie.dev]
    resources: [clusters/finalizers]
    verbs: [update]
  # The pods of a Cluster, and those of a PartitionGroup with some of its own. delete: without its pods, to make it again when volumes become larger.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The names of the members, and Services that route to the leaders of groups. list and watch: to repair them at once.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, delete]
  # Who leads the groups that spec.leaders names.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, create, patch, delete]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, delete]
  # The members' file, and the identity of their pods, which has no rights. get: whose they are; what is in them is not read.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get, create, patch]
  # delete: with a PartitionGroup that has pods of its own, and a file for them. list: those of a paused Cluster, whose sidecars have to
  # know another operator.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch, delete]
  # The authority of a Cluster, with its key. Its name comes from the Cluster's, so the rule cannot name it: it allows every Secret of
  # the watched namespaces. No list and no watch; the operator asks only for those of Clusters.
  # Whoever may read Secrets in a Cluster's namespace can become a member of it.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create]
  # How many pods of a Cluster may go at once. list: whether a user's budget selects them too. delete: only the operator's own.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Who may reach the members, where spec.security.networkPolicy asks for it.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch, delete]
  # Which pods are there, their addresses and their state. get: whose the pod is that asks for a certificate. patch: the
  # label of a leader's pod. delete: that of a member that a Recovery gives up.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, patch, delete]
  # Replaces pods of an earlier spec one by one, within the PodDisruptionBudget.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Whether volumes are bound. patch: makes them larger. delete: those of a PartitionGroup with pods of its own that does not retain them,
  # and unbound ones whose size was taken back.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, patch, delete]
  # Tells what happened. list: why a StatefulSet does not get its pods.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, list]
{{- if not .Values.watchNamespace }}
  # In which zone a pod is, where Kubernetes has not said so on the pod itself (before 1.35), and whether its node is down.
  # list: whether voters that share a node or zone could run elsewhere.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  # Whether there is a default class, to say so when volumes are waited for.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ include "coterie.roleKind" . }}Binding
metadata:
  name: {{ include "coterie.fullname" . }}
  {{- with .Values.watchNamespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ include "coterie.roleKind" . }}
  name: {{ include "coterie.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "coterie.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# What the operators share: which of them acts, and the authority by which others know them.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "coterie.fullname" . }}-own
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "coterie.fullname" . }}]
    verbs: [get, update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "coterie.fullname" . }}-identity]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "coterie.fullname" . }}-own
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "coterie.fullname" . }}-own
subjects:
  - kind: ServiceAccount
    name: {{ include "coterie.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# What is cluster-wide whichever namespaces are watched.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "coterie.fullname" . }}-own.{{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
rules:
  # Whose the token is that a sidecar shows.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  {{- if .Values.injection.enabled }}
  # Has the API server trust the webhook.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [{{ include "coterie.fullname" . }}.{{ .Release.Namespace }}]
    verbs: [get, update]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "coterie.fullname" . }}-own.{{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "coterie.fullname" . }}-own.{{ .Release.Namespace }}
subjects:
  - kind: ServiceAccount
    name: {{ include "coterie.serviceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- if .Values.rbac.aggregate }}
---
# For people: added to the built-in role view.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "coterie.fullname" . }}-view
  labels:
    {{- include "coterie.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [coterie.dev]
    resources: [clusters, clusters/scale, clusters/status, partitiongroups, partitiongroups/status, recoveries, recoveries/status]
    verbs: [get, list, watch]
---
# For people: added to the built-in roles edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "coterie.fullname" . }}-edit
  labels:
    {{- include "coterie.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [coterie.dev]
    resources: [clusters, clusters/scale, partitiongroups, recoveries]
    verbs: [create, update, patch, delete]
{{- end }}
