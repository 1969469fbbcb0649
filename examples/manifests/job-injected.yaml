# A Job that uses the groups of the Cluster `orders` (cluster.yaml). It needs only the label. Its pods get a client
# sidecar that starts before their containers and stops after them, so the Job finishes.
#
#   kubectl apply -f examples/manifests/job-injected.yaml      (in the Cluster's namespace)
#   kubectl wait --for=condition=Complete --timeout=120s job/report
#   kubectl logs job/report --container report
apiVersion: batch/v1
kind: Job
metadata:
  name: report
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        coterie.dev/inject: orders
    spec:
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: report
          image: localhost/coterie:0.2.0
          imagePullPolicy: IfNotPresent
          # Prints the members and the leader of the group `workers`. Any program finds the sidecar at $COTERIE_ENDPOINT or $COTERIE_SOCKET.
          command: [/coterie, group, workers]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
