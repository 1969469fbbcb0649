# The operator's container.
image:
  repository: ghcr.io/coterie-dev/coterie
  # Without it the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent

# Operators: one acts, and when it ends another one does, after a moment if it could say so and after 15 s if not.
replicas: 2

imagePullSecrets: []

# The sidecars' image where a Cluster names none. Without a repository the operator's image, which has both programs.
sidecar:
  image:
    repository: ""
    tag: ""

# The only namespace to look at. Without it all of them. With it the operator has rights in that namespace only (beside reviewing
# tokens), serves no clients of others, and cannot tell whether there is a default storage class or a node is down.
watchNamespace: ""

injection:
  # Whether pods with the label `coterie.dev/inject: CLUSTER` are given a client sidecar. That takes a MutatingWebhookConfiguration, which is
  # cluster-wide, and an API server that reaches port 9443 of the operator's pods.
  enabled: true

crds:
  # Whether the definitions are part of the release. They are upgraded with it, and kept when it is uninstalled.
  install: true

# What is logged: a level (error, warn, info, debug, trace) or a filter such as `info,coterie_operator=debug`.
log: info

serviceAccount:
  # Without it the release's full name.
  name: ""
  annotations: {}

rbac:
  # Whether ClusterRoles that let people view and edit Clusters are added to the built-in roles view, edit and admin.
  aggregate: true

resources:
  requests:
    cpu: 20m
    memory: 64Mi
  limits:
    memory: 256Mi

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
