# docs/reference/chart.md describes every value.

# The operator's image.
image:
  repository: localhost/coterie
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent

# One operator pod is active. Another takes over within moments of a graceful stop, and 15 s after a crash.
replicas: 2

imagePullSecrets: []

sidecar:
  # The sidecar's image for Clusters that name none. Defaults to the operator's image, which has both binaries.
  image:
    repository: ""
    tag: ""
  # How many Clusters are upgraded to that image at a time. The next ones start when these are Ready.
  maxConcurrentUpgrades: 1

# The only namespace to watch. Defaults to all. If set, the operator has permissions only there (besides reviewing tokens),
# serves no clients of other namespaces, and cannot tell whether a default storage class exists or a node is down.
watchNamespace: ""

injection:
  # Whether pods with the label `coterie.dev/inject: CLUSTER` get a client sidecar. This needs a cluster-wide
  # MutatingWebhookConfiguration and ValidatingAdmissionPolicy, and an API server that can reach port 9443 of the operator's pods.
  # Further webhooks let a drain evict members whose application is not ready, and repair copies of client pods.
  enabled: true

crds:
  # Whether the release includes the custom resource definitions. They are upgraded with it, and kept when it is uninstalled.
  install: true

# The log level (error, warn, info, debug, trace), or a filter such as `info,coterie_operator=debug`.
log: info

serviceAccount:
  # Defaults to the release's full name.
  name: ""
  annotations: {}

rbac:
  # Whether the built-in roles view, edit and admin get access to Coterie's resources.
  aggregate: true

# See docs/operations/monitoring.md. PodMonitors and rules need the Prometheus Operator.
monitoring:
  podMonitor:
    enabled: false
    # The labels by which your Prometheus selects PodMonitors.
    labels: {}
    interval: 10s
  prometheusRule:
    enabled: false
    # The labels by which your Prometheus selects rules.
    labels: {}
    # Defaults to docs/alerts, their path in a checkout.
    runbookUrl: ""
    # For example: {CoterieClusterDegraded: {for: 15m, labels: {severity: info}}, CoterieDataLost: {enabled: false}}
    alerts: {}
  dashboard:
    enabled: false
    # Defaults to the release's namespace.
    namespace: ""
    labels:
      grafana_dashboard: "1"
    annotations: {}

resources:
  requests:
    cpu: 20m
    memory: 64Mi
  limits:
    memory: 256Mi

podAnnotations: {}
podLabels: {}
podSecurityContext: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
