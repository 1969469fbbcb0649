//! The messages of a snapshot transfer.
//!
//! ```text
//!   sender                          receiver
//!     Offer ─────────────────────────▶     Resume at the offset that it has (or Done, if it needs no snapshot)
//!     chunk, chunk, …  ──────────────▶     Written, for each chunk; only a few chunks are in flight
//!                      ◀──────────────     Busy, Busy, … while it restores the snapshot
//!                      ◀──────────────     Done, once the snapshot is installed
//! ```
//! A chunk is sent as its checksum (4 bytes, little-endian) and its bytes. Either side gives up after
//! [`crate::timing::SNAPSHOT_IDLE_TIMEOUT`] of silence. The receiver keeps the written chunks for a while, and the next
//! offer of the same snapshot resumes after them.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use coterie_store::snapshots::{Chunk, SnapshotLabel, StoredSnapshot};
use openraft::raft::SnapshotResponse;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::layout::{self, Encoded};
use crate::types::{SnapshotMeta, TypeConfig, Vote};

/// The leader's first message, which describes the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    #[serde(with = "layout")]
    pub(crate) vote: Vote,
    #[serde(with = "layout")]
    pub(crate) meta: SnapshotMeta,
    chunks: u64,
    bytes: u64,
    checksum: u32,
}

impl Offer {
    pub(crate) fn new(vote: Vote, meta: SnapshotMeta, stored: &StoredSnapshot) -> Self {
        let SnapshotLabel { meta: _, chunks, bytes, checksum } = *stored.label();
        Self { vote, meta, chunks, bytes, checksum }
    }

    /// Returns the label of the complete file.
    pub(crate) fn label(&self) -> SnapshotLabel {
        let meta = codec::encode_metadata(&Encoded(self.meta.clone())).into();
        SnapshotLabel { meta, chunks: self.chunks, bytes: self.bytes, checksum: self.checksum }
    }
}

/// A response of the receiver.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReceiverMessage {
    /// The receiver has durably stored the chunks before this offset, and needs the rest.
    Resume { chunks: u64, bytes: u64 },
    /// The receiver has written this many chunks.
    Written(u64),
    /// The receiver is still working.
    Busy,
    /// Raft's response, which ends the transfer.
    Done(#[serde(with = "layout")] SnapshotResponse<TypeConfig>),
}

/// Encodes the last response.
pub(crate) fn done(generation: u64, response: SnapshotResponse<TypeConfig>) -> Bytes {
    codec::encode_message(generation, &ReceiverMessage::Done(response))
}

pub(super) fn encode_chunk(chunk: &Chunk) -> Bytes {
    let mut payload = BytesMut::with_capacity(4 + chunk.bytes.len());
    payload.put_u32_le(chunk.checksum);
    payload.extend_from_slice(&chunk.bytes);
    payload.freeze()
}

/// Decodes the output of [`encode_chunk`]. The checksum is verified when the chunk is written.
pub(crate) fn decode_chunk(mut payload: Bytes) -> Result<Chunk, codec::Error> {
    if payload.len() < 4 {
        return Err(codec::Error::Short { what: "chunk of a snapshot" });
    }
    let checksum = payload.get_u32_le();
    Ok(Chunk { checksum, bytes: payload })
}
