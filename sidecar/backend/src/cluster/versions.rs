//! Raises the active machine version during an upgrade, and refuses a binary that is too old.
//!
//! | partition | its active machine version |
//! |---|---|
//! | the management group's | the newest that every registered member supports, once all voters are registered; the leader proposes it and the state machine checks the members again ([`coterie_core::version`]) |
//! | any other | that of the management group, proposed by the partition's leader |
//!
//! A member whose binary lacks the active version is refused when it registers and when it sends a hello. It also
//! refuses itself when it reads state of a newer version.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{self, Command, Envelope};
use coterie_core::registry::ClusterRegistry;
use coterie_core::{ErrorCode, MemberName, Rejection, version};
use coterie_mutants::{Mutant, is_on};
use coterie_replication::Partition;

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::base::limits;
use crate::routing::cluster_view::{ClusterView, RegistryView};

/// Raises a partition's machine version whenever this replica leads and the cluster allows a newer one. Returns when
/// the replica closes.
pub(crate) async fn follow(
    sidecar: Arc<LocalSidecar>,
    network: Arc<PeerNetwork>,
    cluster_view: ClusterView,
    partition: Partition,
) {
    let (mut leadership, mut views, stop) = (partition.leadership(), cluster_view.subscribe(), sidecar.stopping());
    loop {
        let may_rise = leadership.borrow_and_update().leading && partition.machine_version() < sidecar.versions.machine;
        if may_rise {
            raise(&sidecar, &network, &cluster_view, &partition).await;
        }
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            Ok(()) = views.changed(), if may_rise => {}
            () = tokio::time::sleep(Duration::from_millis(limits::REGISTRY_POLL_MS)), if may_rise => {}
            () = stop.cancelled() => return,
        }
    }
}

async fn raise(sidecar: &LocalSidecar, network: &PeerNetwork, cluster_view: &ClusterView, partition: &Partition) {
    let Ok(view) = cluster_view.view() else { return };
    let id = partition.id();
    let to = if id.group.is_system() { cluster_wide(sidecar, network, &view, partition) } else { view.machine_version };
    if to <= partition.machine_version() {
        return;
    }
    let body = command::encode(&Envelope { request: None, command: Command::RaiseVersion(to) });
    match partition.propose(body.into(), Duration::from_millis(limits::STALL_MS)).await {
        Ok((_, Ok(_))) => tracing::info!(partition = %id, version = to, "machine version raised"),
        Ok((_, Err(rejection))) => {
            tracing::info!(partition = %id, version = to, reason = %rejection.message, "machine version raise rejected");
        }
        Err(error) => tracing::debug!(partition = %id, version = to, %error, "machine version raise not proposed"),
    }
}

/// Returns the version that partitions have or are about to get. A member is ready only once its replicas have it, so
/// the first requests to a new cluster meet the current rules.
pub(crate) fn expected(sidecar: &LocalSidecar, host: &ReplicaHost, network: &PeerNetwork, view: &RegistryView) -> u32 {
    // Without a newer version to get, a probe need not visit every client sidecar.
    let management = host.management_replica().filter(|_| view.machine_version < sidecar.versions.machine);
    management.map_or(0, |management| cluster_wide(sidecar, network, view, &management)).max(view.machine_version)
}

/// Returns whether this member and all registered sidecars support a version.
pub(super) fn may_reach(sidecar: &LocalSidecar, network: &PeerNetwork, view: &RegistryView, version: u32) -> bool {
    let supported = lowest_registered(&view.registry, |name| network.is_accepted(name));
    sidecar.versions.machine >= version && supported.is_none_or(|supported| supported >= version)
}

/// Returns the newest version that the whole cluster may activate.
fn cluster_wide(sidecar: &LocalSidecar, network: &PeerNetwork, view: &RegistryView, management: &Partition) -> u32 {
    let known = sidecar.versions.machine;
    if is_on(Mutant::RaiseEarly) {
        return known;
    }
    let membership = management.membership();
    let voters: Vec<&MemberName> = membership.replicas.values().map(|replica| &replica.member).collect();
    supported_by_all(&view.registry, &voters, |name| network.is_accepted(name)).min(known)
}

/// Returns the newest version that all relevant members support, or 0 until all `voters` are registered. Persistent
/// members are never unregistered, so that condition stays true once it holds.
fn supported_by_all(registry: &ClusterRegistry, voters: &[&MemberName], is_up: impl Fn(&MemberName) -> bool) -> u32 {
    if !voters.iter().all(|voter| registry.members.contains_key(*voter)) {
        return 0;
    }
    lowest_registered(registry, is_up).unwrap_or_default()
}

/// An outdated record counts while its sidecar is up, because that one is about to register with its real version.
fn lowest_registered(registry: &ClusterRegistry, is_up: impl Fn(&MemberName) -> bool) -> Option<u32> {
    let active = registry.sidecars().filter(|member| registry.is_active(member));
    let counted = active.filter(|member| member.machine_version >= version::OLDEST_SERVED || is_up(&member.name));
    counted.map(|member| member.machine_version).min()
}

/// Fails if the cluster's active machine version is newer than this binary supports.
pub(crate) fn check(sidecar: &LocalSidecar, machine_version: u32) -> Result<(), Rejection> {
    let known = sidecar.versions.machine;
    if machine_version <= known {
        return Ok(());
    }
    Err(version::member_too_old(sidecar.name().as_str(), known, machine_version))
}

/// Fails if a local replica holds state that this binary cannot read.
pub(crate) fn check_replicas(host: &ReplicaHost) -> Result<(), Rejection> {
    let unreadable = host.partitions.all().iter().find_map(|(_, partition)| partition.unreadable_reason());
    unreadable.map_or(Ok(()), |why| Err(Rejection::new(ErrorCode::NotInThisVersion, why)))
}

#[cfg(test)]
mod tests {
    use coterie_core::NodeId;
    use coterie_core::registry::{MemberKind, MemberRecord};

    use super::*;

    #[test]
    fn the_cluster_may_activate_the_version_that_all_members_support_once_all_voters_are_registered() {
        let names = ["a", "b"].map(MemberName::from);
        let record = |name: &MemberName, machine_version| MemberRecord {
            name: name.clone(),
            kind: MemberKind::Persistent,
            address: String::new(),
            zone: String::new(),
            node: NodeId(1),
            start_counter: 1,
            run: 1,
            machine_version,
            version: String::new(),
            lost_data_dirs: Vec::new(),
            is_retired: false,
            is_dedicated: false,
        };
        let voters: Vec<_> = names.iter().collect();
        let mut registry = ClusterRegistry::default();
        let all_up = |_: &MemberName| true;
        registry.members.insert(names[0].clone(), record(&names[0], 14));
        assert_eq!(supported_by_all(&registry, &voters, all_up), 0, "nothing is known of b");
        assert_eq!(supported_by_all(&registry, &voters[..1], all_up), 14);
        registry.members.insert(names[1].clone(), record(&names[1], 12));
        assert_eq!(supported_by_all(&registry, &voters, all_up), 12);
        assert_eq!(supported_by_all(&registry, &voters, |_| false), 14, "b can only return with a newer release");
        registry.members.insert(names[1].clone(), record(&names[1], 13));
        assert_eq!(supported_by_all(&registry, &voters, |_| false), 13);
        registry.members.get_mut(&names[1]).expect("it was inserted").is_retired = true;
        assert_eq!(
            supported_by_all(&registry, &voters, all_up),
            14,
            "a retired member without replicas may be gone for good"
        );
        registry.members.insert(names[1].clone(), record(&names[1], 15));
        assert_eq!(supported_by_all(&registry, &voters, all_up), 14);
    }
}
