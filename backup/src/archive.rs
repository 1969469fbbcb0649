//! The records of a backup, one in each frame: the manifest, and then each partition's entry and chunks. The management
//! group comes last. Manifest and entries are JSON, and the chunks are those of the state machine's snapshot.

use bytes::Bytes;
use coterie_core::timeline::Timeline;
use coterie_core::{PartitionId, Revision};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncRead;

use crate::frames::{Error, FrameReader, Header, Passphrase};

pub(crate) const MANIFEST: u8 = 1;
pub(crate) const PARTITION: u8 = 2;
pub(crate) const CHUNK: u8 = 3;

/// The management group's state is kept in memory. A full registry with its stored replies is far smaller.
const MANAGEMENT_BYTES_MAX: usize = 512 * 1024 * 1024;
/// More than a cluster can have.
const PARTITIONS_MAX: usize = 100_000;

/// Where and when a backup was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Manifest {
    /// The ID of the cluster.
    pub cluster_id: String,
    /// When the backup began, by a member's clock, in Unix milliseconds. It has every earlier acknowledged write.
    pub started_ms: u64,
    /// The release that wrote the backup.
    pub release: String,
}

/// One partition in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitionEntry {
    /// The partition.
    pub id: PartitionId,
    /// Its generation.
    pub generation: u64,
    /// The last revision that the backup has.
    pub revision: u64,
    /// Its active machine version.
    pub machine_version: u32,
    /// The estimated size of one replica in memory.
    pub memory_bytes: u64,
}

/// What a backup holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// Where and when it was taken.
    pub manifest: Manifest,
    /// Its partitions, the management group last.
    pub partitions: Vec<PartitionEntry>,
    /// Its size.
    pub bytes: u64,
}

impl Contents {
    /// Returns the timeline of the cluster that was backed up.
    pub fn timeline(&self) -> Timeline {
        Timeline::of(Revision(self.partitions.last().map_or(0, |management| management.revision)))
    }
}

/// A backup whose every byte was checked.
pub(crate) struct VerifiedBackup {
    pub(crate) header: Header,
    pub(crate) contents: Contents,
    pub(crate) management_chunks: Vec<Bytes>,
}

/// Reads the partitions of a backup in order.
pub(crate) struct ArchiveReader<R> {
    pub(crate) frames: FrameReader<R>,
    manifest: Manifest,
    next: Option<(u8, Bytes)>,
}

impl<R: AsyncRead + Unpin> ArchiveReader<R> {
    pub(crate) async fn open(source: R, passphrase: Option<&Passphrase>) -> Result<Self, Error> {
        let mut frames = FrameReader::open(source, passphrase).await?;
        let manifest = frames.read().await?.and_then(|frame| parse(MANIFEST, &frame)).ok_or(Error::Damaged(0))?;
        Ok(Self { next: frames.read().await?, frames, manifest })
    }

    /// Returns the next partition, once the chunks of the previous one are read.
    pub(crate) async fn partition(&mut self) -> Result<Option<PartitionEntry>, Error> {
        let Some(frame) = &self.next else { return Ok(None) };
        let entry = parse(PARTITION, frame).ok_or(Error::Damaged(self.frames.offset))?;
        self.next = self.frames.read().await?;
        Ok(Some(entry))
    }

    /// Returns the next chunk of the current partition.
    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let Some((_, chunk)) = self.next.take_if(|(kind, _)| *kind == CHUNK) else { return Ok(None) };
        self.next = self.frames.read().await?;
        Ok(Some(chunk))
    }

    pub(crate) async fn verify(mut self) -> Result<VerifiedBackup, Error> {
        let (mut partitions, mut management_chunks, mut management_bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(entry) = self.partition().await? {
            while let Some(chunk) = self.chunk().await? {
                if entry.id.group.is_system() {
                    management_bytes += chunk.len() + size_of::<Bytes>();
                    self.require(management_bytes <= MANAGEMENT_BYTES_MAX)?;
                    management_chunks.push(chunk);
                }
            }
            self.require(
                partitions.len() < PARTITIONS_MAX && entry.id.group.0.len() <= coterie_core::limits::NAME_BYTES_MAX,
            )?;
            partitions.push(entry);
        }
        self.require(!management_chunks.is_empty())?;
        let contents = Contents { manifest: self.manifest, partitions, bytes: self.frames.offset };
        Ok(VerifiedBackup { header: self.frames.header, contents, management_chunks })
    }

    fn require(&self, is_valid: bool) -> Result<(), Error> {
        is_valid.then_some(()).ok_or(Error::Damaged(self.frames.offset))
    }
}

fn parse<T: DeserializeOwned>(expected: u8, (kind, payload): &(u8, Bytes)) -> Option<T> {
    (*kind == expected).then(|| serde_json::from_slice(payload).ok())?
}

/// Reads a whole backup, checks every byte, and returns what it holds.
///
/// # Errors
/// It is cut off, damaged or unreadable, or the passphrase does not fit.
pub async fn verify(source: impl AsyncRead + Unpin, passphrase: Option<&Passphrase>) -> Result<Contents, Error> {
    Ok(ArchiveReader::open(source, passphrase).await?.verify().await?.contents)
}
