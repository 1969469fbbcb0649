//! The sidecars' configuration file. All pods of a StatefulSet share it, and each takes its member name from its pod
//! name. It is built with the same typed builder as hand-written files and local clusters.
//!
//! Any change of the generated text changes its hash and replaces every pod. Sidecars of the previous release must
//! accept the text, because a restarted container reads the current ConfigMap.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use coterie_core::config::builder::{Builder, Group, Issuer, Member, Profile, Security, Timing};
use coterie_core::config::{CONSENSUS_GROUP, DATA_GRID_GROUP};
use coterie_core::hash::fnv1a_64;

use super::validate::ValidatedCluster;
use crate::names;

/// Returns the members' configuration. It declares every member that may ever store data, including pods that do not
/// exist yet, so scaling does not change it. Any other pod is an ephemeral member, a client.
pub fn builder(cluster: &ValidatedCluster) -> Builder {
    let founders = (0..cluster.founders).map(|index| names::pod(&cluster.name, index));
    let mut builder = base(cluster).peer_bind(SocketAddr::new(ANY_ADDRESS, names::PEER_PORT));
    // The default is omitted, because a changed file replaces pods.
    if cluster.timing != Timing::default() {
        builder = builder.timing(cluster.timing);
    }
    for index in 0..cluster.data_members {
        let member = member(cluster, &names::pod(&cluster.name, index));
        builder = builder.member(if index < cluster.founders { member } else { member.non_initial() });
    }
    for index in cluster.dedicated.iter().flat_map(|_| cluster.data_pods()) {
        builder = builder.member(member(cluster, &cluster.pod(index)).non_initial().dedicated());
    }
    // The management group uses Raft with any profiles, so the order of the profiles does not matter.
    builder = match cluster.consensus {
        true => builder.profile(Profile::Consensus).default_partition_group(CONSENSUS_GROUP),
        false => builder.management_group(Group::raft(founders)),
    };
    builder = match (cluster.data_grid, cluster.consensus) {
        (true, true) => builder.profile(Profile::DataGrid),
        (true, false) => builder.profile(Profile::DataGrid).default_partition_group(DATA_GRID_GROUP),
        (false, _) => builder,
    };
    with_default_group(cluster, builder)
}

/// Adds the default partition group, which applies until the management group has recorded one.
fn with_default_group(cluster: &ValidatedCluster, builder: Builder) -> Builder {
    match &cluster.default_group {
        Some(group) => builder.default_partition_group(&group.name),
        None => builder,
    }
}

/// Covers IPv4 too: the sidecar listens on both, or on IPv4 alone where there is no IPv6.
const ANY_ADDRESS: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

fn base(cluster: &ValidatedCluster) -> Builder {
    Builder::new()
        .cluster(&cluster.name)
        .data_directory(names::DATA_DIRECTORY)
        .api_port(names::API_PORT)
        .api_socket(names::SOCKET)
        .health_address(ANY_ADDRESS)
        .health_port(names::HEALTH_PORT)
        .security(Security::Issued(Issuer {
            address: cluster.issuer.address.clone(),
            ca: format!("{}/{}", names::CONFIGURATION_DIRECTORY, names::OPERATOR_AUTHORITY_FILE),
            token: format!("{}/token", names::TOKEN_DIRECTORY),
            namespace: cluster.namespace.clone(),
        }))
}

/// Declares a persistent member with its peer address.
fn member(cluster: &ValidatedCluster, pod: &str) -> Member {
    Member::persistent(pod, names::address(&cluster.name, &cluster.namespace, pod))
}

/// Returns the replica count of each profile's partition group, as a new Cluster with this many voters would have it.
pub fn replicas(cluster: &ValidatedCluster) -> BTreeMap<String, u32> {
    let as_new = ValidatedCluster { founders: cluster.voters, ..cluster.clone() };
    let config = builder(&as_new).local_member(names::pod(&cluster.name, 0)).build();
    let groups = config.into_iter().flat_map(|config| config.partition_groups);
    groups.map(|(name, group)| (name.0, group.replicas)).collect()
}

/// Returns the client sidecars' configuration. It lists the first pods as seeds, each of which knows the other members.
pub fn client(cluster: &ValidatedCluster) -> Builder {
    let members = (0..cluster.voters).map(|index| member(cluster, &names::pod(&cluster.name, index)));
    let mut builder = members.fold(base(cluster).profile(Profile::Client), Builder::member);
    if let Some(timeout_ms) = cluster.client_session_timeout_ms {
        builder = builder.session_timeout_ms(timeout_ms);
    }
    with_default_group(cluster, builder)
}

/// Renders the members' configuration file.
pub fn file(cluster: &ValidatedCluster) -> String {
    let header =
        "# Written by coterie-operator. The member list is read when the cluster is formed, and never again.\n";
    format!("{header}{}", builder(cluster).to_yaml())
}

/// Returns a short hash of a text (64-bit FNV-1a). Pods whose configuration hash differs are replaced.
pub fn hash(text: &str) -> String {
    format!("{:016x}", fnv1a_64(text.bytes()))
}
