//! The registry's records of ephemeral members. Sidecars that share a name share one record.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Query, QueryResult, RegistryOp};
use coterie_core::registry::MemberKind;
use coterie_core::{MemberName, PartitionId};
use coterie_replication::ReadKind;

use super::declared_rules::Declarations;
use super::parts::{LocalSidecar, PeerNetwork};
use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::routing::router::Router;

/// The session timeouts after which an unreachable client sidecar is unregistered.
const ABSENT_SESSION_TIMEOUTS: u64 = 10;

/// Runs the duties of a client sidecar whenever its cluster view changes, and repeats those that are not done.
pub(crate) async fn run_duties(
    sidecar: Arc<LocalSidecar>,
    network: Arc<PeerNetwork>,
    router: Router,
    declarations: Arc<Declarations>,
) {
    let (mut views, mut has_warned) = (router.cluster_view().subscribe(), false);
    while *sidecar.state().borrow() == SidecarState::Running {
        let Some(view) = views.borrow_and_update().clone() else { return };
        let recorded_run = view.registry.sidecar(sidecar.name()).map(|record| record.run);
        match recorded_run {
            None => {
                if let Err(rejection) = super::registration::register_once(&sidecar, &router).await {
                    tracing::debug!(%rejection, "registration failed, retrying");
                }
            }
            Some(run) if run != sidecar.run && !has_warned => has_warned = warn_of_shared_name(&sidecar, &router).await,
            Some(_) => {}
        }
        declarations.declare_partition_groups().await;

        let is_registered = recorded_run.is_some_and(|run| run == sidecar.run || has_warned);
        if is_registered && declarations.uncreated(&view).is_none() {
            // The sender lives as long as the router.
            let _ = views.changed().await;
        } else {
            let pause = Duration::from_millis(limits::REGISTRY_POLL_MS);
            tokio::time::sleep(network.peers.spread().slot_after(pause)).await;
        }
    }
}

/// Warns, and returns true, if another process has registered under this name.
async fn warn_of_shared_name(sidecar: &LocalSidecar, router: &Router) -> bool {
    // After a restart the view may still show the former process.
    let (query, deadline) = (Query::Run(sidecar.name().clone()), router.attempt_deadline());
    let read = router.read(&PartitionId::system(), query, ReadKind::Linearizable, deadline).await;
    let is_shared = read.is_ok_and(|read| matches!(read.answer, QueryResult::Run(Some(run)) if run.0 != sidecar.run));
    if is_shared {
        tracing::warn!(member = %sidecar.name(), "another sidecar has the same name; give each its own with --local-member");
    }
    is_shared
}

/// The client sidecars that the management group's leader does not reach.
#[derive(Default)]
pub(super) struct AbsentClients {
    since_ms: BTreeMap<MemberName, u64>,
    next_check_ms: u64,
}

impl AbsentClients {
    /// Unregisters those that have been absent for long. A check visits every client, so it runs once a session timeout.
    pub(super) async fn unregister_overdue(&mut self, sidecar: &LocalSidecar, network: &PeerNetwork, router: &Router) {
        let (now_ms, timeout_ms) = (sidecar.env.clock.monotonic_ms(), sidecar.config.session_timeout_ms);
        let Some(view) = router.cluster_view().view().ok().filter(|_| now_ms >= self.next_check_ms) else { return };
        let clients = view.registry.sidecars().filter(|record| record.kind == MemberKind::Ephemeral);
        let absent = clients.map(|record| &record.name).filter(|name| !network.is_up(name));
        self.since_ms = absent.map(|name| (name.clone(), *self.since_ms.get(name).unwrap_or(&now_ms))).collect();

        let is_overdue =
            |_: &MemberName, since_ms: &mut u64| now_ms >= *since_ms + ABSENT_SESSION_TIMEOUTS * timeout_ms;
        let overdue: Vec<_> = self.since_ms.extract_if(.., is_overdue).take(limits::UNREGISTER_BATCH_MAX).collect();
        if overdue.len() < limits::UNREGISTER_BATCH_MAX {
            self.next_check_ms = now_ms + timeout_ms;
        }
        let removals = overdue.into_iter().map(|(name, _)| unregister(router, name, router.attempt_deadline()));
        futures_util::future::join_all(removals).await;
    }
}

/// Removes an ephemeral member from the registry.
pub(crate) async fn unregister(router: &Router, member: MemberName, deadline: Deadline) {
    if let Err(rejection) = router.write_registry(RegistryOp::ForgetMember(member.clone()), deadline).await {
        tracing::debug!(%member, reason = %rejection.message, "unregistering a member failed");
    }
}
