# Three pods of an application, each with a sidecar, and a partition group for their shared state.
#
#   kubectl apply -f examples/manifests/cluster.yaml
#   kubectl wait --for=condition=Ready --timeout=180s clusters.coterie.dev/orders partitiongroups.coterie.dev/data
#   kubectl get coterie
#   kubectl exec orders-0 -c coterie -- /coterie group workers
#
# The pods join the group `workers` through their sidecar on localhost, and one of them becomes the leader. If you delete its pod,
# the next one takes over with a higher term.
apiVersion: coterie.dev/v1alpha1
kind: Cluster
metadata:
  name: orders
spec:
  replicas: 3
  # The first three pods vote and store data. The Cluster survives the loss of one.
  managementVoters: 3
  # Start with only the management group. The PartitionGroup below adds the rest.
  profiles: []
  storage:
    size: 1Gi
    # Deleting the Cluster keeps the volumes, and a new Cluster with this name adopts them.
    retention: Retain
  # The application's own pod template, as in a Deployment. The sidecar, its volumes and its socket are added to it.
  template:
    metadata:
      labels:
        app: orders
    spec:
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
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
            - name: HTTP_PORT
              value: "8080"
          ports:
            - name: http
              containerPort: 8080
          readinessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 1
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
---
apiVersion: coterie.dev/v1alpha1
kind: PartitionGroup
metadata:
  name: data
spec:
  clusterRef:
    name: orders
  type: Raft
  replicas: 3
  # Deleting this object is blocked while the group holds a primitive.
  deletionPolicy: Retain
