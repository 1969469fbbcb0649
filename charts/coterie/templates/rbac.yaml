{{- /* One rule for each thing that the operator does. Server-side apply needs create and patch. It also needs get, because
       the operator checks that the Cluster owns an object before it applies over it. */}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ include "coterie.roleKind" . }}
metadata:
  name: {{ include "coterie.fullname" . }}
  {{- with .Values.watchNamespace }}
  namespace: {{ . }}
  {{- end }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
rules:
  # Reads and watches the custom resources. patch: the finalizer of a PartitionGroup.
  - apiGroups: [coterie.dev]
    resources: [clusters]
    verbs: [get, list, watch]
  - apiGroups: [coterie.dev]
    resources: [partitiongroups]
    verbs: [list, watch, patch]
  - apiGroups: [coterie.dev]
    resources: [recoveries, scheduledbackups]
    verbs: [list, watch]
  # create and delete: the Backups of a ScheduledBackup.
  - apiGroups: [coterie.dev]
    resources: [backups]
    verbs: [list, watch, create, delete]
  # Takes and restores backups.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, create, delete]
  # Writes their status.
  - apiGroups: [coterie.dev]
    resources: [clusters/status, partitiongroups/status, recoveries/status, backups/status, scheduledbackups/status]
    verbs: [patch]
  # Sets a Cluster as the owner of its objects, where Kubernetes checks that (OwnerReferencesPermissionEnforcement).
  - apiGroups: [coterie.dev]
    resources: [clusters/finalizers]
    verbs: [update]
  # The pods of a Cluster, and a PartitionGroup's dedicated pods. delete: with the PartitionGroup, or to recreate it after a resize.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # The members' headless Service, and Services that route to the leaders of groups. list and watch: to repair them at once.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, delete]
  # Publishes the leaders of the groups in spec.leaders.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, create, patch, delete]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, delete]
  # The members' ServiceAccount, which has no permissions. get: to check its owner.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get, create, patch]
  # The sidecars' configuration and trust bundle. delete: the configuration of a deleted PartitionGroup's dedicated pods.
  # list: to write a new operator CA into those of a paused Cluster.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch, delete]
  # A Cluster's certificate authority, with its key. The Secret's name depends on the Cluster's, so the rule covers every Secret of
  # the watched namespaces. There is no list or watch: the operator reads only the Secrets of Clusters.
  # Anyone who may read Secrets in a Cluster's namespace can become a member of it. create: also the certificate of a Job.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create]
  # Limits evictions of a Cluster's pods. list: to find users' budgets that select them too. delete: only the operator's own.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Restricts the peer port, if spec.security asks for a NetworkPolicy.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch, delete]
  # list: the pods' addresses and state. get: to identify a pod that requests a certificate. patch: labels for leaders and evictions,
  # and a new operator CA for client pods.
  # delete: a member that a Recovery discards, or a pod whose unbound claim is recreated.
  # watch: the pods with a client sidecar. create: only dry runs, which show whether the platform assigns user IDs.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  # Names the fix when a client sidecar does not fit its namespace's limits.
  - apiGroups: [""]
    resources: [limitranges]
    verbs: [list]
  # Replaces pods of an earlier spec one by one, within the PodDisruptionBudget.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # list: whether claims are bound. patch: to resize them. delete: those of dedicated pods that are not retained, those of members
  # that a Recovery discards, and unbound ones whose size was lowered.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, patch, delete]
  # Publishes events. list: to find out why a StatefulSet lacks pods.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, list]
{{- if not .Values.watchNamespace }}
  # get: a pod's zone if the pod has no zone label (before Kubernetes 1.35), and whether its node is down.
  # list: whether voters that share a node or zone could run elsewhere.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  # Checks for a default class when claims stay unbound.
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
# What the replicas share: the Lease of the active one, and the operator's certificate authority.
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
# The permissions that are cluster-wide even with watchNamespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "coterie.fullname" . }}-own.{{ .Release.Namespace }}
  labels: {{- include "coterie.labels" . | nindent 4 }}
rules:
  # Authenticates the token of a sidecar that requests a certificate.
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  {{- if .Values.injection.enabled }}
  # Writes the webhook's CA bundle. list and watch: to restore it at once.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [{{ include "coterie.fullname" . }}.{{ .Release.Namespace }}]
    verbs: [get, list, watch, update]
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
  - apiGroups: [coterie.dev]
    resources: [backups, backups/status, scheduledbackups, scheduledbackups/status]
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
    resources: [clusters, clusters/scale, partitiongroups, recoveries, backups, scheduledbackups]
    verbs: [create, update, patch, delete]
{{- end }}
