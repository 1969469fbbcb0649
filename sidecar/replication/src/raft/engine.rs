//! Implements [`Engine`] with Raft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{MemberName, NodeId};
use coterie_store::log::Demand;
use futures_util::stream::BoxStream;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::{mpsc, watch};

use super::RaftEngine;
use super::errors::write_error;
use crate::engine::{Engine, ResponseStream};
use crate::error::ProposeError;
use crate::free_space::FollowerSpace;
use crate::proposer::InFlightBatch;
use crate::replica::Replica;
use crate::runtime::seeded;
use crate::status::{Leadership, Membership};
use crate::types::{CallbackResponder, LeaderId, Proposal, WriteResult};

impl Engine for RaftEngine {
    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    async fn write(&self, term: Option<u64>, proposal: Proposal, batch: InFlightBatch) -> bool {
        let node = self.node;
        let responder = CallbackResponder::new(move |result: WriteResult| {
            batch.complete(result.map(|written| written.data.0).map_err(|error| write_error(node, error)));
        });
        let write = self.raft.write(proposal).responder(responder);
        let sent = match term {
            Some(term) => write.with_leader(LeaderId { term, node_id: node.0 }).await,
            None => write.await,
        };
        sent.is_ok()
    }

    fn check_log_reserve(&self, bytes: usize) -> Result<(), ProposeError> {
        self.log.check_space(Demand::Reserve, bytes).map_err(|error| self.log_error(&error))
    }

    fn follower_space(&self) -> &FollowerSpace {
        &self.follower_space
    }

    fn disk_quorum_voters(&self) -> BTreeSet<u64> {
        self.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    fn read_only_reason(&self) -> Option<String> {
        None
    }

    fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    fn holds_lease(&self, term: u64) -> bool {
        self.is_lease_valid(term)
    }

    fn confirm_leadership(&self, timeout: Duration) -> impl Future<Output = Result<(), ProposeError>> + Send {
        self.read_index(timeout)
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn silent_ms(&self) -> u64 {
        self.measure_silence_ms()
    }

    async fn transfer_leadership(&self, to: Option<&MemberName>) -> bool {
        let Some(member) = to else { return self.transfer_to_eligible(|_| true).await };
        let replicas = self.membership().replicas;
        let Some((&NodeId(to), _)) = replicas.iter().find(|(_, replica)| replica.member == *member) else {
            return false;
        };
        self.follower_space.is_ample(to, self.env.clock.monotonic_ms())
            && self.keeps_up(to).await
            && self.transfer_to_eligible(|node| node == to).await
    }

    fn membership(&self) -> Membership {
        Membership::from(&*self.raft.metrics().borrow_watched())
    }

    fn is_formed(&self) -> bool {
        self.log.has_log() || self.replica.has_snapshot()
    }

    fn is_in_sync(&self) -> bool {
        let now = self.membership();
        now.is_voter(self.node) && !now.is_joint() && now.is_committed && self.log.has_regained_dropped_log()
    }

    fn has_caught_up(&self) -> bool {
        // A replica becomes a voter only after it has caught up. The exceptions are a founding voter, which may start
        // later than the others, and a voter that has dropped its log since.
        let is_current = || {
            let now = self.membership();
            let is_past_formation = now.is_committed || now.index > Some(0);
            now.is_voter(self.node) && is_past_formation && self.log.has_regained_dropped_log()
        };
        let has_caught_up = self.caught_up_once.load(Ordering::Relaxed) || is_current();
        if has_caught_up {
            self.caught_up_once.store(true, Ordering::Relaxed);
        }
        has_caught_up
    }

    fn failure(&self) -> Option<String> {
        self.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string)
    }

    async fn handle(&self, kind: u32, payload: Bytes) -> Result<Bytes, String> {
        seeded(&self.env, self.dispatch(kind, payload)).await.map_err(|error| error.to_string())
    }

    async fn handle_append_stream(self: &Arc<Self>, messages: mpsc::Receiver<Bytes>) -> ResponseStream {
        self.serve_append_stream(messages).await
    }

    fn handle_snapshot(self: &Arc<Self>, messages: BoxStream<'static, Bytes>) -> ResponseStream {
        self.receive_snapshot(messages)
    }

    async fn leave(&self) {
        if self.raft.is_leader() {
            self.transfer_leadership(None).await;
        }
    }

    async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(partition = %self.id, %error, "raft shutdown failed");
        }
        self.file.close().await;
    }
}
