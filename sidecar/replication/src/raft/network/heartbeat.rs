//! Keeps several heartbeats in flight to a distant follower.
//!
//! openraft sends a heartbeat only when the last one has returned, and accepts writes only within a lease of *sending* one
//! that was acknowledged. With round trips above the lease, its followers would campaign and it would accept nothing.
//!
//! So a late heartbeat continues in a task of its own. If the follower is known to be slow and is in contact, openraft is
//! told at once that the heartbeat has succeeded. That admits writes, which still commit only on real acks. **openraft's
//! lease and its ReadIndex therefore prove nothing.** Reads also check `raft/acks.rs`, which has only real responses.

use std::sync::{Arc, Mutex};

use coterie_mutants::{Mutant, is_on};
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::time::{Instant, timeout};

use super::{PeerClient, RpcResult};
use crate::codec::{self, Kind};
use crate::layout::UnaryAppendResponse;
use crate::raft::acks::AckKind;
use crate::raft::response_observer::unreachable;
use crate::timing::STALL_TIMEOUT;
use crate::types::{AppendResult, LogId, TypeConfig};

/// The leases of silence after which a follower gets only one heartbeat per lease. That bounds those in flight.
const SILENT_LEASES: u32 = 3;

/// A rejection that openraft has not seen yet, and the log ID that its heartbeat expected.
pub(super) type LateRejection = Arc<Mutex<Option<(Option<LogId>, AppendResult)>>>;

impl PeerClient {
    /// Sends a heartbeat, and returns before the next one is due.
    pub(super) async fn heartbeat(&self, request: AppendEntriesRequest<TypeConfig>) -> RpcResult<AppendResult> {
        let (timing, term, expected) = (self.network.timing, request.vote.leader_id.term, request.prev_log_id);
        if let Some(rejection) = self.take_late_rejection(expected) {
            return Ok(rejection);
        }

        let follower = || self.network.lease.acks.borrow().of(term, self.observer.from.node.0).copied();
        let is_silent = !follower().is_some_and(|it| it.is_in_contact(timing.lease() * SILENT_LEASES, Instant::now()));
        let late = timing.heartbeat() / 2;
        let wait = if is_silent || is_on(Mutant::PauseClockWithoutLease) { timing.lease() } else { late };
        let mut exchange = Box::pin(self.clone().exchange_heartbeat(request));
        if let Ok(result) = timeout(wait, &mut exchange).await {
            return result;
        }

        let late_rejection = self.late_rejection.clone();
        let rest = async move {
            if let Ok(rejection @ Err(_)) = exchange.await {
                *late_rejection.lock().expect("the lock is not poisoned") = Some((expected, rejection));
            }
        };
        self.network.env.spawn.spawn("late-heartbeat", Box::pin(rest));

        match follower().is_some_and(|it| it.round_trip >= late && it.is_in_contact(timing.lease(), Instant::now())) {
            true => Ok(Ok(expected)),
            false => Err(unreachable("the heartbeat is still in flight")),
        }
    }

    /// openraft takes a conflict to be about the log ID that the current heartbeat expects.
    fn take_late_rejection(&self, expected: Option<LogId>) -> Option<AppendResult> {
        let (rejected, rejection) = self.late_rejection.lock().expect("the lock is not poisoned").take()?;
        (rejected == expected || matches!(rejection, Err(AppendError::HigherVote(_)))).then_some(rejection)
    }

    async fn exchange_heartbeat(self, request: AppendEntriesRequest<TypeConfig>) -> RpcResult<AppendResult> {
        let (sent, payload) = (Instant::now(), codec::encode_append(self.network.generation, &request));

        // A heartbeat that still waits for a connection when a pause begins would renew the follower's lease.
        let mut pauses = self.network.lease.are_heartbeats_paused.subscribe();
        let paused = async { drop(pauses.wait_for(|is_paused| *is_paused).await) };
        let response = tokio::select! {
            biased;
            () = paused => return Err(unreachable("heartbeats pause while the leader has no quorum")),
            response = self.exchange(Kind::Append, payload, STALL_TIMEOUT) => response?,
        };

        let response: UnaryAppendResponse = self.observer.record_free_space(response);
        let result = response.into_result(request.prev_log_id, request.last_log_id());
        let result = result.ok_or_else(|| unreachable("the response does not fit the append"))?;
        self.observer.record_result(request.vote.leader_id.term, AckKind::Heartbeat, sent, &result);
        Ok(result)
    }
}
