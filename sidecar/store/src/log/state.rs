//! The in-memory state of the log: each partition's vote, commit position, purge position and entry locations, the
//! write queue, and the cache.
//!
//! A partition's in-memory state is ahead of the disk by the queued records. An entry's slot is either
//! [`Slot::Queued`], with the ticket of the append that will write it, or [`Slot::Written`], with its location. The
//! contents of the newest entries are cached, always as a suffix of the log. Queued entries must be cached, and written
//! ones may be.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::format::Change;
use super::segment::{Location, Segment};
use super::space::Space;
use super::types::{Completion, LogState};
use crate::limits::{CACHED_ENTRY_OVERHEAD, INDEX_MAX};

/// Everything behind the log's lock.
pub(super) struct State {
    pub(super) partitions: BTreeMap<Arc<str>, Partition>,
    pub(super) segments: BTreeMap<u32, Arc<Segment>>,
    pub(super) queue: VecDeque<QueuedChange>,
    /// The bytes in `queue`, and the number of its records that need a flush of their own.
    pub(super) queued_bytes: usize,
    pub(super) urgent: usize,
    pub(super) next_ticket: u64,
    /// Bytes of written entries that are cached, with overhead.
    cached_bytes: usize,
    cache_bytes_max: usize,
    /// The last measurement of the volume's free bytes, or why it failed.
    pub(super) free_bytes: Result<u64, Arc<str>>,
    /// The next segment did not fit although the volume reports free space.
    pub(super) is_over_quota: bool,
    /// Segments before this one are freed early: see [`super::Log::reclaim`].
    pub(super) reclaim_before: u32,
    /// Whether the writer is to measure free space when it is idle.
    pub(super) measurement_due: bool,
    /// The unused bytes of the active segment and of fully prepared ones.
    pub(super) prepared_bytes: u64,
    pub(super) phase: Phase,
}

/// Whether the log accepts changes.
#[derive(Clone, Debug)]
pub(super) enum Phase {
    Open,
    /// Queued records are still written, and new ones are rejected.
    Closing,
    Failed(io::ErrorKind, Arc<str>),
}

/// A queued change.
pub(super) struct QueuedChange {
    pub(super) key: Arc<str>,
    pub(super) change: Change,
    /// Identifies the slots of an append.
    pub(super) ticket: u64,
    pub(super) bytes: usize,
    /// `None` for a record that waits for another record's flush.
    pub(super) done: Option<Completion>,
}

/// One partition's log in memory.
#[derive(Default)]
pub(super) struct Partition {
    pub(super) vote: Located<Bytes>,
    pub(super) committed: Located<Bytes>,
    pub(super) purged: Located<(u64, Bytes)>,
    /// Index of the first slot.
    first: u64,
    slots: VecDeque<Slot>,
    cached: VecDeque<Bytes>,
    /// The size of the written entries in `cached`, including their overhead.
    cached_bytes: usize,
    /// The end of the log at the last call of [`Partition::evict_aged`].
    aged_end: u64,
}

/// A value, and the segment in which it was last written.
#[derive(Default)]
pub(super) struct Located<T> {
    pub(super) value: Option<T>,
    pub(super) segment: Option<u32>,
}

impl<T> Located<T> {
    /// Records the segment in which the value was written. A partition that was removed and recreated has no value yet.
    pub(super) fn written(&mut self, segment: u32) {
        if self.value.is_some() {
            self.segment = Some(segment);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slot {
    Queued(u64),
    Written(Location),
}

/// An entry to be read: its cached content, or its location.
pub(super) enum EntrySource {
    Content(Bytes),
    At(Location),
}

fn cost(content: &Bytes) -> usize {
    content.len() + CACHED_ENTRY_OVERHEAD
}

impl Partition {
    /// Creates a partition from the result of recovery. The entries must be contiguous from `first`.
    pub(super) fn recovered(
        vote: Located<Bytes>,
        committed: Located<Bytes>,
        purged: Located<(u64, Bytes)>,
        first: u64,
        entries: impl Iterator<Item = Location>,
    ) -> Self {
        let slots = entries.map(Slot::Written).collect();
        Partition { vote, committed, purged, first, slots, ..Partition::default() }
    }

    pub(super) fn state(&self) -> LogState {
        LogState {
            vote: self.vote.value.clone(),
            committed: self.committed.value.clone(),
            purged: self.purged.value.clone(),
            first: (!self.slots.is_empty()).then_some(self.first),
            last: (!self.slots.is_empty()).then(|| self.end() - 1),
        }
    }

    /// Returns the index after the last entry.
    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    fn position(&self, index: u64) -> Option<usize> {
        let position = usize::try_from(index.checked_sub(self.first)?).ok()?;
        (position < self.slots.len()).then_some(position)
    }

    /// Checks that these entries continue the log without a gap.
    pub(super) fn check_append(&self, entries: &[(u64, Bytes)]) -> Result<(), String> {
        if let Some(pair) = entries.windows(2).find(|pair| pair[0].0.checked_add(1) != Some(pair[1].0)) {
            return Err(format!("entry {} is followed by entry {}", pair[0].0, pair[1].0));
        }
        let Some((index, _)) = entries.first() else { return Ok(()) };
        if let Some((last, _)) = entries.last().filter(|(last, _)| *last > INDEX_MAX) {
            return Err(format!("entry {last} is appended, and {INDEX_MAX} is the highest possible index"));
        }
        if !self.slots.is_empty() && *index != self.end() {
            return Err(format!("entry {index} is appended to a log that ends at {}", self.end() - 1));
        }
        match &self.purged.value {
            Some((purged, _)) if index <= purged => {
                Err(format!("entry {index} is appended to a log that is purged up to {purged}"))
            }
            _ => Ok(()),
        }
    }

    /// Adds entries that [`Partition::check_append`] accepted.
    pub(super) fn append(&mut self, entries: &[(u64, Bytes)], ticket: u64) {
        let Some((index, _)) = entries.first() else { return };
        if self.slots.is_empty() {
            self.first = *index;
        }
        for (_, content) in entries {
            self.slots.push_back(Slot::Queued(ticket));
            self.cached.push_back(content.clone());
        }
    }

    /// Drops the entries from this index on. Returns the bytes that this frees in the cache.
    fn truncate(&mut self, from: u64) -> usize {
        let mut freed = 0;
        while !self.slots.is_empty() && self.end() > from {
            let slot = self.slots.pop_back().expect("it is not empty");
            freed += self.uncache(CacheEnd::Back, slot);
        }
        freed
    }

    /// Drops the entries up to this index. Returns the bytes that this frees in the cache.
    fn purge(&mut self, index: u64) -> usize {
        let mut freed = 0;
        while !self.slots.is_empty() && self.first <= index {
            let slot = self.slots.pop_front().expect("it is not empty");
            if self.cached.len() > self.slots.len() {
                freed += self.uncache(CacheEnd::Front, slot);
            }
            self.first += 1;
        }
        freed
    }

    fn uncache(&mut self, end: CacheEnd, slot: Slot) -> usize {
        let content = match end {
            CacheEnd::Front => self.cached.pop_front(),
            CacheEnd::Back => self.cached.pop_back(),
        };
        match (content, slot) {
            (Some(content), Slot::Written(_)) => {
                self.cached_bytes -= cost(&content);
                cost(&content)
            }
            _ => 0,
        }
    }

    /// Evicts the oldest cached entry if it is written. Returns the freed bytes, or 0 if nothing can be evicted.
    fn evict(&mut self) -> usize {
        if self.cached.is_empty() {
            return 0;
        }
        let slot = self.slots[self.slots.len() - self.cached.len()];
        match slot {
            Slot::Queued(_) => 0,
            Slot::Written(_) => self.uncache(CacheEnd::Front, slot),
        }
    }

    /// Evicts the entries that the previous call found in the log, and releases spare capacity. Returns the freed bytes.
    fn evict_aged(&mut self) -> usize {
        let newer = usize::try_from(self.end().saturating_sub(self.aged_end)).unwrap_or(usize::MAX);
        self.aged_end = self.end();

        let mut freed = 0;
        while self.cached.len() > newer
            && let bytes @ 1.. = self.evict()
        {
            freed += bytes;
        }

        self.cached.shrink_to(2 * self.cached.len());
        self.slots.shrink_to(2 * self.slots.len());
        freed
    }

    /// Records where an entry was written, unless it was dropped or replaced since. Returns the bytes that become
    /// evictable.
    fn written(&mut self, index: u64, was: Slot, location: Location) -> usize {
        let Some(position) = self.position(index) else { return 0 };
        if self.slots[position] != was {
            return 0;
        }
        self.slots[position] = Slot::Written(location);
        let uncached = self.slots.len() - self.cached.len();
        match (was, position.checked_sub(uncached).map(|cached| &self.cached[cached])) {
            (Slot::Queued(_), Some(content)) => {
                self.cached_bytes += cost(content);
                cost(content)
            }
            _ => 0,
        }
    }

    /// Records the segment in which a vote, a commit position or a purge position was written. Ignores other changes.
    pub(super) fn metadata_written(&mut self, change: &Change, segment: u32) {
        match change {
            Change::Vote(_) => self.vote.written(segment),
            Change::Committed(_) => self.committed.written(segment),
            Change::Purge(..) => self.purged.written(segment),
            Change::Entries(_) | Change::Truncate(_) | Change::Remove | Change::Forget => {}
        }
    }

    /// Returns the entries in `start..end`, up to `bytes_max` but at least one.
    pub(super) fn find(&self, start: u64, end: u64, bytes_max: usize) -> Vec<(u64, EntrySource)> {
        let mut found = Vec::new();
        let mut bytes = 0_usize;
        let uncached = self.slots.len() - self.cached.len();
        for index in start.max(self.first)..end.min(self.end()) {
            let position = self.position(index).expect("the range was cut to what is there");
            let (entry, len) = match (self.slots[position], position.checked_sub(uncached)) {
                (_, Some(cached)) => (EntrySource::Content(self.cached[cached].clone()), self.cached[cached].len()),
                (Slot::Written(location), None) => (EntrySource::At(location), location.len as usize),
                (Slot::Queued(_), None) => unreachable!("a queued entry is cached"),
            };
            bytes = bytes.saturating_add(len);
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push((index, entry));
        }
        found
    }

    /// Returns the written entries in order.
    pub(super) fn written_entries(&self) -> impl Iterator<Item = (u64, Location)> {
        (self.first..).zip(&self.slots).filter_map(|(index, slot)| match slot {
            Slot::Written(location) => Some((index, *location)),
            Slot::Queued(_) => None,
        })
    }

    /// Returns the oldest segment that a restart needs for this partition.
    pub(super) fn oldest_needed(&self) -> Option<u32> {
        let entries = self.written_entries().map(|(_, location)| location.segment);
        entries.chain(self.vote.segment).chain(self.committed.segment).chain(self.purged.segment).min()
    }
}

enum CacheEnd {
    Front,
    Back,
}

impl State {
    pub(super) fn new(cache_bytes_max: usize) -> Self {
        State {
            partitions: BTreeMap::new(),
            segments: BTreeMap::new(),
            queue: VecDeque::new(),
            queued_bytes: 0,
            urgent: 0,
            next_ticket: 0,
            cached_bytes: 0,
            cache_bytes_max,
            free_bytes: Err("it has not been measured yet".into()),
            is_over_quota: false,
            reclaim_before: 0,
            measurement_due: true,
            prepared_bytes: 0,
            phase: Phase::Open,
        }
    }

    /// Checks that appended entries continue their partition's log.
    pub(super) fn check_append(&self, key: &Arc<str>, change: &Change) -> Result<(), String> {
        let Change::Entries(entries) = change else { return Ok(()) };
        match self.partitions.get(key) {
            Some(partition) => partition.check_append(entries),
            None => Partition::default().check_append(entries),
        }
    }

    /// Applies a change to the in-memory state, and queues it for the disk.
    pub(super) fn enqueue(&mut self, key: &Arc<str>, change: Change, done: Option<Completion>) {
        self.next_ticket += 1;
        self.apply(key, &change);
        let bytes = change.encoded_len(key);
        self.queued_bytes += bytes;
        self.urgent += usize::from(done.is_some());
        self.queue.push_back(QueuedChange { key: key.clone(), change, ticket: self.next_ticket, bytes, done });
    }

    fn apply(&mut self, key: &Arc<str>, change: &Change) {
        if *change == Change::Remove {
            if let Some(partition) = self.partitions.remove(key) {
                self.cached_bytes -= partition.cached_bytes;
            }
            return;
        }
        let partition = self.partitions.entry(key.clone()).or_default();
        match change {
            Change::Entries(entries) => partition.append(entries, self.next_ticket),
            Change::Vote(vote) => partition.vote.value = Some(vote.clone()),
            Change::Committed(committed) => partition.committed.value = Some(committed.clone()),
            Change::Truncate(from) => self.cached_bytes -= partition.truncate(*from),
            Change::Purge(index, log_id) => {
                partition.purged.value = Some((*index, log_id.clone()));
                self.cached_bytes -= partition.purge(*index);
            }
            Change::Forget => {
                let vote = std::mem::take(&mut partition.vote);
                self.cached_bytes -= partition.cached_bytes;
                *partition = Partition { vote, ..Partition::default() };
            }
            Change::Remove => {}
        }
    }

    /// Queues a commit position without requesting a flush. It replaces a commit position of the same partition at the
    /// end of the queue.
    pub(super) fn defer_committed(&mut self, key: &Arc<str>, committed: Bytes) {
        if let Some(last) = self.queue.back_mut()
            && last.key == *key
            && let Change::Committed(waiting) = &mut last.change
            && waiting.len() == committed.len()
        {
            *waiting = committed.clone();
            self.partitions.entry(key.clone()).or_default().committed.value = Some(committed);
            return;
        }
        self.enqueue(key, Change::Committed(committed), None);
    }

    /// Takes records from the front of the queue, up to `bytes_max` but at least one.
    pub(super) fn take(&mut self, bytes_max: usize) -> Vec<QueuedChange> {
        let mut taken: Vec<QueuedChange> = Vec::new();
        let mut bytes = 0;
        while let Some(op) = self.queue.pop_front_if(|op| taken.is_empty() || bytes + op.bytes <= bytes_max) {
            bytes += op.bytes;
            self.queued_bytes -= op.bytes;
            self.urgent -= usize::from(op.done.is_some());
            taken.push(op);
        }
        taken
    }

    /// Records that a change was written to this segment, with its entries at `locations`.
    pub(super) fn written(&mut self, op: &QueuedChange, segment: u32, locations: &[(u64, Location)]) {
        // A partition that was removed meanwhile needs no update. If it was recreated under the same key, its slots
        // have later tickets, and an early segment for its vote only pins that segment a little longer.
        let Some(partition) = self.partitions.get_mut(&op.key) else { return };
        partition.metadata_written(&op.change, segment);
        for (index, location) in locations {
            self.cached_bytes += partition.written(*index, Slot::Queued(op.ticket), *location);
        }
    }

    /// Records that an entry was copied forward.
    pub(super) fn moved(&mut self, key: &Arc<str>, index: u64, from: Location, to: Location) {
        if let Some(partition) = self.partitions.get_mut(key) {
            partition.written(index, Slot::Written(from), to);
        }
    }

    /// Evicts entries until the cache is within its limit, starting with the partition that has cached the most.
    pub(super) fn evict(&mut self) {
        while self.cached_bytes > self.cache_bytes_max {
            let most = self.partitions.values_mut().max_by_key(|partition| partition.cached_bytes);
            let Some(most) = most else { return };
            // Evict an eighth at once, so that the search is not repeated for each entry.
            let until = most.cached_bytes - most.cached_bytes / 8;
            while most.cached_bytes >= until && self.cached_bytes > self.cache_bytes_max {
                match most.evict() {
                    0 => return,
                    freed => self.cached_bytes -= freed,
                }
            }
        }
    }

    /// Evicts the entries that are older than the previous call.
    pub(super) fn evict_aged(&mut self) {
        self.cached_bytes -= self.partitions.values_mut().map(Partition::evict_aged).sum::<usize>();
    }

    /// Returns the size of the written entries in the cache, including their overhead.
    pub(super) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Returns the oldest segment that a restart needs.
    pub(super) fn oldest_needed(&self) -> Option<u32> {
        self.partitions.values().filter_map(Partition::oldest_needed).min()
    }

    /// Returns the segment that is being written.
    pub(super) fn active_segment(&self) -> u32 {
        self.segments.last_key_value().map_or(0, |(seq, _)| *seq)
    }

    /// Returns the space that appends can use.
    pub(super) fn space(&self, segment: u64) -> Space {
        let free = if self.is_over_quota { Ok(0) } else { self.free_bytes.clone() };
        Space { free, prepared: self.prepared_bytes, segment }
    }

    /// Returns the size of the entries that a restart needs, without padding.
    pub(super) fn live_bytes(&self) -> u64 {
        let of = |partition: &Partition| partition.written_entries().map(|(_, at)| at.footprint()).sum::<u64>();
        self.partitions.values().map(of).sum()
    }
}
