//! Decides which commands a member rejects when memory or disk space runs short.
//!
//! | rejected | memory: the state of all replicas reaches | volume: free space is less than |
//! |---|---|---|
//! | [`WriteClass::Data`] | the budget | the next snapshots and two to three log segments |
//! | [`WriteClass::Coordination`] too | the budget and a quarter | the next snapshots and one segment |
//! | [`WriteClass::Consumption`] too | never | the log's own reserve of two segments |
//!
//! The decision depends on the size of the state, not of the request, so a member's status predicts what happens to any
//! write.

use serde::{Deserialize, Serialize};

use crate::command::{Command, MapOp, QueueOp, Settlement};
use crate::limits::{BACKLOGS_BYTES_MAX, TRAFFIC_BYTES_MAX, TRAFFIC_BYTES_MIN};
use crate::machine::Machine;

const MIB: u64 = 1 << 20;

/// Memory that a busy member needs without any state: the binary, the log's cache and requests in flight.
const WORKING_BYTES: u64 = 64 * MIB;

/// Classes of commands, in the order in which they are rejected. Replicas exchange these values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WriteClass {
    /// Map values and new tasks.
    Data,
    /// Groups, locks and names, which stay usable when a map or queue is full.
    Coordination,
    /// Commands that consumers need to drain a queue.
    Consumption,
    /// Deletions, releases, sessions and membership, which may use the log's reserve.
    Essential,
}

impl WriteClass {
    /// Returns the class of `command`, given the state of `machine`.
    pub fn classify(command: &Command, machine: &Machine) -> Self {
        if command.is_maintenance() || machine.frees_space(command) {
            return Self::Essential;
        }
        match command {
            Command::Map { op, .. } | Command::FencedMap { op, .. } => match op {
                MapOp::Put { .. } => Self::Data,
                MapOp::Delete { .. } | MapOp::Drop | MapOp::RecordFence => Self::Coordination,
                MapOp::Transact(transaction) if transaction.writes() => Self::Data,
                // A touch keeps an entry from ending, as an extension keeps a task.
                MapOp::Transact(_) => Self::Consumption,
            },
            Command::Schedule { .. } if command.submits_scheduled_task() => Self::Data,
            Command::Queue { id: _, op } => match op {
                QueueOp::Submit(_) | QueueOp::SubmitInSequence(..) => Self::Data,
                // The reply takes more space than its task frees.
                QueueOp::Settle { settlement: Settlement::Done(Some(_)), .. } => Self::Coordination,
                QueueOp::Configure(_) => Self::Coordination,
                QueueOp::Consume { .. }
                | QueueOp::ConsumeWithDetails { .. }
                | QueueOp::Working { .. }
                | QueueOp::Credit { .. }
                | QueueOp::Leave(_)
                | QueueOp::Disconnect(_)
                | QueueOp::Cancel(_)
                | QueueOp::MarkRead(_)
                | QueueOp::Await(_)
                | QueueOp::Settle { .. }
                | QueueOp::Redrive(_)
                | QueueOp::Purge(_)
                | QueueOp::Extend { .. }
                | QueueOp::AdvanceTime => Self::Consumption,
            },
            _ => Self::Coordination,
        }
    }
}

/// A lack of memory or disk space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// This class and all earlier ones are rejected.
    pub up_to: WriteClass,
    /// The cause and the fix, for people.
    pub reason: String,
}

impl Shortage {
    /// Returns the reason if commands of `class` are rejected.
    pub fn rejection_reason(&self, class: WriteClass) -> Option<&str> {
        (class <= self.up_to).then_some(&self.reason)
    }
}

/// The memory usage of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    /// The limit of its cgroup.
    pub limit_bytes: Option<u64>,
    /// The resident set of the process, without the page cache.
    pub resident_bytes: u64,
    /// The estimated size of the state of all its replicas.
    pub state_bytes: u64,
}

impl MemoryUsage {
    /// Returns how much state the member accepts: a third of the limit minus its working memory. A replica that
    /// installs a snapshot holds its state twice, and the last third covers events kept for watches and freed memory
    /// that the allocator retains.
    ///
    /// The budget is halved while the process is close to its limit. Resident memory alone cannot decide, because it
    /// may not fall after a deletion.
    pub fn budget_bytes(&self) -> Option<u64> {
        let limit = self.limit_bytes?;
        let budget = (limit - WORKING_BYTES.min(limit / 2)) / 3;
        Some(if self.is_close_to_limit(self.resident_bytes) { budget / 2 } else { budget })
    }

    /// Returns whether a snapshot of this size can be restored next to the current state.
    pub fn can_restore(&self, snapshot_bytes: u64) -> bool {
        !self.is_close_to_limit(self.state_bytes.saturating_add(snapshot_bytes))
    }

    /// Returns how many bytes of recent events, and of log entries for backups, all replicas together may keep.
    pub fn history_bytes(&self) -> u64 {
        self.limit_bytes.map_or(u64::MAX, |limit| limit / 8)
    }

    /// Returns the size of each budget for what passes through the process: requests, answers and views.
    pub fn traffic_bytes(&self) -> usize {
        self.sixteenth().clamp(TRAFFIC_BYTES_MIN, TRAFFIC_BYTES_MAX)
    }

    /// Returns the size of the budget for the events that wait for slow watchers.
    pub fn backlog_bytes(&self) -> usize {
        self.sixteenth().clamp(TRAFFIC_BYTES_MIN, BACKLOGS_BYTES_MAX)
    }

    /// Returns the memory for connections, watches and waits: what the working memory, the recent events and two copies of
    /// the state leave.
    pub fn open_bytes(&self) -> usize {
        let Some(limit) = self.limit_bytes else { return usize::MAX };
        let left = limit.saturating_sub(WORKING_BYTES + self.history_bytes() + 2 * self.state_bytes);
        usize::try_from(left.max(limit / 8)).unwrap_or(usize::MAX)
    }

    /// Returns the size to which partitions must cut their remembered outcomes, so that all replicas together stay within an
    /// eighth of the limit. Only the largest lose any. Returns `None` if they fit.
    pub fn outcomes_bytes_max(&self, mut sizes_bytes: Vec<u64>) -> Option<u64> {
        let mut left = self.limit_bytes? / 8;
        sizes_bytes.sort_unstable();
        for (sharing, bytes) in (1..=sizes_bytes.len() as u64).rev().zip(sizes_bytes) {
            if bytes > left / sharing {
                return Some(left / sharing);
            }
            left -= bytes;
        }
        None
    }

    fn sixteenth(&self) -> usize {
        self.limit_bytes.and_then(|limit| usize::try_from(limit / 16).ok()).unwrap_or(usize::MAX)
    }

    fn is_close_to_limit(&self, bytes: u64) -> bool {
        self.limit_bytes.is_some_and(|limit| bytes >= limit / 8 * 7)
    }

    /// Returns the memory shortage, if there is one.
    pub fn shortage(&self) -> Option<Shortage> {
        let (limit, budget) = (self.limit_bytes?, self.budget_bytes()?);
        let excess = self.state_bytes.checked_sub(budget)?;
        let up_to = if excess < budget / 4 { WriteClass::Data } else { WriteClass::Coordination };
        let [state, limit, budget] = [self.state_bytes, limit, budget].map(|bytes| bytes / MIB);
        let reason = format!(
            "its data takes {state} MiB of memory, and its memory limit of {limit} MiB allows {budget} MiB: delete data, or raise \
             the limit"
        );
        Some(Shortage { up_to, reason })
    }
}

/// The disk usage of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeUsage {
    /// Free space.
    pub free_bytes: u64,
    /// The estimated size of the next snapshots of all its replicas, which may be written concurrently.
    pub snapshot_bytes: u64,
    /// The log grows and shrinks in steps of this size.
    pub segment_bytes: u64,
}

impl VolumeUsage {
    /// Returns the free space below which data writes are rejected.
    pub fn required_free_bytes(&self) -> u64 {
        self.snapshot_bytes + 2 * self.segment_bytes + self.snapshot_bytes.min(self.segment_bytes)
    }

    /// Returns whether replicas should compact their logs early. Compaction starts before writes stop.
    pub fn needs_compaction(&self) -> bool {
        self.free_bytes < self.required_free_bytes() + 3 * self.segment_bytes
    }

    /// Returns the disk shortage, if the next snapshots might not fit.
    pub fn shortage(&self) -> Option<Shortage> {
        let (Self { free_bytes, snapshot_bytes, segment_bytes }, wanted) = (*self, self.required_free_bytes());
        (free_bytes < wanted).then(|| Shortage {
            up_to: if free_bytes < snapshot_bytes + segment_bytes { WriteClass::Coordination } else { WriteClass::Data },
            reason: format!(
                "the volume has {free_bytes} bytes left, and the log and the next snapshots need {} MiB: delete data, or enlarge \
                 the volume",
                wanted.div_ceil(MIB)
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::WriteClass::{Coordination, Data};
    use super::*;

    #[test]
    fn memory_pressure_rejects_data_before_coordination_and_earlier_near_the_limit() {
        for (limit, resident, state, refused) in [
            (None, 9_000, 9_000, None),
            (Some(512), 300, 149, None),
            (Some(512), 300, 150, Some(Data)),
            (Some(512), 300, 190, Some(Coordination)),
            (Some(512), 450, 80, Some(Data)),
            (Some(512), 450, 70, None),
            (Some(32), 10, 1, None),
        ] {
            let limit_bytes = limit.map(|limit| limit * MIB);
            let usage = MemoryUsage { limit_bytes, resident_bytes: resident * MIB, state_bytes: state * MIB };
            assert_eq!(usage.shortage().map(|shortage| shortage.up_to), refused, "{usage:?}");
        }
    }

    #[test]
    fn the_partitions_with_the_most_outcomes_share_what_the_others_leave() {
        let usage = MemoryUsage { limit_bytes: Some(800), ..MemoryUsage::default() };
        assert_eq!(usage.outcomes_bytes_max(vec![10, 90]), None);
        assert_eq!(usage.outcomes_bytes_max(vec![500, 10, 60]), Some(45));
        assert_eq!(MemoryUsage::default().outcomes_bytes_max(vec![u64::MAX]), None);
    }

    #[test]
    fn a_filling_volume_compacts_then_rejects_data_then_coordination() {
        for (free_bytes, compacts, refused) in
            [(160, false, None), (130, true, None), (129, true, Some(Data)), (109, true, Some(Coordination))]
        {
            let usage = VolumeUsage { free_bytes, snapshot_bytes: 100, segment_bytes: 10 };
            assert_eq!(
                (usage.needs_compaction(), usage.shortage().map(|it| it.up_to)),
                (compacts, refused),
                "{usage:?}"
            );
        }
    }
}
