//! Finds the index that a linearizable read must see, from the voters' stored votes and without Raft's core.
//!
//! A leader is elected only after a majority has stored its vote. So if a majority still holds a leader's vote after a
//! read has arrived, no other replica was elected before the read. That promises nothing about the future, and extends
//! no lease.
//!
//! | the read is at | one round |
//! |---|---|
//! | the leader | asks the other voters for their stored votes |
//! | a follower | sends its own stored vote to the leader, and gets the index. Of three voters, these two are a majority. Otherwise the leader runs a round first |
//!
//! One round is in flight at a time, and all reads that arrive meanwhile share the next. A round that fails decides
//! nothing: Raft's own ReadIndex on the leader then serves the read, or names the error.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_core::{MemberName, NodeId};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use super::RaftEngine;
use super::acks::is_majority;
use crate::closing::unless_closed;
use crate::codec::{self, Kind};
use crate::layout::{self, Encoded};
use crate::timing::STALL_TIMEOUT;
use crate::transport::{Target, Transport};
use crate::types::{StoredMembership, Vote};

/// The rounds of one replica.
#[derive(Default)]
pub(super) struct ReadRounds {
    /// The number of the last round that has started, and of the last that a read needs.
    started: AtomicU64,
    needed: AtomicU64,
    wanted: Notify,
    finished: watch::Sender<Round>,
}

/// A finished round.
#[derive(Clone, Copy, Default)]
struct Round {
    number: u64,
    /// `None` if the round has failed.
    confirmed: Option<ConfirmedIndex>,
}

/// The index that a read must see, and the leader that a majority has confirmed.
#[derive(Clone, Copy)]
pub(super) struct ConfirmedIndex {
    pub(super) index: u64,
    pub(super) leader: u64,
}

/// A follower's request for the index to read at.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadIndexRequest {
    follower: u64,
    /// The follower's stored vote, after its reads have arrived.
    #[serde(with = "layout")]
    vote: Vote,
}

impl RaftEngine {
    /// Waits for a round that starts after this call, and returns its result.
    pub(super) async fn next_read_round(&self) -> Option<ConfirmedIndex> {
        if !self.leadership.borrow().has_quorum {
            return None;
        }
        let ReadRounds { started, needed, wanted, finished } = &self.read_rounds;
        let next = started.load(Ordering::SeqCst) + 1;
        needed.fetch_max(next, Ordering::SeqCst);
        wanted.notify_one();
        finished.subscribe().wait_for(|round| round.number >= next).await.ok()?.confirmed
    }

    /// Runs a round whenever a read waits for one, until the replica is closed.
    pub(super) async fn run_read_rounds(self: Arc<Self>, transport: Arc<dyn Transport>) {
        let ReadRounds { started, needed, wanted, finished } = &self.read_rounds;
        let mut closed = self.closed.clone();
        let mut leadership = self.leadership.clone();
        let rounds = async {
            loop {
                while needed.load(Ordering::SeqCst) <= started.load(Ordering::SeqCst) {
                    wanted.notified().await;
                }
                let number = started.fetch_add(1, Ordering::SeqCst) + 1;
                let term = leadership.borrow().term;
                let confirmed = tokio::select! {
                    biased;
                    confirmed = self.run_round(&*transport) => confirmed,
                    _ = leadership.wait_for(|now| now.term != term || !now.has_quorum) => None,
                };
                finished.send_replace(Round { number, confirmed });
            }
        };
        unless_closed::<()>(&mut closed, rounds).await;
        finished.send_replace(Round { number: u64::MAX, confirmed: None });
    }

    async fn run_round(&self, transport: &dyn Transport) -> Option<ConfirmedIndex> {
        let vote = self.log.stored_vote().filter(|vote| vote.committed)?;
        let (own, leader, membership) = (self.node.0, vote.leader_id.node_id, self.stored_membership());
        if leader != own {
            let request = ReadIndexRequest { follower: own, vote };
            let index = self.ask(transport, &membership, leader, Kind::ReadIndex, &request).await?;
            return Some(ConfirmedIndex { index, leader });
        }
        let index = self.leader_index(&vote)?;
        let membership = &*membership;
        let ask = |voter| async move {
            let Encoded::<Vote>(theirs) = self.ask(transport, membership, voter, Kind::StoredVote, &()).await?;
            (theirs.leader_id == vote.leader_id).then_some(voter)
        };
        let mut asked: FuturesUnordered<_> = membership.voter_ids().filter(|voter| *voter != own).map(ask).collect();
        let mut agreed = vec![own];
        while !is_majority(membership.membership().get_joint_config(), |voter| agreed.contains(&voter)) {
            agreed.extend(asked.next().await?);
        }
        Some(ConfirmedIndex { index, leader })
    }

    /// Answers a follower's round, if this replica leads under the follower's vote.
    pub(super) async fn index_for_follower(&self, request: ReadIndexRequest) -> Option<u64> {
        let vote = self.log.stored_vote().filter(|vote| vote.leader_id == request.vote.leader_id)?;
        let index = self.leader_index(&vote)?;
        // Only the leader's membership counts. The follower's may be several changes behind.
        let agrees = |voter| voter == self.node.0 || voter == request.follower;
        if is_majority(self.stored_membership().membership().get_joint_config(), agrees) {
            return Some(index);
        }
        self.next_read_round().await.map(|confirmed| confirmed.index)
    }

    /// Returns the highest index that any replica may have shown, if this replica serves as the leader of `vote`.
    pub(super) fn leader_index(&self, vote: &Vote) -> Option<u64> {
        let leadership = self.leadership.borrow().clone();
        let leads =
            leadership.leading && leadership.term == vote.leader_id.term && vote.leader_id.node_id == self.node.0;
        let announced = self.lease.announced_commit.load(Ordering::SeqCst);
        (leads && !self.quorum_override.is_active()).then(|| self.replica.state().applied().index.max(announced))
    }

    pub(super) fn stored_membership(&self) -> Arc<StoredMembership> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    /// Sends a request to a replica, and returns its response if it has one in time.
    async fn ask<A: DeserializeOwned>(
        &self,
        transport: &dyn Transport,
        membership: &StoredMembership,
        node: u64,
        kind: Kind,
        request: &(impl Serialize + Sync),
    ) -> Option<A> {
        let member = MemberName(membership.membership().get_node(&node)?.member.clone());
        let (to, request) = (Target { node: NodeId(node), member }, codec::encode_message(self.generation, request));
        let response = transport.send(&to, &self.id, kind as u32, request, STALL_TIMEOUT).await.ok()?;
        codec::decode_message::<Option<A>>(self.generation, &response).ok()?
    }
}
