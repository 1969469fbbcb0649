# Three replicas that divide the Greetings of their namespace. Apply it after crd.yaml and examples/manifests/quickstart-cluster.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: greeter
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: greeter
rules:
  - {apiGroups: [example.com], resources: [greetings], verbs: [get, list, watch]}
  - {apiGroups: [example.com], resources: [greetings/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: greeter
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: greeter}
subjects:
  - {kind: ServiceAccount, name: greeter}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: greeter
spec:
  replicas: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0}   # a new pod starts first, and inherits the shards of an old one
  selector:
    matchLabels: {app: greeter}
  template:
    metadata:
      labels:
        app: greeter
        coterie.dev/inject: demo         # adds a client sidecar of the Cluster `demo`
    spec:
      serviceAccountName: greeter
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: localhost/coterie-controller:dev
          args: ["-namespace=$(POD_NAMESPACE)", "-log-level=debug"]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          readinessProbe:
            httpGet: {path: /readyz, port: 8081}
            periodSeconds: 2
          resources:
            requests: {cpu: 100m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
