//! The Kubernetes objects that publish a group's leader to programs without a sidecar. All are named by
//! `spec.leaders[].service`:
//!
//! | object | meaning |
//! |---|---|
//! | Service, EndpointSlice | routes to the leader's pod, and nowhere while there is no leader |
//! | Lease | the leader, its election time, and its term (annotation `coterie.dev/term`) |
//! | pod label `leads.coterie.dev/NAME` | marks the leader's pod |
//!
//! They lag behind the group and are not updated while no operator runs, so only the term can fence.

use coterie_crds::cluster::{Leader, LeaderPort};
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::{ObjectReference, Pod, Service, ServicePort, ServiceSpec};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::condition::Event;
use crate::issue::is_allowed;
use crate::names;
use crate::ownership::{self, Owner};

/// The leader of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupLeader {
    /// The leader's sidecar, or `None` while there is no leader.
    pub member: Option<String>,
    /// The current or last term.
    pub term: u64,
}

impl GroupLeader {
    /// Returns no leader, in the last term that the Lease shows.
    pub fn vacant(lease: Option<&Lease>) -> Self {
        let term = lease.and_then(|it| it.metadata.annotations.as_ref()?.get(names::TERM_ANNOTATION)?.parse().ok());
        Self { member: None, term: term.unwrap_or(0) }
    }

    /// Returns the name and namespace of the leader's pod.
    pub fn pod<'a>(&'a self, owner: &'a Owner) -> Option<(&'a str, &'a str)> {
        let member = self.member.as_deref()?;
        // A client in another namespace is named `POD.NAMESPACE`.
        Some(member.split_once('.').unwrap_or((member, &owner.namespace)))
    }

    /// Returns whether a pod belongs to the Cluster, which allows clients in `namespaces`. A matching name alone proves
    /// nothing.
    pub fn is_cluster_pod(owner: &Owner, namespaces: &[String], pod: &ObjectMeta) -> bool {
        let cluster = pod.labels.as_ref().and_then(|labels| labels.get(names::CLUSTER_LABEL));
        cluster == Some(&owner.name) && is_allowed(owner, namespaces, pod.namespace.as_deref().unwrap_or_default())
    }

    /// Returns the event for a leader whose term differs from the Lease's.
    pub fn change_event(&self, leader: &Leader, before: Option<&Lease>) -> Option<Event> {
        let member = self.member.as_ref()?;
        let annotations = before.and_then(|lease| lease.metadata.annotations.as_ref());
        if annotations.and_then(|annotations| annotations.get(names::TERM_ANNOTATION)) == Some(&self.term.to_string()) {
            return None;
        }
        let note = format!("{member} leads the group `{}` in term {}", leader.group, self.term);
        Some(Event::normal(Reason::GroupLeaderChanged, note))
    }
}

fn metadata(owner: &Owner, leader: &Leader) -> ObjectMeta {
    let mut metadata = ownership::metadata(owner, leader.service.clone());
    metadata.labels.get_or_insert_default().insert(names::LEADER_LABEL.to_owned(), leader.service.clone());
    metadata
}

/// Builds the Service. It has no selector, because the operator writes its EndpointSlice.
pub fn service(owner: &Owner, leader: &Leader) -> Service {
    let port = |LeaderPort { name, port, target_port }: &LeaderPort| ServicePort {
        name: Some(name.clone()),
        port: *port,
        target_port: Some(IntOrString::Int(target_port.unwrap_or(*port))),
        ..ServicePort::default()
    };
    let spec = ServiceSpec { ports: Some(leader.ports.iter().map(port).collect()), ..ServiceSpec::default() };
    Service { metadata: metadata(owner, leader), spec: Some(spec), status: None }
}

/// Builds the EndpointSlice with the leader's pod. The address type is immutable, so it stays while there is no leader.
pub fn endpoints(owner: &Owner, leader: &Leader, pod: Option<&Pod>, before: Option<&EndpointSlice>) -> EndpointSlice {
    let mut metadata = metadata(owner, leader);
    let labels = metadata.labels.get_or_insert_default();
    labels.insert("kubernetes.io/service-name".to_owned(), leader.service.clone());
    labels.insert("endpointslice.kubernetes.io/managed-by".to_owned(), names::MANAGER.to_owned());
    let address = pod.and_then(|pod| Some((pod, pod.status.as_ref()?.pod_ip.clone()?)));
    let endpoint = |(pod, address): (&Pod, String)| Endpoint {
        addresses: vec![address],
        // The leader gets traffic regardless of its pod's readiness.
        conditions: Some(EndpointConditions { ready: Some(true), serving: Some(true), terminating: Some(false) }),
        node_name: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        target_ref: Some(ObjectReference {
            kind: Some("Pod".to_owned()),
            name: pod.metadata.name.clone(),
            namespace: pod.metadata.namespace.clone(),
            uid: pod.metadata.uid.clone(),
            ..ObjectReference::default()
        }),
        ..Endpoint::default()
    };
    let port = |LeaderPort { name, port, target_port }: &LeaderPort| EndpointPort {
        name: Some(name.clone()),
        port: Some(target_port.unwrap_or(*port)),
        protocol: Some("TCP".to_owned()),
        ..EndpointPort::default()
    };
    let address_type = match (&address, before) {
        (Some((_, address)), _) if address.contains(':') => "IPv6",
        (None, Some(before)) => &before.address_type,
        (Some(_) | None, _) => "IPv4",
    };
    EndpointSlice {
        metadata,
        address_type: address_type.to_owned(),
        endpoints: address.map(endpoint).into_iter().collect(),
        ports: Some(leader.ports.iter().map(port).collect()),
    }
}

/// Builds the Lease that follows `before`.
pub fn lease(owner: &Owner, leader: &Leader, elected: &GroupLeader, before: Option<&Lease>, now: Timestamp) -> Lease {
    let before = before.and_then(|lease| lease.spec.clone()).unwrap_or_default();
    let is_same = before.holder_identity == elected.member;
    let transitions = before.lease_transitions.unwrap_or(0);
    let mut metadata = metadata(owner, leader);
    metadata.annotations = Some([(names::TERM_ANNOTATION.to_owned(), elected.term.to_string())].into());
    let spec = LeaseSpec {
        holder_identity: elected.member.clone(),
        acquire_time: before.acquire_time.filter(|_| is_same).or(Some(MicroTime(now))),
        lease_transitions: Some(if is_same { transitions } else { transitions.saturating_add(1) }),
        ..LeaseSpec::default()
    };
    Lease { metadata, spec: Some(spec) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn owner() -> Owner {
        Owner { name: "orders".to_owned(), namespace: "shop".to_owned(), uid: "u-1".to_owned() }
    }

    fn leader() -> Leader {
        serde_json::from_value(
            json!({"service": "boss", "group": "workers", "ports": [{"port": 80, "targetPort": 8080}]}),
        )
        .unwrap()
    }

    fn elected(member: Option<&str>, term: u64) -> GroupLeader {
        GroupLeader { member: member.map(str::to_owned), term }
    }

    #[test]
    fn the_service_routes_only_to_the_leaders_pod() {
        let pod = json!({"metadata": {"name": "orders-1", "namespace": "shop"}, "status": {"podIP": "10.1.0.7"}});
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let slice = endpoints(&owner(), &leader(), Some(&pod), None);
        assert_eq!(
            (slice.endpoints[0].addresses.clone(), slice.address_type.as_str()),
            (vec!["10.1.0.7".to_owned()], "IPv4")
        );
        assert_eq!(slice.ports.as_ref().unwrap()[0].port, Some(8080));
        let service = service(&owner(), &leader()).spec.unwrap();
        assert_eq!((service.selector, service.ports.unwrap()[0].port), (None, 80));
        let no_member =
            endpoints(&owner(), &leader(), None, Some(&EndpointSlice { address_type: "IPv6".into(), ..slice }));
        assert!(no_member.endpoints.is_empty() && no_member.address_type == "IPv6", "{no_member:?}");
    }

    #[test]
    fn the_lease_has_the_leader_its_election_time_and_the_transition_count() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let first = lease(&owner(), &leader(), &elected(Some("orders-1"), 7), None, at(1));
        let same = lease(&owner(), &leader(), &elected(Some("orders-1"), 8), Some(&first), at(2)).spec.unwrap();
        assert_eq!((same.acquire_time, same.lease_transitions), (Some(MicroTime(at(1))), Some(1)));
        let next = lease(&owner(), &leader(), &elected(None, 8), Some(&first), at(3)).spec.unwrap();
        assert_eq!((next.holder_identity, next.lease_transitions), (None, Some(2)));
        // The next operator does not repeat the event.
        assert_eq!(elected(Some("orders-1"), 7).change_event(&leader(), Some(&first)), None);
        let change_event = elected(Some("orders-1"), 8).change_event(&leader(), Some(&first)).unwrap();
        assert_eq!(change_event.note, "orders-1 leads the group `workers` in term 8");
    }

    #[test]
    fn a_foreign_pod_with_the_leaders_name_is_not_published() {
        let pod = |namespace: &str, cluster: &str| -> ObjectMeta {
            serde_json::from_value(json!({"namespace": namespace, "labels": {"coterie.dev/cluster": cluster}})).unwrap()
        };
        assert!(GroupLeader::is_cluster_pod(&owner(), &[], &pod("shop", "orders")));
        assert!(
            !GroupLeader::is_cluster_pod(&owner(), &[], &pod("shop", "other"))
                && !GroupLeader::is_cluster_pod(&owner(), &[], &pod("web", "orders"))
        );
        assert!(GroupLeader::is_cluster_pod(&owner(), &["web".to_owned()], &pod("web", "orders")));
    }

    #[test]
    fn a_leader_of_another_namespace_is_found_there() {
        assert_eq!(elected(Some("orders-1"), 1).pod(&owner()), Some(("orders-1", "shop")));
        assert_eq!(elected(Some("web-x.web"), 1).pod(&owner()), Some(("web-x", "web")));
        assert_eq!(elected(None, 1).pod(&owner()), None);
    }
}
