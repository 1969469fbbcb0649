//! Decides what a partition group may store under its [`Quota`].
//!
//! | quota | checked by | against |
//! |---|---|---|
//! | memory | each partition's leader, before it proposes | the estimates of all partitions of the group |
//! | names, client sidecars | the management group's state machine | the registry |
//!
//! What a partition keeps of its own accord does not count as memory, because applications cannot delete it or do not know
//! of it. [`Retention`] bounds it instead.

use std::iter::Sum;

use crate::capacity::WriteClass;
use crate::code::{ErrorCode, Rejection};
use crate::command::{Command, GroupOp, LockOp, QueueOp, ScheduleOp, ShardOp};
use crate::ids::PartitionGroupName;
use crate::limits::{QUOTA_RESULTS_BYTES_MIN, QUOTA_UNUSED_NAMES_MIN};
use crate::machine::{Breakdown, Footprint, Machine};
use crate::tenancy::Quota;
use crate::version::FENCED_READS;

/// The memory of an empty map, or of an empty group with its last term.
const UNUSED_NAME_BYTES: u64 = 1_000;

/// The memory that counts against a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChargedMemory {
    /// All of it.
    pub bytes: u64,
    /// The part that groups, locks and schedules take.
    pub coordination_bytes: u64,
}

impl From<Footprint> for ChargedMemory {
    fn from(Footprint { memory_bytes, retained_bytes, coordination_bytes, .. }: Footprint) -> Self {
        Self { bytes: memory_bytes - retained_bytes, coordination_bytes }
    }
}

impl Sum for ChargedMemory {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            bytes: sum.bytes + part.bytes,
            coordination_bytes: sum.coordination_bytes + part.coordination_bytes,
        })
    }
}

impl ChargedMemory {
    /// Returns whether a partition group with this usage and quota accepts a command.
    ///
    /// Groups, locks and schedules can always take a quarter of the quota. So a full map stops no election, even if it is
    /// far above a quota that was lowered.
    pub fn admits(self, quota_bytes: u64, command: &Command, machine: &Machine) -> bool {
        let Some(excess_bytes) = self.bytes.checked_sub(quota_bytes) else { return true };
        let reserve_bytes = quota_bytes / 4;

        match WriteClass::classify(command, machine) {
            WriteClass::Data => false,
            WriteClass::Consumption | WriteClass::Essential => true,
            WriteClass::Coordination => match command {
                Command::Queue { id: _, op: QueueOp::Settle { .. } } => excess_bytes < reserve_bytes,
                _ => !adds_coordination(command, machine) || self.coordination_bytes < reserve_bytes,
            },
        }
    }

    /// Returns the rejection of a command that is not admitted. `remote_bytes` are those that `local` does not cover.
    pub fn rejection(
        self,
        group: &PartitionGroupName,
        quota_bytes: u64,
        local: &Breakdown,
        remote_bytes: u64,
    ) -> Rejection {
        let mut parts = Vec::new();
        for (kind, usage) in local.kinds() {
            let (total, name) = (format_bytes(usage.bytes), &usage.largest);
            let text = match usage.count {
                1 => format!("{total} in the {kind} `{name}`"),
                count => format!("{total} in {count} {kind}s (`{name}` has {})", format_bytes(usage.largest_bytes)),
            };
            parts.push((usage.bytes, text));
        }
        parts.push((local.session_bytes, format!("{} in sessions", format_bytes(local.session_bytes))));
        parts.push((remote_bytes, format!("{} in partitions on other members", format_bytes(remote_bytes))));

        parts.retain(|(bytes, _)| *bytes > self.bytes / 100);
        parts.sort();
        let parts: String = parts.iter().rev().flat_map(|(_, text)| [", ", text]).collect();
        let [used, quota] = [self.bytes, quota_bytes].map(format_bytes);
        let message = format!(
            "partition group `{group}` has reached its memory quota of {quota}: it holds {used}{parts}; delete data, or \
             raise its `quota.memory`"
        );
        Rejection::new(ErrorCode::StorageFull, message)
    }
}

/// Returns whether a command can enlarge groups, locks or schedules, or add a name. A release or an unfenced deletion
/// cannot, even if it is repeated and finds nothing to remove.
fn adds_coordination(command: &Command, machine: &Machine) -> bool {
    match command {
        Command::Group { name, op } => match op {
            // Applications create their group before they drain its queues.
            GroupOp::Create { config } => config.is_some() && machine.last_event(&name.into()).is_none(),
            GroupOp::Configure { .. } | GroupOp::Join { .. } | GroupOp::JoinBrief { .. } => true,
            GroupOp::SetMetadata { metadata, .. } => !metadata.is_empty(),
            // A member is charged at its join, and all shards when the first is taken.
            GroupOp::Shards(ShardOp::Take { .. }) => !machine.has_shards(name),
            GroupOp::Delete
            | GroupOp::Leave(_)
            | GroupOp::LeaveAbsent { .. }
            | GroupOp::Evict { .. }
            | GroupOp::Release(_)
            | GroupOp::ReleaseTimedOut(_)
            | GroupOp::Shards(ShardOp::Release { .. } | ShardOp::GiveUp { .. } | ShardOp::Rebalance)
            | GroupOp::Suspend { .. }
            | GroupOp::Resume(_)
            | GroupOp::StepDown { .. }
            | GroupOp::StepDownOwn { .. }
            | GroupOp::Promote { .. }
            | GroupOp::SetCandidate { .. } => false,
        },
        Command::Lock { name: _, op } => {
            matches!(op, LockOp::Acquire { .. } | LockOp::AcquireShare { .. } | LockOp::Reserve)
        }
        Command::Schedule { op, .. } => matches!(op, ScheduleOp::Set(_) | ScheduleOp::SetExclusive(_)),
        Command::Queue { id, op: QueueOp::Configure(_) } => machine.last_event(&id.into()).is_none(),
        Command::FencedMap { name, .. } => {
            machine.version() >= FENCED_READS && machine.last_event(&name.into()).is_none()
        }
        _ => false,
    }
}

/// What one partition of a group with a memory quota keeps although no application has asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The empty groups, and the empty maps.
    pub unused_names: usize,
    /// The task results that were read, and the small ones that no producer has requested.
    pub result_bytes: u64,
}

impl Retention {
    /// Divides a quarter of the memory quota among the partitions and these four kinds.
    pub fn under(quota: &Quota, partitions: usize) -> Option<Self> {
        let share_bytes = quota.memory_bytes? / 16 / partitions.max(1) as u64;
        let unused_names = usize::try_from(share_bytes / UNUSED_NAME_BYTES).unwrap_or(usize::MAX);
        Some(Self {
            unused_names: unused_names.max(QUOTA_UNUSED_NAMES_MIN),
            result_bytes: share_bytes.max(QUOTA_RESULTS_BYTES_MIN),
        })
    }
}

/// Formats a size for people, such as `1.5 MiB`.
pub fn format_bytes(bytes: u64) -> String {
    let units = [("GiB", 1_u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let (unit, size) = units.into_iter().find(|(_, size)| bytes >= *size).unwrap_or(("B", 1));
    match (bytes / size, bytes % size * 10 / size) {
        (whole, 0) => format!("{whole} {unit}"),
        (whole, tenths) => format!("{whole}.{tenths} {unit}"),
    }
}
