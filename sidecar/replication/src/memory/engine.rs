//! Implements [`Engine`] with primary-backup replication.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::primary_backup::ProposalRejection;
use coterie_core::{MemberName, Run};
use futures_util::stream::BoxStream;
use tokio::sync::{mpsc, watch};

use super::{Dependencies, MemoryEngine};
use crate::engine::{Engine, ResponseStream};
use crate::error::ProposeError;
use crate::free_space::FollowerSpace;
use crate::proposer::InFlightBatch;
use crate::replica::Replica;
use crate::status::{Leadership, Membership, ReplicaStatus};
use crate::transport::Target;
use crate::types::Proposal;

impl Engine for MemoryEngine {
    fn replica(&self) -> &Arc<Replica> {
        &self.deps.replica
    }

    async fn write(&self, term: Option<u64>, proposal: Proposal, batch: InFlightBatch) -> bool {
        self.propose(term, &proposal, batch);
        true
    }

    /// There is no log on disk.
    fn check_log_reserve(&self, _bytes: usize) -> Result<(), ProposeError> {
        Ok(())
    }

    /// Backups have no volume that could be full.
    fn disk_quorum_voters(&self) -> BTreeSet<u64> {
        [self.deps.node.0].into()
    }

    fn is_leader(&self) -> bool {
        self.is_primary()
    }

    fn holds_lease(&self, term: u64) -> bool {
        self.is_leased() && self.leadership_receiver.borrow().term == term
    }

    fn confirm_leadership(&self, timeout: Duration) -> impl Future<Output = Result<(), ProposeError>> + Send {
        self.wait_for_confirmation(timeout)
    }

    async fn transfer_leadership(&self, to: Option<&MemberName>) -> bool {
        self.transfer_primary(to).await
    }

    fn is_formed(&self) -> bool {
        self.is_in_sync()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership_receiver.clone()
    }

    fn follower_space(&self) -> &FollowerSpace {
        &self.deps.follower_space
    }

    fn failure(&self) -> Option<String> {
        self.failed.get().cloned()
    }

    fn silent_ms(&self) -> u64 {
        if self.is_leased() {
            return 0;
        }
        let unconfirmed_ms = self.confirmed_ms().map(|confirmed_ms| self.now_ms().saturating_sub(confirmed_ms));
        unconfirmed_ms.unwrap_or_else(|| self.deps.replica.leader_silence_ms())
    }

    fn is_in_sync(&self) -> bool {
        let state = self.state();
        state.protocol.configuration().is_some_and(|recorded| recorded.in_sync.contains(&self.deps.run))
    }

    fn has_caught_up(&self) -> bool {
        let state = self.state();
        let recorded = state.protocol.configuration();
        // A replica that lacks the configuration of the current epoch may have been in sync only in the previous one.
        let has_all = recorded.is_some_and(|recorded| {
            recorded.in_sync.contains(&self.deps.run) && recorded.epoch == state.protocol.epoch()
        });
        if has_all {
            self.caught_up_once.store(true, Ordering::Relaxed);
        }
        has_all || self.caught_up_once.load(Ordering::Relaxed)
    }

    /// In-sync replicas count as voters.
    fn membership(&self) -> Membership {
        let Dependencies { run, node, member, .. } = &self.deps;
        let state = self.state();
        let recorded = state.protocol.configuration();
        let peers = state.peers.iter().map(|(run, peer)| (*run, peer.target.clone()));
        let own = (*run, Target { node: *node, member: member.clone() });
        let all: BTreeMap<Run, Target> = peers.chain([own]).collect();
        let in_sync = recorded.iter().flat_map(|recorded| &recorded.in_sync);
        let status = |run: &Run, target: &Target| ReplicaStatus {
            member: target.member.clone(),
            matched_index: state.protocol.match_index(*run),
            silent_ms: None,
        };
        Membership {
            index: recorded.map(|recorded| recorded.version),
            is_committed: true,
            voters: vec![in_sync.filter_map(|run| all.get(run)).map(|target| target.node).collect()],
            replicas: all.iter().map(|(run, target)| (target.node, status(run, target))).collect(),
        }
    }

    fn read_only_reason(&self) -> Option<String> {
        let state = self.state();
        let in_sync = state.protocol.configuration()?.in_sync.len();
        let needed = self.deps.min_in_sync;
        (in_sync < needed).then(|| ProposalRejection::TooFewInSync { in_sync, needed }.to_string())
    }

    async fn handle(&self, kind: u32, payload: Bytes) -> Result<Bytes, String> {
        self.dispatch(kind, &payload).await.map_err(|error| error.to_string())
    }

    async fn handle_append_stream(self: &Arc<Self>, messages: mpsc::Receiver<Bytes>) -> ResponseStream {
        self.clone().serve_append_stream(messages)
    }

    fn handle_snapshot(self: &Arc<Self>, messages: BoxStream<'static, Bytes>) -> ResponseStream {
        self.clone().receive_state(messages)
    }

    async fn leave(&self) {
        self.leave_in_sync_set().await;
    }

    /// All tasks stop when the partition is closed.
    async fn shutdown(&self) {}
}
