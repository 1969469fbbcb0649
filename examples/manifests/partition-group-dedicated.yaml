# A place with pods of its own, for what is written so often that it would hold up the application. Needs the Cluster of cluster.yaml.
#
#   kubectl apply -f examples/manifests/partition-group-dedicated.yaml
#   kubectl wait --for=condition=Ready --timeout=180s partitiongroups.coterie.dev/fast
#   kubectl get pods --selector coterie.dev/partition-group=fast
#
# Applications address it as `fast` through the sidecars that they have. Nothing else is placed on its pods, and deleting it
# deletes them. Requests that name no partition group keep going to `data`.
apiVersion: coterie.dev/v1alpha1
kind: PartitionGroup
metadata:
  name: fast
spec:
  clusterRef:
    name: orders
  # In memory: what was acknowledged survives while one of the two replicas does.
  type: PrimaryBackup
  partitions: 3
  replicas: 2
  dedicated:
    members: 3
    storage:
      size: 256Mi
      # Who its pods are is all that is on them, so the volumes go with it.
      retention: Delete
