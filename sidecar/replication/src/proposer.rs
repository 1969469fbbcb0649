//! Merges the proposals of one partition into log entries.
//!
//! ```text
//!  propose ──▶ queue of Batches ──▶ InFlightBatch ──▶ engine: one entry, one message and one flush per replica
//!                                        ▲               │
//!                                        └───────────────┘ the entry is applied or rejected
//! ```
//!
//! A [`Batch`] holds the commands of one call. An [`InFlightBatch`] merges the queued batches into one log entry, which
//! costs about the same however many commands it has. So batches that arrive while an entry is in flight wait for it,
//! and then share the next entry. There is no linger timer. A batch is sent at once if nothing is in flight, or if the
//! queue fills an entry. This is Nagle's algorithm (RFC 896) for log entries.
//!
//! An entry that is in flight for longer than a lease stops blocking the queue. Its leader is slow, or has lost the quorum
//! and rejects the next entry with that reason.
//!
//! An entry in the log cannot be taken back, so a backlog stays in the queue. If more than an entry's worth is queued and
//! its head has waited for [`QUEUE_DELAY_MAX`], the partition is *overloaded*. It rejects the large batches beyond that
//! entry, and for a while rejects further ones at once. As in CoDel (RFC 8289), the delay decides and not the length, so
//! no setting has to know the speed of links and disks. An entry that takes that long to commit, with a backlog behind it,
//! starts an overload too: the window of an application's stream keeps most of its backlog out of this queue.
//!
//! The partitions of a process share its log and its links, where each entry delays those behind it. A *paced* partition
//! keeps its backlog in its own queue instead, and has one entry in flight. A large entry also leaves work behind: the
//! slower follower's flush, the next log segment, snapshots. So a full queue then pauses for the entry's time in flight,
//! once for each [`ENTRY_BYTES_TARGET`] of its size.

mod abandoned;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::Outcome;
use coterie_core::{ErrorCode, Revision};
use coterie_mutants::{Point, rarely};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use self::abandoned::AbandonedCommands;
use crate::error::ProposeError;
use crate::flow_control::Permit;
use crate::timing::PIPELINE_BYTES_MAX;
use crate::types::{Proposal, Stamp};

/// A queue with this many commands, or this many bytes, does not wait for the entry in flight.
const FULL_COMMANDS: usize = 256;
const FULL_BYTES: usize = 64 * 1024;
/// An entry takes no further batch once it has this many commands, or this many bytes.
const ENTRY_COMMANDS_TARGET: usize = 512;
const ENTRY_BYTES_TARGET: usize = 256 * 1024;
/// An entry has fewer commands than this, because no batch has more than [`ENTRY_COMMANDS_TARGET`].
pub(crate) const ENTRY_COMMANDS_MAX: u64 = 2 * ENTRY_COMMANDS_TARGET as u64;
/// The most entries in flight at once. That many full entries keep a slow disk and a slow network busy.
const ENTRIES_IN_FLIGHT_MAX: usize = 16;
/// Bytes in flight at which a full queue waits: twice what a follower's pipeline takes.
const BYTES_IN_FLIGHT_MAX: usize = 2 * PIPELINE_BYTES_MAX;
/// How long a backlog may wait. It is also how long an overload outlasts its last rejection.
const QUEUE_DELAY_MAX: Duration = Duration::from_secs(1);
/// A full entry that commits within this time ends an overload. At that rate, all that flow control admits takes about a second.
const QUICK_ENTRY: Duration = Duration::from_millis(60);
/// A full entry that has been in flight for this long is limited by a link or a disk.
pub(crate) const SLOW_ENTRY: Duration = Duration::from_secs(2);
/// An overload rejects only batches with a command of this size, so locks, joins and releases pass.
const SHED_BYTES_MIN: usize = 1024;
/// The longest pause of a paced partition. It bounds what pacing costs with distant replicas or a slow disk.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The outcome of each command of a batch, in order, or the error that applies to all of them.
pub(crate) type BatchResult = Result<Vec<(Revision, Outcome)>, ProposeError>;

/// The commands of one call, which are proposed together.
pub(crate) struct Batch {
    /// Each body is an encoded [`coterie_core::command::Envelope`].
    pub(crate) bodies: Vec<Bytes>,
    /// If set, the only term in which the commands may enter the log.
    pub(crate) term: Option<u64>,
    /// Whether an overload may reject the batch.
    pub(crate) is_bulk: bool,
    /// Released when the engine is done with the commands, not when the caller gives up. Until then they occupy the
    /// log.
    pub(crate) permit: Permit,
}

/// The queue of batches of one partition.
#[derive(Default)]
pub(crate) struct Proposer {
    queue: Mutex<Queue>,
    wake: Notify,
}

#[derive(Default)]
struct Queue {
    /// `None` marks a withdrawn batch.
    waiting: VecDeque<Option<PendingBatch>>,
    /// The sequence number of the first batch in `waiting`. The numbers are consecutive.
    first: u64,
    commands: usize,
    bytes: usize,
    in_flight: usize,
    bytes_in_flight: usize,
    overloaded_until: Option<Instant>,
    /// When the newest entry in flight was proposed.
    last_proposed: Option<Instant>,
    /// Since when entries have been in flight without a commit.
    waiting_since: Option<Instant>,
    is_paced: bool,
    /// The pause after the newest entry in flight, as a multiple of its time in flight.
    pause_factor: u32,
    paused_until: Option<Instant>,
    abandoned: AbandonedCommands,
    closed: bool,
}

struct PendingBatch {
    batch: Batch,
    queued: Instant,
    result: oneshot::Sender<BatchResult>,
}

/// The batches of one log entry in flight. The engine drops this when it is done with the entry.
pub(crate) struct InFlightBatch {
    proposer: Arc<Proposer>,
    /// The number of commands of each batch, and the channel to its caller.
    waiting: Vec<(usize, oneshot::Sender<BatchResult>)>,
    bytes: usize,
    /// When its oldest batch was queued.
    queued: Instant,
    proposed: Instant,
    _permits: Vec<Permit>,
}

impl InFlightBatch {
    fn new(proposer: Arc<Proposer>, merged: Vec<PendingBatch>) -> Self {
        let bytes = merged.iter().map(|pending| pending.batch.bytes()).sum();
        let proposed = Instant::now();
        let queued = merged.first().map_or(proposed, |oldest| oldest.queued);
        let taken =
            merged.into_iter().map(|PendingBatch { batch, result, .. }| ((batch.bodies.len(), result), batch.permit));
        let (waiting, permits) = taken.unzip();
        Self { proposer, waiting, bytes, queued, proposed, _permits: permits }
    }

    /// Sends each caller its part of the result. A caller whose deadline has passed has already returned `unknown`.
    pub(crate) fn complete(mut self, entry_result: BatchResult) {
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        match entry_result {
            Ok(mut outcomes) => {
                self.proposer.lock().waiting_since = Some(Instant::now());
                for (count, result) in waiting {
                    let later = outcomes.split_off(count.min(outcomes.len()));
                    let _ = result.send(Ok(std::mem::replace(&mut outcomes, later)));
                }
            }
            Err(error) => waiting.for_each(|(_, result)| _ = result.send(Err(error.clone()))),
        }
    }
}

impl Drop for InFlightBatch {
    fn drop(&mut self) {
        self.proposer.lock().finish_entry(self.bytes, self.queued, self.proposed);
        self.proposer.wake.notify_one();
    }
}

/// The caller's handle to a batch that may still be queued. Dropping it withdraws the batch.
pub(crate) struct QueuedBatch {
    proposer: Arc<Proposer>,
    /// `None` for a retry that awaits the entry of an earlier attempt.
    number: Option<u64>,
    large_command: Option<Bytes>,
    /// The result of the batch. A receive error means that the engine or the queue has stopped.
    pub(crate) result: oneshot::Receiver<BatchResult>,
}

impl QueuedBatch {
    pub(crate) fn is_retry(&self) -> bool {
        self.number.is_none()
    }

    /// Ensures that the batch is never proposed. Returns false if it is already in flight.
    pub(crate) fn withdraw(&self) -> bool {
        self.number.is_some_and(|number| self.proposer.lock().withdraw(number))
    }
}

impl Drop for QueuedBatch {
    fn drop(&mut self) {
        if !self.withdraw()
            && let Some(body) = &self.large_command
            && matches!(self.result.try_recv(), Err(TryRecvError::Empty))
        {
            let result = std::mem::replace(&mut self.result, oneshot::channel().1);
            self.proposer.lock().abandoned.insert(body, result);
        }
    }
}

impl Batch {
    fn bytes(&self) -> usize {
        self.bodies.iter().map(Bytes::len).sum()
    }
}

impl Queue {
    fn withdraw(&mut self, number: u64) -> bool {
        let Some(at) = number.checked_sub(self.first) else { return false };
        let slot = usize::try_from(at).ok().and_then(|at| self.waiting.get_mut(at));
        if let Some(PendingBatch { batch, .. }) = slot.and_then(Option::take) {
            self.commands -= batch.bodies.len();
            self.bytes -= batch.bytes();
        }
        while let Some(None) = self.waiting.front() {
            self.waiting.pop_front();
            self.first += 1;
        }
        true
    }

    fn is_overloaded(&self, now: Instant) -> bool {
        self.overloaded_until > Some(now)
    }

    /// Rejects the large batches beyond the next entry if the backlog has waited too long. The newest go first.
    fn shed_backlog(&mut self, now: Instant) {
        if self.waiting.iter().flatten().next().is_none_or(|head| now < head.queued + QUEUE_DELAY_MAX) {
            return;
        }
        for slot in self.waiting.iter_mut().rev() {
            let is_excess =
                |it: &mut PendingBatch| it.batch.is_bulk && self.bytes - it.batch.bytes() >= ENTRY_BYTES_TARGET;
            let Some(PendingBatch { batch, result, .. }) = slot.take_if(is_excess) else { continue };
            self.commands -= batch.bodies.len();
            self.bytes -= batch.bytes();
            self.overloaded_until = Some(now + QUEUE_DELAY_MAX);
            _ = result.send(Err(overloaded()));
        }
    }

    fn finish_entry(&mut self, bytes: usize, queued: Instant, proposed: Instant) {
        if self.bytes_in_flight + self.bytes >= BYTES_IN_FLIGHT_MAX && queued.elapsed() >= QUEUE_DELAY_MAX {
            self.overloaded_until = Some(Instant::now() + QUEUE_DELAY_MAX);
        }
        // The cause has passed, although a load that fills the queue would keep the overload going.
        if bytes >= ENTRY_BYTES_TARGET && proposed.elapsed() < QUICK_ENTRY {
            self.overloaded_until = None;
        }

        self.bytes_in_flight -= bytes;
        self.in_flight -= 1;
        self.waiting_since = self.waiting_since.filter(|_| self.in_flight > 0);
        if let factor @ 1.. = std::mem::take(&mut self.pause_factor) {
            let pause = self.last_proposed.map(|proposed| (proposed.elapsed() * factor).min(PAUSE_MAX));
            self.paused_until = pause.map(|pause| Instant::now() + pause);
        }
    }

    /// Takes the batches of the next entry if one is due. Otherwise returns the latest time at which to ask again, or
    /// `None` for an empty queue.
    fn take(&mut self, now: Instant, stall_timeout: Duration) -> Result<Vec<PendingBatch>, Option<Instant>> {
        if self.waiting.is_empty() {
            return Err(None);
        }
        self.shed_backlog(now);
        let is_full = self.commands >= FULL_COMMANDS || self.bytes >= FULL_BYTES;
        if let Some(until) = self.paused_until.filter(|until| is_full && *until > now) {
            return Err(Some(until));
        }

        let bytes_max = if self.is_overloaded(now) { BYTES_IN_FLIGHT_MAX / 4 } else { BYTES_IN_FLIGHT_MAX };
        if is_full && self.bytes_in_flight >= bytes_max {
            return Err(Some(now + stall_timeout));
        }

        let may_pipeline = is_full && !self.is_paced && self.in_flight < ENTRIES_IN_FLIGHT_MAX;
        let until =
            self.last_proposed.filter(|_| self.in_flight > 0).map(|last_proposed| last_proposed + stall_timeout);
        if let Some(until) = until.filter(|until| *until > now)
            && !may_pipeline
        {
            return Err(Some(until));
        }

        let (mut merged, mut commands, mut bytes) = (Vec::<PendingBatch>::new(), 0, 0);
        while commands < ENTRY_COMMANDS_TARGET
            && bytes < ENTRY_BYTES_TARGET
            && (merged.is_empty() || !rarely(Point::CutBatch))
        {
            // All batches of an entry must require the same term.
            let term = |waiting: &Option<PendingBatch>| waiting.as_ref().map(|waiting| waiting.batch.term);
            let has_same_term = |next: &mut Option<PendingBatch>| match (merged.first(), term(next)) {
                (Some(first), Some(term)) => first.batch.term == term,
                (None, _) | (_, None) => true,
            };
            let Some(waiting) = self.waiting.pop_front_if(has_same_term) else { break };
            self.first += 1;
            let Some(waiting) = waiting else { continue };
            commands += waiting.batch.bodies.len();
            bytes += waiting.batch.bytes();
            merged.push(waiting);
        }
        self.commands -= commands;
        self.bytes -= bytes;
        if merged.is_empty() {
            return Err(None);
        }
        self.in_flight += 1;
        self.bytes_in_flight += bytes;
        self.last_proposed = Some(now);
        self.waiting_since.get_or_insert(now);
        if self.is_paced {
            self.pause_factor = u32::try_from(bytes / ENTRY_BYTES_TARGET).expect("flow control bounds an entry");
        }
        Ok(merged)
    }
}

/// Returns whether an overload may reject these commands of an application.
pub(crate) fn is_bulk(bodies: &[Bytes]) -> bool {
    bodies.iter().any(|body| body.len() >= SHED_BYTES_MIN)
}

/// Returns whether an overload may reject only some of these commands. A stream batches those of unrelated callers.
pub(crate) fn is_partly_bulk(bodies: &[Bytes]) -> bool {
    is_bulk(bodies) && bodies.iter().any(|body| body.len() < SHED_BYTES_MIN)
}

/// Returns the only command of a batch if it fills an entry. Such a command is never batched with others.
pub fn large_command(bodies: &[Bytes]) -> Option<&Bytes> {
    bodies.first().filter(|body| bodies.len() == 1 && body.len() >= ENTRY_BYTES_TARGET)
}

fn overloaded() -> ProposeError {
    let message =
        "writes arrive faster than the partition's links and disks take them; nothing was applied, retry later";
    ProposeError::rejected(ErrorCode::Overloaded, message)
}

impl Proposer {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("the lock is not poisoned")
    }

    /// See [`crate::Partition::commit_wait`].
    pub(crate) fn commit_wait(&self) -> Duration {
        self.lock().waiting_since.map(|since| since.elapsed()).unwrap_or_default()
    }

    /// Sets whether the following entries are paced.
    pub(crate) fn set_paced(&self, is_paced: bool) {
        self.lock().is_paced = is_paced;
    }

    /// Rejects these commands if they would add to an overload.
    pub(crate) fn check_backlog(&self, bodies: &[Bytes]) -> Result<(), ProposeError> {
        if !is_bulk(bodies) {
            return Ok(());
        }

        let (mut queue, now) = (self.lock(), Instant::now());
        if queue.bytes >= ENTRY_BYTES_TARGET && queue.is_overloaded(now) {
            queue.overloaded_until = Some(now + QUEUE_DELAY_MAX);
            return Err(overloaded());
        }

        // A writer whose large value has timed out sends the next one. Small writes would wait behind more and more of them.
        let is_slow = queue.waiting_since.is_some_and(|since| now >= since + SLOW_ENTRY);
        if is_slow && large_command(bodies).is_some() && queue.bytes_in_flight >= ENTRY_BYTES_TARGET {
            return Err(overloaded());
        }
        Ok(())
    }

    /// Queues a batch. Returns `None` if the proposer is closed.
    pub(crate) fn queue(self: &Arc<Self>, batch: Batch) -> Option<QueuedBatch> {
        let (sender, result) = oneshot::channel();
        let mut queue = self.lock();
        if queue.closed {
            return None;
        }
        let number = Some(queue.first + queue.waiting.len() as u64);
        let large_command = large_command(&batch.bodies).cloned();
        queue.commands += batch.bodies.len();
        queue.bytes += batch.bytes();
        queue.waiting.push_back(Some(PendingBatch { batch, queued: Instant::now(), result: sender }));
        drop(queue);
        self.wake.notify_one();
        Some(QueuedBatch { proposer: self.clone(), number, large_command, result })
    }

    /// Returns a handle to the log entry of an earlier attempt, if this batch retries a large command.
    pub(crate) fn resume(self: &Arc<Self>, bodies: &[Bytes]) -> Option<QueuedBatch> {
        let body = large_command(bodies)?;
        let result = self.lock().abandoned.remove(body)?;
        Some(QueuedBatch { proposer: self.clone(), number: None, large_command: Some(body.clone()), result })
    }

    /// Waits until the next entry is due. Returns the term that it requires, its payload and its batches. An entry that is
    /// in flight for longer than `stall_timeout` does not delay the next one. Cancel-safe.
    pub(crate) async fn next_entry(
        self: &Arc<Self>,
        stall_timeout: Duration,
        stamp: impl FnOnce() -> Stamp,
    ) -> (Option<u64>, Proposal, InFlightBatch) {
        let merged = self.next_batches(stall_timeout).await;
        let term = merged.first().and_then(|waiting| waiting.batch.term);
        let proposal = Proposal::new(stamp(), merged.iter().flat_map(|waiting| &waiting.batch.bodies));
        (term, proposal, InFlightBatch::new(self.clone(), merged))
    }

    async fn next_batches(&self, stall_timeout: Duration) -> Vec<PendingBatch> {
        loop {
            let taken = self.lock().take(Instant::now(), stall_timeout);
            match taken {
                Ok(merged) => return merged,
                Err(None) => self.wake.notified().await,
                // A timeout is not an error: the next entry is then due.
                Err(Some(until)) => _ = tokio::time::timeout_at(until, self.wake.notified()).await,
            }
        }
    }

    /// Closes the queue. Queued batches are dropped but never count as in flight, so their callers learn that they were
    /// not proposed.
    pub(crate) fn close(&self) {
        let mut queue = self.lock();
        queue.closed = true;
        let waiting = std::mem::take(&mut queue.waiting);
        drop(queue);
        drop(waiting);
    }
}

#[cfg(test)]
mod tests {
    use coterie_core::command::Reply;

    use super::*;
    use crate::flow_control::FlowControl;

    const STALL_TIMEOUT: Duration = Duration::from_secs(60);

    fn commands(count: usize, bytes: usize) -> Vec<Bytes> {
        vec![Bytes::from(vec![0; bytes]); count]
    }

    struct Fixture {
        proposer: Arc<Proposer>,
        flow_control: Arc<FlowControl>,
        queued: Vec<QueuedBatch>,
    }

    impl Fixture {
        fn new() -> Self {
            Self { proposer: Arc::default(), flow_control: Arc::default(), queued: Vec::new() }
        }

        fn batch(&self, count: usize, bytes: usize, term: Option<u64>) -> Batch {
            let permit = self.flow_control.try_acquire(count, count * bytes).unwrap();
            let bodies = commands(count, bytes);
            Batch { is_bulk: is_bulk(&bodies), bodies, term, permit }
        }

        /// Queues `count` batches of one command each.
        fn queue(&mut self, count: usize, bytes: usize) {
            for _ in 0..count {
                self.queue_batch(1, bytes, None);
            }
        }

        fn queue_batch(&mut self, count: usize, bytes: usize, term: Option<u64>) {
            self.queued.push(self.proposer.queue(self.batch(count, bytes, term)).unwrap());
        }

        /// Takes the next entry, and returns it with its number of commands.
        fn take(&self) -> (usize, Option<InFlightBatch>) {
            self.take_at(Instant::now())
        }

        fn take_at(&self, now: Instant) -> (usize, Option<InFlightBatch>) {
            let taken = self.proposer.lock().take(now, STALL_TIMEOUT);
            taken.map_or((0, None), |merged| {
                let commands = merged.iter().map(|waiting| waiting.batch.bodies.len()).sum();
                (commands, Some(InFlightBatch::new(self.proposer.clone(), merged)))
            })
        }
    }

    #[test]
    fn batches_queued_behind_an_entry_in_flight_share_the_next_entry() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.take().0, 0);
        fixture.queue(1, 10);
        let (first, merged) = fixture.take();
        assert_eq!(first, 1);
        fixture.queue(FULL_COMMANDS - 1, 10);
        assert_eq!(fixture.take().0, 0, "they wait for the entry in flight");
        drop(merged);
        assert_eq!(fixture.take().0, FULL_COMMANDS - 1);
    }

    #[test]
    fn a_full_entry_is_sent_at_once_until_too_many_are_in_flight() {
        let mut fixture = Fixture::new();
        let mut in_flight = Vec::new();
        for _ in 0..ENTRIES_IN_FLIGHT_MAX {
            fixture.queue(1, FULL_BYTES);
            let (taken, merged) = fixture.take();
            assert_eq!(taken, 1);
            in_flight.push(merged);
        }
        fixture.queue_batch(FULL_COMMANDS, 1, None);
        assert_eq!(fixture.take().0, 0);
        in_flight.pop();
        assert_eq!(fixture.take().0, FULL_COMMANDS);
    }

    #[test]
    fn a_paced_partition_has_one_entry_in_flight() {
        let mut fixture = Fixture::new();
        fixture.proposer.set_paced(true);
        fixture.queue(2 * ENTRY_COMMANDS_TARGET, 10);
        let (_, first) = fixture.take();
        assert_eq!(fixture.take().0, 0);
        drop(first);
        assert_eq!(fixture.take().0, ENTRY_COMMANDS_TARGET, "no pause follows small commands");
    }

    /// Returns a fixture whose entry of three times the target size has just completed after `in_flight`.
    async fn after_a_large_entry(is_paced: bool, in_flight: Duration) -> Fixture {
        let mut fixture = Fixture::new();
        fixture.proposer.set_paced(is_paced);
        fixture.queue(1, 3 * ENTRY_BYTES_TARGET);
        let (_, _entry) = fixture.take();
        tokio::time::advance(in_flight).await;
        fixture
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_full_queue_of_a_paced_partition_pauses_after_a_large_entry() {
        let (quick, slow) = (Duration::from_millis(4), Duration::from_secs(3));
        for (is_paced, in_flight, next_bytes, pause) in [
            (true, quick, FULL_BYTES, 3 * quick),
            (true, slow, FULL_BYTES, PAUSE_MAX),
            (true, quick, FULL_BYTES - 1, Duration::ZERO),
            (false, quick, FULL_BYTES, Duration::ZERO),
        ] {
            let mut fixture = after_a_large_entry(is_paced, in_flight).await;
            let completed = Instant::now();
            fixture.queue(1, next_bytes);
            fixture.proposer.next_batches(STALL_TIMEOUT).await;
            assert_eq!(completed.elapsed(), pause, "paced: {is_paced}, {in_flight:?}, then {next_bytes} bytes");
        }
    }

    #[test]
    fn a_stalled_entry_does_not_block_the_queue() {
        let mut fixture = Fixture::new();
        fixture.queue(1, 10);
        let (_, stuck) = fixture.take();
        fixture.queue(1, 10);
        let now = Instant::now();
        assert_eq!(fixture.take_at(now).0, 0);
        assert_eq!(fixture.take_at(now + STALL_TIMEOUT).0, 1);
        drop(stuck);
    }

    #[test]
    fn an_entry_is_bounded_and_never_splits_a_batch() {
        let mut fixture = Fixture::new();
        fixture.queue(ENTRY_COMMANDS_TARGET - 1, 1);
        fixture.queue_batch(3, 1, None);
        fixture.queue(1, 1);
        assert_eq!(fixture.take().0, ENTRY_COMMANDS_TARGET + 2);
        let mut fixture = Fixture::new();
        fixture.queue(ENTRY_BYTES_TARGET / FULL_BYTES + 2, FULL_BYTES);
        assert_eq!(fixture.take().0, ENTRY_BYTES_TARGET / FULL_BYTES);
    }

    #[test]
    fn an_entry_has_batches_of_one_term() {
        let mut fixture = Fixture::new();
        for term in [None, None, Some(3), Some(3), Some(4), None] {
            fixture.queue_batch(1, 10, term);
        }
        drop(fixture.queued.remove(1));
        let in_flight: Vec<usize> = (0..5).map(|_| fixture.take().0).collect();
        assert_eq!(in_flight, [1, 2, 1, 1, 0]);
    }

    #[test]
    fn each_caller_gets_the_outcomes_of_its_own_batch() {
        let mut fixture = Fixture::new();
        fixture.queue_batch(2, 10, None);
        fixture.queue_batch(1, 10, None);
        let (_, merged) = fixture.take();
        let outcome = |revision| (Revision(revision), Ok(Reply::Done));
        merged.unwrap().complete(Ok((7..10).map(outcome).collect()));
        let results = fixture.queued.iter_mut().map(|queued| queued.result.try_recv().unwrap().unwrap());
        assert_eq!(results.collect::<Vec<_>>(), [vec![outcome(7), outcome(8)], vec![outcome(9)]]);
        fixture.queue(1, 10);
        assert_eq!(fixture.take().0, 1, "the entry is complete");
    }

    #[test]
    fn d11_a_withdrawn_batch_is_never_proposed_and_one_in_flight_cannot_be_withdrawn() {
        let mut fixture = Fixture::new();
        fixture.queue(3, 10);
        assert!(fixture.queued[1].withdraw());
        drop(fixture.queued.remove(0));
        assert_eq!(fixture.take().0, 1);
        assert!(!fixture.queued[1].withdraw());
        fixture.queue(1, 10);
        fixture.proposer.close();
        assert!(fixture.queued[2].withdraw(), "it was not proposed, and will not be");
        let batch = fixture.batch(1, 1, None);
        assert!(fixture.proposer.queue(batch).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_that_waits_too_long_loses_its_large_batches_until_entries_commit_quickly() {
        let mut fixture = Fixture::new();
        fixture.queue(1, BYTES_IN_FLIGHT_MAX);
        let (_, slow) = fixture.take();
        fixture.queue(2, ENTRY_BYTES_TARGET);
        fixture.queue(1, SHED_BYTES_MIN - 1);
        assert_eq!(fixture.take().0, 0, "the backlog stays out of the log");
        assert!(fixture.proposer.check_backlog(&commands(2, SHED_BYTES_MIN)).is_ok(), "a burst is no overload");

        tokio::time::advance(QUEUE_DELAY_MAX).await;
        fixture.take();
        let rejected = Vec::from_iter(fixture.queued.iter_mut().map(|queued| queued.result.try_recv().is_ok()));
        assert_eq!(rejected, [false, false, true, false]);
        assert!(fixture.proposer.check_backlog(&commands(2, SHED_BYTES_MIN)).is_err());
        assert!(fixture.proposer.check_backlog(&commands(2, SHED_BYTES_MIN - 1)).is_ok());
        assert_eq!(fixture.proposer.commit_wait(), QUEUE_DELAY_MAX);

        drop(slow);
        assert_eq!(fixture.take().0, 1);
        fixture.queue(1, ENTRY_BYTES_TARGET);
        assert!(fixture.proposer.check_backlog(&commands(2, SHED_BYTES_MIN)).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_commit_starts_an_overload_only_with_a_backlog_behind_it() {
        for (backlog_bytes, is_overload) in [(ENTRY_BYTES_TARGET, false), (BYTES_IN_FLIGHT_MAX, true)] {
            let mut fixture = Fixture::new();
            fixture.queue(1, ENTRY_BYTES_TARGET);
            let slow = fixture.take();
            tokio::time::advance(QUEUE_DELAY_MAX).await;

            fixture.queue(1, backlog_bytes);
            drop(slow);
            assert_eq!(fixture.proposer.check_backlog(&commands(1, SHED_BYTES_MIN)).is_err(), is_overload);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_value_is_rejected_while_another_is_slow_to_commit() {
        let mut fixture = Fixture::new();
        fixture.queue(1, ENTRY_BYTES_TARGET);
        let slow = fixture.take();
        let admits = |bytes| fixture.proposer.check_backlog(&commands(1, bytes)).is_ok();
        assert!(admits(ENTRY_BYTES_TARGET));

        tokio::time::advance(SLOW_ENTRY).await;
        assert!(!admits(ENTRY_BYTES_TARGET));
        assert!(admits(SHED_BYTES_MIN));

        drop(slow);
        assert!(admits(ENTRY_BYTES_TARGET));
    }
}
