//! A snapshot that is being received. It lives on its own thread.

use std::io;
use std::sync::Arc;

use coterie_core::machine::Machine;
use coterie_core::machine::snapshot::Restorer;
use coterie_env::thread::Worker;
use coterie_store::snapshots::{
    Chunk, ChunkOffset, ChunkReader, DraftSnapshot, FinishedSnapshot, SnapshotLabel, StoredSnapshot,
};
use tokio::sync::OwnedMutexGuard;

use super::{CurrentSnapshot, Inner, LoadError, Slot, SnapshotFile};
use crate::codec;
use crate::layout::Encoded;
use crate::types::SnapshotMeta;

/// The number of chunks that are restored between two progress reports.
const RESTORE_BATCH_CHUNKS: usize = 16;

/// The received part of a snapshot.
pub(super) struct IncomingSnapshot {
    label: SnapshotLabel,
    stage: Stage,
    /// The newest machine version that this release supports.
    machine_version: u32,
}

enum Stage {
    Writing(DraftSnapshot),
    /// The file is complete and is being read back into a machine.
    Restored {
        finished: FinishedSnapshot,
        chunks: ChunkReader,
        restorer: Box<Restorer>,
    },
    /// The machine is restored, and the lock for publishing the file is held.
    Ready {
        finished: FinishedSnapshot,
        machine: Box<Machine>,
        inner: Arc<Inner>,
        slot: OwnedMutexGuard<Slot>,
    },
    Gone,
}

fn wrong_stage() -> io::Error {
    io::Error::other("the incoming snapshot is in the wrong stage for this operation")
}

impl IncomingSnapshot {
    /// Starts to receive the snapshot with this label.
    pub(super) fn begin(inner: &Inner, label: SnapshotLabel) -> io::Result<Self> {
        let draft = inner.snapshots.create_draft(&inner.key, &label.meta)?;
        Ok(Self { label, stage: Stage::Writing(draft), machine_version: inner.machine_version })
    }

    /// Returns the label of the complete snapshot.
    pub(super) fn label(&self) -> &SnapshotLabel {
        &self.label
    }

    /// Flushes the received chunks and returns their end. Returns `None` if the transfer cannot be resumed.
    pub(super) fn durable(&mut self) -> Option<io::Result<ChunkOffset>> {
        match &mut self.stage {
            Stage::Writing(draft) => Some(draft.sync_written()),
            Stage::Restored { .. } => Some(Ok(self.label.end())),
            Stage::Ready { .. } | Stage::Gone => None,
        }
    }

    /// Writes the next chunk, and returns the number of chunks written.
    pub(super) fn push(&mut self, chunk: &Chunk) -> io::Result<u64> {
        let Stage::Writing(draft) = &mut self.stage else { return Err(wrong_stage()) };
        draft.push(chunk)?;
        Ok(draft.label().chunks)
    }

    /// Checks that the written chunks are the offered ones, and finishes the file. A repeated call has no effect.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        if let Stage::Restored { .. } = self.stage {
            return Ok(());
        }
        let Stage::Writing(draft) = std::mem::replace(&mut self.stage, Stage::Gone) else { return Err(wrong_stage()) };
        if *draft.label() != self.label {
            draft.discard()?;
            let message = "the received chunks do not match the offered snapshot";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        let finished = draft.finish()?;
        let chunks = finished.stored().chunks(ChunkOffset::default());
        let restorer = Box::new(Restorer::with_supported_version(self.machine_version));
        self.stage = Stage::Restored { finished, chunks, restorer };
        Ok(())
    }

    /// Reads some more chunks back from the disk and restores them. Returns whether any may be left.
    pub(super) fn restore_some(&mut self) -> Result<bool, LoadError> {
        let Stage::Restored { chunks, restorer, .. } = &mut self.stage else { return Err(wrong_stage().into()) };
        for _ in 0..RESTORE_BATCH_CHUNKS {
            match chunks.next() {
                Some(chunk) => restorer.push_chunk(&chunk?.bytes)?,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Completes the machine after all chunks are restored.
    fn ready(&mut self, inner: Arc<Inner>, slot: OwnedMutexGuard<Slot>) -> Result<(), LoadError> {
        let Stage::Restored { finished, restorer, .. } = std::mem::replace(&mut self.stage, Stage::Gone) else {
            return Err(wrong_stage().into());
        };
        match restorer.finish() {
            Ok(machine) => self.stage = Stage::Ready { finished, machine: Box::new(machine), inner, slot },
            Err(error) => {
                finished.discard()?;
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Replaces the current snapshot with this one, and returns the restored machine.
    fn publish(&mut self) -> io::Result<(Machine, StoredSnapshot)> {
        let Stage::Ready { finished, machine, inner, mut slot } = std::mem::replace(&mut self.stage, Stage::Gone)
        else {
            return Err(wrong_stage());
        };
        let stored = finished.publish()?;
        let Encoded::<SnapshotMeta>(meta) = codec::decode_metadata("snapshot", &self.label.meta)?;
        slot.previous = inner.set_current(CurrentSnapshot { meta, stored: stored.clone() });
        Ok((*machine, stored))
    }

    /// Removes the received data.
    pub(super) fn discard(&mut self) -> io::Result<()> {
        match std::mem::replace(&mut self.stage, Stage::Gone) {
            Stage::Writing(draft) => draft.discard(),
            Stage::Restored { finished, .. } | Stage::Ready { finished, .. } => finished.discard(),
            Stage::Gone => Ok(()),
        }
    }
}

impl Drop for IncomingSnapshot {
    /// Removes a complete snapshot that Raft did not need, before its slot is released. A partial file stays on disk,
    /// and the next start removes it.
    fn drop(&mut self) {
        if let Stage::Ready { finished, slot, .. } = std::mem::replace(&mut self.stage, Stage::Gone) {
            if let Err(error) = finished.discard() {
                tracing::warn!(%error, "removal of an unneeded snapshot failed");
            }
            drop(slot);
        }
    }
}

/// A snapshot that is complete and restored, but not installed yet. Dropping it removes it.
pub(crate) struct ReceivedSnapshot(Worker<IncomingSnapshot>);

impl ReceivedSnapshot {
    /// Takes over a snapshot whose chunks are all restored, together with the lock for publishing it.
    pub(super) async fn new(
        worker: Worker<IncomingSnapshot>,
        file: &SnapshotFile,
        slot: OwnedMutexGuard<Slot>,
    ) -> Result<Self, LoadError> {
        let inner = file.0.clone();
        worker.run(move |incoming| incoming.ready(inner, slot)).await??;
        Ok(Self(worker))
    }

    /// Durably replaces the current snapshot with this one. Returns the restored machine and the size of the file.
    pub(crate) async fn publish(&self) -> io::Result<(Machine, u64)> {
        let (machine, stored) = self.0.run(IncomingSnapshot::publish).await??;
        Ok((machine, stored.len()))
    }

    /// Drops a large value on the snapshot's thread, so that no task waits for it.
    pub(crate) fn drop_in_background<T: Send + 'static>(self, value: T) {
        self.0.run_detached(move |_| drop(value));
    }
}

impl SnapshotFile {
    /// Copies the stored snapshot of another replica, and prepares it for installation.
    pub(crate) async fn copy(&self, stored: StoredSnapshot) -> Result<ReceivedSnapshot, LoadError> {
        let slot = self.0.slot.clone().lock_owned().await;
        let incoming = IncomingSnapshot::begin(&self.0, stored.label().clone())?;
        let worker = Worker::start(&self.0.env, "snapshot-copy", incoming);
        let copied = worker.run(move |incoming| {
            for chunk in stored.chunks(ChunkOffset::default()) {
                incoming.push(&chunk?)?;
            }
            incoming.finish()?;
            while incoming.restore_some()? {}
            Ok::<(), LoadError>(())
        });
        copied.await??;
        ReceivedSnapshot::new(worker, self, slot).await
    }
}
