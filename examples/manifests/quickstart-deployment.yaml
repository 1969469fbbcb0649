# A plain Deployment whose pods elect a leader. Apply it after quickstart-cluster.yaml. `make kind` builds its image.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: workers
spec:
  replicas: 3
  selector:
    matchLabels: {app: workers}
  template:
    metadata:
      labels:
        app: workers
        coterie.dev/inject: demo   # adds a sidecar of the Cluster `demo`
    spec:
      containers:
        - name: app
          image: localhost/coterie:dev
          command: [/worker]
