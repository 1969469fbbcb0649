//! Learns from a follower's responses, whether they arrive on an append stream or one by one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_env::Env;
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::time::Instant;

use super::acks::AckKind;
use super::lease::Lease;
use crate::free_space::{FollowerSpace, WithFreeSpace};
use crate::transport::Target;
use crate::types::{AppendResult, TypeConfig};

/// Records the commit index that a follower is told, its acks, and the free space that it reports.
#[derive(Clone)]
pub(crate) struct ResponseObserver {
    pub(super) from: Target,
    pub(super) lease: Arc<Lease>,
    pub(super) follower_space: Arc<FollowerSpace>,
    pub(super) env: Env,
}

impl ResponseObserver {
    /// Records an append that is about to be sent.
    pub(crate) fn record_send(&self, request: &AppendEntriesRequest<TypeConfig>) {
        self.lease.announced_commit.fetch_max(request.leader_commit.map_or(0, |id| id.index), Ordering::SeqCst);
    }

    /// Records the result of an append. A follower whose log conflicts has still accepted the leader.
    pub(super) fn record_result(&self, term: u64, kind: AckKind, sent: Instant, result: &AppendResult) {
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            self.record_ack(term, kind, sent);
        }
    }

    pub(super) fn record_ack(&self, term: u64, kind: AckKind, sent: Instant) {
        self.lease.acks.send_modify(|acks| acks.record(term, self.from.node.0, kind, sent, Instant::now()));
    }

    pub(crate) fn record_free_space<A>(&self, response: WithFreeSpace<A>) -> A {
        let WithFreeSpace { response, free_space } = response;
        self.follower_space.note(&self.from, free_space, self.env.clock.monotonic_ms());
        response
    }
}

/// Wraps any failure as unreachable, which makes openraft back off. An immediate retry fixes none of these failures.
pub(crate) fn unreachable(error: impl std::fmt::Display) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(error))
}
