# A separate Deployment that joins the groups of the Cluster `orders` (cluster.yaml) through a client
# sidecar. The operator's webhook injects it because of the label below, so the chart's injection.enabled must be true.
# A client stores no data and never votes, so its pods can be scaled and replaced freely.
#
#   kubectl apply -f examples/manifests/deployment-client-sidecar.yaml      (in the Cluster's namespace)
#   kubectl rollout status deployment/orders-client
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders-client
spec:
  replicas: 2
  selector:
    matchLabels:
      app: orders-client
  template:
    metadata:
      labels:
        app: orders-client
        # From another namespace, write orders.NAMESPACE and list your namespace in the Cluster's spec.clients.namespaces.
        coterie.dev/inject: orders
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: app
          image: localhost/coterie:0.2.0
          imagePullPolicy: IfNotPresent
          command: [/worker]
          env:
            - name: GROUP
              value: workers
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
            limits:
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
