//! Decides which of its tasks a consumer has begun. Only those use up hold time and attempts.
//!
//! No other module sees a delivery's progress. [`super::progress`] sets the timers that this module returns, and
//! [`super::attempts`] counts attempts by its [`Verdict`]. A sidecar only reports what its workers say.
//!
//! For a consumer that does not report its starts, the machine infers them. It assumes that the consumer begins tasks in the
//! order of delivery, one at a time or in parallel.
//!
//! | progress | entered when | timer | if the consumer ends |
//! |---|---|---|---|
//! | `Buffered` | delivered behind an unsettled task | none | no attempt is used |
//! | `Stranded` | buffered while the consumer has an overdue task | delivers it again after several hold times | no attempt is used |
//! | `Presumed` | the consumer settles the last task before it | hold time | the attempt is doubtful ([`super::attempts`]) |
//! | `Begun` | delivered to an idle consumer; or the consumer extends it, or settles or extends a later one | hold time | the attempt is used |
//! | `Overdue` | its timer took it from the consumer, which may still work on it | none | |
//!
//! If a consumer reports its starts, a task is `Begun` only once the consumer names it. Its first task is still `Presumed` until
//! then, so that a timer takes it from a consumer that hangs. That uses no attempt.
//!
//! Machine version 1 records no deliveries: every task counts as begun from its delivery.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::ids::{Revision, TaskId};

/// A consumer's progress on one delivery; see the table above.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Progress {
    Buffered,
    Stranded,
    Presumed,
    Begun,
    Overdue,
}

/// Whether a consumer that has ended had begun a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The task never reached the consumer, or the consumer's reports rule a start out.
    Untouched,
    /// The task waited behind another one. A parallel consumer may have begun it all the same.
    Waiting,
    Doubtful,
    Begun,
}

/// The tasks whose hold timer starts (`true`) or stops.
pub(super) type TimerChanges = Vec<(TaskId, bool)>;

/// A delivery that its consumer has not settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct OpenDelivery {
    task: TaskId,
    attempt: u32,
    /// The revision that delivered it.
    revision: Revision,
    progress: Progress,
    /// The hold times that have passed since it became stranded.
    stranded_holds: u8,
}

/// The unsettled deliveries of one consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Deliveries {
    /// In the order of delivery. The consumer's credit bounds the length.
    open: VecDeque<OpenDelivery>,
    /// The last revision at which the consumer settled or extended a task.
    last_report: Revision,
    /// Until this time the consumer gets no task beside the suspect one that it holds.
    pub(super) isolated_until_ms: Option<u64>,
}

impl Deliveries {
    /// Records the attempts that the consumer has held since machine version 1.
    pub(super) fn adopt(&mut self, held: impl Iterator<Item = (TaskId, u32)>) {
        let (revision, progress) = (Revision(0), Progress::Presumed);
        let open = |(task, attempt)| OpenDelivery { task, attempt, revision, progress, stranded_holds: 0 };
        self.open = held.map(open).collect();
    }

    /// Records a new delivery.
    pub(super) fn push(
        &mut self,
        task: TaskId,
        attempt: u32,
        revision: Revision,
        reports_starts: bool,
    ) -> TimerChanges {
        // A consumer that settles its last task and then stops still receives the next task from that same command.
        let is_begun = self.is_empty() && self.last_report != revision && !reports_starts;
        self.open.push_back(OpenDelivery { task, attempt, revision, progress: Progress::Buffered, stranded_holds: 0 });
        self.advance(usize::from(is_begun), reports_starts)
    }

    /// Records that the consumer settles or extends an attempt, and so has begun it.
    pub(super) fn report(
        &mut self,
        task: TaskId,
        attempt: u32,
        revision: Revision,
        reports_starts: bool,
    ) -> TimerChanges {
        let Some(position) = self.position(task, attempt) else { return Vec::new() };
        self.last_report = revision;
        self.advance(position + 1, reports_starts)
    }

    /// Moves on to the next task after one has left the consumer.
    pub(super) fn resume(&mut self, reports_starts: bool) -> TimerChanges {
        self.advance(0, reports_starts)
    }

    /// Judges the tasks of a consumer that has ended. Its sidecar passed on the deliveries up to `received`; `None` if the
    /// session is lost. Also returns whether the consumer ended in the middle of a task.
    pub(super) fn end(self, received: Option<Revision>, reports_starts: bool) -> (Vec<(TaskId, Verdict)>, bool) {
        let may_have_arrived = |open: &OpenDelivery| received.is_none_or(|received| open.revision <= received);
        let is_crash = self.held().any(|open| open.progress == Progress::Begun && may_have_arrived(open));

        let verdict = |open: &OpenDelivery| match open.progress {
            _ if !may_have_arrived(open) => Verdict::Untouched,
            Progress::Begun if received.is_none() && !reports_starts => Verdict::Doubtful,
            Progress::Begun => Verdict::Begun,
            // A sidecar reports all starts before it reports the end of their consumer.
            _ if reports_starts && received.is_some() => Verdict::Untouched,
            Progress::Presumed => Verdict::Doubtful,
            Progress::Buffered | Progress::Stranded | Progress::Overdue => Verdict::Waiting,
        };
        (self.held().map(|open| (open.task, verdict(open))).collect(), is_crash)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Iterates over the tasks that the consumer still holds.
    pub(super) fn held_tasks(&self) -> impl Iterator<Item = TaskId> {
        self.held().map(|open| open.task)
    }

    fn held(&self) -> impl Iterator<Item = &OpenDelivery> {
        self.open.iter().filter(|open| open.progress != Progress::Overdue)
    }

    fn overdue(&self) -> impl Iterator<Item = &OpenDelivery> {
        self.open.iter().filter(|open| open.progress == Progress::Overdue)
    }

    /// Returns whether the consumer let a timer expire and has reported on no task from that one on.
    pub(super) fn is_stalled(&self) -> bool {
        self.overdue().next().is_some()
    }

    pub(super) fn position(&self, task: TaskId, attempt: u32) -> Option<usize> {
        self.open.iter().position(|open| (open.task, open.attempt) == (task, attempt))
    }

    /// Returns whether the consumer's reports rule out that it has begun a task.
    pub(super) fn is_unstarted(&self, task: TaskId, reports_starts: bool) -> bool {
        reports_starts && !self.open.iter().any(|open| open.task == task && open.progress == Progress::Begun)
    }

    /// Takes back the inference that tasks are begun. Their timers keep running, since the consumer may rely on them.
    pub(super) fn forget_inferred_starts(&mut self) {
        for open in self.open.iter_mut().filter(|open| open.progress == Progress::Begun) {
            open.progress = Progress::Presumed;
        }
    }

    /// Counts a hold time of a stranded task, and returns how many it has waited. `None` if it is not stranded.
    pub(super) fn count_stranded_hold(&mut self, task: TaskId) -> Option<u8> {
        let open = self.open.iter_mut().find(|open| open.task == task && open.progress == Progress::Stranded)?;
        open.stranded_holds = open.stranded_holds.saturating_add(1);
        Some(open.stranded_holds)
    }

    pub(super) fn mark_overdue(&mut self, task: TaskId, attempt: u32) {
        if let Some(position) = self.position(task, attempt) {
            self.open[position].progress = Progress::Overdue;
        }
    }

    /// Removes the delivery of a task that leaves the consumer, unless it is overdue.
    pub(super) fn remove(&mut self, task: TaskId) {
        let position = self.open.iter().position(|open| open.task == task && open.progress != Progress::Overdue);
        if let Some(position) = position {
            self.open.remove(position);
        }
        self.isolated_until_ms = None;
    }

    /// Applies the table above, given that the consumer has reached the first `reached` deliveries.
    fn advance(&mut self, reached: usize, reports_starts: bool) -> TimerChanges {
        let mut timers = Vec::new();
        for position in (0..reached).rev() {
            let open = &mut self.open[position];
            if reports_starts && position + 1 < reached && open.progress != Progress::Overdue {
                continue;
            }
            match std::mem::replace(&mut open.progress, Progress::Begun) {
                Progress::Buffered | Progress::Stranded => timers.push((open.task, true)),
                Progress::Overdue => {
                    let task = open.task;
                    self.open.remove(position);
                    // A later attempt at the same task starts its hold time again, when its turn comes.
                    let again =
                        self.open.iter_mut().find(|open| open.task == task && open.progress == Progress::Presumed);
                    if let Some(again) = again {
                        again.progress = Progress::Stranded;
                    }
                }
                Progress::Presumed | Progress::Begun => {}
            }
        }
        let is_stalled = self.is_stalled();
        // The task that stalls a consumer does not wait behind itself: it has to become a dead letter if it hangs every time.
        let stalled_by = self.overdue().next().map(|open| open.task);
        let first = self.held().next().map(|open| open.task);
        let current = first.filter(|_| !is_stalled || stalled_by == first);
        for open in &mut self.open {
            open.progress = match open.progress {
                Progress::Buffered | Progress::Stranded if Some(open.task) == current => Progress::Presumed,
                Progress::Buffered if is_stalled => Progress::Stranded,
                Progress::Stranded if !is_stalled => Progress::Buffered,
                _ => continue,
            };
            open.stranded_holds = 0;
            timers.push((open.task, open.progress != Progress::Buffered));
        }
        timers
    }
}
