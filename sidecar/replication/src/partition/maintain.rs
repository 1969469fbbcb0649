//! Snapshots and compaction: on schedule, and early when the volume runs short.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use coterie_env::Env;
use coterie_env::disk::is_out_of_space;
use coterie_mutants::{Point, rarely};
use tokio::sync::watch;

use crate::log_storage::LogStorage;
use crate::replica::Replica;
use crate::snapshots::SnapshotFile;
use crate::timing::ENTRIES_KEPT;
use crate::types::Raft;

/// How often it is looked whether a snapshot that is due can be made now.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(1);
/// How soon it is tried again after one has filled the volume, which keeps everybody there from writing for a moment.
const FULL_PAUSE: Duration = Duration::from_secs(10);
/// How long Raft may take to register a snapshot. Past that, the next snapshot purges the log.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);

/// A snapshot is not written early to free less than this.
const FREED_BYTES_MIN: u64 = 64 << 10;

/// Keeps the replica's share of the process's capacity up to date until it is closed, and wakes compaction.
pub(super) fn follow_capacity(replica: Arc<Replica>, mut closed: watch::Receiver<bool>) {
    let env = replica.env.clone();
    let task = async move {
        let capacity = &replica.meter.capacity;
        let mut refreshed = capacity.refreshed();
        loop {
            replica.with_state_and_hub(|state, hub| {
                replica.meter.measure(&state.machine);
                hub.limit_bytes(capacity.history_bytes());
            });
            if capacity.needs_compaction() {
                replica.snapshot_due.notify_one();
            }
            tokio::select! {
                biased;
                _ = closed.changed() => break,
                _ = refreshed.changed() => {}
            }
        }
        replica.meter.close();
    };
    env.spawn.spawn("footprint", Box::pin(task));
}

/// Makes a snapshot whenever one is due, once it can be, tells Raft, and purges the log behind it. One for which the
/// volume proves too small is tried again; any other failure ends the replica, as a failure of its log does.
pub(super) fn spawn(
    env: &Env,
    raft: Raft,
    replica: Arc<Replica>,
    file: SnapshotFile,
    log: LogStorage,
    mut closed: watch::Receiver<bool>,
) {
    let task = async move {
        loop {
            tokio::select! {
                biased;
                _ = closed.changed() => return,
                () = replica.snapshot_due.notified() => {}
            }
            // One early snapshot for each wake-up, so that a wrong estimate cannot keep the disk busy.
            let mut is_first = true;
            loop {
                let is_short = replica.meter.capacity.needs_compaction();
                let sealed = if is_short { log.last_sealed_index() } else { None };
                // Entries stay behind a snapshot by their number, however large they are. Raft purges none that the snapshot lacks.
                if let Some(index) = sealed
                    && raft.trigger().purge_log(index).await.is_err()
                {
                    return;
                }
                if !(replica.is_snapshot_due() || is_short && is_first && frees_space(&replica, &file, sealed)) {
                    break;
                }
                let made = match make(&replica, &file).await {
                    Made::Done(made) => made,
                    Made::Later(pause) => tokio::select! {
                        biased;
                        _ = closed.changed() => return,
                        () = tokio::time::sleep(pause) => continue,
                    },
                };
                // Who began to be sent the one before meanwhile needs the log behind that.
                while made.is_ok() && file.is_former_held().await && !replica.is_snapshot_overdue() {
                    tokio::select! {
                        biased;
                        _ = closed.changed() => return,
                        () = tokio::time::sleep(SNAPSHOT_PAUSE) => {}
                    }
                }
                is_first = false;
                file.note_made(made);
                if raft.trigger().snapshot().await.is_err() {
                    return;
                }
                tokio::select! {
                    biased;
                    _ = closed.changed() => return,
                    () = purge_behind_snapshot(&raft, &file) => {}
                }
            }
        }
    };
    env.spawn.spawn("snapshots", Box::pin(task));
}

/// Waits until Raft knows the present snapshot, then purges all but [`ENTRIES_KEPT`] entries behind it, if at least as many go.
async fn purge_behind_snapshot(raft: &Raft, file: &SnapshotFile) {
    let Some(last) = file.current().and_then(|(meta, _)| meta.last_log_id) else { return };
    let wait = raft.wait(Some(REGISTRATION_TIMEOUT));
    let Ok(metrics) = wait.metrics(|metrics| metrics.snapshot >= Some(last), "snapshot").await else { return };
    let (start, end) = (metrics.purged.map_or(0, |id| id.index + 1), (last.index + 1).saturating_sub(ENTRIES_KEPT));
    if start + ENTRIES_KEPT <= end {
        // It fails only when Raft has stopped.
        let _ = raft.trigger().purge_log(end - 1).await;
    }
}

/// Whether a snapshot of the applied state lets go of the log's sealed segments, or is clearly smaller than the present one.
fn frees_space(replica: &Replica, file: &SnapshotFile, sealed: Option<u64>) -> bool {
    let covered = file.current().and_then(|(meta, _)| meta.last_log_id).map(|id| id.index);
    let applied = replica.state().last.map(|id| id.index);
    covered < applied && (has_shrunk(replica, file) || covered < sealed && sealed <= applied)
}

fn has_shrunk(replica: &Replica, file: &SnapshotFile) -> bool {
    file.bytes().saturating_sub(replica.footprint().snapshot_bytes) >= FREED_BYTES_MIN.max(file.bytes() / 16)
}

enum Made {
    Done(std::io::Result<()>),
    Later(Duration),
}

async fn make(replica: &Replica, file: &SnapshotFile) -> Made {
    let capacity = &replica.meter.capacity;
    // Writes may be waiting for the space of deleted data.
    let is_urgent = replica.is_snapshot_overdue() || capacity.needs_compaction() && has_shrunk(replica, file);
    if file.is_sending() && !is_urgent || file.is_former_held().await {
        return Made::Later(SNAPSHOT_PAUSE);
    }
    if rarely(Point::SnapshotLater) {
        return Made::Later(SNAPSHOT_PAUSE);
    }
    let bytes = replica.footprint().snapshot_bytes;
    // The log goes on while a large snapshot is written. A small one must fit where little else does.
    let log_bytes = capacity.volume().map_or(0, |volume| volume.segment_bytes.min(bytes));
    if !file.has_room(bytes + log_bytes).await.unwrap_or(false) {
        tracing::warn!(bytes, "the volume has no room for a snapshot");
        return Made::Later(SNAPSHOT_PAUSE);
    }
    let _writing = capacity.begin_snapshot();
    let shot = replica.image();
    let counted = shot.counted();
    match file.make(shot).await {
        Err(error) if is_out_of_space(&error) || error.kind() == ErrorKind::Interrupted => {
            tracing::warn!(%error, "a snapshot was not made");
            Made::Later(if is_out_of_space(&error) { FULL_PAUSE } else { SNAPSHOT_PAUSE })
        }
        made => {
            replica.note_made(counted, file.bytes());
            Made::Done(made)
        }
    }
}
