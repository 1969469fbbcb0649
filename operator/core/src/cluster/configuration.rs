//! The file that the sidecars of a Cluster are started with. It is the same for all that are made alike: which member one is comes
//! from its pod's name. It goes through the one typed builder that files and local clusters go through.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use coterie_core::config::builder::{Builder, Group, Issuer, Member, Profile, Security, Timing};
use coterie_core::config::{CONSENSUS_GROUP, GRID_GROUP};

use super::Validated;
use crate::names;

/// What these sidecars of a Cluster are told. All members are declared that may ever keep data, also those that are not there yet: a
/// pod that is not among them is an ephemeral member, a client, and the list does not change when pods come and go.
pub fn builder(cluster: &Validated) -> Builder {
    let founders = (0..cluster.founders).map(|index| names::pod(&cluster.name, index));
    let mut builder = base(cluster).peer_bind(SocketAddr::new(ANY, names::PEER_PORT));
    // What holds anyway is not said: a file that changes replaces pods.
    if cluster.timing != Timing::default() {
        builder = builder.timing(cluster.timing);
    }
    for index in 0..cluster.data_members {
        let member = member(cluster, &names::pod(&cluster.name, index));
        builder = builder.member(if index < cluster.founders { member } else { member.later() });
    }
    for index in cluster.dedicated.iter().flat_map(|_| cluster.data_pods()) {
        builder = builder.member(member(cluster, &cluster.pod(index)).later().dedicated());
    }
    // The management group is Raft's whatever the profiles are, so the order in which they are named says nothing.
    builder = match cluster.consensus {
        true => builder.profile(Profile::Consensus).default_partition_group(CONSENSUS_GROUP),
        false => builder.management_group(Group::raft(founders)),
    };
    builder = match (cluster.data_grid, cluster.consensus) {
        (true, true) => builder.profile(Profile::DataGrid),
        (true, false) => builder.profile(Profile::DataGrid).default_partition_group(GRID_GROUP),
        (false, _) => builder,
    };
    with_default_group(cluster, builder)
}

/// The file's default applies until the management group has recorded one.
fn with_default_group(cluster: &Validated, builder: Builder) -> Builder {
    match &cluster.default_group {
        Some(group) => builder.default_partition_group(&group.name),
        None => builder,
    }
}

/// For IPv4 as well: the sidecar listens on both, and on IPv4 alone where there is no IPv6.
const ANY: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

fn base(cluster: &Validated) -> Builder {
    Builder::new()
        .cluster(&cluster.name)
        .data_directory(names::DATA_DIRECTORY)
        .api_port(names::API_PORT)
        .api_socket(names::SOCKET)
        .health_address(ANY)
        .health_port(names::HEALTH_PORT)
        .security(Security::Issued(Issuer {
            address: cluster.issuer.address.clone(),
            ca: format!("{}/{}", names::CONFIGURATION_DIRECTORY, names::OPERATOR_AUTHORITY_FILE),
            token: format!("{}/token", names::TOKEN_DIRECTORY),
            namespace: cluster.namespace.clone(),
        }))
}

/// A member that keeps data, and where others reach it.
fn member(cluster: &Validated, pod: &str) -> Member {
    Member::persistent(pod, names::address(&cluster.name, &cluster.namespace, pod))
}

/// How many replicas the partitions of the profiles' groups are to have, by the groups' names: as many as if the Cluster was made now.
pub fn replicas(cluster: &Validated) -> BTreeMap<String, u32> {
    let made_now = Validated { founders: cluster.voters, ..cluster.clone() };
    let config = builder(&made_now).local_member(names::pod(&cluster.name, 0)).build();
    let groups = config.into_iter().flat_map(|config| config.partition_groups);
    groups.map(|(name, group)| (name.0, group.replicas)).collect()
}

/// What client sidecars are told: whom to ask. Any of them knows the others.
pub fn client(cluster: &Validated) -> Builder {
    let members = (0..cluster.voters).map(|index| member(cluster, &names::pod(&cluster.name, index)));
    with_default_group(cluster, members.fold(base(cluster).profile(Profile::Client), Builder::member))
}

/// The file of the members.
pub fn file(cluster: &Validated) -> String {
    let header =
        "# Written by coterie-operator. The member list is read when the cluster is formed, and never again.\n";
    format!("{header}{}", builder(cluster).to_yaml())
}

/// A short hash of a file: pods that were started with another one are replaced. FNV-1a (Fowler, Noll, Vo), 64 bits.
pub fn hash(file: &str) -> String {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    format!("{:016x}", file.bytes().fold(0xcbf2_9ce4_8422_2325, step))
}
