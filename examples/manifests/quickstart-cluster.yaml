# Three sidecars that store the shared state of other workloads, such as quickstart-deployment.yaml.
apiVersion: coterie.dev/v1alpha1
kind: Cluster
metadata:
  name: demo
spec:
  replicas: 3
