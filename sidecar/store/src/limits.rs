//! Every bound of this crate, with its reason.

use std::time::Duration;

/// The default size of a segment. It is large enough that a new segment is rare (once a second at full speed), and
/// small enough that a member needs little space and recovers in milliseconds.
pub const SEGMENT_BYTES: u64 = 16 << 20;

/// The smallest segment, which holds a header and a few batches. Tests use small segments.
pub const SEGMENT_BYTES_MIN: u64 = 4 << 10;

/// Bytes written per flush, unless a single record is larger. A larger flush takes noticeably longer and gains nothing.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// Queued bytes beyond which the log accepts no new proposals: half a second of work on a slow volume. Appends that
/// were already accepted may exceed it, by as much as all partitions have in flight.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

/// The most saved commit positions that wait for another record's flush before they get their own.
pub const DEFERRED_COMMITS_MAX: usize = 1024;

/// Bytes of entries kept in memory for readers, over all partitions.
pub const CACHE_BYTES: usize = 8 << 20;

/// The memory overhead of a cached entry: its handle, its index slot and its allocation.
pub const CACHED_ENTRY_OVERHEAD: usize = 96;

/// The number of segments, beyond two per segment of live bytes, above which live records are copied forward. So the
/// disk holds at most `4 + 2 × live` segments and two prepared ones, and less than one byte is copied per byte written.
pub const SEGMENTS_BEFORE_COPYING: u64 = 4;

/// The free disk space, in segments, that growth leaves untouched. It is reserved for votes, purges and snapshots that
/// free space.
pub const RESERVE_SEGMENTS: u64 = 2;

/// The part of the reserve that entries from a leader leave untouched too. It covers the next segment.
pub const RESERVE_SEGMENTS_HARD: u64 = 1;

/// The interval between measurements of free space while the log is idle. Other writers use far less than the reserve
/// in that time.
pub const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How often the volume is measured while one segment is filled. A measurement resolves a path, which is too slow for
/// every flush.
pub const MEASUREMENTS_PER_SEGMENT: u64 = 64;

/// Bytes of its batch buffer that the writer keeps between batches.
pub const IDLE_BUFFER_BYTES: usize = 64 << 10;

/// The number of free-space measurements between two attempts to prepare a segment under an exhausted quota. An attempt
/// writes up to a segment of zeros.
pub const QUOTA_RETRY_CHECKS: u32 = 4;

/// Bytes of the next segment that are zero-filled per appended byte. An exhausted quota shows only when that fails, and
/// about 70% of the active segment is then left for appends in flight and for deletions.
pub const FILL_PER_APPENDED_BYTE: u64 = 4;

/// Bytes of the next segment that an idle writer zero-fills in one step. The next request waits for that step, so it
/// must take about as long as a flush. A longer one shows in the 99th percentile of writes (docs/benchmarks.md).
pub const FILL_STEP_BYTES: u64 = 128 << 10;

/// The longest partition key, in bytes. The key is stored in every record.
pub const PARTITION_KEY_BYTES_MAX: usize = 255;

/// The largest entry index. No log reaches it, and arithmetic on an index cannot overflow.
pub const INDEX_MAX: u64 = u64::MAX >> 1;

/// Bytes of one append. Offsets in a segment have 32 bits.
pub const APPEND_BYTES_MAX: usize = 1 << 30;

/// The largest chunk of a snapshot, which is read into memory at once. It is far larger than the largest value.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 8 << 20;

/// Bytes of a snapshot that are written between two syncs. A log flush waits for at most one such sync.
pub const SNAPSHOT_SYNC_BYTES: u64 = 2 << 20;

/// Bytes of an obsolete snapshot that are freed between two syncs. A log flush waits for at most one such step.
pub const SNAPSHOT_FREE_BYTES: u64 = 4 << 20;

const _: () = assert!(RESERVE_SEGMENTS_HARD < RESERVE_SEGMENTS);
