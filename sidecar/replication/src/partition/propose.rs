//! Writes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::capacity::WriteClass;
use coterie_core::command::{self, Envelope, Outcome};
use coterie_core::{ErrorCode, Revision};
use coterie_store::log::Demand;
use futures_util::future::{FusedFuture as _, FutureExt as _};
use tokio::sync::oneshot::error::RecvError;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Inner, Partition};
use crate::engine::Engine;
use crate::error::{ProposeError, shutting_down, unknown};
use crate::flow_control::{IN_FLIGHT_BYTES_MAX, IN_FLIGHT_MAX, Permit};
use crate::free_space::FreeSpace;
use crate::proposer::{Batch, BatchResult, Proposer, QueuedBatch, SLOW_ENTRY, is_bulk, is_partly_bulk, large_command};
use crate::timing::remaining;
use crate::types::Stamp;

/// The revision and the outcome of one command, or why it has none.
type CommandResult = Result<(Revision, Outcome), ProposeError>;

/// Starts the task that passes queued batches to the engine, until the partition is closed or the engine stops.
pub(super) fn start_proposer(
    engine: Arc<impl Engine>,
    lease: Duration,
    mut closed: watch::Receiver<bool>,
) -> Arc<Proposer> {
    let proposer = Arc::<Proposer>::default();
    let (queue, env) = (proposer.clone(), engine.replica().env.clone());
    let task = async move {
        let replica = engine.replica();
        let stamp = || Stamp { wall_ms: replica.env.majority_wall_ms(), time_ms: replica.time_ms() };
        loop {
            let (term, proposal, batch) = tokio::select! {
                biased;
                _ = closed.wait_for(|closed| *closed) => break,
                entry = queue.next_entry(lease, stamp) => entry,
            };
            if !engine.write(term, proposal, batch).await {
                break;
            }
        }
        queue.close();
    };
    env.spawn.spawn("proposer", Box::pin(task));
    proposer
}

impl Partition {
    /// Sets whether this replica paces its log entries and snapshots, so that a flood of writes does not delay the other
    /// partitions of its process. That lowers its own rate of large writes.
    pub fn set_paced(&self, is_paced: bool) {
        self.inner.proposer.set_paced(is_paced);
        self.inner.replica.staggers_snapshots.store(is_paced, Ordering::Relaxed);
    }

    /// Returns how long proposals have been waiting on this replica without any commit, or zero if none waits.
    pub fn commit_wait(&self) -> Duration {
        self.inner.proposer.commit_wait()
    }

    /// Proposes a command, which is an encoded [`coterie_core::command::Envelope`], and waits until it is applied.
    /// Returns the revision of *this* proposal and the outcome. A duplicate request gets the outcome of its first
    /// application (D11). The wait ends before `timeout` if this replica loses its quorum, so that the caller can try another.
    /// A command of 256 KiB outlasts short losses, and its retry gets the revision and outcome of the attempt that timed out.
    ///
    /// After [`ErrorCode::Unknown`] the command may or may not be applied, even later, and a retry with the same
    /// request ID is applied once. After any other error the command was not proposed and never will be.
    ///
    /// Replicas that are short of memory or disk space reject commands by their [`WriteClass`].
    pub async fn propose(&self, body: Bytes, timeout: Duration) -> CommandResult {
        self.propose_one(Demand::Growth, None, body, timeout).await
    }

    /// Proposes several commands like [`Partition::propose`], and returns one result for each. They are applied in
    /// order, and share one log entry if there is capacity for all of them.
    pub async fn propose_all(&self, bodies: Vec<Bytes>, timeout: Duration) -> Vec<CommandResult> {
        self.propose_as(Demand::Growth, None, bodies, timeout).await
    }

    /// Like [`Partition::propose`], but accepts any command even when the volume is too full for applications' writes.
    pub async fn propose_from_reserve(&self, body: Bytes, timeout: Duration) -> CommandResult {
        self.propose_one(Demand::Reserve, None, body, timeout).await
    }

    /// Like [`Partition::propose_from_reserve`], for a decision of the leader of `term`. The command enters the log in
    /// that term or never, even if it is still queued when this replica leads again.
    pub async fn propose_in_term(&self, term: u64, body: Bytes, timeout: Duration) -> CommandResult {
        self.propose_one(Demand::Reserve, Some(term), body, timeout).await
    }

    async fn propose_one(&self, demand: Demand, term: Option<u64>, body: Bytes, timeout: Duration) -> CommandResult {
        let mut results = self.propose_as(demand, term, vec![body], timeout).await;
        results.pop().expect("every command has a result")
    }

    async fn propose_as(
        &self,
        demand: Demand,
        term: Option<u64>,
        bodies: Vec<Bytes>,
        timeout: Duration,
    ) -> Vec<CommandResult> {
        let (count, since) = (bodies.len(), Instant::now());
        if count == 0 {
            return Vec::new();
        }
        if let Some(error) = self.wait_until_leading(timeout).await {
            return vec![Err(error); count];
        }
        // A leader's own decisions, such as expiries, must not outlast a loss of the quorum.
        if let Some(engine) = self.raft().filter(|_| term.is_none()) {
            engine.wait_out_lapse(remaining(since, timeout) / 2).await;
        }
        self.propose_unchecked(demand, term, bodies, remaining(since, timeout)).await
    }

    /// Like [`Partition::propose_as`], but without first checking who leads.
    pub(super) async fn propose_unchecked(
        &self,
        demand: Demand,
        term: Option<u64>,
        bodies: Vec<Bytes>,
        timeout: Duration,
    ) -> Vec<CommandResult> {
        let (count, started) = (bodies.len(), Instant::now());
        let is_large = large_command(&bodies).is_some();
        let queued = match self.queue(demand, term, bodies) {
            Ok(queued) => vec![(count, Ok(queued))],
            Err((error, bodies)) if bodies.len() <= 1 || (is_overloaded(&error) && !is_partly_bulk(&bodies)) => {
                return vec![Err(error); count];
            }
            // Some of the commands may be accepted one by one.
            Err((_, bodies)) => {
                let alone = |body| (1, self.queue(demand, term, vec![body]).map_err(|(error, _)| error));
                bodies.into_iter().map(alone).collect()
            }
        };
        let mut timer = std::pin::pin!(self.until_given_up(timeout, is_large).fuse());
        let mut results = Vec::with_capacity(count);
        for (count, queued) in queued {
            let settled = match queued {
                Ok(mut queued) => {
                    let result = tokio::select! {
                        biased;
                        result = &mut queued.result => Some(result),
                        () = std::future::ready(()), if timer.is_terminated() => None,
                        () = &mut timer => None,
                    };
                    self.inner.replica.env.latencies.proposal.observe(started.elapsed());
                    resolve(&queued, result, count)
                }
                Err(error) => Err(error),
            };
            match settled {
                Ok(outcomes) => results.extend(outcomes.into_iter().map(Ok)),
                Err(error) => results.extend(std::iter::repeat_n(Err(error), count)),
            }
        }
        results
    }

    /// Waits until `timeout`, or until this replica has lost its quorum. A large proposal outlasts short losses. It causes them
    /// itself when it makes a thin link drop heartbeats, and the caller's retry would upload it once more.
    async fn until_given_up(&self, timeout: Duration, is_large: bool) {
        let since = Instant::now();
        loop {
            self.while_in_quorum(remaining(since, timeout), std::future::pending::<()>()).await;
            let patience = remaining(since, timeout).min(SLOW_ENTRY);
            if !is_large || patience.is_zero() {
                return;
            }

            let mut leadership = self.inner.leadership.clone();
            let regained = leadership.wait_for(|now| now.has_quorum);
            if !tokio::time::timeout(patience, regained).await.is_ok_and(|regained| regained.is_ok()) {
                return;
            }
        }
    }

    /// Returns an error unless this replica leads. This check comes first, because a follower's free space is
    /// irrelevant. A new leader waits a few milliseconds until it has applied everything that earlier leaders
    /// acknowledged. Raft accepts no proposal from it before a majority knows it.
    async fn wait_until_leading(&self, timeout: Duration) -> Option<ProposeError> {
        let mut leadership = self.inner.leadership.clone();
        let settled = async {
            loop {
                let now = leadership.borrow_and_update().clone();
                if now.leading || self.shutting_down() {
                    return None;
                }
                if !with_engine!(self, |engine| engine.is_leader()) && now.leader.as_ref() != Some(&self.inner.member) {
                    return Some(ProposeError::NotLeader(now.leader));
                }
                if leadership.changed().await.is_err() {
                    return Some(ProposeError::NotLeader(None));
                }
            }
        };
        let late = "the new leader did not apply the entries of earlier leaders in time; nothing was proposed";
        let late = || Some(ProposeError::rejected(ErrorCode::DeadlineExceeded, late));
        self.while_in_quorum(timeout, settled).await.unwrap_or_else(late)
    }

    /// Queues all of the commands for the next entry, or none. On an error, returns the commands that may be queued
    /// again.
    fn queue(
        &self,
        demand: Demand,
        term: Option<u64>,
        bodies: Vec<Bytes>,
    ) -> Result<QueuedBatch, (ProposeError, Vec<Bytes>)> {
        if let Some(earlier) = self.inner.proposer.resume(&bodies) {
            return Ok(earlier);
        }

        match self.check_proposal(demand, &bodies) {
            Ok(permit) => {
                let batch = Batch { is_bulk: demand == Demand::Growth && is_bulk(&bodies), bodies, term, permit };
                self.inner.proposer.queue(batch).ok_or_else(|| (shutting_down(), Vec::new()))
            }
            Err(error) => Err((error, bodies)),
        }
    }

    fn check_proposal(&self, demand: Demand, bodies: &[Bytes]) -> Result<Permit, ProposeError> {
        let bytes = bodies.iter().map(Bytes::len).sum();
        if self.shutting_down() {
            return Err(shutting_down());
        }
        bodies.iter().try_for_each(|body| self.check_version(body))?;
        if bytes > IN_FLIGHT_BYTES_MAX {
            let message = format!("the command has {bytes} bytes; at most {IN_FLIGHT_BYTES_MAX} can be replicated");
            return Err(ProposeError::rejected(ErrorCode::TooLarge, message));
        }
        let mut permit = self.inner.flow_control.try_acquire(bodies.len(), bytes).ok_or_else(|| {
            let message = format!("{} has {IN_FLIGHT_MAX} commands or 8 MiB in flight; retry later", self.inner.id);
            ProposeError::rejected(ErrorCode::Overloaded, message)
        })?;
        if demand == Demand::Growth {
            self.inner.proposer.check_backlog(bodies)?;
            permit.quota = self.check_quota(bodies)?;
            self.check_capacity(bodies, bytes)?;
        }
        with_engine!(self, |engine| engine.check_log_reserve(bytes))?;
        Ok(permit)
    }

    /// Rejects commands for which this replica or its followers lack memory or disk space.
    fn check_capacity(&self, bodies: &[Bytes], bytes: usize) -> Result<(), ProposeError> {
        let Inner { id, member, replica, .. } = &*self.inner;
        let free_space = replica.meter.free_space(bytes);
        // Commands are decoded only during a shortage.
        if free_space == FreeSpace::Ample && self.follower_shortage(WriteClass::Data).is_none() {
            return Ok(());
        }
        let class = bodies.iter().map(|body| self.class_of(body)).min().unwrap_or(WriteClass::Essential);
        let volume = free_space.volume_shortage(class);
        if volume.is_some() {
            with_engine!(self, |engine| engine.follower_space().note_rejected());
        }
        let message = match (volume.or(free_space.memory_shortage(class)), self.follower_shortage(class)) {
            (Some(reason), _) => format!("{member}, which leads {id}, is read-only: {reason}"),
            (None, Some(reason)) => format!("{id} is read-only, as {reason}"),
            (None, None) => return Ok(()),
        };
        Err(ProposeError::rejected(ErrorCode::StorageFull, message))
    }

    /// Rejects a command whose version some replica might not support, because that replica would stop. All replicas
    /// support the versions up to the active machine version.
    fn check_version(&self, body: &[u8]) -> Result<(), ProposeError> {
        let known = self.inner.replica.version().min(command::CODEC_VERSION.into());
        let message = match body.first().map(|version| u32::from(*version)) {
            Some(version) if (1..=known).contains(&version) => return Ok(()),
            Some(version) => format!(
                "the command has version {version}; {} on {} accepts versions up to {known}",
                self.inner.id, self.inner.member
            ),
            None => return Err(ProposeError::rejected(ErrorCode::InvalidArgument, "the command is empty")),
        };
        Err(ProposeError::rejected(ErrorCode::NotInThisVersion, message))
    }

    fn class_of(&self, body: &[u8]) -> WriteClass {
        let class = |envelope: Envelope| WriteClass::classify(&envelope.command, &self.inner.replica.state().machine);
        command::decode("command", body).map_or(WriteClass::Data, class)
    }

    /// Returns why writes are rejected, for lack of capacity or of in-sync replicas, or why they would be if this
    /// replica led. Returns `None` while writes are accepted.
    pub fn read_only_reason(&self) -> Option<String> {
        let Inner { member, replica, .. } = &*self.inner;
        let (free_space, class) = (replica.meter.free_space(0), WriteClass::Data);
        let own = free_space
            .volume_shortage(class)
            .or(free_space.memory_shortage(class))
            .map(|reason| format!("{member}: {reason}"));
        own.or_else(|| self.follower_shortage(class)).or_else(|| with_engine!(self, |engine| engine.read_only_reason()))
    }

    /// Returns why the followers lack capacity for this class of commands, if this replica leads.
    fn follower_shortage(&self, class: WriteClass) -> Option<String> {
        // Reports from an earlier term as leader do not count.
        if !self.inner.leadership.borrow().leading {
            return None;
        }
        let now_ms = self.inner.replica.env.clock.monotonic_ms();
        with_engine!(self, |engine| engine.follower_space().shortage(class, || engine.disk_quorum_voters(), now_ms))
    }
}

/// Turns the result of a queued batch into outcomes or an error. `result` is `None` after a timeout.
fn resolve(queued: &QueuedBatch, result: Option<Result<BatchResult, RecvError>>, count: usize) -> BatchResult {
    match result {
        Some(Ok(Ok(outcomes))) if outcomes.len() != count => Err(ProposeError::rejected(
            ErrorCode::Internal,
            "the applied entry has a different number of commands than was proposed",
        )),
        Some(Ok(Ok(outcomes))) if queued.is_retry() && command::may_change_on_retry(&outcomes[0].1) => {
            Err(unknown("an earlier attempt was rejected, and another may have been applied since"))
        }
        Some(Ok(result)) => result,
        Some(Err(_)) if queued.withdraw() => Err(shutting_down()),
        Some(Err(_)) => Err(unknown("the replica stopped while the command was in flight")),
        None if queued.withdraw() => {
            Err(ProposeError::rejected(ErrorCode::DeadlineExceeded, "the command was not proposed before its deadline"))
        }
        None => Err(unknown("the command was proposed and not committed in time")),
    }
}

fn is_overloaded(error: &ProposeError) -> bool {
    matches!(error, ProposeError::Rejected(rejection) if rejection.code == ErrorCode::Overloaded)
}
