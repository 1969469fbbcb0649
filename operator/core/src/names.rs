//! Names, labels and ports. What is derived from a Cluster's name is derived here only.

use std::collections::BTreeMap;

/// The port of the application's API, on loopback.
pub const API_PORT: u16 = 7300;
/// The port of peers and of the admin service.
pub const PEER_PORT: u16 = 7301;
/// The port of probes and metrics.
pub const HEALTH_PORT: u16 = 7302;

/// The folder of the application API's socket, in every container of a pod.
pub const RUN_DIRECTORY: &str = "/run/coterie";
/// The application API's socket.
pub const SOCKET: &str = "/run/coterie/coterie.sock";
/// The `coterie` program, for the application's containers.
pub const CLI: &str = "/run/coterie/bin/coterie";
/// The folder of a member's data.
pub const DATA_DIRECTORY: &str = "/var/lib/coterie";
/// The folder of the sidecar's file.
pub const CONFIGURATION_DIRECTORY: &str = "/etc/coterie/config";
/// The sidecar's file.
pub const CONFIGURATION_FILE: &str = "cluster.yaml";
/// Beside it: the authority by which sidecars know the operator.
pub const OPERATOR_AUTHORITY_FILE: &str = "operator.crt";
/// The folder of the token by which the operator knows the pod.
pub const TOKEN_DIRECTORY: &str = "/var/run/secrets/coterie.dev";
/// Whom that token is for.
pub const AUDIENCE: &str = "coterie";

/// The sidecar's container.
pub const CONTAINER: &str = "coterie";
/// The user and group of the sidecar: `nonroot` of the images.
pub const USER: i64 = 65532;

/// The label that says which Cluster a pod belongs to.
pub const CLUSTER_LABEL: &str = "coterie.dev/cluster";
/// The label that says what a pod is in its Cluster: [`MEMBER_ROLE`], or `client` on the pods of other workloads.
pub const ROLE_LABEL: &str = "coterie.dev/role";
/// The label of pods that are there for a PartitionGroup alone: its name in the Cluster.
pub const DEDICATED_LABEL: &str = "coterie.dev/partition-group";
/// The label of pods that are to have a client sidecar: of which Cluster, and `.NAMESPACE` if that is not their own.
pub const INJECT_LABEL: &str = "coterie.dev/inject";
/// The role of pods with a client sidecar.
pub const CLIENT_ROLE: &str = "client";
/// The role of the Cluster's own pods.
pub const MEMBER_ROLE: &str = "member";
/// The label of nodes, and from Kubernetes 1.35 on of pods, that names their zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The annotation of a pod with the hash of the file that it was started with.
pub const CONFIGURATION_ANNOTATION: &str = "coterie.dev/configuration-hash";
/// The annotation with the sidecar's file, in pods of another namespace than the Cluster's.
pub const CONFIGURATION_TEXT_ANNOTATION: &str = "coterie.dev/configuration";
/// The annotation with the authority by which it knows the operator, likewise.
pub const OPERATOR_AUTHORITY_ANNOTATION: &str = "coterie.dev/operator-authority";
/// The label of objects that show the leader of a group: their name.
pub const LEADER_LABEL: &str = "coterie.dev/leader";
/// The annotation of the Lease among them with the group's term.
pub const TERM_ANNOTATION: &str = "coterie.dev/term";
/// The annotation of a pod that turns the wrapping of probes around `coterie lead` on (`true`) or off (`false`).
pub const LEAD_PROBES_ANNOTATION: &str = "coterie.dev/lead-probes";
/// The annotation of a Cluster that names the partition group to make the default although the current one holds data.
pub const FORCE_DEFAULT_ANNOTATION: &str = "coterie.dev/force-default-partition-group";
/// The finalizer of a PartitionGroup.
pub const FINALIZER: &str = "coterie.dev/partition-group";
/// The labels of the operator's own pod, as the chart sets them.
pub const OPERATOR_LABELS: [(&str, &str); 2] =
    [("app.kubernetes.io/name", "coterie"), ("app.kubernetes.io/component", "operator")];
/// The field manager of everything that the operator applies.
pub const MANAGER: &str = "coterie-operator";
/// What a StatefulSet's name may have at most: its pods are labelled with it and a revision of ten characters more.
pub const SET_BYTES_MAX: usize = 52;
/// The volume of the data, and the prefix of its claims.
pub const DATA_VOLUME: &str = "coterie-data";
/// The volume of the socket.
pub const RUN_VOLUME: &str = "coterie-run";
/// The volume of the sidecar's file.
pub const CONFIGURATION_VOLUME: &str = "coterie-configuration";
/// The volume of the token.
pub const TOKEN_VOLUME: &str = "coterie-token";

/// The DNS name in a member's certificate: everybody verifies a server as this.
pub const MEMBER_ROLE_NAME: &str = "member.coterie.internal";
/// The DNS name in a client sidecar's certificate.
pub const CLIENT_ROLE_NAME: &str = "client.coterie.internal";
/// The DNS name in the operator's certificate.
pub const OPERATOR_ROLE_NAME: &str = "operator.coterie.internal";
/// The DNS name in certificates that say whose they are: what is in front of it in another name is the member's.
pub const OWN_NAME: &str = "own.coterie.internal";

/// The pod of member `index`, which is the member's name too.
pub fn pod(cluster: &str, index: u32) -> String {
    format!("{cluster}-{index}")
}

/// The index of a pod of this Cluster; `None` for another's.
pub fn index(cluster: &str, pod: &str) -> Option<u32> {
    let digits = pod.strip_prefix(cluster)?.strip_prefix('-')?;
    digits.parse().ok().filter(|index: &u32| index.to_string() == digits)
}

/// The StatefulSet of the pods that are dedicated to a partition group, and how their names begin.
pub fn dedicated(cluster: &str, group: &str) -> String {
    format!("{cluster}-{group}")
}

/// The PodDisruptionBudget of a StatefulSet's pods. Charts give their own the name of the workload.
pub fn disruption_budget(set: &str) -> String {
    format!("{set}.{}", coterie_crds::GROUP)
}

/// The headless Service of the members.
pub fn service(cluster: &str) -> String {
    format!("{cluster}-members")
}

/// The pods' identity in Kubernetes. Not the Cluster's bare name: an application of that name may have one of its own.
pub fn service_account(cluster: &str) -> String {
    format!("{cluster}-member")
}

/// The ConfigMap with the sidecars' file.
pub fn configuration(cluster: &str) -> String {
    format!("{cluster}-configuration")
}

/// The ConfigMap with the client sidecars' file. It ends otherwise than [`configuration`], which a Cluster or a partition group whose name
/// ends in `-client` has.
pub fn client_configuration(cluster: &str) -> String {
    format!("{cluster}-configuration-client")
}

/// The Secret with the authority's key. Nothing mounts it.
pub fn authority_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// The ConfigMap that says whose certificates members trust.
pub fn authorities(cluster: &str) -> String {
    format!("{cluster}-authorities")
}

/// The label of the pod that the Service of this name routes to as the leader's.
pub fn leads(service: &str) -> String {
    format!("leads.coterie.dev/{service}")
}

/// The claim of a pod's data.
pub fn claim(pod: &str) -> String {
    format!("{DATA_VOLUME}-{pod}")
}

/// Whether a claim is that of a pod of this Cluster.
pub fn is_claim(cluster: &str, claim: &str) -> bool {
    let pod = claim.strip_prefix(DATA_VOLUME).and_then(|rest| rest.strip_prefix('-'));
    pod.is_some_and(|pod| index(cluster, pod).is_some())
}

/// Where others reach a member: its pod's name below the headless Service.
pub fn address(cluster: &str, namespace: &str, pod: &str) -> String {
    format!("{pod}.{}.{namespace}.svc:{PEER_PORT}", service(cluster))
}

/// What selects the pods of all members. Its own prefix, so that an application's labels stay what they are.
pub fn selector(cluster: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(CLUSTER_LABEL.to_owned(), cluster.to_owned()), (ROLE_LABEL.to_owned(), MEMBER_ROLE.to_owned())])
}

/// [`selector`] as text.
pub fn selector_text(cluster: &str) -> String {
    as_selector(&selector(cluster))
}

/// What selects objects with these labels, as text.
pub fn as_selector(labels: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(",")
}

/// The recommended labels. The version is not among them: it would restart pods with each operator.
pub fn common_labels(cluster: &str) -> BTreeMap<String, String> {
    [
        ("app.kubernetes.io/name", "coterie"),
        ("app.kubernetes.io/instance", cluster),
        ("app.kubernetes.io/component", "member"),
        ("app.kubernetes.io/part-of", "coterie"),
        ("app.kubernetes.io/managed-by", MANAGER),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .collect()
}

/// The labels of every object that the operator makes for a Cluster.
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = common_labels(cluster);
    labels.insert(CLUSTER_LABEL.to_owned(), cluster.to_owned());
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_of_the_cluster_have_an_index() {
        assert_eq!(index("orders", "orders-12"), Some(12));
        for other in ["orders", "orders-", "orders-1-0", "orders-x", "orders-01", "other-1", "orders-members"] {
            assert_eq!(index("orders", other), None, "{other}");
        }
        assert!(is_claim("orders", &claim("orders-12")));
        assert!(!is_claim("orders", &claim("other-1")) && !is_claim("orders", "orders-1"));
    }
}
