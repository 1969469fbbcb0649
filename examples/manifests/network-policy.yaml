# The egress that pods with a sidecar need in a namespace that denies traffic by default. The Cluster's
# spec.security.strictNetworkPolicy allows the ingress to the members.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coterie-sidecars
spec:
  podSelector:
    matchExpressions:
      - {key: coterie.dev/cluster, operator: Exists}
  policyTypes: [Egress]
  egress:
    - ports: # DNS
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to: # members
        - podSelector:
            matchExpressions:
              - {key: coterie.dev/cluster, operator: Exists}
        - namespaceSelector: # for a tenant's pods: the namespace of the shared Cluster
            matchLabels: {kubernetes.io/metadata.name: platform}
          podSelector:
            matchExpressions:
              - {key: coterie.dev/cluster, operator: Exists}
      ports:
        - {port: 7301}
    - to: # the operator, which issues certificates
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: coterie-system}
          podSelector:
            matchLabels: {app.kubernetes.io/name: coterie, app.kubernetes.io/component: operator}
      ports:
        - {port: 9443}
