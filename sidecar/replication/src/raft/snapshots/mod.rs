//! Creates, sends, receives and installs the snapshot of one partition, chunk by chunk.
//!
//! ```text
//!  create   Machine::image (under the lock, milliseconds) ──▶ chunks ──▶ DraftSnapshot ──▶ published
//!  send     StoredSnapshot ──▶ a few chunks in flight ──▶ snapshot stream
//!  receive  snapshot stream ──▶ DraftSnapshot, each chunk acknowledged once written ──▶ restored from the file
//!  install  publish the file, swap the machine (under the lock), drop the old one on another thread
//! ```
//! Blocking and slow work runs on dedicated threads. Raft learns of a new snapshot once it is on disk, and
//! of a received one once it is restored. Raft waits only for a rename and a pointer swap, so it keeps responding to
//! heartbeats, and a full volume does not stop it.
//!
//! | file on the volume | lifetime |
//! |---|---|
//! | the current snapshot | until it is replaced |
//! | a snapshot that is being written or received | after an interrupted transfer, [`crate::timing::PARTIAL_SNAPSHOT_TTL`] or until another one starts |
//! | a snapshot that was replaced while it was being sent | until the transfer ends; no other snapshot starts before that |
//!
//! A snapshot that is being sent is not replaced at once. The log would be purged behind the new snapshot, and the
//! receiver would have to start again. So the next snapshot waits for the receiver, until as many bytes were applied as
//! the current snapshot has.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use coterie_core::command;
use coterie_core::machine::Machine;
use coterie_core::machine::snapshot::{MachineImage, Restorer};
use coterie_env::Env;
use coterie_env::thread::{Worker, run_on_thread};
use coterie_store::snapshots::{Chunk, ChunkOffset, DraftSnapshot, Snapshots, StoredSnapshot, WeakSnapshot};
use tokio::sync::watch;

use crate::codec;
use crate::layout::Encoded;
use crate::replica::SnapshotSource;
use crate::timing::SNAPSHOT_LINGER;
use crate::types::SnapshotMeta;

mod incoming;
mod message;
mod receive;
mod send;

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests;

use incoming::IncomingSnapshot;
pub(crate) use incoming::ReceivedSnapshot;
pub(crate) use message::{Offer, done};
#[cfg(feature = "fuzz")]
pub(crate) use message::{ReceiverMessage, decode_chunk};
pub(crate) use receive::{ReceiveError, ResponseSender, SnapshotReceiver};
pub(crate) use send::{SendError, SnapshotSender};

/// What openraft passes around: a handle, never the bytes.
pub(crate) enum SnapshotData {
    /// This replica's snapshot on disk.
    Saved(StoredSnapshot),
    /// A snapshot from the leader that is complete and restored, but not installed yet.
    Received(ReceivedSnapshot),
    /// An offered snapshot whose entries are all applied here already. Raft does not install it.
    NotNeeded,
}

/// Why a snapshot cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Restore(#[from] command::Error),
}

/// The snapshot of one partition. Clones share their state.
#[derive(Clone)]
pub(crate) struct SnapshotFile(Arc<Inner>);

struct Inner {
    env: Env,
    snapshots: Arc<Snapshots>,
    key: Arc<str>,
    /// The newest machine version that this release supports.
    machine_version: u32,
    current: RwLock<Option<CurrentSnapshot>>,
    /// Held while a file is created, written or published.
    slot: Arc<tokio::sync::Mutex<Slot>>,
    /// Incremented for every incoming transfer. Only the newest transfer may continue.
    transfer_number: watch::Sender<u64>,
    closed: AtomicBool,
    /// The monotonic time until which the current snapshot counts as being sent, or 0 if it was never sent.
    sending_until_ms: AtomicU64,
    /// The result of writing a snapshot that Raft has not collected yet.
    write_result: Mutex<Option<io::Result<()>>>,
}

/// The current snapshot on disk.
#[derive(Clone)]
struct CurrentSnapshot {
    meta: SnapshotMeta,
    stored: StoredSnapshot,
}

/// The files that exist beside the current snapshot.
#[derive(Default)]
struct Slot {
    /// The received part of a snapshot.
    partial: Option<Worker<IncomingSnapshot>>,
    /// The previous snapshot, which a transfer may still be reading.
    previous: WeakSnapshot,
}

impl SnapshotFile {
    pub(crate) fn new(env: Env, snapshots: Arc<Snapshots>, key: &str, machine_version: u32) -> Self {
        Self(Arc::new(Inner {
            env,
            snapshots,
            key: key.into(),
            machine_version,
            current: RwLock::default(),
            slot: Arc::default(),
            transfer_number: watch::Sender::new(0),
            closed: AtomicBool::new(false),
            sending_until_ms: AtomicU64::new(0),
            write_result: Mutex::default(),
        }))
    }

    /// Opens the snapshot and restores its machine. Returns `None` if there is no snapshot.
    pub(crate) async fn load(&self) -> Result<Option<(SnapshotMeta, Machine)>, LoadError> {
        let inner = self.0.clone();
        run_on_thread(&self.0.env, "snapshot-load", async move {
            let Some(stored) = inner.snapshots.open(&inner.key)? else { return Ok(None) };
            let Encoded::<SnapshotMeta>(meta) =
                codec::decode_metadata("snapshot", &stored.label().meta).map_err(io::Error::from)?;
            let mut restorer = Restorer::with_supported_version(inner.machine_version);
            for chunk in stored.chunks(ChunkOffset::default()) {
                restorer.push_chunk(&chunk?.bytes)?;
                tokio::task::yield_now().await;
            }
            let machine = restorer.finish()?;
            inner.set_current(CurrentSnapshot { meta: meta.clone(), stored });
            Ok(Some((meta, machine)))
        })
        .await?
    }

    /// Returns the current snapshot and its metadata.
    pub(crate) fn current(&self) -> Option<(SnapshotMeta, StoredSnapshot)> {
        self.0.current().map(|CurrentSnapshot { meta, stored }| (meta, stored))
    }

    /// Returns the size of the current snapshot file, or 0 if there is none.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.current().map_or(0, |current| current.stored.len())
    }

    /// Returns whether the volume has this many bytes free for the next snapshot.
    pub(crate) async fn has_free_space(&self, bytes: u64) -> io::Result<bool> {
        let inner = self.0.clone();
        run_on_thread(&self.0.env, "snapshot-space", async move { inner.snapshots.has_free_space(bytes) }).await?
    }

    /// Durably writes a snapshot, unless the current one is at least as new. Discards any partly received snapshot.
    ///
    /// Fails with `StorageFull` or `QuotaExceeded` if the snapshot does not fit, and with `Interrupted` after
    /// [`SnapshotFile::close`]. The draft is removed in these cases.
    pub(crate) async fn create(&self, source: SnapshotSource) -> io::Result<()> {
        let SnapshotSource { meta, image, .. } = source;
        let inner = self.0.clone();
        let mut slot = self.0.slot.clone().lock_owned().await;
        run_on_thread(&self.0.env, "snapshot-write", async move {
            if inner.is_at_least_as_new(&meta) {
                return Ok(());
            }
            if let Some(partial) = slot.partial.take() {
                partial.run(IncomingSnapshot::discard).await??;
            }
            let mut draft =
                inner.snapshots.create_draft(&inner.key, &codec::encode_metadata(&Encoded(meta.clone())))?;
            if let Err(error) = inner.write(&mut draft, &image).await {
                // A leftover draft is harmless, because the next one overwrites it.
                let _ = draft.discard();
                return Err(error);
            }
            let stored = draft.finish()?.publish()?;
            slot.previous = inner.set_current(CurrentSnapshot { meta, stored });
            Ok(())
        })
        .await?
    }

    /// Returns whether the current snapshot is being sent, in which case the next one should wait.
    pub(crate) fn is_sending(&self) -> bool {
        self.0.env.clock.monotonic_ms() < self.0.sending_until_ms.load(Ordering::Relaxed)
    }

    /// Returns whether the previous snapshot is still being sent.
    pub(crate) async fn is_previous_in_use(&self) -> bool {
        self.0.slot.lock().await.previous.is_alive()
    }

    /// Records progress in sending the current snapshot.
    pub(crate) fn note_sending(&self) {
        let until = self.0.env.clock.monotonic_ms() + u64::try_from(SNAPSHOT_LINGER.as_millis()).unwrap_or(u64::MAX);
        self.0.sending_until_ms.fetch_max(until, Ordering::Relaxed);
    }

    /// Stores the result of writing a snapshot for the next builder that Raft requests.
    pub(crate) fn set_write_result(&self, write_result: io::Result<()>) {
        *self.0.write_result.lock().expect("the lock is not poisoned") = Some(write_result);
    }

    /// Takes the stored result.
    pub(crate) fn take_write_result(&self) -> Option<io::Result<()>> {
        self.0.write_result.lock().expect("the lock is not poisoned").take()
    }

    /// Aborts any snapshot that is being written or received, and returns once the writing has stopped.
    pub(crate) async fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        self.0.transfer_number.send_modify(|transfer_number| *transfer_number += 1);
        self.0.slot.lock().await.partial = None;
    }
}

impl Inner {
    fn current(&self) -> Option<CurrentSnapshot> {
        self.current.read().expect("the lock is not poisoned").clone()
    }

    fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Returns whether the current snapshot is at least as new as `meta`. An older snapshot never replaces a newer one.
    fn is_at_least_as_new(&self, meta: &SnapshotMeta) -> bool {
        self.current().is_some_and(|current| current.meta.last_log_id >= meta.last_log_id)
    }

    /// Replaces the current snapshot, and returns a weak handle to the previous one.
    fn set_current(&self, new: CurrentSnapshot) -> WeakSnapshot {
        let old = self.current.write().expect("the lock is not poisoned").replace(new);
        // Any running transfer is of the previous snapshot.
        self.sending_until_ms.store(0, Ordering::Relaxed);
        let Some(CurrentSnapshot { stored, .. }) = old else { return WeakSnapshot::default() };
        stored.mark_replaced();
        stored.downgrade()
    }

    async fn write(&self, draft: &mut DraftSnapshot, image: &MachineImage) -> io::Result<()> {
        for chunk in image.chunks() {
            if self.is_closed() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            draft.push(&Chunk::new(draft.label().chunks, chunk))?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
