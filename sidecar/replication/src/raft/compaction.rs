//! Snapshots and compaction: on schedule, and early when the volume runs short.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_env::disk::is_out_of_space;
use coterie_mutants::{Point, rarely};
use tokio::sync::watch;
use tokio::time::sleep;

use super::RaftEngine;
use super::snapshots::SnapshotFile;
use super::state_machine::Raft;
use crate::closing::unless_closed;
use crate::replica::Replica;

/// The backoff after a snapshot that is due had to be postponed.
const SNAPSHOT_BACKOFF: Duration = Duration::from_secs(1);
/// The backoff after a snapshot has filled the volume, which briefly blocks all writes to that volume.
const FULL_VOLUME_BACKOFF: Duration = Duration::from_secs(10);
/// How long Raft may take to register a snapshot.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between the snapshots of a paced partition's voters. It covers a snapshot of some tens of MiB.
const SNAPSHOT_STAGGER: Duration = Duration::from_millis(200);

/// A snapshot is not written early to free less than this.
const FREED_BYTES_MIN: u64 = 64 << 10;

impl RaftEngine {
    /// Writes a snapshot whenever one is due, and registers it with Raft, which purges the log behind it. A snapshot that
    /// does not fit the volume is retried. Any other failure stops the replica, as a failure of its log does.
    pub(super) async fn run_compaction(self: Arc<Self>) {
        let mut closed = self.closed.clone();
        while unless_closed(&mut closed, self.replica.snapshot_due.notified()).await.is_some() {
            let Some(()) = self.write_due_snapshots(&mut closed).await else { return };
        }
    }

    /// Writes snapshots until none is due. Returns `None` if the partition is closed, or Raft has stopped.
    async fn write_due_snapshots(&self, closed: &mut watch::Receiver<bool>) -> Option<()> {
        let Self { raft, replica, file, log, .. } = self;
        // Allow one early snapshot per wake-up, so that a wrong estimate cannot keep the disk busy.
        let mut is_first = true;
        loop {
            let is_short = replica.meter.capacity.needs_compaction();
            let sealed = if is_short { log.last_sealed_index() } else { None };
            // A fixed number of entries stays behind a snapshot, however large they are, so purge them too. Raft
            // purges no entry that the snapshot lacks.
            if let Some(index) = sealed {
                raft.trigger().purge_log(index).await.ok()?;
            }
            if !(replica.is_snapshot_due() || is_short && is_first && frees_space(replica, file, sealed)) {
                return Some(());
            }

            if !is_short && replica.staggers_snapshots.load(Ordering::Relaxed) {
                let delay = stagger(replica.state().membership.voter_ids(), self.node.0);
                unless_closed(closed, sleep(delay)).await?;
            }
            let result = match try_snapshot(replica, file).await {
                Attempt::Done(result) => result,
                Attempt::RetryAfter(backoff) => {
                    unless_closed(closed, sleep(backoff)).await?;
                    continue;
                }
            };

            // A follower that has meanwhile started to receive the previous snapshot needs the log that follows it.
            while result.is_ok() && file.is_previous_in_use().await && !replica.is_snapshot_overdue() {
                unless_closed(closed, sleep(SNAPSHOT_BACKOFF)).await?;
            }
            is_first = false;
            file.set_write_result(result);
            raft.trigger().snapshot().await.ok()?;
            unless_closed(closed, registered(raft, file)).await?;
        }
    }
}

/// Returns how long a replica delays a snapshot. One is due on all replicas at the same entry. If they wrote it at once, the
/// other partitions of their members would have no quorum with a quiet disk.
fn stagger(voters: impl Iterator<Item = u64>, own: u64) -> Duration {
    voters.filter(|voter| *voter < own).map(|_| SNAPSHOT_STAGGER).sum()
}

/// Waits until Raft has registered the current snapshot.
async fn registered(raft: &Raft, file: &SnapshotFile) {
    let last = file.current().and_then(|(meta, _)| meta.last_log_id);
    // After a timeout, Raft registers the next snapshot instead.
    let _ = raft.wait(Some(REGISTRATION_TIMEOUT)).metrics(|metrics| metrics.snapshot >= last, "snapshot").await;
}

/// Returns whether a snapshot of the applied state would release the log's sealed segments, or be clearly smaller than
/// the current one.
fn frees_space(replica: &Replica, file: &SnapshotFile, sealed: Option<u64>) -> bool {
    let covered = file.current().and_then(|(meta, _)| meta.last_log_id).map(|id| id.index);
    let applied = replica.state().last.map(|id| id.index);
    covered < applied && (has_shrunk(replica, file) || covered < sealed && sealed <= applied)
}

fn has_shrunk(replica: &Replica, file: &SnapshotFile) -> bool {
    file.bytes().saturating_sub(replica.footprint().snapshot_bytes) >= FREED_BYTES_MIN.max(file.bytes() / 16)
}

enum Attempt {
    Done(std::io::Result<()>),
    RetryAfter(Duration),
}

async fn try_snapshot(replica: &Replica, file: &SnapshotFile) -> Attempt {
    let capacity = &replica.meter.capacity;
    // Writes may be waiting for the space of deleted data.
    let is_urgent = replica.is_snapshot_overdue() || capacity.needs_compaction() && has_shrunk(replica, file);
    if file.is_sending() && !is_urgent || file.is_previous_in_use().await {
        return Attempt::RetryAfter(SNAPSHOT_BACKOFF);
    }
    if rarely(Point::SnapshotLater) {
        return Attempt::RetryAfter(SNAPSHOT_BACKOFF);
    }
    let bytes = replica.footprint().snapshot_bytes;
    // The log keeps growing while a large snapshot is written. A small snapshot must fit even on a nearly full volume.
    let log_bytes = capacity.volume().map_or(0, |volume| volume.segment_bytes.min(bytes));
    if !file.has_free_space(bytes + log_bytes).await.unwrap_or(false) {
        tracing::warn!(bytes, "snapshot postponed, the volume lacks free space");
        return Attempt::RetryAfter(SNAPSHOT_BACKOFF);
    }
    let _writing = capacity.begin_snapshot();
    let source = replica.snapshot_source();
    let counted = source.counted;
    match file.create(source).await {
        Err(error) if is_out_of_space(&error) || error.kind() == ErrorKind::Interrupted => {
            tracing::warn!(%error, "snapshot write failed, will retry");
            Attempt::RetryAfter(if is_out_of_space(&error) { FULL_VOLUME_BACKOFF } else { SNAPSHOT_BACKOFF })
        }
        result => {
            replica.note_snapshot_written(counted, file.bytes());
            Attempt::Done(result)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_voter_has_its_own_turn_for_a_snapshot() {
        let voters = [907, 12, 55];
        let delays = voters.map(|own| stagger(voters.into_iter(), own));
        assert_eq!(delays, [2 * SNAPSHOT_STAGGER, Duration::ZERO, SNAPSHOT_STAGGER]);
    }
}
