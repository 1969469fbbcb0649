//! Drives the Raft membership towards a declared set of voters.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use coterie_core::{ErrorCode, MemberName, NodeId};
use coterie_store::log::Demand;
use openraft::EntryPayload;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::entry::RaftPayload;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::time::{Instant, timeout_at};

use super::RaftEngine;
use super::errors::not_leader;
use super::reconfiguration_plan::{DeclaredVoters, InvalidMembership, ReconfigurationStep, next_step};
use crate::error::{ProposeError, no_quorum, shutting_down};
use crate::status::Membership;
use crate::timing::with_round_trips;
use crate::transport::Target;
use crate::types::{self, LogId, RaftMetrics, RaftNode};

/// The most bytes that a replica takes in a membership entry besides its name: its node ID in each set, and lengths.
const REPLICA_BYTES: usize = 64;

impl RaftEngine {
    /// Takes steps until the membership is the declared one. See [`crate::Partition::reconfigure`].
    pub(crate) async fn reconfigure(&self, voters: &[Target], timeout: Duration) -> Result<Membership, ProposeError> {
        let deadline = Instant::now() + timeout;
        let _exclusive = self.lock_reconfiguration()?;
        while self.step(voters, deadline).await?.is_some() {}
        Ok(Membership::from(&*self.raft.metrics().borrow_watched()))
    }

    /// Takes at most one step. See [`crate::Partition::reconfigure_step`].
    pub(crate) async fn reconfigure_step(
        &self,
        voters: &[Target],
        timeout: Duration,
    ) -> Result<Option<u64>, ProposeError> {
        let deadline = Instant::now() + timeout;
        let _exclusive = self.lock_reconfiguration()?;
        self.step(voters, deadline).await
    }

    fn lock_reconfiguration(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, ProposeError> {
        self.reconfiguring.try_lock().map_err(|_| {
            let message = format!("a reconfiguration of {} is already running", self.id);
            ProposeError::rejected(ErrorCode::Overloaded, message)
        })
    }

    async fn step(&self, voters: &[Target], deadline: Instant) -> Result<Option<u64>, ProposeError> {
        let declared = declared(voters)?;
        self.read_index(deadline.saturating_duration_since(Instant::now())).await?;
        let own = self.node.0;
        let mut metrics_watch = self.raft.metrics();
        let mut awaited = BTreeSet::new();
        let mut round = CatchUpRound::begin(&metrics_watch.borrow_watched());
        loop {
            let metrics = metrics_watch.borrow_watched().clone();
            self.check_still_leader(&metrics)?;
            round.renew(&metrics, self.catch_up_time(std::mem::take(&mut awaited)));
            // A new leader briefly does not know whether the membership of its predecessor is committed.
            if metrics.committed_membership_config == metrics.membership_config {
                let stored = &metrics.membership_config;
                let is_caught_up = |node| node == own || round.is_caught_up(&metrics, node, self.timing.lease());
                let rejected =
                    |error: InvalidMembership| ProposeError::rejected(ErrorCode::InvalidArgument, error.to_string());
                match next_step(own, stored.membership(), &declared, is_caught_up).map_err(rejected)? {
                    ReconfigurationStep::Done => return Ok(None),
                    ReconfigurationStep::Append(next) => {
                        if let Some(index) = self.append(*stored.log_id(), next, deadline).await? {
                            return Ok(Some(index));
                        }
                    }
                    ReconfigurationStep::TransferLeadership(eligible) => {
                        self.transfer_to_eligible(|node| eligible.contains(&node)).await;
                        return Err(self.not_leader_error());
                    }
                    ReconfigurationStep::Await(nodes) => awaited = nodes,
                }
            }
            match timeout_at(deadline, metrics_watch.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(shutting_down()),
                Err(_) => {
                    return Err(timeout_error(&Membership::from(&metrics), &awaited, round.target_index));
                }
            }
        }
    }

    /// Returns how far these replicas may lag once they have caught up. A slow one always lacks the appends that are in flight.
    fn catch_up_time(&self, nodes: impl IntoIterator<Item = u64>) -> Duration {
        with_round_trips(self.timing.election_min(), self.lease.acks.borrow().append_time(nodes))
    }

    /// Returns whether `node` catches up with the current commit index within [`Self::catch_up_time`].
    pub(super) async fn keeps_up(&self, node: u64) -> bool {
        let mut metrics_watch = self.raft.metrics();
        let round = CatchUpRound::begin(&metrics_watch.borrow_watched());
        let is_caught_up = async {
            while !round.is_caught_up(&metrics_watch.borrow_watched(), node, self.timing.lease()) {
                if metrics_watch.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(self.catch_up_time([node]), is_caught_up).await.unwrap_or(false)
    }

    /// Appends a membership on top of the one at `present`, and waits until it is committed. Returns `None` if the one
    /// at `present` is uncommitted or is not the latest.
    async fn append(
        &self,
        present: Option<LogId>,
        next: types::Membership,
        deadline: Instant,
    ) -> Result<Option<u64>, ProposeError> {
        let bytes = next.nodes().map(|(_, raft_node)| REPLICA_BYTES + raft_node.member.len()).sum();
        self.log.check_space(Demand::Reserve, bytes).map_err(|error| self.log_error(&error))?;
        tracing::info!(partition = %self.id, %next, "membership change proposed");
        let precondition = Precondition::LastMembershipLogId { last_membership_log_id: present };
        let entry = EntryPayload::blank();
        let append = self.raft.append_membership(next, entry, [precondition]);
        let unknown = |what: &str| {
            let message = format!("a membership change of {} was proposed, but {what}; retry the call", self.id);
            ProposeError::rejected(ErrorCode::Unknown, message)
        };
        match timeout_at(deadline, append).await {
            Ok(Ok(response)) => {
                // The metrics show the membership slightly after it is applied.
                let is_visible = |metrics: &RaftMetrics| {
                    metrics.committed_membership_config.log_id().as_ref() >= Some(&response.log_id)
                };
                let mut metrics_watch = self.raft.metrics();
                while !is_visible(&metrics_watch.borrow_watched()) {
                    let changed = timeout_at(deadline, metrics_watch.changed()).await;
                    if !matches!(changed, Ok(Ok(()))) {
                        break;
                    }
                }
                Ok(Some(response.log_id.index))
            }
            Ok(Err(RaftError::Fatal(fatal))) => Err(self.fatal(&fatal)),
            Ok(Err(RaftError::APIError(error))) => match error {
                ClientWriteError::ForwardToLeader(forward) => Err(not_leader(self.node, forward)),
                ClientWriteError::LogEntryDiscarded(_) => Err(unknown("the leader changed")),
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                ) => Ok(None),
                error @ ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::EmptyMembership(_)
                    | ChangeMembershipError::LearnerNotFound(_)
                    | ChangeMembershipError::UnsupportedMembershipTransition(_)
                    | ChangeMembershipError::NodeMetadataChanged(_)
                    | ChangeMembershipError::WriteVoterWithoutReceiveLogs(_)
                    | ChangeMembershipError::UserDefined(_)
                    | ChangeMembershipError::UnprovenReadWriteIntersection(_),
                ) => Err(ProposeError::rejected(ErrorCode::Internal, error.to_string())),
            },
            Err(_) => Err(unknown("it was not committed in time")),
        }
    }

    /// Checks that this replica leads and has a quorum, according to the latest metrics.
    fn check_still_leader(&self, metrics: &RaftMetrics) -> Result<(), ProposeError> {
        if *self.closed.borrow() {
            return Err(shutting_down());
        }
        if let Err(fatal) = &metrics.running_state {
            return Err(self.fatal(fatal));
        }
        if !metrics.state.is_leader() {
            return Err(self.not_leader_error());
        }
        let leadership = self.leadership.borrow();
        if leadership.leading && !leadership.has_quorum { Err(no_quorum()) } else { Ok(()) }
    }

    fn not_leader_error(&self) -> ProposeError {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let leader = server.current_leader.filter(|leader| *leader != self.node.0);
        let raft_node = leader.and_then(|leader| server.membership_config.membership().get_node(&leader));
        ProposeError::NotLeader(raft_node.map(|raft_node| MemberName(raft_node.member.clone())))
    }
}

fn declared(voters: &[Target]) -> Result<DeclaredVoters, ProposeError> {
    let mut declared = DeclaredVoters::new();
    for Target { node, member } in voters {
        if let Some(RaftNode { member: other }) = declared.insert(node.0, RaftNode { member: member.0.clone() }) {
            let message = format!("node {node} is declared twice, as {other} and as {member}");
            return Err(ProposeError::rejected(ErrorCode::InvalidArgument, message));
        }
    }
    Ok(declared)
}

/// One round of catching up. A replica has caught up when it has the entries that were committed at the start of the
/// round (Ongaro's thesis, section 4.2.1). The rest then takes about as long as the round did, whatever the size and
/// rate of writes.
struct CatchUpRound {
    started: Instant,
    target_index: Option<u64>,
}

impl CatchUpRound {
    fn begin(metrics: &RaftMetrics) -> Self {
        Self { started: Instant::now(), target_index: metrics.local_committed.map(|id| id.index) }
    }

    /// Starts a new round if this one has lasted longer than `longest`.
    fn renew(&mut self, metrics: &RaftMetrics, longest: Duration) {
        if self.started.elapsed() > longest {
            *self = Self::begin(metrics);
        }
    }

    fn is_caught_up(&self, metrics: &RaftMetrics, node: u64, silence_max: Duration) -> bool {
        let matched = metrics.replication.as_ref().and_then(|matched| matched.get(&node)?.as_ref());
        let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(&node)?.as_ref());
        matched.map(|id| id.index) >= self.target_index && heard.is_some_and(|at| at.elapsed() < silence_max)
    }
}

/// Returns the timeout error, which describes the progress of the awaited replicas.
fn timeout_error(now: &Membership, awaited: &BTreeSet<u64>, target_index: Option<u64>) -> ProposeError {
    let mut message = "the declared membership was not reached in time".to_owned();
    for node in awaited {
        let Some(replica) = now.replicas.get(&NodeId(*node)) else { continue };
        let matched = replica.matched_index.map_or("nothing".to_owned(), |matched| format!("up to {matched}"));
        let target_index = target_index.unwrap_or_default();
        let _ = write!(message, "; {} (node {node}) holds {matched} of {target_index} log entries", replica.member);
        match replica.silent_ms {
            Some(silent) => drop(write!(message, " and acknowledged a heartbeat sent {silent} ms ago")),
            None => message.push_str(" and has acknowledged no heartbeat"),
        }
    }
    message.push_str("; retry the call");
    ProposeError::rejected(ErrorCode::DeadlineExceeded, message)
}
