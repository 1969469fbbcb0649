//! Records this member in the registry.

use std::time::Duration;

use coterie_core::command::{Command, RegistryOp};
use coterie_core::registry::{MemberKind, MemberRecord, Protocol};
use coterie_core::{ErrorCode, NodeId, PartitionId, Rejection};

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::voters::{is_voter, management_protocol};
use super::{memory_management, replacement};
use crate::base::limits;
use crate::base::retry::may_be_stale_request_id;
use crate::base::state::SidecarState;
use crate::routing::router::Router;

/// Registers this member, retrying until the management group has recorded it. Returns false if the member is refused
/// or stops.
pub(crate) async fn register(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    router: &Router,
) -> bool {
    let stop = sidecar.stopping();
    loop {
        if sidecar.is_refused() {
            return false;
        }
        let mut pause_ms = limits::BACKOFF_MS_MAX;
        // A process on a copy of a running member's data directory must not take its place. A voter was accepted during
        // bootstrap.
        let is_accepted = sidecar.store().is_none() || is_voter(sidecar) || network.peer_monitor.is_accepted();
        if !is_accepted {
            sidecar.set_waiting(SidecarState::WaitingForManagementGroup { reason: String::new() });
        } else if router.cluster_view().view().is_ok() || host.management_replica().is_some() {
            match register_once(sidecar, router).await {
                Ok(()) if sidecar.store().is_none() && router.cluster_view().view().is_ok() => {
                    // The record has the zone of group members. It may never show if another process shares the name.
                    let known = router.cluster_view().wait_for_run(sidecar.name(), sidecar.run);
                    let _ = tokio::time::timeout(Duration::from_millis(limits::ATTEMPT_MS_MAX), known).await;
                    return true;
                }
                // Wait for a view that has this registration: an older one would open and close the wrong replicas.
                Ok(()) if sidecar.store().is_some() => {
                    let known = router.cluster_view().wait_for_run(sidecar.name(), sidecar.run);
                    if tokio::time::timeout(network.peers.with_round_trips(limits::ATTEMPT_MS_MAX), known).await.is_ok()
                    {
                        return true;
                    }
                }
                Ok(()) => {}
                Err(rejection) => match rejection.code {
                    // An in-memory cluster depends on no data directory, so the empty one replaces its predecessor.
                    ErrorCode::DirectoryReplaced | ErrorCode::DirectoryRolledBack
                        if network.peer_monitor.is_empty_directory()
                            && management_protocol(sidecar, router.cluster_view()) == Protocol::PrimaryBackup =>
                    {
                        if let Err(reason) =
                            replacement::confirm_or_adopt_identity(sidecar, network, router, None).await
                        {
                            tracing::debug!(reason, "replacement check failed, retrying");
                        }
                    }
                    ErrorCode::DirectoryReplaced
                    | ErrorCode::DirectoryRolledBack
                    | ErrorCode::DirectoryCopied
                    | ErrorCode::NotInThisVersion => {
                        network.peer_monitor.refuse_self(rejection);
                        return false;
                    }
                    // Each attempt is a write to the management group, and a quota may stay full for long.
                    ErrorCode::LimitReached => {
                        pause_ms = limits::RECONNECT_BACKOFF_MS_MAX;
                        sidecar.set_state(waiting_state(sidecar, network, rejection));
                    }
                    // `set_state` logs only a change.
                    _ => sidecar.set_state(waiting_state(sidecar, network, rejection)),
                },
            }
        }
        let awaits_view = sidecar.is_client() && router.cluster_view().view().is_err();
        let pause = network.peers.spread().slot_after(Duration::from_millis(pause_ms));
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            _ = router.cluster_view().wait_for(|_| true), if awaits_view => {}
            () = stop.cancelled() => return false,
        }
    }
}

/// Makes one attempt to register this member.
pub(super) async fn register_once(sidecar: &LocalSidecar, router: &Router) -> Result<(), Rejection> {
    memory_management::report_dropped_fork(sidecar, router).await?;
    let deadline = router.request_deadline();
    let op = RegistryOp::RegisterMember(own_record(sidecar));
    match router.write_registry(op.clone(), deadline).await {
        // A wall clock judges the ID until the machine version rises, and that waits for this registration.
        Err(rejection) if may_be_stale_request_id(rejection.code) => {
            router.write_as(None, &PartitionId::system(), Command::Registry(op), deadline).await.map(drop)
        }
        registered => registered.map(drop),
    }
}

/// Explains a failed registration: by the unreachable members if no leader answered, or else by the rejection.
fn waiting_state(sidecar: &LocalSidecar, network: &PeerNetwork, rejection: Rejection) -> SidecarState {
    let members = network.peers.members().into_iter();
    let missing: Vec<String> =
        members.filter(|member| !network.peer_monitor.reachable(member)).map(|member| member.0).collect();
    if rejection.code == ErrorCode::NoQuorum && !missing.is_empty() && sidecar.store().is_some() {
        return SidecarState::WaitingForMembers { missing };
    }
    SidecarState::WaitingForManagementGroup { reason: rejection.message }
}

fn own_record(sidecar: &LocalSidecar) -> MemberRecord {
    let config = &sidecar.config;
    let identity = sidecar.identity();
    let has_address = config.local.kind == MemberKind::Persistent;
    MemberRecord {
        name: config.local.name.clone(),
        kind: config.local.kind,
        address: config.local.address.as_ref().filter(|_| has_address).map(ToString::to_string).unwrap_or_default(),
        zone: config.local.zone.clone(),
        node: NodeId(identity.node_id),
        start_counter: identity.start_counter,
        run: sidecar.run,
        machine_version: sidecar.versions.machine,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        lost_data_dirs: Vec::new(),
        is_retired: false,
        is_dedicated: config.local.is_dedicated,
    }
}
