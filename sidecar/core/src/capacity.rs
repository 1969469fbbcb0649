//! Which commands a member refuses when memory or disk space runs short.
//!
//! | refused | memory: the state of all replicas reaches | volume: less is free than |
//! |---|---|---|
//! | [`WriteClass::Data`] | the budget | the next snapshots and two to three log segments |
//! | [`WriteClass::Coordination`] too | the budget and a quarter | the next snapshots and one segment |
//! | [`WriteClass::Consumption`] too | never | the log's own reserve of two segments |
//!
//! A decision rests on the size of the state and not on that of the request, so the status says what a write meets.

use serde::{Deserialize, Serialize};

use crate::command::{Command, MapOp, QueueOp, Settlement};
use crate::machine::Machine;

const MIB: u64 = 1 << 20;

/// Memory that a busy member needs without any state: the program, the log's cache and requests in flight.
const WORKING_BYTES: u64 = 64 * MIB;

/// Commands in the order in which they are refused. Replicas exchange these values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WriteClass {
    /// Map values and new tasks.
    Data,
    /// Groups, locks and names, which stay usable beside a full map or queue.
    Coordination,
    /// What consumers need to work off a queue.
    Consumption,
    /// Deletions, releases, sessions and membership, which may use the log's reserve.
    Essential,
}

impl WriteClass {
    /// The class of a command in this state.
    pub fn of(command: &Command, machine: &Machine) -> Self {
        if command.is_upkeep() || machine.gives_back(command) {
            return Self::Essential;
        }
        match command {
            Command::Map { op, .. } | Command::FencedMap { op, .. } => match op {
                MapOp::Put { .. } => Self::Data,
                MapOp::Delete { .. } | MapOp::Drop => Self::Coordination,
            },
            Command::Queue { id: _, op } => match op {
                QueueOp::Submit(_) => Self::Data,
                // The reply takes more room than its task gives back.
                QueueOp::Settle { how: Settlement::Done(Some(_)), .. } => Self::Coordination,
                QueueOp::Consume { .. }
                | QueueOp::Credit { .. }
                | QueueOp::Leave(_)
                | QueueOp::Disconnect(_)
                | QueueOp::Cancel(_)
                | QueueOp::MarkRead(_)
                | QueueOp::Settle { .. }
                | QueueOp::Redrive(_)
                | QueueOp::Purge(_)
                | QueueOp::Extend { .. }
                | QueueOp::PassTime => Self::Consumption,
            },
            _ => Self::Coordination,
        }
    }
}

/// A lack of memory or disk space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// This class and those before it are refused.
    pub up_to: WriteClass,
    /// What is missing and what helps.
    pub reason: String,
}

impl Shortage {
    /// Why this class is refused, if it is.
    pub fn refuses(&self, class: WriteClass) -> Option<&str> {
        (class <= self.up_to).then_some(&self.reason)
    }
}

/// The memory of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    /// The limit of its cgroup.
    pub limit_bytes: Option<u64>,
    /// What the kernel counts for the process, without the page cache.
    pub resident_bytes: u64,
    /// The estimated state of all its replicas.
    pub state_bytes: u64,
}

impl MemoryUsage {
    /// How much state the member takes: a third of what it does not need for its work. A replica that installs a snapshot holds its
    /// state twice, and the last third covers events kept for watches and freed memory that the allocator keeps.
    ///
    /// A process that is close to its limit all the same takes half of that. Resident memory alone cannot decide, since it need not
    /// fall after a deletion.
    pub fn budget_bytes(&self) -> Option<u64> {
        let limit = self.limit_bytes?;
        let budget = (limit - WORKING_BYTES.min(limit / 2)) / 3;
        Some(if self.is_close_to_limit(self.resident_bytes) { budget / 2 } else { budget })
    }

    /// Whether a snapshot of this size can be restored beside the present state.
    pub fn can_restore(&self, snapshot_bytes: u64) -> bool {
        !self.is_close_to_limit(self.state_bytes.saturating_add(snapshot_bytes))
    }

    /// What all replicas together may keep of recent events, and of log entries for backups.
    pub fn history_bytes(&self) -> u64 {
        self.limit_bytes.map_or(u64::MAX, |limit| limit / 8)
    }

    fn is_close_to_limit(&self, bytes: u64) -> bool {
        self.limit_bytes.is_some_and(|limit| bytes >= limit / 8 * 7)
    }

    /// What is refused for lack of memory.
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

/// The volume of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeUsage {
    /// Free space.
    pub free_bytes: u64,
    /// The estimated next snapshots of all its replicas, which may be written at the same time.
    pub snapshot_bytes: u64,
    /// The log grows and shrinks in steps of this size.
    pub segment_bytes: u64,
}

impl VolumeUsage {
    /// The free space below which data is refused.
    pub fn wanted_bytes(&self) -> u64 {
        self.snapshot_bytes + 2 * self.segment_bytes + self.snapshot_bytes.min(self.segment_bytes)
    }

    /// Whether replicas compact their logs ahead of schedule. That starts before writes stop.
    pub fn needs_compaction(&self) -> bool {
        self.free_bytes < self.wanted_bytes() + 3 * self.segment_bytes
    }

    /// What is refused so that the next snapshots fit.
    pub fn shortage(&self) -> Option<Shortage> {
        let (Self { free_bytes, snapshot_bytes, segment_bytes }, wanted) = (*self, self.wanted_bytes());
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
    fn memory_refuses_data_before_coordination_and_earlier_when_the_process_is_close_to_its_limit() {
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
    fn a_volume_compacts_then_refuses_data_then_coordination_while_the_snapshots_fit() {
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
