//! Decides whether this member knows the rules well enough to serve a client sidecar, and records who those are.
//!
//! | this member | serves client sidecars |
//! |---|---|
//! | has not registered since its start | no: its view may be of any age |
//! | knows no rules | yes |
//! | knows rules that the management group's leader has confirmed within [`RULES_AGE_MS_MAX`] | yes |
//! | knows older rules | no: a right may have been withdrawn |

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_core::command::{self, Command, Envelope, RegistryOp};
use coterie_core::limits::RULES_AGE_MS_MAX;
use coterie_core::tenancy::ClientIdentity;
use coterie_core::{ErrorCode, PartitionGroupName, Rejection, version};
use coterie_proto::peer;
use tonic::Status;

use super::declared_rules::Declarations;
use super::parts::{LocalSidecar, ReplicaHost};
use crate::routing::cluster_view::{ClusterView, RegistryView};

/// Who is shown the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Viewer {
    /// A sidecar with a member's certificate. It sees everything.
    Member,
    /// A client sidecar, with the identity in its certificate.
    Client(Option<ClientIdentity>),
}

/// For how long this member may follow the rules in its view.
pub(crate) struct RulesLease {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) cluster_view: ClusterView,
    pub(crate) declarations: Arc<Declarations>,
    /// By the monotonic clock. 0 until this run has registered.
    pub(crate) valid_until_ms: AtomicU64,
}

impl RulesLease {
    /// Returns the view by whose rules a call of a client sidecar is checked, or a retryable rejection.
    pub(crate) fn current_view(&self) -> Result<Arc<RegistryView>, Rejection> {
        let unsure = |why: &str| {
            let message = format!("member `{}` cannot check rights: {why}; nothing was applied", self.sidecar.name());
            Rejection::new(ErrorCode::NoQuorum, message)
        };
        let until_ms = self.valid_until_ms.load(Ordering::Acquire);
        if until_ms == 0 {
            return Err(unsure("it has not reached the management group since its start"));
        }

        let view = self.cluster_view.view()?;
        let is_valid = || self.sidecar.env.clock.monotonic_ms() < until_ms || self.remaining_ms() > 0;
        // A sidecar without a volume has no data to guard, and its subscription leaves a stale member.
        if view.registry.has_rules() && !self.sidecar.is_client() && !is_valid() {
            return Err(unsure(&format!(
                "it has lost contact with the management group's leader, and its rules are older than the limit of \
                 {RULES_AGE_MS_MAX} ms"
            )));
        }
        Ok(view)
    }

    /// Returns the view from which a sidecar learns the cluster. A client sidecar gets none that may lack its default.
    ///
    /// Neither does one whose namespace is not admitted. So if a namespace is added, and its pod has a certificate before the
    /// members have the new list, that pod waits instead of being denied.
    pub(super) fn view_for(&self, viewer: &Viewer) -> Result<Arc<RegistryView>, Status> {
        let unavailable = |rejection: Rejection| Status::unavailable(rejection.message);
        let Viewer::Client(identity) = viewer else { return self.cluster_view.view().map_err(unavailable) };

        let view = self.current_view().map_err(unavailable)?;
        if let Some(ClientIdentity { namespace, .. }) = identity.as_ref().filter(|it| !view.registry.admits(Some(it))) {
            let message =
                format!("the members do not admit the namespace `{namespace}`: see `spec.clients.namespaces`");
            return Err(Status::permission_denied(message));
        }
        match identity.as_ref().and_then(|it| self.declarations.awaited_default(&view, &it.namespace)) {
            Some(group) => {
                Err(Status::unavailable(format!("the rules of partition group {group} are not recorded yet")))
            }
            None => Ok(view),
        }
    }

    /// Notes that the view has this run's registration, and so every rule from before its start.
    pub(crate) fn confirm_at_registration(&self) {
        self.valid_until_ms.store(self.sidecar.env.clock.monotonic_ms() + RULES_AGE_MS_MAX, Ordering::Release);
    }

    /// Lets a registered member follow its rules until this time of the monotonic clock.
    pub(super) fn extend(&self, until_ms: u64) {
        if self.valid_until_ms.load(Ordering::Acquire) != 0 {
            self.valid_until_ms.fetch_max(until_ms, Ordering::AcqRel);
        }
    }

    /// Returns whether a voter takes the registry from a peer of the cluster `cluster_id`, as other members do. If only its replica
    /// of the management group is stuck, it keeps leading other partitions, and would soon refuse all their clients.
    pub(super) fn needs_rules_of_peer(&self, cluster_id: u128) -> bool {
        self.host.management_replica().is_some_and(|replica| replica.silent_ms() > RULES_AGE_MS_MAX / 2)
            && self.cluster_view.view().is_ok_and(|view| view.cluster_id == cluster_id && view.registry.has_rules())
    }

    /// Returns how much longer this member may follow its rules without news.
    pub(super) fn remaining_ms(&self) -> u64 {
        let now_ms = self.sidecar.env.clock.monotonic_ms();
        if let Some(replica) = self.host.management_replica() {
            self.extend((now_ms + RULES_AGE_MS_MAX).saturating_sub(replica.stale_ms()));
        }
        self.valid_until_ms.load(Ordering::Acquire).saturating_sub(now_ms)
    }

    /// Adds the identity in a client sidecar's certificate to its registrations. The sidecar itself could claim any.
    pub(crate) fn identify_registrations(
        &self,
        identity: Option<&ClientIdentity>,
        request: &mut peer::ProposeRequest,
    ) -> Result<(), Rejection> {
        let is_for_registry = request.partition.as_ref().is_some_and(|it| it.group == PartitionGroupName::SYSTEM);
        let Some(identity) = identity.filter(|_| is_for_registry) else { return Ok(()) };
        let view = self.current_view()?;
        if !view.is_serving() {
            // A new cluster is about to raise its version. A sidecar that it recorded before, without an identity, would
            // keep every namespace on the cluster's default.
            let will_rise = view.registry.sidecars().all(|sidecar| sidecar.machine_version >= version::OLDEST_SERVED);
            let reason = self.declarations.unready_reason(&view).filter(|_| will_rise);
            return reason.map_or(Ok(()), |reason| Err(Rejection::new(ErrorCode::NoQuorum, reason)));
        }

        for body in &mut request.bodies {
            let Ok(Envelope { request, command }) = command::decode("command", body) else { continue };
            if let Command::Registry(RegistryOp::RegisterMember(record)) = command {
                let op = RegistryOp::RegisterClient { record: Box::new(record), identity: identity.clone() };
                *body = Envelope { request, command: Command::Registry(op) }.encode().into();
            }
        }
        Ok(())
    }
}
