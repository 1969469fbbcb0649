# Three replicas, of which one runs the job. Apply it after examples/manifests/quickstart-cluster.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: billing
spec:
  replicas: 3
  selector:
    matchLabels: {app: billing}
  template:
    metadata:
      labels:
        app: billing
        coterie.dev/inject: demo
    spec:
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: localhost/coterie-spring:dev
          env:
            # For the whole service, replace this with SPRING_DATASOURCE_URL, _USERNAME and _PASSWORD, and probe :8080/healthz.
            - {name: SPRING_PROFILES_ACTIVE, value: no-database}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
