//! Leadership transfer, and the ways in which a replica leaves its partition.

use coterie_core::MemberName;
use coterie_core::primary_backup::Configuration;

use super::MemoryEngine;
use crate::timing::with_round_trips;

impl MemoryEngine {
    /// Transfers leadership to an in-sync backup, on member `to` if one is given. Returns true once another replica
    /// leads.
    ///
    /// Does nothing while the management group is unreachable. The change could not be recorded, and this replica
    /// accepts no writes once it has requested the change.
    pub(super) async fn transfer_primary(&self, to: Option<&MemberName>) -> bool {
        if self.is_primary() && !self.deps.configuration_manager.confirm_run().await {
            return false;
        }
        {
            let state = &mut *self.state();
            let named = to.and_then(|to| state.peers.iter().find(|(_, peer)| peer.target.member == *to));
            let next = if to.is_some() { named.map(|(run, _)| *run) } else { state.protocol.successor() };
            if state.protocol.epoch_barrier().is_some() && !next.is_some_and(|to| state.protocol.transfer_primary(to)) {
                return false;
            }
        }
        self.publish();
        self.change_requested.notify_one();
        let mut leadership = self.leadership_receiver.clone();
        let other_leads = leadership.wait_for(|now| now.leader.as_ref().is_some_and(|it| *it != self.deps.member));
        let limit = with_round_trips(self.deps.timing.failover_max(), self.deps.transport.round_trip());
        matches!(tokio::time::timeout(limit, other_leads).await, Ok(Ok(_)))
    }

    /// Stops accepting appends if the recorded configuration allows this replica to close (R10). Returns whether it
    /// does.
    pub(crate) fn try_retire(&self, recorded: &Configuration) -> bool {
        let mut state = self.state();
        state.is_retired = state.protocol.may_close(recorded);
        state.is_retired
    }

    /// Stops accepting appends, and applies all entries that this replica has.
    pub(crate) fn finalize(&self) {
        {
            let state = &mut *self.state();
            state.is_retired = true;
            state.protocol.commit_all_and_stop();
        }
        self.on_protocol_event();
    }

    /// Requests that this replica leave the in-sync set and give up leadership.
    pub(crate) fn withdraw(&self) {
        self.state().protocol.withdraw();
        self.change_requested.notify_one();
    }

    /// Transfers leadership and leaves the in-sync set, so that no write waits for this replica after its process
    /// exits. If the management group does not respond, the primary detects the exit by timeout.
    pub(super) async fn leave_in_sync_set(&self) {
        if self.is_primary() {
            self.transfer_primary(None).await;
        }
        self.state().protocol.leave();
        while !self.is_primary() {
            let Some(request) = self.state().protocol.change_request(self.now_ms()) else { return };
            let Some(recorded) = self.deps.configuration_manager.change(&self.deps.id, request).await else { return };
            if recorded.version <= request.version || recorded.generation != self.deps.generation {
                return;
            }
            self.apply_configuration(&recorded);
            self.broadcast_configuration(&recorded);
        }
    }
}
