//! The log's only writer.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use coterie_env::disk::{is_out_of_space, remove_temporary_files};
use coterie_env::{Disk, Env, LatencyHistogram, Random};
use coterie_mutants::{Mutant, Point, is_on, rarely};
use tokio::time::Instant;

use super::error::Error;
use super::format::{self, BatchWriter, Change, SECTOR_BYTES};
use super::recover::RecoveredLog;
use super::segment::{self, Location, PreparedSegment, Segment};
use super::shared::{self, Shared};
use super::state::{Phase, QueuedChange, State};
use super::types::Options;
use crate::data_dir::{DataDir, Extent};
use crate::limits;

mod cleanup;

/// The file name of the segment that is being zero-filled.
const SPARE: &str = "spare.tmp";
/// The file name of a freed segment that waits to be reused.
const RECYCLED: &str = "recycled.tmp";
/// The file name of a segment that is being prepared for one oversized batch.
const LARGE: &str = "large.tmp";

/// The writer's private state.
struct Writer {
    shared: Arc<Shared>,
    random: Arc<dyn Random>,
    flush_latency: LatencyHistogram,
    /// Records `extent`, if this is the log of a member.
    data_dir: Option<Arc<DataDir>>,
    extent: Extent,
    active: Arc<Segment>,
    /// The offset and the number of the next batch.
    offset: u64,
    next_batch: u64,
    spare: Option<PreparedSegment>,
    /// Used before the spare, so that no file has to be zero-filled while segments are freed as fast as they are
    /// needed.
    recycled: Option<PreparedSegment>,
    /// The free-space measurements that are left before the spare is retried under an exhausted quota.
    quota_retry_checks: u32,
    /// The bytes appended since the volume was measured after a batch.
    unmeasured_bytes: u64,
    buffer: Vec<u8>,
    /// Whether segments may have become obsolete since the last cleanup.
    needs_cleanup: bool,
    /// Obsolete segments, oldest first. They are freed one at a time between batches, because a snapshot may leave
    /// dozens and removing one takes as long as a flush.
    obsolete: VecDeque<Arc<Segment>>,
}

/// Opens the log and starts its writer.
pub(super) fn start(
    env: &Env,
    dir: &Path,
    options: Options,
    mut recovered: RecoveredLog,
    data_dir: Option<Arc<DataDir>>,
) -> Result<Arc<Shared>, Error> {
    let disk = env.disk.clone();
    let folder = dir.join("wal");
    let segment_bytes = options.segment_bytes.max(limits::SEGMENT_BYTES_MIN).next_multiple_of(SECTOR_BYTES as u64);
    let prepare = |source| Error::Prepare { path: folder.clone(), source };

    disk.create_dir_all(&folder).map_err(prepare)?;
    disk.sync_dir(dir).map_err(prepare)?;
    repair(disk.as_ref(), &folder, &recovered).map_err(prepare)?;
    if recovered.segments.is_empty() {
        let prepared = PreparedSegment::create(disk.as_ref(), &folder, SPARE, segment_bytes).map_err(prepare)?;
        let first =
            prepared.become_segment(disk.as_ref(), env.random.as_ref(), 1, recovered.next_batch).map_err(prepare)?;
        recovered.tail = SECTOR_BYTES as u64;
        recovered.segments.insert(first.seq, Arc::new(first));
    }

    let extent = recovered.extent().expect("there is a segment by now");
    record(data_dir.as_deref(), extent).map_err(prepare)?;
    let (_, active) = recovered.segments.last_key_value().expect("there is one by now");
    let (active, offset, next_batch) = (active.clone(), recovered.tail, recovered.next_batch);
    let mut state = State::new(options.cache_bytes);
    state.segments = recovered.segments.clone();
    state.partitions = recovered.into_partitions();
    state.prepared_bytes = active.len - offset;
    let shared = Arc::new(Shared::new(state, disk, folder, segment_bytes, options.queue_bytes_max));
    let writer = Writer {
        shared: shared.clone(),
        random: env.random.clone(),
        flush_latency: env.latencies.log_flush.clone(),
        data_dir,
        extent,
        active,
        offset,
        next_batch,
        spare: None,
        recycled: None,
        quota_retry_checks: 0,
        unmeasured_bytes: 0,
        buffer: Vec::new(),
        needs_cleanup: true,
        obsolete: VecDeque::new(),
    };
    shared.measure_free_space();
    env.spawn.spawn("free-space", Box::pin(shared::measure_periodically(Arc::downgrade(&shared))));
    env.spawn.dedicated("coterie-log", Box::pin(writer.run()));
    Ok(shared)
}

fn record(data_dir: Option<&DataDir>, extent: Extent) -> io::Result<()> {
    data_dir.map_or(Ok(()), |data_dir| data_dir.record_extent(extent))
}

/// Removes prepared files, zeroes the torn tail, and rewrites the valid data, which may exist only in the page cache.
fn repair(disk: &dyn Disk, folder: &Path, recovered: &RecoveredLog) -> io::Result<()> {
    remove_temporary_files(disk, folder)?;
    disk.sync_dir(folder)?;
    let Some((_, newest)) = recovered.segments.last_key_value() else { return Ok(()) };
    if let Some(torn) = &recovered.torn {
        tracing::info!(segment = %newest.path.display(), offset = torn.start, "clearing garbage after the end of the log");
        segment::write_zeros(newest.file.as_ref(), torn.clone())?;
    }
    newest.file.write_at(0, &recovered.valid)?;
    newest.file.sync_data()
}

/// Returns how many bytes of the spare to fill after a batch that ends at `offset` of the active segment.
///
/// The next request waits for them. So a large batch leaves all but one step to the idle writer, and the next batch makes up
/// for what that did not get to.
fn fill_after_batch(batch_bytes: u64, offset: u64, filled: u64) -> u64 {
    let overdue = (limits::FILL_PER_APPENDED_BYTE * offset.saturating_sub(batch_bytes)).saturating_sub(filled);
    overdue.max(limits::FILL_STEP_BYTES).min(limits::FILL_PER_APPENDED_BYTE * batch_bytes)
}

/// The writer's next task.
enum WriterTask {
    Write(Vec<QueuedChange>),
    /// Write all queued records, then clean up old segments.
    Cleanup(Vec<QueuedChange>, cleanup::Plan),
    Measure,
    Free,
    Prepare,
    End,
}

/// How the writer continues after a step.
enum AfterStep {
    Again,
    Wait,
    End,
}

/// The locations of a record's entries. Empty for other records.
type Locations = Vec<(u64, Location)>;

impl Writer {
    async fn run(mut self) {
        loop {
            self.shared.flush_timer().set_busy(true);
            let outcome = self.step();
            self.shared.flush_timer().set_busy(false);

            match outcome {
                // Yield in case the task shares its thread, as in the simulator.
                Ok(AfterStep::Again) => tokio::task::yield_now().await,
                Ok(AfterStep::Wait) => self.shared.work.notified().await,
                // An error was already reported where it occurred.
                Ok(AfterStep::End) | Err(_) => return,
            }
        }
    }

    fn step(&mut self) -> io::Result<AfterStep> {
        match self.next_work() {
            WriterTask::Write(ops) => {
                self.write_all(ops)?;
                self.free_one()?;
                Ok(AfterStep::Again)
            }
            WriterTask::Cleanup(ops, plan) => {
                self.write_all(ops)?;
                self.run_cleanup(plan).map_err(|error| self.shared.fail("copy old segments", &error))?;
                self.free_one()?;
                Ok(AfterStep::Again)
            }
            WriterTask::Measure => {
                self.shared.measure_free_space();
                self.quota_retry_checks = self.quota_retry_checks.saturating_sub(1);
                let state = self.shared.lock();
                self.needs_cleanup |= state.segments.range(..state.reclaim_before).next().is_some();
                Ok(AfterStep::Again)
            }
            WriterTask::Free => self.free_one().map(|()| AfterStep::Again),
            WriterTask::Prepare => {
                self.buffer.clear();
                self.buffer.shrink_to(limits::IDLE_BUFFER_BYTES);
                self.prepare_spare(limits::FILL_STEP_BYTES)
            }
            WriterTask::End => Ok(AfterStep::End),
        }
    }

    fn next_work(&mut self) -> WriterTask {
        let mut state = self.shared.lock();
        let is_closing = match state.phase {
            Phase::Failed(..) => return WriterTask::End,
            Phase::Closing => true,
            Phase::Open => false,
        };
        if is_closing && state.queue.is_empty() {
            return WriterTask::End;
        }
        if self.needs_cleanup {
            self.needs_cleanup = false;
            // The in-memory state is ahead of the disk by the queued records. Once they are all written, a segment that
            // the in-memory state does not need is obsolete on disk too.
            let ops = state.take(usize::MAX);
            let plan = cleanup::plan(&state, self.active.seq, self.shared.segment_bytes);
            return WriterTask::Cleanup(ops, plan);
        }
        if state.urgent > 0 || is_closing || state.queue.len() > limits::DEFERRED_COMMITS_MAX {
            return WriterTask::Write(state.take(limits::BATCH_BYTES_MAX));
        }
        if state.measurement_due {
            WriterTask::Measure
        } else if !self.obsolete.is_empty() {
            WriterTask::Free
        } else {
            WriterTask::Prepare
        }
    }

    /// Frees the oldest obsolete segment. Each is freed durably before the next, because recovery treats a gap as data
    /// loss.
    fn free_one(&mut self) -> io::Result<()> {
        let Some(segment) = self.obsolete.pop_front() else { return Ok(()) };
        self.shared.lock().segments.remove(&segment.seq);
        self.free_segment(segment).map_err(|error| self.shared.fail("free an old segment", &error))
    }

    /// Writes records in as many batches as they need, and completes each batch after its flush.
    fn write_all(&mut self, ops: Vec<QueuedChange>) -> io::Result<()> {
        let mut ops = ops.into_iter().peekable();
        let mut result = Ok(());
        while let Some(first) = ops.next() {
            let mut bytes = first.bytes;
            let mut batch = vec![first];
            while let Some(op) = ops.next_if(|op| bytes + op.bytes <= limits::BATCH_BYTES_MAX) {
                bytes += op.bytes;
                batch.push(op);
            }
            if result.is_ok() {
                result = self.write_batch(&batch).map_err(|error| self.shared.fail("write and flush", &error));
            }
            shared::complete(batch, &result);
            if result.is_ok() {
                self.measure_if_due();
                // Fill in step with the appends, so that the next segment is ready when this one is full. The callers
                // are already completed.
                let filled = self.spare.as_ref().map_or(0, PreparedSegment::filled);
                result = self.prepare_spare(fill_after_batch(self.buffer.len() as u64, self.offset, filled)).map(drop);
            }
        }
        result
    }

    /// Counts the batch that was just written, and measures the volume once enough was appended to matter.
    fn measure_if_due(&mut self) {
        self.unmeasured_bytes += self.buffer.len() as u64;
        if self.unmeasured_bytes >= self.shared.segment_bytes / limits::MEASUREMENTS_PER_SEGMENT
            || self.shared.lock().measurement_due
        {
            self.unmeasured_bytes = 0;
            self.shared.measure_free_space();
        }
    }

    fn write_batch(&mut self, ops: &[QueuedChange]) -> io::Result<()> {
        let changes: Vec<_> = ops.iter().map(|op| (&*op.key, &op.change)).collect();
        let (segment, locations) = self.put(&changes)?;
        self.needs_cleanup |=
            ops.iter().any(|op| matches!(op.change, Change::Purge(..) | Change::Remove | Change::Forget));
        let mut state = self.shared.lock();
        for (op, locations) in ops.iter().zip(locations) {
            state.written(op, segment, &locations);
        }
        state.evict();
        state.prepared_bytes = self.prepared_bytes();
        Ok(())
    }

    /// Writes and flushes one batch. Returns its segment, and the locations of each change's entries.
    fn put(&mut self, changes: &[(&str, &Change)]) -> io::Result<(u32, Vec<Locations>)> {
        let records: usize = changes.iter().map(|(key, change)| change.encoded_len(key)).sum();
        self.roll_segment_if_needed(format::batch_len(records) as u64)?;
        let (segment, base) = (self.active.seq, self.offset);
        let narrow = |number: u64| u32::try_from(number).expect("segments are shorter than 4 GiB");
        let mut locations = Vec::with_capacity(changes.len());
        let mut batch = BatchWriter::new(&mut self.buffer, self.active.salt);
        for (key, change) in changes {
            let mut entry_locations = Locations::new();
            batch.put(key, change, |index, offset, len| {
                let offset = narrow(base + offset as u64);
                entry_locations.push((index, Location { segment, offset, len: narrow(len as u64) }));
            });
            locations.push(entry_locations);
        }
        batch.finish(self.next_batch);
        assert_eq!(self.buffer.len(), format::batch_len(records), "a batch is as long as was computed");
        let started = Instant::now();
        self.active.file.write_at(base, &self.buffer)?;
        if !is_on(Mutant::AcknowledgeBeforeFlush) {
            self.active.file.sync_data()?;
        }
        self.flush_latency.observe(started.elapsed());
        self.shared.flush_timer().record_flush(started);
        self.offset += self.buffer.len() as u64;
        self.next_batch += 1;
        Ok((segment, locations))
    }

    /// Switches to a new segment if this many bytes do not fit the active one.
    fn roll_segment_if_needed(&mut self, bytes: u64) -> io::Result<()> {
        let rolls_early = self.offset > SECTOR_BYTES as u64 && rarely(Point::NextSegment);
        if self.offset + bytes <= self.active.len && !rolls_early {
            return Ok(());
        }
        let disk = self.shared.disk.clone();
        let len = segment::len_for(self.shared.segment_bytes, bytes);
        let has_len = |prepared: &mut PreparedSegment| prepared.len() == len;
        let name = if len == self.shared.segment_bytes { SPARE } else { LARGE };
        let prepared = match self.recycled.take_if(has_len).or_else(|| self.spare.take_if(has_len)) {
            Some(ready) => ready,
            None => PreparedSegment::create(disk.as_ref(), &self.shared.folder, name, len)?,
        };
        let seq = self.active.seq.checked_add(1).expect("a log never reaches 2^32 segments");
        let segment = Arc::new(prepared.become_segment(disk.as_ref(), self.random.as_ref(), seq, self.next_batch)?);
        self.shared.lock().segments.insert(seq, segment.clone());
        self.extent.last = seq;
        record(self.data_dir.as_deref(), self.extent)?;
        self.active = segment;
        self.offset = SECTOR_BYTES as u64;
        self.needs_cleanup = true;
        Ok(())
    }

    /// Zero-fills more of the next segment, unless the disk is nearly full.
    fn prepare_spare(&mut self, bytes: u64) -> io::Result<AfterStep> {
        let prepared = self.fill_spare(bytes);
        prepared.map_err(|error| self.shared.fail("prepare the next segment", &error))
    }

    fn fill_spare(&mut self, bytes: u64) -> io::Result<AfterStep> {
        if self.spare.as_ref().is_some_and(PreparedSegment::is_full) {
            return Ok(AfterStep::Wait);
        }
        if self.spare.is_none() && !self.has_space_for_spare() {
            return Ok(AfterStep::Wait);
        }
        match self.extend_spare(bytes) {
            // Remove the partial spare, to leave its space to the snapshots that free space.
            Err(error) if is_out_of_space(&error) => {
                if let Some(spare) = self.spare.take() {
                    spare.discard(self.shared.disk.as_ref())?;
                }
                let is_over_quota = self.has_space_for_spare();
                self.quota_retry_checks = if is_over_quota { limits::QUOTA_RETRY_CHECKS } else { 0 };
                if !std::mem::replace(&mut self.shared.lock().is_over_quota, is_over_quota) {
                    tracing::warn!(folder = %self.shared.folder.display(), %error, "log segment preparation failed, the volume is full");
                }
                Ok(AfterStep::Wait)
            }
            Err(error) => Err(error),
            Ok(()) => {
                let mut state = self.shared.lock();
                state.prepared_bytes = self.prepared_bytes();
                state.is_over_quota &= !self.spare.as_ref().is_some_and(PreparedSegment::is_full);
                Ok(AfterStep::Again)
            }
        }
    }

    fn extend_spare(&mut self, bytes: u64) -> io::Result<()> {
        let Shared { disk, folder, segment_bytes, .. } = &*self.shared;
        let spare = match self.spare.take() {
            Some(spare) => spare,
            None => PreparedSegment::create(disk.as_ref(), folder, SPARE, *segment_bytes)?,
        };
        self.spare.insert(spare).fill(bytes)
    }

    /// Returns the bytes that can be written without allocating more of the volume.
    fn prepared_bytes(&self) -> u64 {
        let ready = self.spare.iter().chain(&self.recycled).filter(|prepared| prepared.is_full());
        self.active.len - self.offset + ready.map(PreparedSegment::len).sum::<u64>()
    }

    /// Durably removes an obsolete segment, or recycles its file.
    fn free_segment(&mut self, segment: Arc<Segment>) -> io::Result<()> {
        // All obsolete segments leave the extent with one write.
        self.extent.first = self.extent.first.max(self.obsolete.back().unwrap_or(&segment).seq + 1);
        record(self.data_dir.as_deref(), self.extent)?;
        let (disk, folder) = (self.shared.disk.clone(), &self.shared.folder);
        let path = segment.path.clone();
        let is_wanted =
            self.recycled.is_none() && segment.len == self.shared.segment_bytes && self.has_space_for_spare();
        // A segment that still has a reader must keep its content.
        match Arc::into_inner(segment).filter(|_| is_wanted) {
            Some(segment) => self.recycled = Some(PreparedSegment::recycle(segment, disk.as_ref(), folder, RECYCLED)?),
            None => {
                disk.remove(&path)?;
                disk.sync_dir(folder)?;
            }
        }
        Ok(())
    }

    /// Returns whether the volume has space for another prepared file. Unknown free space counts as none.
    fn has_space_for_spare(&self) -> bool {
        let free = self.shared.disk.free_bytes(&self.shared.folder).unwrap_or(0);
        self.quota_retry_checks == 0 && free >= self.shared.segment_bytes * (limits::RESERVE_SEGMENTS + 1)
    }
}

impl Drop for Writer {
    /// Also runs if the task is cancelled, so that no caller waits for a writer that is gone.
    fn drop(&mut self) {
        // Release the data directory first, so that it can be locked again as soon as the log has stopped.
        self.data_dir = None;
        self.shared.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{FILL_PER_APPENDED_BYTE, FILL_STEP_BYTES};

    const LARGE_BATCH: u64 = limits::BATCH_BYTES_MAX as u64;

    #[test]
    fn a_large_batch_fills_one_step_while_the_idle_writer_keeps_up() {
        for before in [0, LARGE_BATCH, 3 * LARGE_BATCH] {
            let filled = FILL_PER_APPENDED_BYTE * before;
            assert_eq!(fill_after_batch(LARGE_BATCH, before + LARGE_BATCH, filled), FILL_STEP_BYTES);
        }
    }

    #[test]
    fn the_spare_of_a_writer_that_is_never_idle_lags_by_one_batch_at_most() {
        for batch_bytes in [SECTOR_BYTES as u64, FILL_STEP_BYTES, LARGE_BATCH] {
            let mut filled = 0;
            for before in (0..8).map(|batches| batches * batch_bytes) {
                filled += fill_after_batch(batch_bytes, before + batch_bytes, filled);
                assert!(filled >= FILL_PER_APPENDED_BYTE * before, "{filled} bytes after batches of {batch_bytes}");
            }
        }
    }
}
