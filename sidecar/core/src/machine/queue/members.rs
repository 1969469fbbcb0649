//! Tasks for members: for one alone, or for all that the group has when they are submitted, each of whom has a copy.
//!
//! A member's task is given to its consumers only. When the member leaves the group, its tasks come to an end, since no other
//! member ever has its id; that happens as times do, some at once, for they may be many.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::super::Step;
use super::{Queue, Queues, Rank, State, Task, limit};
use crate::code::{ErrorCode, Rejection};
use crate::command::{Awaits, MemberResult, Settlement, TaskResult, TaskStatus};
use crate::ids::{ConsumerId, MemberId, QueueId, Revision, TaskId};
use crate::limits::{TASKS_BYTES_MAX, VALUE_BYTES_MAX};

/// Where a consumer stands among those that can take more.
pub(super) type Place = (usize, Revision, ConsumerId);

/// Consumers that can take more, the least loaded first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Free {
    all: BTreeSet<Place>,
    /// Those of members once more.
    of_members: BTreeSet<(MemberId, Place)>,
}

impl Free {
    pub(super) fn insert(&mut self, member: Option<MemberId>, place: Place) {
        self.all.insert(place);
        self.of_members.extend(member.map(|member| (member, place)));
    }

    pub(super) fn remove(&mut self, member: Option<MemberId>, place: Place) {
        self.all.remove(&place);
        if let Some(member) = member {
            self.of_members.remove(&(member, place));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = ConsumerId> {
        self.all.iter().map(|(.., consumer)| *consumer)
    }

    pub(super) fn first(&self) -> Option<ConsumerId> {
        self.iter().next()
    }

    pub(super) fn first_of(&self, member: MemberId) -> Option<ConsumerId> {
        let from = (member, (0, Revision(0), ConsumerId(0)));
        let (of, (.., consumer)) = self.of_members.range(from..).next()?;
        (*of == member).then_some(*consumer)
    }
}

/// What came so far of a task for all members that somebody awaits. The numbers follow from that, and from the copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Whole {
    results: BTreeMap<MemberId, MemberResult>,
    /// Copies that have not come to an end.
    #[serde(skip)]
    open: usize,
    #[serde(skip)]
    bytes: usize,
}

impl Whole {
    pub(super) fn is_open(&self) -> bool {
        self.open > 0
    }
}

impl Queue {
    /// The next one of a snapshot, before its copies. `None` if it is not the next.
    pub(in crate::machine) fn restore_whole(&mut self, id: TaskId, mut whole: Whole) -> Option<()> {
        whole.bytes = whole.results.values().map(MemberResult::bytes).sum();
        self.bytes += whole.bytes;
        self.reserved += whole.results.len();
        self.wholes.push(id, Arc::new(whole)).then_some(())
    }

    /// The next awaited copy of a snapshot. `None` if nobody awaits its whole.
    pub(super) fn restore_copy(&mut self, copy: TaskId) -> Option<()> {
        Arc::make_mut(self.wholes.get_mut(&copy.whole())?).open += 1;
        self.reserved += 1;
        Some(())
    }

    /// Adds a copy of a task for each of these members.
    pub(super) fn add_copies(
        &mut self,
        step: &mut Step,
        id: &QueueId,
        number: TaskId,
        task: &Task,
        members: &[MemberId],
    ) {
        if task.awaits != Awaits::Nothing {
            self.reserved += members.len();
            self.wholes.insert(number, Arc::new(Whole { open: members.len(), ..Whole::default() }));
        }
        for (copy, member) in number.copies().zip(members) {
            self.add(copy, Task { member: Some(*member), ..task.clone() });
        }
        if members.is_empty() {
            self.end_whole(step, id, number, task.awaits);
        }
    }

    /// An awaited copy has come to an end; perhaps it was the last.
    pub(super) fn end_copy(
        &mut self,
        step: &mut Step,
        id: &QueueId,
        copy: TaskId,
        member: MemberId,
        awaits: Awaits,
        result: MemberResult,
    ) {
        let whole = self.wholes.get_mut(&copy.whole()).expect("who awaits a copy awaits its whole");
        let (whole, bytes) = (Arc::make_mut(whole), result.bytes());
        whole.results.insert(member, result);
        whole.open -= 1;
        whole.bytes += bytes;
        self.bytes += bytes;
        if whole.open == 0 {
            self.end_whole(step, id, copy.whole(), awaits);
        }
    }

    fn end_whole(&mut self, step: &mut Step, id: &QueueId, number: TaskId, awaits: Awaits) {
        let Some(whole) = self.wholes.remove(&number) else { return };
        self.bytes -= whole.bytes;
        self.reserved -= whole.results.len();
        self.tell_end(step, id, number, awaits, TaskResult::Members(Arc::unwrap_or_clone(whole).results));
    }

    /// How a task stands of which there are copies.
    pub(super) fn whole_status(&self, task: TaskId) -> TaskStatus {
        // What says the most of the whole: that somebody is at it, else that somebody will be, else that not all have done it.
        let rank = |status: &TaskStatus| match status {
            TaskStatus::Held => 0,
            TaskStatus::Ready => 1,
            TaskStatus::Delayed => 2,
            TaskStatus::Settled(_) | TaskStatus::Unknown => 3,
        };
        let copies = self.copies(task).map(|(_, copy)| match &copy.state {
            State::Ready => TaskStatus::Ready,
            State::Held { .. } => TaskStatus::Held,
            State::Delayed { .. } => TaskStatus::Delayed,
            State::Dead(reason) => TaskStatus::Settled(TaskResult::Failed(reason.clone())),
        });
        copies.min_by_key(rank).unwrap_or(TaskStatus::Unknown)
    }

    /// What there is of the copies of a task for everyone, dead letters too.
    fn copies(&self, whole: TaskId) -> impl Iterator<Item = (&TaskId, &Task)> {
        let after = TaskId(whole.0.saturating_add(1));
        self.tasks.iter_from(&after).take_while(move |(id, _)| id.whole() == whole && !whole.is_copy())
    }

    pub(super) fn has_copies(&self, whole: TaskId) -> bool {
        self.copies(whole).next().is_some()
    }

    /// What is given out next of what only members are given.
    pub(super) fn next_of_members(&self) -> Option<(TaskId, ConsumerId)> {
        let member = *self.matched.first()?;
        Some((self.waiting_for(member)?, self.free.first_of(member)?))
    }

    fn waiting_for(&self, member: MemberId) -> Option<TaskId> {
        let first: Rank = (Some(member), 0, TaskId(0));
        let ((of, _, number), ()) = self.ready.iter_from(&first).next()?;
        (*of == Some(member)).then_some(*number)
    }

    /// What waits for a member, or what its consumers can take, has changed.
    pub(super) fn match_up(&mut self, member: MemberId) {
        if self.waiting_for(member).is_some() && self.free.first_of(member).is_some() {
            self.matched.insert(member);
        } else {
            self.matched.remove(&member);
        }
    }

    fn task_of(&self, member: MemberId) -> Option<TaskId> {
        let ((of, number), ()) = self.of_members.iter_from(&(member, TaskId(0))).next()?;
        (*of == member).then_some(*number)
    }

    /// A member has left the group.
    pub(super) fn member_left(&mut self, member: MemberId) {
        if self.task_of(member).is_some() {
            self.gone.insert(member);
        }
    }

    /// Tasks of members that have left the group come to an end, up to so many; gives how many did.
    pub(super) fn end_of_gone(&mut self, step: &mut Step, id: &QueueId, most: usize) -> usize {
        let mut ended = 0;
        while ended < most
            && let Some(member) = self.gone.first().copied()
        {
            match self.task_of(member) {
                Some(number) => {
                    self.lose(step, id, number, member);
                    ended += 1;
                }
                None => _ = self.gone.remove(&member),
            }
        }
        ended
    }

    /// The member of a task has left. A copy is of no use to anybody; what was for one alone is a dead letter.
    pub(super) fn lose(&mut self, step: &mut Step, id: &QueueId, number: TaskId, member: MemberId) {
        self.take_back(step, number);
        if !number.is_copy() {
            self.bury(step, id, number, super::LEFT.to_owned());
        } else if let Some(copy) = self.remove(number)
            && copy.awaits != Awaits::Nothing
        {
            self.end_copy(step, id, number, member, copy.awaits, MemberResult::Left);
        }
    }
}

impl Queues {
    /// Answers to a task for all are kept until the last has come: together they are no more than fits an answer.
    pub(super) fn check_answer(&self, id: &QueueId, task: TaskId, how: &Settlement) -> Result<(), Rejection> {
        let Settlement::Done(Some(answer)) = how else { return Ok(()) };
        let Some(queue) = self.by_id.get(id).filter(|_| task.is_copy()) else { return Ok(()) };
        let (Some(whole), Some(copy)) = (queue.wholes.get(&task.whole()), queue.tasks.get(&task)) else {
            return Ok(());
        };
        if whole.bytes + answer.len() > VALUE_BYTES_MAX {
            let problem = format!(
                "reply: has {} bytes, those of other members {}; to one task they have up to {VALUE_BYTES_MAX} together",
                answer.len(),
                whole.bytes
            );
            return Err(Rejection::new(ErrorCode::TooLarge, problem));
        }
        // It takes the room of what was to be done.
        if self.load.bytes + answer.len() > TASKS_BYTES_MAX + copy.value.len() {
            return Err(limit(format!(
                "reply: the tasks of the partition have {TASKS_BYTES_MAX} bytes, the most there are"
            )));
        }
        Ok(())
    }
}

/// `member_unknown`, of who submits something for a member, or consumes for one.
pub(super) fn unknown(id: &QueueId, member: MemberId) -> Rejection {
    let group = &id.group;
    let message = format!("member: {member} is not, or no longer, in group `{group}`, and no other will have its id");
    Rejection::new(ErrorCode::MemberUnknown, message)
}
