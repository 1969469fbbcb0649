//! Estimates of the space that a machine takes. They guide flow control and are not replicated, so releases may differ
//! in them.

mod estimate;

pub use estimate::Breakdown;

/// The size of one record without its names and values. In memory that is its slot in a half-filled chunk, its indexes
/// and its allocations; in a snapshot, its numbers and lengths.
#[derive(Clone, Copy)]
pub(super) struct Overhead {
    memory_bytes: usize,
    snapshot_bytes: usize,
}

impl Overhead {
    /// An entry of a map or of metadata, or a name in the registry.
    pub(super) const ENTRY: Self = Self { memory_bytes: 200, snapshot_bytes: 16 };
    /// A shard, or its token in a map.
    pub(super) const SHARD: Self = Self { memory_bytes: 64, snapshot_bytes: 24 };
    /// The lifetime of a map entry, with its indexes.
    pub(super) const LIFETIME: Self = Self { memory_bytes: 240, snapshot_bytes: 32 };
    /// The position of a task in its sequence, with its index.
    pub(super) const SEQUENCE: Self = Self { memory_bytes: 240, snapshot_bytes: 40 };
    /// A task, a result, a session, a fence, or a holder or waiter of a lock.
    pub(super) const RECORD: Self = Self { memory_bytes: 400, snapshot_bytes: 64 };
    /// The stored result of a request. Only later writes remove it, so its memory must not cause their rejection.
    const REQUEST: Self = Self { memory_bytes: 0, snapshot_bytes: 64 };
    /// A record with collections of its own: a map, a queue, a group or a member.
    pub(super) const COLLECTION: Self = Self { memory_bytes: 1_000, snapshot_bytes: 128 };
}

/// The estimated size of a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The size in memory.
    pub memory_bytes: u64,
    /// The part of it that the machine may drop: empty groups and maps, past terms, and results that are not protected.
    pub retained_bytes: u64,
    /// The part of it that locks, schedules and groups in use take.
    pub coordination_bytes: u64,
    /// The size as a snapshot.
    pub snapshot_bytes: u64,
    /// How many steps the estimate took, so that a caller can amortize it.
    pub steps: u64,
}

impl Footprint {
    /// Adds records whose names and values take `bytes` together.
    pub(super) fn add(&mut self, overhead: Overhead, records: usize, bytes: usize) {
        self.memory_bytes += (records * overhead.memory_bytes + bytes) as u64;
        self.snapshot_bytes += (records * overhead.snapshot_bytes + bytes) as u64;
        self.steps += 1;
    }

    /// Adds records that the machine may drop.
    pub(super) fn add_retained(&mut self, overhead: Overhead, records: usize, bytes: usize) {
        self.add(overhead, records, bytes);
        self.retained_bytes += (records * overhead.memory_bytes + bytes) as u64;
    }
}
