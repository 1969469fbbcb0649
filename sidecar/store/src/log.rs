//! The write-ahead log that all partitions of a process share.
//!
//! ```text
//!  PartitionLog::append ─┐                    ┌─ writer: a dedicated thread ──────────────────────────┐
//!  save_vote             ├─> memory, queue ──>│ take all │ one write │ one flush │ complete all in order │──> Completion
//!  truncate, purge, …    ┘      │             └──────────┴───────────┴───────────┴───────────────────────┘
//!  read <── cache or disk <─────┘                                wal/<seq>.seg
//! ```
//!
//! # Writing
//! A call updates the in-memory state and joins one queue. The writer takes the queued records of all partitions (at
//! most [`crate::limits::BATCH_BYTES_MAX`]), writes them as one batch, flushes once, and completes the calls in order.
//! The next batch gathers during the flush, and there is no linger timer. Nothing is acknowledged before its flush, but
//! an entry can be read as soon as it is appended. Records reach the disk in call order across all partitions, so a
//! crash leaves the effect of a prefix of the calls. A vote never outlives an entry that was appended before it.
//!
//! A segment's blocks are written before it is used, because a flush into written blocks changes no file system
//! metadata. One freed segment is kept and becomes the next one. Its old content stays, and its new salt (the old one
//! plus 1) invalidates that content. If no segment is freed in time, the writer fills a new file with zeros, while it
//! is idle and in step with its appends.
//!
//! # Recovery
//! Recovery scans the segments in order. Batches are numbered without gaps across segments, and each is written only
//! after the previous one is flushed.
//!
//! | after the last valid batch | meaning | action |
//! |---|---|---|
//! | zeros, or the end of the segment | the log ends here, or continues in the next segment | none |
//! | garbage, and a next segment with the next batch number | old content of a recycled file | none |
//! | garbage, no later valid batch and no next segment | the same, or a torn write that was never acknowledged | zeroed |
//! | garbage, and a later valid batch | flushed bytes have changed | [`Error::Damaged`] |
//! | a batch or a next segment with another number | flushed bytes have changed or are missing | [`Error::Damaged`] |
//! | fewer segments than the identity records (`extent`) | files were removed | [`Error::Incomplete`] |
//!
//! The valid part of the newest segment is rewritten and flushed before anything is served. It may exist only in the
//! page cache, and a flush alone is not enough: Linux reports a failed flush once and marks its pages clean.
//!
//! # Space
//! A segment is freed when no partition needs it. A later vote or position supersedes an earlier one, and `purge`
//! releases entries. Only the oldest segment is freed. An idle partition must not pin it, so the writer copies the live
//! records of the oldest segment (votes, commit and purge positions, entries) to the end of the log. It does so once
//! the log exceeds twice its live bytes by [`crate::limits::SEGMENTS_BEFORE_COPYING`] segments, or earlier after
//! [`Log::reclaim`].
//!
//! A caller runs [`Log::check_space`] before it commits to an append. With less than two segments of free disk space,
//! growth is rejected with `StorageFull`, however empty the active segment is. Votes, truncations and purges continue
//! (see the table in `space`). An append itself is not checked again, because a Raft instance does not survive a
//! rejected append. The next segment is prepared only above the reserve, and is removed if the volume fills meanwhile.
//! A freed segment is recycled under the same condition, and only if no reader is using it.
//!
//! # Failure
//! An I/O error is final, because the content of the page cache and the disk is unknown afterwards. Every later call
//! fails, [`Log::failure`] returns the error, and the process must restart. Rejections (`StorageFull`, `WouldBlock`,
//! `InvalidInput`) are not failures.

use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use coterie_env::Env;

mod error;
mod extent;
mod flush_timer;
mod format;
mod recover;
mod segment;
mod shared;
mod space;
mod state;
mod types;
mod writer;

pub use error::Error;
pub use extent::CheckPartitions;
pub use space::Demand;
pub use types::{Completion, InspectedPartition, LogState, Options};

use crate::data_dir::DataDir;
use crate::limits;
use format::Change;
use shared::Shared;

/// The shared log. Clones are handles to the same log, which closes when its last handle and its last [`PartitionLog`]
/// are dropped.
#[derive(Clone)]
pub struct Log {
    handle: Arc<Handle>,
}

/// One partition's part of the log. Clones are handles to the same partition.
#[derive(Clone)]
pub struct PartitionLog {
    handle: Arc<Handle>,
    key: Arc<str>,
}

/// Stops the writer when the last handle is dropped.
struct Handle {
    shared: Arc<Shared>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.start_closing();
    }
}

impl Log {
    /// Opens the log in the folder `wal` of a data directory, and creates the folder if it is missing. Clears a torn
    /// tail and starts the writer. Blocks while it reads all segments.
    ///
    /// The caller must hold the lock of the data directory ([`crate::DataDir`]), because two logs in one folder
    /// destroy each other.
    pub fn open(env: &Env, dir: &Path, options: Options) -> Result<Log, Error> {
        let recovered = recover::scan(env.disk.as_ref(), &dir.join("wal"))?;
        let shared = writer::start(env, dir, options, recovered, None)?;
        Ok(Log { handle: Arc::new(Handle { shared }) })
    }

    /// Like [`Log::open`], for the log of a member. The identity records the log's segments, and a log that lacks any
    /// is refused with [`Error::Incomplete`]. If the identity has no such record, `check` validates the partitions
    /// instead.
    pub fn open_for_member(
        env: &Env,
        data_dir: &Arc<DataDir>,
        options: Options,
        check: CheckPartitions,
    ) -> Result<Log, Error> {
        let recovered = recover::scan(env.disk.as_ref(), &data_dir.path().join("wal"))?;
        extent::check(data_dir, &recovered, check)?;
        let shared = writer::start(env, data_dir.path(), options, recovered, Some(data_dir.clone()))?;
        Ok(Log { handle: Arc::new(Handle { shared }) })
    }

    /// Reads a log without changing it, for example that of a dead member. Fails like [`Log::open`], and leaves a torn
    /// tail in place.
    pub fn inspect(env: &Env, dir: &Path) -> Result<Vec<InspectedPartition>, Error> {
        Ok(recover::scan(env.disk.as_ref(), &dir.join("wal"))?.inspect())
    }

    /// Returns the log of a partition, which is empty if the key is new. Nothing is written until something is saved in
    /// it.
    ///
    /// # Panics
    /// If the key is longer than [`limits::PARTITION_KEY_BYTES_MAX`] bytes.
    pub fn partition(&self, key: &str) -> PartitionLog {
        assert!(key.len() <= limits::PARTITION_KEY_BYTES_MAX, "a partition's name is too long: {key}");
        PartitionLog { handle: self.handle.clone(), key: Arc::from(key) }
    }

    /// Returns the sorted keys of all stored partitions.
    pub fn partitions(&self) -> Vec<String> {
        self.handle.shared.lock().partitions.keys().map(ToString::to_string).collect()
    }

    /// Durably removes a partition, including its vote. The partition must never return with the same identity.
    pub async fn remove_partition(&self, key: &str) -> io::Result<()> {
        self.handle.shared.change(&Arc::from(key), Change::Remove).await
    }

    /// Durably removes everything of a partition except its vote. The partition can return with the same identity and
    /// still never votes twice in one term.
    pub async fn forget_partition(&self, key: &str) -> io::Result<()> {
        self.handle.shared.change(&Arc::from(key), Change::Forget).await
    }

    /// Returns the message of the I/O error that stopped the log, if any. Every call then fails, and the process must
    /// restart.
    pub fn failure(&self) -> Option<String> {
        self.handle.shared.failure()
    }

    /// Waits until an I/O error stops the log, and returns its message.
    pub async fn failed(&self) -> String {
        self.handle.shared.failed().await
    }

    /// Checks that this many bytes may be appended. Fails with `StorageFull`, with `WouldBlock` if too much is queued,
    /// or with the log's failure. Does no I/O: the writer measured the volume at most [`limits::SPACE_CHECK_INTERVAL`]
    /// and one flush ago. Call it before committing to an append, because a rejected append stops a Raft instance.
    pub fn check_space(&self, demand: Demand, bytes: usize) -> io::Result<()> {
        self.handle.shared.check_space(demand, bytes)
    }

    /// Returns the free bytes of the volume after the queued appends, or 0 if that is unknown. The value is as recent
    /// as that of [`Log::check_space`].
    pub fn free_bytes(&self) -> u64 {
        let state = self.handle.shared.lock();
        state.space(self.segment_bytes()).free.unwrap_or(0).saturating_sub(state.queued_bytes as u64)
    }

    /// Returns how long the latest flush took, or has been hanging. `None` if the log is idle.
    pub fn flush_time(&self) -> Option<std::time::Duration> {
        self.handle.shared.flush_timer().current()
    }

    /// Returns the size of a segment.
    pub fn segment_bytes(&self) -> u64 {
        self.handle.shared.segment_bytes
    }

    /// Makes the writer free the currently sealed segments as soon as they have little live data, however few they are.
    pub fn reclaim(&self) {
        let mut state = self.handle.shared.lock();
        state.reclaim_before = state.active_segment();
    }

    /// Returns the size of the log's segments, without the prepared ones.
    pub fn disk_bytes(&self) -> u64 {
        self.handle.shared.lock().segments.values().map(|segment| segment.len).sum()
    }

    /// Returns the size of the cached entries, including their overhead.
    pub fn cached_bytes(&self) -> usize {
        self.handle.shared.lock().cached_bytes()
    }

    /// Evicts the cached entries that are older than the previous call. Call it regularly, so that a quiet log holds none.
    pub fn evict_aged(&self) {
        self.handle.shared.lock().evict_aged();
    }

    /// Writes the queued records and stops the writer. Every later call fails. Returns once the writer has stopped.
    pub async fn close(&self) {
        self.handle.shared.start_closing();
        self.handle.shared.ended().await;
    }
}

impl PartitionLog {
    /// Returns the state of the log, including queued changes. Never blocks on the disk.
    pub fn state(&self) -> LogState {
        let state = self.handle.shared.lock();
        state.partitions.get(&self.key).map(|partition| partition.state()).unwrap_or_default()
    }

    /// Appends entries, which must be contiguous and continue the log. An empty log may start at any index after the
    /// purged ones. The entries are readable when this returns, and durable when `done` is called.
    ///
    /// A gap, an overlap or more than [`limits::APPEND_BYTES_MAX`] is rejected with `InvalidInput` and changes nothing.
    /// This does not check the queue or the volume: call [`Log::check_space`] first.
    pub fn append(&self, entries: Vec<(u64, Bytes)>, done: Completion) {
        self.handle.shared.append(&self.key, entries, done);
    }

    /// Durably saves the vote.
    pub async fn save_vote(&self, vote: Bytes) -> io::Result<()> {
        self.handle.shared.change(&self.key, Change::Vote(vote)).await
    }

    /// Saves the vote with the next flush, without causing one. It is durable before any later entry is.
    pub fn defer_vote(&self, vote: Bytes) -> io::Result<()> {
        self.handle.shared.enqueue(&self.key, Change::Vote(vote), None)
    }

    /// Saves the commit position with the next flush, without causing one. After a crash it is never ahead of the
    /// entries that were appended before it.
    pub fn save_committed(&self, committed: Bytes) {
        self.handle.shared.defer_committed(&self.key, committed);
    }

    /// Durably drops the entries after `index`, or all entries for `None`.
    pub async fn truncate_after(&self, index: Option<u64>) -> io::Result<()> {
        let from = index.map_or(0, |index| index.saturating_add(1));
        self.handle.shared.change(&self.key, Change::Truncate(from)).await
    }

    /// Durably drops the entries up to `index`, and keeps the log ID of that entry. An index that is already purged
    /// changes nothing. If `index` is beyond the last entry, the next append follows `index`.
    pub async fn purge(&self, index: u64, log_id: Bytes) -> io::Result<()> {
        if self.state().purged.is_some_and(|(purged, _)| purged >= index) {
            return Ok(());
        }
        self.handle.shared.change(&self.key, Change::Purge(index, log_id)).await
    }

    /// Like [`PartitionLog::purge`], but does not wait for the flush if the entry at `index` is durable. A crash may then
    /// bring the entries back, but never leaves a log that ends before `index`.
    pub async fn compact(&self, index: u64, log_id: Bytes) -> io::Result<()> {
        let shared = &self.handle.shared;
        let is_durable =
            shared.lock().partitions.get(&self.key).is_some_and(|it| it.written_entries().any(|(at, _)| at == index));
        match is_durable {
            // A failed flush fails the whole log.
            true => shared.enqueue(&self.key, Change::Purge(index, log_id), Some(Box::new(drop))),
            false => self.purge(index, log_id).await,
        }
    }

    /// Returns the existing entries of a range in order, up to `bytes_max` but at least one. May block on the disk for
    /// entries that are not cached. A damaged entry gives `InvalidData` and fails the log.
    pub fn read(&self, range: impl RangeBounds<u64>, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        let (start, end) = half_open(&range);
        self.handle.shared.read(&self.key, start, end, bytes_max)
    }

    /// See [`Log::check_space`].
    pub fn check_space(&self, demand: Demand, bytes: usize) -> io::Result<()> {
        self.handle.shared.check_space(demand, bytes)
    }

    /// Returns the index of the last entry in a sealed segment. A purge up to it releases every segment except the
    /// active one.
    pub fn last_sealed_index(&self) -> Option<u64> {
        let state = self.handle.shared.lock();
        let active = state.active_segment();
        let entries = state.partitions.get(&self.key)?.written_entries();
        entries.filter(|(_, at)| at.segment < active).map(|(index, _)| index).max()
    }
}

/// Converts a range of log indexes to `start..end`.
pub fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}
