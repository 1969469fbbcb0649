//! Keeps the results of awaited tasks for their producers.
//!
//! A submission does not say how large the reply will be. Unless it asks for a reply, it does not promise that the
//! result will be read either. So results have three classes, each with its own limit:
//!
//! | class | at its limit |
//! |---|---|
//! | protected: unread, and requested or large | results older than [`UNREAD_KEPT_MS`] are evicted, then unrequested ones; then submissions are rejected, then replies |
//! | unread, small | the queue that has the most drops its oldest, so producers that never read keep working |
//! | read | the oldest are dropped |
//!
//! Machine version 1 treats every result as read, and version 2 none as requested. Up to version 13, an
//! unrequested result is evicted only by its age.

use crate::chunks::ChunkedMap;
use crate::command::{AwaitMode, MemberResult, TaskResult};
use crate::ids::{MemberId, Revision, TaskId};
use crate::limits::{
    READ_RESULTS_BYTES_MAX, READ_RESULTS_KEPT, SMALL_REPLY_BYTES_MAX, UNREAD_EXPIRES_MS, UNREAD_KEPT_MS,
};
use crate::machine::before_13::V1_RESULTS_BYTES_MAX;
use crate::machine::context::ApplyContext;
use crate::{heap, version};

mod limits;

/// The approximate memory of a result without its reply or reason.
const RESULT_OVERHEAD_BYTES: usize = 128;

/// See the table above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResultClass {
    Read,
    UnreadSmall,
    Protected,
}

/// The memory that results take, by [`ResultClass`].
pub(super) type ResultSizes = [usize; 3];

/// The state of a result until it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::machine) struct Unread {
    /// When the task completed, in partition time.
    pub(in crate::machine) since_ms: u64,
    /// Whether the submission asked for a reply, or a producer has waited for the result.
    pub(in crate::machine) is_requested: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredResult {
    result: TaskResult,
    unread: Option<Unread>,
}

impl StoredResult {
    fn class(&self) -> ResultClass {
        let is_small = match &self.result {
            TaskResult::Members(results) => results.values().all(|result| result.bytes() <= SMALL_REPLY_BYTES_MAX),
            TaskResult::Done(_) | TaskResult::Failed(_) => self.result.bytes() <= SMALL_REPLY_BYTES_MAX,
        };
        match self.unread {
            None => ResultClass::Read,
            Some(unread) if is_small && !unread.is_requested => ResultClass::UnreadSmall,
            Some(_) => ResultClass::Protected,
        }
    }

    /// Returns whether only its size protects it.
    fn is_unrequested(&self) -> bool {
        self.class() == ResultClass::Protected && self.unread.is_some_and(|unread| !unread.is_requested)
    }

    fn size(&self) -> usize {
        self.result.bytes() + RESULT_OVERHEAD_BYTES
    }

    /// Returns what the result allocates beside its size, which the limits count and which is therefore fixed.
    fn heap_bytes(&self) -> usize {
        type Item = (MemberId, MemberResult);
        match &self.result {
            TaskResult::Members(results) => heap::tree::<Item>(results.len()) - results.len() * size_of::<Item>(),
            TaskResult::Done(Some(_)) => heap::VALUE_BYTES,
            TaskResult::Done(None) | TaskResult::Failed(_) => 0,
        }
    }

    fn is_abandoned(&self, time_ms: u64) -> bool {
        self.is_unread_for(UNREAD_KEPT_MS, time_ms)
    }

    fn is_unread_for(&self, age_ms: u64, time_ms: u64) -> bool {
        self.unread.is_some_and(|unread| time_ms.saturating_sub(unread.since_ms) >= age_ms)
    }
}

/// The results of one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::machine) struct Results {
    /// By [`ResultClass`], in the order in which they entered it.
    classes: [ChunkedMap<(Revision, TaskId), StoredResult>; 3],
    by_task: ChunkedMap<TaskId, (ResultClass, Revision)>,
    /// The protected results that nobody has asked for, in the same order, and their size.
    unrequested: ChunkedMap<(Revision, TaskId), ()>,
    unrequested_size: usize,
    pub(super) sizes: ResultSizes,
    /// The sum of [`StoredResult::heap_bytes`].
    results_heap_bytes: usize,
}

impl Results {
    /// Returns the memory beside `sizes`.
    pub(super) fn heap_bytes(&self) -> usize {
        let chunks_bytes = self.by_task.heap_bytes() + self.classes.iter().map(ChunkedMap::heap_bytes).sum::<usize>();
        (chunks_bytes + self.unrequested.heap_bytes() + self.results_heap_bytes)
            .saturating_sub(self.by_task.len() * RESULT_OVERHEAD_BYTES)
    }

    pub(super) fn get(&self, task: TaskId) -> Option<&TaskResult> {
        let (class, at) = *self.by_task.get(&task)?;
        self.classes[class as usize].get(&(at, task)).map(|stored| &stored.result)
    }

    pub(super) fn is_unread(&self, task: TaskId) -> bool {
        self.by_task.get(&task).is_some_and(|(class, _)| *class != ResultClass::Read)
    }

    pub(super) fn has_unread(&self) -> bool {
        self.by_task.len() > self.classes[ResultClass::Read as usize].len()
    }

    /// Returns whether the queue may be evicted with its results.
    pub(super) fn may_be_dropped(&self, context: &ApplyContext) -> bool {
        let yields = |stored: &StoredResult| context.version >= version::UNREQUESTED_RESULTS && stored.is_unrequested();
        let mut protected = self.classes[ResultClass::Protected as usize].values();
        protected.all(|stored| stored.is_abandoned(context.time_ms) || yields(stored))
    }

    /// Stores the result of a task that has completed.
    pub(super) fn add(&mut self, context: &ApplyContext, task: TaskId, awaits: AwaitMode, result: TaskResult) {
        let is_requested =
            matches!(awaits, AwaitMode::Reply | AwaitMode::Result) && context.version >= version::PROTECTED_REPLIES;
        let unread = Unread { since_ms: context.time_ms, is_requested };
        self.insert(context.revision, task, result, (context.version >= version::UNREAD_RESULTS).then_some(unread));
        self.trim_read(context);
    }

    pub(super) fn mark_read(&mut self, context: &ApplyContext, task: TaskId) {
        if self.is_unread(task)
            && let Some(result) = self.remove(task)
        {
            self.insert(context.revision, task, result, None);
            self.trim_read(context);
        }
    }

    /// Protects an unread result as if it was requested.
    pub(super) fn protect(&mut self, context: &ApplyContext, task: TaskId) {
        let is_droppable =
            |(class, at): &(_, _)| *class == ResultClass::UnreadSmall || self.unrequested.contains_key(&(*at, task));
        if self.by_task.get(&task).is_some_and(is_droppable)
            && let Some(result) = self.remove(task)
        {
            self.insert(context.revision, task, result, Some(Unread { since_ms: context.time_ms, is_requested: true }));
        }
    }

    /// Stores a result, also one of a snapshot. Returns whether the task had none.
    pub(in crate::machine) fn insert(
        &mut self,
        at: Revision,
        task: TaskId,
        result: TaskResult,
        unread: Option<Unread>,
    ) -> bool {
        let is_new = self.remove(task).is_none();
        let stored = StoredResult { result, unread };
        let class = stored.class();
        self.sizes[class as usize] += stored.size();
        self.results_heap_bytes += stored.heap_bytes();
        if stored.is_unrequested() {
            self.unrequested.insert((at, task), ());
            self.unrequested_size += stored.size();
        }
        self.classes[class as usize].insert((at, task), stored);
        self.by_task.insert(task, (class, at));
        is_new
    }

    pub(super) fn remove(&mut self, task: TaskId) -> Option<TaskResult> {
        let (class, at) = self.by_task.remove(&task)?;
        let stored = self.classes[class as usize].remove(&(at, task))?;
        self.sizes[class as usize] -= stored.size();
        self.results_heap_bytes -= stored.heap_bytes();
        if stored.is_unrequested() {
            self.unrequested.remove(&(at, task));
            self.unrequested_size -= stored.size();
        }
        Some(stored.result)
    }

    /// Iterates over all results for a snapshot, in the form that [`Results::insert`] takes.
    pub(in crate::machine) fn iter(&self) -> impl Iterator<Item = (Revision, TaskId, &TaskResult, Option<Unread>)> {
        let all = self.classes.iter().flat_map(ChunkedMap::iter);
        all.map(|((at, task), stored)| (*at, *task, &stored.result, stored.unread))
    }

    fn oldest(&self, class: ResultClass) -> Option<(&(Revision, TaskId), &StoredResult)> {
        self.classes[class as usize].iter().next()
    }

    fn drop_oldest_while(&mut self, class: ResultClass, drops: impl Fn(&Self, &StoredResult) -> bool) {
        while let Some((&(_, task), _)) = self.oldest(class).filter(|(_, stored)| drops(self, stored)) {
            self.remove(task);
        }
    }

    /// Drops the oldest unrequested results, until they free so many bytes or none is left.
    fn drop_unrequested(&mut self, bytes: usize) {
        let kept = self.unrequested_size.saturating_sub(bytes);
        while self.unrequested_size > kept {
            let (_, task) = *self.unrequested.keys().next().expect("the size is that of the index");
            self.remove(task);
        }
    }

    /// Returns whether a protected result has reached [`UNREAD_EXPIRES_MS`].
    pub(super) fn has_expired(&self, time_ms: u64) -> bool {
        self.oldest(ResultClass::Protected).is_some_and(|(_, stored)| stored.is_unread_for(UNREAD_EXPIRES_MS, time_ms))
    }

    pub(super) fn drop_expired(&mut self, time_ms: u64) {
        self.drop_oldest_while(ResultClass::Protected, |results, _| results.has_expired(time_ms));
    }

    fn trim_read(&mut self, context: &ApplyContext) {
        let bytes_max =
            if context.version >= version::UNREAD_RESULTS { READ_RESULTS_BYTES_MAX } else { V1_RESULTS_BYTES_MAX };
        self.drop_oldest_while(ResultClass::Read, |results, _| {
            let count = results.classes[ResultClass::Read as usize].len();
            let bytes = results.sizes[ResultClass::Read as usize] - count * RESULT_OVERHEAD_BYTES;
            count > READ_RESULTS_KEPT || (bytes > bytes_max && count > 1)
        });
    }
}
