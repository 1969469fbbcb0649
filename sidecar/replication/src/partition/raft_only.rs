//! The operations that only a Raft partition has: forming, reconfiguring and recovering it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{Command, Envelope, encode};
use coterie_core::{ErrorCode, NodeId};
use coterie_store::log::Demand;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;

use super::{AnyEngine, Partition};
use crate::error::{Error, ProposeError};
use crate::raft::RaftEngine;
use crate::status::Membership;
use crate::transport::Target;

impl Partition {
    pub(super) fn raft(&self) -> Option<&Arc<RaftEngine>> {
        match &self.inner.engine {
            AnyEngine::Raft(raft) => Some(raft),
            AnyEngine::Memory(_) => None,
        }
    }

    /// Returns whether the partition is replicated by Raft and stored on disk.
    pub fn is_durable(&self) -> bool {
        self.raft().is_some()
    }

    /// Sets the first voters of the partition. Has no effect on a replica that already has a log or a vote. Every voter
    /// may call this, provided that all pass the same list: they then write the same first entry. A primary-backup
    /// partition is formed by its record in the management group instead.
    pub async fn form(&self, voters: Vec<Target>) -> Result<(), Error> {
        match self.raft() {
            Some(raft) => raft.form(voters).await,
            None => Ok(()),
        }
    }

    /// Changes the membership to the declared voters, waits until that is committed and applied here, and returns the
    /// new membership. New replicas catch up as learners, one at a time. One joint configuration then adds and removes
    /// all voters that differ. Removed voters do not remain as learners.
    ///
    /// The next step depends only on the current membership (see the table in `raft/reconfiguration_plan.rs`). So the
    /// call can be repeated at any time, with the same or different voters: after an error, or on the next leader after
    /// a crash at any step. It must be repeated until it succeeds, because nothing else leaves a joint configuration.
    ///
    /// A member that has lost its volume is declared with its new identity, and the same joint change removes the old
    /// identity.
    ///
    /// A leader that is not a declared voter transfers leadership inside the joint configuration, to a voter of the new
    /// set. It returns [`ProposeError::NotLeader`] with the new leader's name, and the caller repeats the call there.
    /// So the old leader serves while learners catch up, the new one takes over within milliseconds, and every leader
    /// is a voter. Before the joint configuration there may be no successor. After it, the leader would have to commit
    /// entries of a partition that it has left.
    ///
    /// Removed identities are not remembered. An identity may return with its data directory, which holds its vote. An
    /// identity whose data directory is lost must never be declared again, and only the record of identities can know
    /// that (D14).
    ///
    /// # Errors
    /// [`ProposeError::NotLeader`], or one of these codes:
    /// - [`ErrorCode::InvalidArgument`]: no voter is declared, a member is declared twice, or a node belongs to another
    ///   member. Nothing was changed.
    /// - [`ErrorCode::NoQuorum`]: no majority responds.
    /// - [`ErrorCode::DeadlineExceeded`]: `timeout` has passed. The message describes the progress, and no entry is in
    ///   flight.
    /// - [`ErrorCode::Unknown`]: an entry was proposed and may be committed later.
    /// - [`ErrorCode::Overloaded`]: another reconfiguration is running, or the log is busy.
    /// - [`ErrorCode::StorageFull`]: the log has no free space.
    pub async fn reconfigure(&self, voters: &[Target], timeout: Duration) -> Result<Membership, ProposeError> {
        self.reconfigurable()?.reconfigure(voters, timeout).await
    }

    /// Like [`Partition::reconfigure`], but appends at most one log entry. Returns its index once it is committed and
    /// applied, or `None` if the membership is already the declared one.
    pub async fn reconfigure_step(&self, voters: &[Target], timeout: Duration) -> Result<Option<u64>, ProposeError> {
        self.reconfigurable()?.reconfigure_step(voters, timeout).await
    }

    /// Returns the Raft engine, or an error for a partition in memory, whose replicas the management group changes.
    fn reconfigurable(&self) -> Result<&Arc<RaftEngine>, ProposeError> {
        self.raft().ok_or_else(|| {
            let message = format!("{} is a primary-backup partition, which has no voters", self.inner.id);
            ProposeError::rejected(ErrorCode::InvalidArgument, message)
        })
    }

    /// Returns the index up to which `node` has acknowledged the Raft log as durable. Returns `None` if this replica is
    /// not the Raft leader, or if `node` has acknowledged nothing yet.
    pub fn matched_index(&self, node: NodeId) -> Option<u64> {
        self.raft()?.matched_index(node)
    }

    /// Records that a peer process is alive. Only [`Mutant::HideDeadPartition`] uses it, and mistakes it for a message
    /// from the partition's leader.
    pub fn note_peer_alive(&self, node: NodeId) {
        if let Some(raft) = self.raft() {
            raft.note_peer_alive(node);
        }
    }

    /// Returns up to `most` of the last log entries, in order. Returns none for a partition in memory.
    #[cfg(feature = "sim")]
    pub fn last_entries(&self, most: u64) -> std::io::Result<Vec<crate::raft::LogEntry>> {
        self.raft().map_or(Ok(Vec::new()), |raft| raft.last_entries(most))
    }

    /// Starts recovery number `recovery` from this replica's data, because the replicas `lost` are permanently lost. An
    /// administrator decides that, never this crate.
    ///
    /// While the survivors are not a majority, this replica responds on behalf of the lost ones, and their votes make
    /// it the leader. It serves no request before a counter jump has moved terms, revisions and all other counters past
    /// any value that clients may have seen (D4).
    ///
    /// Call this only on the survivor with the longest log. Entries that it lacks are lost. Replace the lost replicas
    /// soon ([`Partition::reconfigure`]), because writes acknowledged until then may exist only on this replica's disk.
    /// A repeated call has no effect.
    pub fn recover(&self, lost: impl IntoIterator<Item = NodeId>, recovery: u64) {
        let Some(engine) = self.raft() else { return };
        if engine.quorum_override.declare_lost(lost.into_iter().map(|node| node.0), recovery) {
            let (this, engine) = (self.clone(), engine.clone());
            let task = async move { this.propose_counter_jump(&engine, recovery).await };
            self.inner.replica.env.spawn.spawn("recovery", Box::pin(task));
        }
    }

    /// Proposes the counter jump once this replica leads, and retries until it is applied.
    async fn propose_counter_jump(&self, engine: &RaftEngine, recovery: u64) {
        let body: Bytes = encode(&Envelope { request: None, command: Command::Recover(recovery) }).into();
        let mut server = engine.raft.server_metrics();
        while self.with_machine(|machine| machine.recoveries()) < recovery {
            let now = server.borrow_watched().clone();
            let timeout = self.inner.timing.failover_max();
            if now.state != ServerState::Leader {
                match tokio::time::timeout(timeout, server.changed()).await {
                    Ok(Ok(())) => {}
                    // Another survivor may still consider itself the leader, and would keep this replica a follower
                    // forever.
                    Err(_) if engine.quorum_override.is_active() => {
                        if engine.raft.trigger().elect(false).await.is_err() {
                            return;
                        }
                    }
                    Err(_) => {}
                    Ok(Err(_)) => return,
                }
                continue;
            }
            let term = now.vote.leader_id.term;
            let sent = self.propose_unchecked(Demand::Reserve, Some(term), vec![body.clone()], timeout).await;
            match sent.into_iter().next() {
                Some(Ok((_, Ok(_)))) => {
                    tracing::warn!(partition = %self.inner.id, recovery, "partition recovered without a majority")
                }
                Some(Ok((_, Err(why)))) => {
                    return tracing::error!(partition = %self.inner.id, reason = %why.message, "recovery counter jump rejected");
                }
                Some(Err(error)) => {
                    tracing::debug!(partition = %self.inner.id, %error, "recovery counter jump not committed, will retry");
                    tokio::time::sleep(self.inner.timing.lease()).await;
                }
                None => return,
            }
        }
    }
}
