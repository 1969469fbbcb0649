# One sidecar without the application, in which to try a backup of cluster.yaml:
#
#   kubectl coterie restore BACKUP --trial -f examples/manifests/cluster-trial.yaml
apiVersion: coterie.dev/v1alpha1
kind: Cluster
metadata:
  name: trial
spec:
  replicas: 1
  managementVoters: 1
  # The same as in the Cluster that was backed up.
  profiles: []
