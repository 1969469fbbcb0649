//! The idempotency keys of tasks. Two submissions with one key are one task, whichever producer sends them.

use std::sync::Arc;

use crate::chunks::ChunkedMap;
use crate::heap;
use crate::ids::TaskId;
use crate::limits::KEYS_KEPT;

/// The most recent keys of a queue, including those of completed tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::machine) struct Keys {
    by_key: ChunkedMap<Arc<str>, TaskId>,
    by_task: ChunkedMap<TaskId, Arc<str>>,
    bytes: usize,
}

impl Keys {
    pub(super) fn task(&self, key: &Arc<str>) -> Option<TaskId> {
        self.by_key.get(key).copied()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory beside [`Keys::bytes`].
    pub(super) fn heap_bytes(&self) -> usize {
        self.by_key.heap_bytes() + self.by_task.heap_bytes() + self.by_key.len() * heap::ARC_BYTES
    }

    /// Adds the unknown key of the newest task. Drops the oldest keys beyond [`KEYS_KEPT`] or `bytes_max`.
    pub(super) fn add(&mut self, task: TaskId, key: &Arc<str>, bytes_max: usize) {
        self.by_key.insert(key.clone(), task);
        self.by_task.insert(task, key.clone());
        self.bytes += key.len();
        while self.by_task.len() > KEYS_KEPT || (self.bytes > bytes_max && self.by_task.len() > 1) {
            let Some(oldest) = self.by_task.keys().next().copied() else { break };
            self.forget(oldest);
        }
    }

    /// Frees the key of a task that was removed without being done. The next submission with that key is a new task.
    pub(super) fn forget(&mut self, task: TaskId) {
        if let Some(key) = self.by_task.remove(&task) {
            self.bytes -= key.len();
            self.by_key.remove(&key);
        }
    }

    /// Restores the next key of a snapshot. Returns `None` if it is out of order or a duplicate.
    pub(in crate::machine) fn restore(&mut self, task: TaskId, key: Arc<str>) -> Option<()> {
        self.bytes += key.len();
        self.by_key.insert(key.clone(), task).is_none().then_some(())?;
        self.by_task.push(task, key).then_some(())
    }

    /// Iterates over the keys in task order.
    pub(in crate::machine) fn iter(&self) -> impl Iterator<Item = (TaskId, &Arc<str>)> {
        self.by_task.iter().map(|(task, key)| (*task, key))
    }
}
