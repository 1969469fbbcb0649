//! Step "plan" of the Cluster's controller: what there should be, as objects for server-side apply.

use std::collections::BTreeMap;

use coterie_crds::cluster::Retention;
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount, ServicePort, ServiceSpec};
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    LabelSelector, LabelSelectorRequirement, ObjectMeta, OwnerReference,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Value, json};

use super::default_group::{self, DefaultGroup};
use super::rollout::Transfer;
use super::volumes::{self, Resize};
use super::{Observed, Owner, Validated, budget, configuration, pod, rollout};
use crate::group::decide::Group;
use crate::members::SYSTEM;
use crate::names;

/// What there should be. The order of the fields is the order in which they are applied: what a pod mounts is there before
/// the pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Desired {
    /// The pods' identity in Kubernetes. It has no rights, and its token is not mounted.
    pub service_account: ServiceAccount,
    /// The pods' names. They are published before the pods are ready, since the pods become ready through each other.
    pub service: Service,
    /// The file of client sidecars ([`super::inject`]).
    pub client_configuration: ConfigMap,
    /// Who may reach port 7301; `None`: there should be none.
    pub network_policy: Option<NetworkPolicy>,
    /// The default partition group to record.
    pub default_group: Option<DefaultGroup>,
    /// The Cluster's own pods.
    pub set: Set,
}

/// Pods that are made alike: the Cluster's own, or those that are dedicated to a partition group.
#[derive(Clone, Debug, PartialEq)]
pub struct Set {
    /// The sidecars' file.
    pub configuration: ConfigMap,
    /// How many of them may go at once; `None`: the user provides the budget.
    pub disruption_budget: Option<PodDisruptionBudget>,
    /// The members that are to carry nothing, or again their share: whose `true` it is.
    pub retire: BTreeMap<String, bool>,
    /// The partition groups that are to have more or fewer replicas, as the Cluster has more or fewer votes.
    pub spread: Vec<Group>,
    /// The members that do not know in which zone they are, and where that is.
    pub locate: BTreeMap<String, String>,
    /// What must happen to the volumes before the StatefulSet can be applied.
    pub resize: Option<Resize>,
    /// The pods.
    pub stateful_set: Value,
    /// The leads that they give away before.
    pub transfers: Vec<Transfer>,
    /// The pods to evict.
    pub evict: Vec<String>,
}

impl Set {
    /// Whether these pods are as they should be once this is applied, so that nothing follows on it.
    pub fn is_settled(&self, cluster: &Validated) -> bool {
        let Self {
            configuration: _,
            disruption_budget: _,
            retire,
            spread,
            locate,
            resize,
            stateful_set,
            transfers: _,
            evict,
        } = self;
        let is_scaled = stateful_set["spec"]["replicas"] == cluster.replicas;
        is_scaled && spread.is_empty() && retire.is_empty() && locate.is_empty() && resize.is_none() && evict.is_empty()
    }
}

/// What there should be, given what there is.
pub fn plan(cluster: &Validated, observed: &Observed) -> Desired {
    Desired {
        service_account: ServiceAccount {
            metadata: metadata(&cluster.owner(), names::service_account(&cluster.name)),
            automount_service_account_token: Some(false),
            ..ServiceAccount::default()
        },
        service: service(cluster),
        client_configuration: config_map(
            cluster,
            names::client_configuration(&cluster.name),
            configuration::client(cluster).to_yaml(),
        ),
        network_policy: cluster.network_policy.then(|| network_policy(cluster)),
        default_group: default_group::change(cluster, observed),
        set: set(cluster, observed),
    }
}

/// What there should be of pods that are made alike, given what there is of them.
pub fn set(cluster: &Validated, observed: &Observed) -> Set {
    // What is on other pods alone says nothing about whether one of these may go.
    let observed =
        &Observed { view: observed.view.about(&cluster.set(), cluster.dedicated.is_some()), ..observed.clone() };
    let mut evict = rollout::next(cluster, observed);
    evict.retain(|pod| !budget::has_conflict(cluster, observed, pod));
    Set {
        configuration: config_map(cluster, names::configuration(&cluster.set()), configuration::file(cluster)),
        disruption_budget: budget::is_managed(cluster, observed).then(|| budget::build(cluster, observed, &evict)),
        retire: retire(cluster, observed),
        spread: spread(cluster, observed),
        locate: locate(observed),
        resize: volumes::resize(cluster, observed),
        stateful_set: stateful_set(cluster, observed),
        transfers: rollout::transfers(observed, &evict),
        evict,
    }
}

/// The pods to run. Asked for fewer pods than are to vote, the StatefulSet stays as it is. Whoever keeps data
/// goes once it has been moved; and whoever has data and is not there is wanted until then.
pub fn pods(cluster: &Validated, observed: &Observed) -> u32 {
    // A StatefulSet that is made again takes over the pods that there are, and ends those that it is not to have.
    let present = observed.pods.keys().filter_map(|pod| names::index(&cluster.set(), pod)).max();
    let running = observed.stateful_set.as_ref().map_or(present.map_or(0, |last| last + 1), |set| set.replicas);
    if cluster.asks_for_too_few() {
        return running.max(cluster.voters);
    }
    let is_needed = |index: &u32| {
        let pod = cluster.pod(*index);
        observed.view.carries(&pod) || (*index < running && !observed.view.is_free(&pod))
    };
    (cluster.replicas..cluster.data_pods().end).rev().find(is_needed).map_or(cluster.replicas, |last| last + 1)
}

/// Members that are known and not as they should be.
fn retire(cluster: &Validated, observed: &Observed) -> BTreeMap<String, bool> {
    if cluster.asks_for_too_few() {
        return BTreeMap::new();
    }
    let pods = cluster.data_pods().map(|index| (cluster.pod(index), index));
    let wrong = pods.filter_map(|(pod, index)| {
        let is_to_be = index >= cluster.replicas;
        (observed.view.is_retired(&pod)? != is_to_be).then_some((pod, is_to_be))
    });
    wrong.collect()
}

/// The management group, and the profiles' groups, if they do not have as many replicas as they are to have, and there are the members for
/// it.
fn spread(cluster: &Validated, observed: &Observed) -> Vec<Group> {
    if cluster.dedicated.is_some() || cluster.asks_for_too_few() {
        return Vec::new();
    }
    let is_there = |index: &u32| observed.view.is_retired(&cluster.pod(*index)) == Some(false);
    let members = cluster.data_pods().take_while(|index| *index < cluster.replicas).filter(is_there).count();
    let management = (SYSTEM.to_owned(), cluster.voters);
    let wanted = std::iter::once(management).chain(configuration::replicas(cluster));
    let wrong = wanted.filter_map(|(name, replicas)| {
        let recorded = observed.view.group_recorded(&name)?;
        // Without replicas its leader has not said yet where it is.
        let is_wrong = recorded.replicas != replicas && recorded.replicas > 0 && members >= replicas as usize;
        is_wrong.then(|| Group {
            name,
            protocol: recorded.protocol.clone(),
            partitions: recorded.partitions,
            replicas,
            members: recorded.members.clone(),
            min_in_sync: recorded.min_in_sync,
            is_asynchronous: recorded.is_asynchronous,
        })
    });
    wrong.collect()
}

/// Before Kubernetes 1.35 pods do not know their zone, and a node may be given one while they run.
fn locate(observed: &Observed) -> BTreeMap<String, String> {
    let elsewhere = observed.pods.iter().filter_map(|(pod, state)| {
        let zone = state.zone.as_ref().filter(|_| !state.is_terminating)?;
        (observed.view.zone(pod)? != zone).then(|| (pod.clone(), zone.clone()))
    });
    elsewhere.collect()
}

/// The reference that makes Kubernetes delete an object with its Cluster.
pub fn reference(owner: &Owner) -> OwnerReference {
    OwnerReference {
        api_version: format!("{}/{}", coterie_crds::GROUP, coterie_crds::VERSION),
        kind: "Cluster".to_owned(),
        name: owner.name.clone(),
        uid: owner.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// The metadata of an object of this Cluster.
pub fn metadata(owner: &Owner, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(owner.namespace.clone()),
        labels: Some(names::labels(&owner.name)),
        owner_references: Some(vec![reference(owner)]),
        ..ObjectMeta::default()
    }
}

/// With a file that sidecars are started with, and the authority by which they know the operator.
fn config_map(cluster: &Validated, name: String, file: String) -> ConfigMap {
    ConfigMap {
        metadata: metadata(&cluster.owner(), name),
        data: Some(BTreeMap::from([
            (names::CONFIGURATION_FILE.to_owned(), file),
            (names::OPERATOR_AUTHORITY_FILE.to_owned(), cluster.issuer.authority.clone()),
        ])),
        ..ConfigMap::default()
    }
}

fn service(cluster: &Validated) -> Service {
    let port = |name: &str, port: u16| ServicePort {
        name: Some(name.to_owned()),
        port: port.into(),
        ..ServicePort::default()
    };
    Service {
        metadata: metadata(&cluster.owner(), names::service(&cluster.name)),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(names::selector(&cluster.name)),
            ports: Some(vec![port("peer", names::PEER_PORT), port("health", names::HEALTH_PORT)]),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// A NetworkPolicy selects whole pods, so the application's ports are named too: all but 7301 stay open.
fn network_policy(cluster: &Validated) -> NetworkPolicy {
    let ports = |from: u16, to: u16| NetworkPolicyPort {
        port: Some(IntOrString::Int(from.into())),
        end_port: (to != from).then_some(to.into()),
        protocol: None,
    };
    // The sidecar's ports are TCP, which is what a port without a protocol is. These are all that there are beside it.
    let all_of = |protocol: &str| NetworkPolicyPort { port: None, end_port: None, protocol: Some(protocol.to_owned()) };
    let (below, above) = (ports(1, names::PEER_PORT - 1), ports(names::PEER_PORT + 1, u16::MAX));
    let labelled = |pairs: &[(&str, &str)]| LabelSelector {
        match_labels: Some(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()),
        match_expressions: None,
    };
    let of = |namespaces: Option<LabelSelector>, labels: &[(&str, &str)]| NetworkPolicyPeer {
        namespace_selector: namespaces,
        pod_selector: Some(labelled(labels)),
        ip_block: None,
    };
    let own = [(names::CLUSTER_LABEL, cluster.name.as_str())];
    let mut from = vec![of(None, &own), of(Some(LabelSelector::default()), &names::OPERATOR_LABELS)];
    let clients = &cluster.terms.namespaces;
    if !clients.is_empty() {
        let named = LabelSelectorRequirement {
            key: "kubernetes.io/metadata.name".to_owned(),
            operator: "In".to_owned(),
            values: Some(clients.clone()),
        };
        let named = (!clients.iter().any(|name| name == "*")).then(|| vec![named]);
        from.push(of(Some(LabelSelector { match_expressions: named, match_labels: None }), &own));
    }
    let rule = |from: Option<Vec<NetworkPolicyPeer>>, ports: Vec<NetworkPolicyPort>| NetworkPolicyIngressRule {
        from,
        ports: Some(ports),
    };
    NetworkPolicy {
        metadata: metadata(&cluster.owner(), cluster.name.clone()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(LabelSelector {
                match_labels: Some(names::selector(&cluster.name)),
                match_expressions: None,
            }),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(vec![
                rule(Some(from), vec![ports(names::PEER_PORT, names::PEER_PORT)]),
                rule(None, vec![below, above, all_of("UDP"), all_of("SCTP")]),
            ]),
            egress: None,
        }),
    }
}

fn stateful_set(cluster: &Validated, observed: &Observed) -> Value {
    let when_deleted = match cluster.retention {
        Retention::Retain => "Retain",
        Retention::Delete => "Delete",
    };
    // That of a StatefulSet that is there stays: another size is `resize`'s.
    let there = observed.stateful_set.as_ref().and_then(|set| set.claim_size.as_ref());
    let mut claim = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": there.unwrap_or(&cluster.storage.size)}},
    });
    if let Some(class) = &cluster.storage.storage_class_name {
        claim["storageClassName"] = class.clone().into();
    }
    // It can never change, so it has nothing in it that might.
    let mut claims = vec![json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": names::DATA_VOLUME, "labels": cluster.labels()},
        "spec": claim,
    })];
    claims.extend(cluster.claim_templates.iter().map(|template| template.0.clone()));
    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": metadata(&cluster.owner(), cluster.set()),
        "spec": {
            "replicas": pods(cluster, observed),
            "serviceName": names::service(&cluster.name),
            "selector": {"matchLabels": cluster.labels()},
            // Members wait for each other, so they start together.
            "podManagementPolicy": "Parallel",
            // The operator replaces pods itself, see `rollout`.
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": 3,
            // A pod that is no longer wanted may have been a member: its volume is not deleted by a number.
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": when_deleted, "whenScaled": "Retain"},
            "template": pod::template(cluster),
            "volumeClaimTemplates": claims,
        },
    })
}
