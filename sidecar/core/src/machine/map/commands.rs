//! Validates and applies the commands of maps.

use super::Maps;
use crate::command::{EntryChange, Fence, FenceSource, MapOp, Outcome, Refusal, Reply};
use crate::ids::{MapName, PrimitiveKind};
use crate::limits::{ENTRY_TIME_LOST_MS_MAX, NAME_BYTES_MAX};
use crate::machine::Machine;
use crate::machine::context::ApplyContext;
use crate::{validate, version};

impl Machine {
    pub(in crate::machine) fn change_fenced_map(
        &mut self,
        context: &mut ApplyContext,
        name: &MapName,
        fence: &Fence,
        op: &MapOp,
    ) -> Outcome {
        self.check_holds_primitives()?;
        validate::name("map", name.as_str())?;
        if let Some(shard) = fence.source.shard() {
            return self.change_map_as_owner(context, name, fence, shard, op);
        }

        let FenceSource { partition_group, primitive, task } = &fence.source;
        validate::name("fence", partition_group.as_str())?;
        if let Some([group, queue, sequence]) = fence.source.sequence() {
            validate::name("fence", group)?;
            validate::name("fence", queue)?;
            validate::sequence("fence", sequence)?;
            return match self.refuse_stale_sequence_token(name, fence, op) {
                Some(refusal) => Ok(Reply::Refused(refusal)),
                None => self.change_map_for_task(context, name, op, fence),
            };
        }

        validate::name("fence", &primitive.name)?;
        if !matches!(primitive.kind, PrimitiveKind::Group | PrimitiveKind::Lock) {
            return Err(validate::invalid("fence", format_args!("is of {primitive}, which nobody leads or holds")));
        }
        if task.is_some() {
            if primitive.kind != PrimitiveKind::Group {
                return Err(validate::invalid(
                    "fence",
                    format_args!("is of a task of {primitive}; tasks are those of groups"),
                ));
            }
            return self.change_map_for_task(context, name, op, fence);
        }
        let is_for_partition = context.version >= version::DROPPED_FENCES
            && *op == MapOp::RecordFence
            && self.maps.leaves_read_to_partition(name, &fence.source);
        if !is_for_partition {
            self.maps.check_fence(context, name, fence)?;
        }
        if let Some(seen) = self.maps.dropped.get(&fence.source).map(|it| it.token).filter(|seen| fence.token < *seen) {
            return Ok(Reply::Refused(Refusal::StaleAfterDrop { source: primitive.clone(), token: fence.token, seen }));
        }
        if is_for_partition {
            return self.maps.record_for_partition(context, fence).map(|()| Reply::Done);
        }
        self.change_map_recording(context, name, op, |maps| maps.record_fence(name, fence))
    }

    /// Applies an operation with the fence of a task or a sequence, and records the token even if the operation fails.
    fn change_map_for_task(
        &mut self,
        context: &mut ApplyContext,
        name: &MapName,
        op: &MapOp,
        fence: &Fence,
    ) -> Outcome {
        if context.version >= version::TASK_FENCES
            && let Err(refusal) = self.maps.tasks.admit(fence, context.revision)
        {
            return Ok(Reply::Refused(refusal));
        }
        self.change_map(context, name, op, Some(fence))
    }

    /// Applies an operation whose fence has passed, and records the fence even if the operation fails.
    pub(super) fn change_map_recording(
        &mut self,
        context: &mut ApplyContext,
        name: &MapName,
        op: &MapOp,
        record: impl FnOnce(&mut Maps),
    ) -> Outcome {
        self.maps.create_for_fence(context, name)?;
        let outcome = match op {
            MapOp::Drop => self.maps.clear(context, name),
            MapOp::RecordFence => Ok(Reply::Done),
            MapOp::Put { .. } | MapOp::Delete { .. } | MapOp::Transact(_) => self.change_map(context, name, op, None),
        };
        record(&mut self.maps);

        if *op == MapOp::Drop && context.version >= version::DROPPED_FENCES {
            self.maps.retire(name, context.time_ms);
        }
        outcome
    }

    /// Returns the refusal of a write to an entry that a later delivery in the fence's sequence has written.
    fn refuse_stale_sequence_token(&self, name: &MapName, fence: &Fence, op: &MapOp) -> Option<Refusal> {
        let refuse = |key: &str| {
            let seen = self.maps.entry(name, key)?.task?;
            let is_stale = seen.source == fence.source && fence.token < seen.token;
            is_stale.then(|| Refusal::StaleSequenceToken { key: key.to_owned(), token: fence.token, seen: seen.token })
        };
        match op {
            MapOp::Put { key, .. } => refuse(key),
            MapOp::Transact(transaction) => transaction.changes.iter().find_map(|(key, _)| refuse(key)),
            MapOp::Delete { .. } | MapOp::Drop | MapOp::RecordFence => None,
        }
    }

    /// Applies a map operation. `task` is the fence of the task that the writer holds.
    pub(in crate::machine) fn change_map(
        &mut self,
        context: &mut ApplyContext,
        name: &MapName,
        op: &MapOp,
        task: Option<&Fence>,
    ) -> Outcome {
        self.check_holds_primitives()?;
        validate::name("map", name.as_str())?;
        if context.version >= version::UNUSED_NAMES && matches!(op, MapOp::Put { .. } | MapOp::Transact(_)) {
            self.maps.make_room_for(name);
        }

        // Only the entry keeps the token for good, so in the end nothing would be left to reject an earlier attempt.
        if let Some(refusal) = task.and_then(|_| refuse_deletion(op)) {
            if context.version >= version::REFUSALS {
                return Ok(Reply::Refused(refusal));
            }
            let stored_text = "is of a task, whose attempts the entry remembers that they wrote: write an empty value \
                               instead, or delete without it";
            return Err(validate::invalid("fence", stored_text));
        }

        if context.version >= version::PUNCTUAL_WINDOWS {
            self.maps.expire_awaited(context, name, op);
        }

        match op {
            MapOp::Put { key, value, condition } => self.maps.put(context, name, (key, value), *condition, task),
            MapOp::Delete { key, condition } => self.maps.delete(context, name, key, *condition),
            MapOp::Drop => self.maps.drop(context, name),
            MapOp::RecordFence => Ok(Reply::Done),
            MapOp::Transact(transaction) => {
                let subsessions = &self.sessions.subsessions;
                let session = transaction.session.map(|id| subsessions.root(id));
                if transaction.needs_session() {
                    self.sessions.get(session.unwrap_or_default())?;
                }
                let family: Vec<_> = session.into_iter().flat_map(|id| subsessions.family(id)).collect();
                self.maps.transact(context, name, transaction, task, &family)
            }
        }
    }

    /// Returns whether the leader should propose [`crate::command::Command::ExpireEntries`] at this partition time: an
    /// entry or the fence of a dropped map has ended, or the log should record the time for members that restart.
    pub fn are_entries_due(&self, time_ms: u64) -> bool {
        let is_time_lost = time_ms >= self.time_ms.saturating_add(ENTRY_TIME_LOST_MS_MAX);
        self.maps.next_deadline_ms().is_some_and(|deadline_ms| deadline_ms < time_ms || is_time_lost)
            || self.maps.dropped.expired(time_ms).is_some()
    }
}

/// Returns the refusal of a write with a task's fence, if the write deletes anything.
fn refuse_deletion(op: &MapOp) -> Option<Refusal> {
    let key = match op {
        MapOp::Put { .. } | MapOp::RecordFence => return None,
        MapOp::Drop => None,
        MapOp::Delete { key, condition: _ } => Some(key),
        MapOp::Transact(transaction) => {
            Some(&transaction.changes.iter().find(|(_, change)| *change == EntryChange::Delete)?.0)
        }
    };
    Some(Refusal::DeletionWithTaskFence { key: key.map(|key| key.chars().take(NAME_BYTES_MAX).collect()) })
}
