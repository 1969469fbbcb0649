//! Finds obsolete segments, and copies live records forward so that the oldest segment becomes obsolete.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::Writer;
use crate::limits;
use crate::log::format::Change;
use crate::log::segment::{Location, Segment};
use crate::log::space::Demand;
use crate::log::state::{Partition, State};

/// The cleanup to run once all queued records are written.
pub(super) struct Plan {
    /// The segments that no partition needs, oldest first.
    obsolete: Vec<Arc<Segment>>,
    copies: Vec<LiveRecords>,
}

/// The live records of one partition in the oldest segment.
struct LiveRecords {
    key: Arc<str>,
    /// Votes, commit and purge positions.
    metadata: Vec<Change>,
    entries: Vec<(u64, Location)>,
    from: Arc<Segment>,
}

/// Copies that share one flush. Appends wait for the whole cleanup, so it must not flush once for each partition.
#[derive(Default)]
struct CopyBatch<'a> {
    copies: Vec<RecordCopy<'a>>,
    bytes: u64,
}

struct RecordCopy<'a> {
    key: &'a Arc<str>,
    change: Change,
    /// Where the record's entries are, in their order.
    old_locations: &'a [(u64, Location)],
}

/// Plans the cleanup of the segments before `active`, from the in-memory state, which includes the queued records.
pub(super) fn plan(state: &State, active: u32, segment_bytes: u64) -> Plan {
    let needed = state.oldest_needed().unwrap_or(active).min(active);
    let obsolete: Vec<_> = state.segments.range(..needed).map(|(_, segment)| segment.clone()).collect();
    let kept = (state.segments.len() - obsolete.len()) as u64;
    let allowed = limits::SEGMENTS_BEFORE_COPYING + 2 * state.live_bytes() / segment_bytes;
    let is_due = kept > allowed;
    let mut copies: Vec<LiveRecords> = match state.segments.get(&needed) {
        Some(oldest) if is_due || needed < state.reclaim_before => {
            let partitions = state.partitions.iter();
            partitions.filter_map(|(key, partition)| copies_of(key, partition, oldest)).collect()
        }
        _ => Vec::new(),
    };
    let bytes: u64 = copies.iter().flat_map(|copies| &copies.entries).map(|(_, at)| at.footprint()).sum();
    // A copy that runs out of space fails the log. Votes and positions alone fit into their reserve.
    let fits = bytes == 0 || state.space(segment_bytes).check(Demand::Reserve, bytes).is_ok();
    if !(fits && (is_due || bytes <= segment_bytes / 16)) {
        copies.clear();
    }
    Plan { obsolete, copies }
}

fn copies_of(key: &Arc<str>, partition: &Partition, oldest: &Arc<Segment>) -> Option<LiveRecords> {
    let is_here = |segment: Option<u32>| segment == Some(oldest.seq);
    let vote = partition.vote.value.clone().filter(|_| is_here(partition.vote.segment)).map(Change::Vote);
    let committed = partition.committed.value.clone().filter(|_| is_here(partition.committed.segment));
    let purged = partition.purged.value.clone().filter(|_| is_here(partition.purged.segment));
    let purged = purged.map(|(index, log_id)| Change::Purge(index, log_id));
    let metadata: Vec<_> = vote.into_iter().chain(committed.map(Change::Committed)).chain(purged).collect();
    let entries: Vec<_> = partition.written_entries().filter(|(_, at)| at.segment == oldest.seq).collect();
    let is_needed = !(metadata.is_empty() && entries.is_empty());
    is_needed.then(|| LiveRecords { key: key.clone(), metadata, entries, from: oldest.clone() })
}

impl Writer {
    /// Runs a plan. The in-memory state may have advanced since, by records that are still queued.
    pub(super) fn run_cleanup(&mut self, plan: Plan) -> io::Result<()> {
        self.obsolete = plan.obsolete.into();
        if plan.copies.is_empty() {
            return Ok(());
        }
        self.needs_cleanup = true;

        let mut batch = CopyBatch::default();
        for LiveRecords { key, metadata, entries, from } in &plan.copies {
            for change in metadata {
                self.add_copy(&mut batch, RecordCopy { key, change: change.clone(), old_locations: &[] })?;
            }
            let mut left = entries.as_slice();
            while !left.is_empty() {
                let (chunk, rest) = left.split_at(chunk_len(left));
                left = rest;
                let change = Change::Entries(read(from, chunk)?);
                self.add_copy(&mut batch, RecordCopy { key, change, old_locations: chunk })?;
            }
        }
        self.write_copies(batch)
    }

    /// Adds a record to the batch, which is written first if the record does not fit.
    fn add_copy<'a>(&mut self, batch: &mut CopyBatch<'a>, copy: RecordCopy<'a>) -> io::Result<()> {
        // A batch that exceeds a segment would need a file of its own, which a full volume has no space for.
        let bytes_max = (limits::BATCH_BYTES_MAX as u64).min(self.shared.segment_bytes / 2);
        let bytes = copy.change.encoded_len(copy.key) as u64;
        if !batch.copies.is_empty() && batch.bytes + bytes > bytes_max {
            self.write_copies(std::mem::take(batch))?;
        }

        batch.bytes += bytes;
        batch.copies.push(copy);
        Ok(())
    }

    fn write_copies(&mut self, batch: CopyBatch<'_>) -> io::Result<()> {
        let changes: Vec<_> = batch.copies.iter().map(|copy| (&**copy.key, &copy.change)).collect();
        let (segment, locations) = self.put(&changes)?;

        let mut state = self.shared.lock();
        for (copy, new_locations) in batch.copies.iter().zip(locations) {
            if let Some(partition) = state.partitions.get_mut(copy.key) {
                partition.metadata_written(&copy.change, segment);
            }
            for (&(index, from), (_, to)) in copy.old_locations.iter().zip(new_locations) {
                state.moved(copy.key, index, from, to);
            }
        }
        Ok(())
    }
}

/// Returns how many of these entries fit one batch, and at least 1.
fn chunk_len(entries: &[(u64, Location)]) -> usize {
    let mut bytes = 0;
    let fits = entries.iter().take_while(|(_, at)| {
        bytes += at.footprint();
        bytes <= limits::BATCH_BYTES_MAX as u64
    });
    fits.count().max(1)
}

fn read(segment: &Segment, entries: &[(u64, Location)]) -> io::Result<Vec<(u64, Bytes)>> {
    let mut found = Vec::with_capacity(entries.len());
    for run in entries.chunk_by(|(_, one), (_, next)| one.is_followed_by(next)) {
        found.extend(segment.read_run(run)?);
    }
    Ok(found)
}
