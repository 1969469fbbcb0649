//! Counts what a replica has applied since its last snapshot, and decides when the next one is due.

use std::sync::atomic::Ordering;

use coterie_core::machine::snapshot::MachineImage;

use super::Replica;
use crate::types::SnapshotMeta;

/// Once a log has aged, this fraction of [`SnapshotPolicy::entries`] makes a snapshot due. The log's index is in memory, and
/// a quiet partition would otherwise keep it for good.
const AGED_LOG_DIVISOR: u64 = 25;

/// The approximate overhead of a command in the log.
const COMMAND_BYTES: u64 = 16;

/// A copy of the applied state, from which a snapshot is written.
pub(crate) struct SnapshotSource {
    pub(crate) meta: SnapshotMeta,
    pub(crate) image: MachineImage,
    pub(crate) counted: LogGrowth,
}

/// What a snapshot covers since the previous one.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogGrowth {
    commands: u64,
    bytes: u64,
    raises: u64,
}

impl Replica {
    /// Counts applied commands and bytes towards the next snapshot, and wakes the snapshot task when one is due.
    pub(crate) fn count_applied(&self, entries: u64, bytes: u64) {
        self.meter.count(bytes);
        self.commands_since_snapshot.fetch_add(entries, Ordering::Relaxed);
        self.bytes_since_snapshot.fetch_add(bytes, Ordering::Relaxed);
        self.wake_snapshot_task_if_due();
    }

    pub(super) fn wake_snapshot_task_if_due(&self) {
        if self.is_snapshot_due() {
            self.snapshot_due.notify_one();
        }
    }

    /// Returns whether enough was applied for another snapshot. A large snapshot is rewritten only after half its size
    /// was applied. Otherwise a partition would write its whole state for every few megabytes of changes.
    ///
    /// A snapshot also follows each raise of the machine version, so that no entry of earlier rules is replayed again.
    pub(crate) fn is_snapshot_due(&self) -> bool {
        if self.raises_since_snapshot.load(Ordering::Relaxed) > 0 {
            return true;
        }

        let entries = self.commands_since_snapshot.load(Ordering::Relaxed);
        let bytes = self.bytes_since_snapshot.load(Ordering::Relaxed);
        let divisor = if self.is_log_aged.load(Ordering::Relaxed) { AGED_LOG_DIVISOR } else { 1 };
        let enough = entries >= self.policy.entries.div_ceil(divisor) || bytes >= self.policy.bytes;
        enough && self.log_bytes() >= self.snapshot_bytes.load(Ordering::Relaxed) / 2
    }

    /// Returns whether as many bytes were applied as the last snapshot has. The next snapshot then does not wait for
    /// transfers.
    pub(crate) fn is_snapshot_overdue(&self) -> bool {
        self.log_bytes() >= self.snapshot_bytes.load(Ordering::Relaxed).max(self.policy.bytes)
    }

    /// Returns the approximate log size of the commands that were applied since the last snapshot.
    fn log_bytes(&self) -> u64 {
        let entries = self.commands_since_snapshot.load(Ordering::Relaxed);
        self.bytes_since_snapshot.load(Ordering::Relaxed) + entries * COMMAND_BYTES
    }

    /// Copies the current state for a snapshot.
    pub(crate) fn snapshot_source(&self) -> SnapshotSource {
        let state = self.state();
        SnapshotSource {
            meta: SnapshotMeta { last_log_id: state.last, last_membership: state.membership.clone() },
            image: state.machine.image(),
            counted: LogGrowth {
                commands: self.commands_since_snapshot.load(Ordering::Relaxed),
                bytes: self.bytes_since_snapshot.load(Ordering::Relaxed),
                raises: self.raises_since_snapshot.load(Ordering::Relaxed),
            },
        }
    }

    /// Records a written snapshot of `bytes`, and subtracts what it covers from the counters.
    pub(crate) fn note_snapshot_written(&self, counted: LogGrowth, bytes: u64) {
        let LogGrowth { commands, bytes: applied, raises } = counted;
        for (count, less) in [
            (&self.commands_since_snapshot, commands),
            (&self.bytes_since_snapshot, applied),
            (&self.raises_since_snapshot, raises),
        ] {
            count.update(Ordering::Relaxed, Ordering::Relaxed, |count| count.saturating_sub(less));
        }
        self.is_log_aged.store(false, Ordering::Relaxed);
        self.note_snapshot(bytes);
    }
}
