//! The receiving side of a snapshot transfer.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use coterie_env::thread::{Worker, run_on_thread};
use coterie_store::snapshots::ChunkOffset;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::{OwnedMutexGuard, mpsc, watch};
use tokio::time::timeout;

use super::incoming::{IncomingSnapshot, ReceivedSnapshot};
use super::message::{Offer, ReceiverMessage, decode_chunk};
use super::{LoadError, Slot, SnapshotFile};
use crate::codec;
use crate::timing::{PARTIAL_SNAPSHOT_TTL, SNAPSHOT_IDLE_TIMEOUT};

/// The interval between two `Busy` responses.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

/// Why a snapshot was not received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error(transparent)]
    Decode(#[from] codec::Error),
    #[error("the volume lacks free space for the snapshot of {0} bytes")]
    Full(u64),
    #[error("write the snapshot: {0}")]
    Write(#[source] io::Error),
    #[error("restore the snapshot: {0}")]
    Restore(#[source] LoadError),
    #[error("no snapshot message arrived for {SNAPSHOT_IDLE_TIMEOUT:?}")]
    Timeout,
    #[error("the snapshot ended before its last chunk")]
    Ended,
    #[error("a newer snapshot transfer has started, or the replica is stopping")]
    Superseded,
}

/// The receiver's end of one transfer.
pub(crate) struct SnapshotReceiver {
    messages: BoxStream<'static, Bytes>,
    responder: ResponseSender,
    transfer_number: watch::Receiver<u64>,
}

/// Sends responses to the sender of the snapshot.
#[derive(Clone)]
pub(crate) struct ResponseSender {
    pub(crate) generation: u64,
    pub(crate) sender: mpsc::Sender<Result<Bytes, String>>,
}

impl ResponseSender {
    async fn send(&self, response: &ReceiverMessage) {
        // If the sender is gone, the next receive reports it.
        let _ = self.sender.send(Ok(codec::encode_message(self.generation, response))).await;
    }

    /// Waits for `work`, and sends `Busy` at intervals meanwhile.
    async fn while_busy<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            match timeout(BUSY_INTERVAL, work.as_mut()).await {
                Ok(done) => return done,
                Err(_) => self.send(&ReceiverMessage::Busy).await,
            }
        }
    }
}

impl SnapshotReceiver {
    /// Waits for the next message.
    pub(crate) async fn next(&mut self) -> Result<Bytes, ReceiveError> {
        tokio::select! {
            biased;
            _ = self.transfer_number.changed() => Err(ReceiveError::Superseded),
            message = timeout(SNAPSHOT_IDLE_TIMEOUT, self.messages.next()) => {
                message.map_err(|_| ReceiveError::Timeout)?.ok_or(ReceiveError::Ended)
            }
        }
    }
}

impl SnapshotFile {
    /// Accepts a new transfer, and aborts any earlier one.
    pub(crate) fn accept_transfer(
        &self,
        messages: BoxStream<'static, Bytes>,
        responder: ResponseSender,
    ) -> SnapshotReceiver {
        self.0.transfer_number.send_modify(|transfer_number| *transfer_number += 1);
        SnapshotReceiver { messages, responder, transfer_number: self.0.transfer_number.subscribe() }
    }

    /// Writes the offered snapshot chunk by chunk, and restores it from the file. After an interruption the written
    /// chunks are kept. After any other error they are discarded.
    pub(crate) async fn receive(
        &self,
        from: &mut SnapshotReceiver,
        offer: &Offer,
    ) -> Result<ReceivedSnapshot, ReceiveError> {
        let responder = from.responder.clone();
        let lock = responder.while_busy(self.0.slot.clone().lock_owned());
        let mut slot = tokio::select! {
            biased;
            _ = from.transfer_number.changed() => return Err(ReceiveError::Superseded),
            slot = lock => slot,
        };
        if self.0.is_closed() {
            return Err(ReceiveError::Superseded);
        }
        let offset = self.begin(&mut slot, offer).await?;
        let incoming = slot.partial.as_ref().ok_or(ReceiveError::Superseded)?;
        responder.send(&ReceiverMessage::Resume { chunks: offset.chunks, bytes: offset.bytes }).await;
        match self.receive_chunks(from, incoming, offer, offset).await {
            Ok(()) => {}
            Err(error @ (ReceiveError::Timeout | ReceiveError::Ended | ReceiveError::Superseded)) => return Err(error),
            Err(error) => {
                discard_partial(&mut slot).await;
                return Err(error);
            }
        }
        let incoming = slot.partial.take().ok_or(ReceiveError::Superseded)?;
        ReceivedSnapshot::new(incoming, self, slot).await.map_err(ReceiveError::Restore)
    }

    /// Resumes this snapshot if part of it is here, or starts it. Returns the offset from which chunks are needed.
    async fn begin(&self, slot: &mut OwnedMutexGuard<Slot>, offer: &Offer) -> Result<ChunkOffset, ReceiveError> {
        let label = offer.label();
        let wanted = label.clone();
        let resumable = match &slot.partial {
            Some(partial) => {
                let resumable =
                    partial.run(move |incoming| (*incoming.label() == wanted).then(|| incoming.durable()).flatten());
                resumable.await.map_err(ReceiveError::Write)?
            }
            None => None,
        };
        match resumable {
            Some(Ok(offset)) => {
                return self.check_free_space(label.bytes.saturating_sub(offset.bytes)).await.map(|()| offset);
            }
            // The content of the file is unknown after a failed flush.
            Some(Err(error)) => {
                discard_partial(slot).await;
                return Err(ReceiveError::Write(error));
            }
            None => discard_partial(slot).await,
        }
        self.check_free_space(label.bytes).await?;
        let inner = self.0.clone();
        let started =
            run_on_thread(&self.0.env, "snapshot-draft", async move { IncomingSnapshot::begin(&inner, label) }).await;
        let incoming = started.flatten().map_err(ReceiveError::Write)?;
        slot.partial = Some(Worker::start(&self.0.env, "snapshot-receive", incoming));
        Ok(ChunkOffset::default())
    }

    async fn check_free_space(&self, bytes: u64) -> Result<(), ReceiveError> {
        let has_space = self.has_free_space(bytes).await.map_err(ReceiveError::Write)?;
        if has_space { Ok(()) } else { Err(ReceiveError::Full(bytes)) }
    }

    /// Receives the chunks from `offset` on, finishes the file, and restores its machine.
    async fn receive_chunks(
        &self,
        from: &mut SnapshotReceiver,
        incoming: &Worker<IncomingSnapshot>,
        offer: &Offer,
        offset: ChunkOffset,
    ) -> Result<(), ReceiveError> {
        let responder = from.responder.clone();
        let (mut written, chunks) = (offset.chunks, offer.label().chunks);
        while written < chunks {
            let chunk = decode_chunk(from.next().await?)?;
            let pushed = incoming.run(move |incoming| incoming.push(&chunk)).await;
            written = pushed.flatten().map_err(ReceiveError::Write)?;
            responder.send(&ReceiverMessage::Written(written)).await;
        }
        let finished = responder.while_busy(incoming.run(IncomingSnapshot::finish)).await;
        finished.flatten().map_err(ReceiveError::Write)?;
        loop {
            let restored = incoming.run(IncomingSnapshot::restore_some).await.map_err(LoadError::from);
            if !restored.flatten().map_err(ReceiveError::Restore)? {
                return Ok(());
            }
            responder.send(&ReceiverMessage::Busy).await;
        }
    }

    /// Discards a partly received snapshot unless a transfer resumes it within [`PARTIAL_SNAPSHOT_TTL`].
    pub(crate) async fn expire_partial(&self) {
        let mut transfer_number = self.0.transfer_number.subscribe();
        if self.0.slot.lock().await.partial.is_none()
            || timeout(PARTIAL_SNAPSHOT_TTL, transfer_number.changed()).await.is_ok()
        {
            return;
        }
        let mut slot = self.0.slot.lock().await;
        if !transfer_number.has_changed().unwrap_or(true) {
            discard_partial(&mut slot).await;
        }
    }
}

/// Removes a partly received snapshot.
async fn discard_partial(slot: &mut Slot) {
    if let Some(partial) = slot.partial.take() {
        let discarded = partial.run(IncomingSnapshot::discard).await;
        if let Err(error) = discarded.flatten() {
            // The next draft overwrites the file.
            tracing::warn!(%error, "removal of a partial snapshot failed");
        }
    }
}
