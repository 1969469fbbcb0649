apiVersion: v1
kind: ConfigMap
metadata:
  name: postgres
data:
  patroni.yaml: |
    scope: shop
    coterie: {}   # the sidecar of this pod
    restapi:
      listen: 0.0.0.0:8008
    bootstrap:
      dcs:
        synchronous_mode: true
        synchronous_mode_strict: true
        postgresql:
          use_pg_rewind: true
          parameters:
            wal_retrieve_retry_interval: 1s   # commits wait for a standby, which by default reconnects every 5 s
    postgresql:
      listen: 0.0.0.0:5432
      data_dir: /data/postgres
      pgpass: /tmp/pgpass
      authentication:
        superuser: {username: postgres}
        replication: {username: replicator}
      pg_hba:
        - host all all all scram-sha-256
        - host replication replicator all scram-sha-256
---
apiVersion: v1
kind: Service
metadata:
  name: postgres
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: postgres}
  ports: [{name: postgres, port: 5432}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: postgres
spec:
  maxUnavailable: 1   # a commit needs two pods
  selector:
    matchLabels: {app: postgres}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
spec:
  serviceName: postgres
  replicas: 3
  podManagementPolicy: Parallel   # after an outage, the first pod may have to wait for another to lead
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels:
        app: postgres
        coterie.dev/inject: demo   # adds a client sidecar of the Cluster `demo`
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch   # PostgreSQL refuses a data directory that its group may write
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: postgres}}
      containers:
        - name: patroni
          image: localhost/coterie-patroni:15
          args: [/etc/patroni/patroni.yaml]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          envFrom: [{secretRef: {name: postgres}}]
          env:
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(POD_IP):8008"}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(POD_IP):5432"}
            - {name: PATRONI_RESTAPI_USERNAME, value: patroni}
            - {name: PATRONICTL_CONFIG_FILE, value: /etc/patroni/patroni.yaml}
          readinessProbe:
            httpGet: {path: /readiness, port: 8008}
          volumeMounts:
            - {name: config, mountPath: /etc/patroni}
            - {name: data, mountPath: /data}
      volumes:
        - {name: config, configMap: {name: postgres}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
