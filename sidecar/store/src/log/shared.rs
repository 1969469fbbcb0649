//! The state that the log's handles share with its writer.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use coterie_env::Disk;
use tokio::sync::{Notify, watch};

use super::flush_timer::FlushTimer;
use super::format::Change;
use super::segment::{Location, Segment};
use super::space::Demand;
use super::state::{EntrySource, Phase, QueuedChange, State};
use super::types::{Completion, completion};
use crate::limits;

/// The log's state, and the means to wait for its changes.
pub(super) struct Shared {
    state: Mutex<State>,
    flush_timer: Mutex<FlushTimer>,
    pub(super) disk: Arc<dyn Disk>,
    /// The folder of the segments.
    pub(super) folder: PathBuf,
    pub(super) segment_bytes: u64,
    queue_bytes_max: usize,
    /// Wakes the writer.
    pub(super) work: Notify,
    status: watch::Sender<WriterStatus>,
}

/// The status of the writer, for callers that wait for it to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
enum WriterStatus {
    Running,
    Failed,
    Ended,
}

impl Shared {
    pub(super) fn new(
        state: State,
        disk: Arc<dyn Disk>,
        folder: PathBuf,
        segment_bytes: u64,
        queue_bytes_max: usize,
    ) -> Self {
        Shared {
            state: Mutex::new(state),
            flush_timer: Mutex::default(),
            disk,
            folder,
            segment_bytes,
            queue_bytes_max,
            work: Notify::new(),
            status: watch::Sender::new(WriterStatus::Running),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn flush_timer(&self) -> MutexGuard<'_, FlushTimer> {
        self.flush_timer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the state, if the log is open and the append is not too large.
    fn open_for(&self, bytes: usize) -> io::Result<MutexGuard<'_, State>> {
        let state = self.open()?;
        if bytes > limits::APPEND_BYTES_MAX {
            let message = format!("an append of {bytes} bytes is too large");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        Ok(state)
    }

    /// Checks that the queue and the volume can take an append of this many bytes.
    pub(super) fn check_space(&self, demand: Demand, bytes: usize) -> io::Result<()> {
        let state = self.open_for(bytes)?;
        // Only this check limits the queue. An append that has passed it must succeed, however many passed at the same
        // time.
        if state.queued_bytes > 0 && state.queued_bytes + bytes > self.queue_bytes_max {
            let message = format!("{} bytes are already queued for the log's disk", state.queued_bytes);
            return Err(io::Error::new(io::ErrorKind::WouldBlock, message));
        }
        let wanted = (state.queued_bytes + bytes) as u64;
        let space = state.space(self.segment_bytes);
        space.check(demand, wanted).map_err(|shortage| io::Error::new(io::ErrorKind::StorageFull, shortage))
    }

    /// Measures the free space of the volume. This is a system call, so only the writer and `open` run it.
    pub(super) fn measure_free_space(&self) {
        let free = self.disk.free_bytes(&self.folder).map_err(|error| Arc::from(error.to_string()));
        let mut state = self.lock();
        state.measurement_due = false;
        if let (Err(message), Ok(_)) = (&free, &state.free_bytes) {
            tracing::warn!(folder = %self.folder.display(), %message, "free space measurement failed");
        }
        state.free_bytes = free;
    }

    /// Makes the writer measure free space when it is idle. Returns false once the log is closed or has failed.
    fn request_measurement(&self) -> bool {
        let is_open = {
            let mut state = self.lock();
            state.measurement_due = true;
            matches!(state.phase, Phase::Open)
        };
        self.work.notify_one();
        is_open
    }

    pub(super) fn append(&self, key: &Arc<str>, entries: Vec<(u64, Bytes)>, done: Completion) {
        let change = Change::Entries(entries);
        let bytes = change.encoded_len(key);
        let rejected = match self.open_for(bytes) {
            Ok(mut state) => match state.check_append(key, &change) {
                Ok(()) => {
                    state.enqueue(key, change, Some(done));
                    drop(state);
                    self.work.notify_one();
                    return;
                }
                Err(message) => io::Error::new(io::ErrorKind::InvalidInput, message),
            },
            Err(error) => error,
        };
        done(Err(rejected));
    }

    /// Queues a change and waits for its flush.
    pub(super) async fn change(&self, key: &Arc<str>, change: Change) -> io::Result<()> {
        let (done, flushed) = completion();
        self.enqueue(key, change, Some(done))?;
        flushed.await.unwrap_or_else(|_| Err(io::Error::other("the log's writer has stopped")))
    }

    /// Queues a change without waiting. Only one that has a completion causes a flush.
    pub(super) fn enqueue(&self, key: &Arc<str>, change: Change, done: Option<Completion>) -> io::Result<()> {
        self.open()?.enqueue(key, change, done);
        self.work.notify_one();
        Ok(())
    }

    pub(super) fn defer_committed(&self, key: &Arc<str>, committed: Bytes) {
        // A commit position is only a hint, so a closed log can drop it.
        let Ok(mut state) = self.open() else { return };
        state.defer_committed(key, committed);
        if state.queue.len() > limits::DEFERRED_COMMITS_MAX {
            drop(state);
            self.work.notify_one();
        }
    }

    pub(super) fn read(&self, key: &Arc<str>, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        let (found, segments) = {
            let state = self.lock();
            if let Phase::Failed(kind, message) = &state.phase {
                return Err(io::Error::new(*kind, message.to_string()));
            }
            let Some(partition) = state.partitions.get(key) else { return Ok(Vec::new()) };
            let found = partition.find(start, end, bytes_max);
            // Hold the segments, so that they stay readable if they are freed meanwhile.
            let mut segments: Vec<Arc<Segment>> = Vec::new();
            for (_, entry) in &found {
                if let EntrySource::At(at) = entry
                    && segments.last().is_none_or(|last| last.seq != at.segment)
                {
                    segments.push(state.segments[&at.segment].clone());
                }
            }
            (found, segments)
        };
        read_found(found, segments).map_err(|error| self.fail("read an entry", &error))
    }

    fn open(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.lock();
        match &state.phase {
            Phase::Open => Ok(state),
            Phase::Closing => Err(io::Error::other("the log is closed")),
            Phase::Failed(kind, message) => Err(io::Error::new(*kind, message.to_string())),
        }
    }

    /// Fails the log permanently, along with all queued records. Only the first failure is reported.
    pub(super) fn fail(&self, step: &str, error: &io::Error) -> io::Error {
        let message: Arc<str> = format!("the log has failed: {step}: {error}").into();
        let (kind, message, queued) = {
            let mut state = self.lock();
            if let Phase::Failed(kind, message) = &state.phase {
                (*kind, message.clone(), Vec::new())
            } else {
                tracing::error!(folder = %self.folder.display(), %error, step, "the log has failed");
                state.phase = Phase::Failed(error.kind(), message.clone());
                let queued = state.take(usize::MAX);
                (error.kind(), message, queued)
            }
        };
        self.status.send_if_modified(|status| {
            let is_first = *status == WriterStatus::Running;
            if is_first {
                *status = WriterStatus::Failed;
            }
            is_first
        });
        self.work.notify_one();
        complete(queued, &Err(io::Error::new(kind, message.to_string())));
        io::Error::new(kind, message.to_string())
    }

    pub(super) fn failure(&self) -> Option<String> {
        match &self.lock().phase {
            Phase::Failed(_, message) => Some(message.to_string()),
            Phase::Open | Phase::Closing => None,
        }
    }

    pub(super) async fn failed(&self) -> String {
        let mut status = self.status.subscribe();
        loop {
            if let Some(message) = self.failure() {
                return message;
            }
            if status.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    pub(super) fn start_closing(&self) {
        let mut state = self.lock();
        if matches!(state.phase, Phase::Open) {
            state.phase = Phase::Closing;
        }
        drop(state);
        self.work.notify_one();
    }

    /// Marks the writer as stopped. If its task was dropped, records may still be queued. They are not completed,
    /// because their outcome is unknown.
    pub(super) fn end(&self) {
        self.start_closing();
        let orphaned = self.lock().take(usize::MAX);
        // Drop them outside the lock, because they may hold the last handles of this log.
        drop(orphaned);
        self.status.send_replace(WriterStatus::Ended);
    }

    pub(super) async fn ended(&self) {
        let mut status = self.status.subscribe();
        // The sender lives as long as `self`.
        let _ = status.wait_for(|status| *status == WriterStatus::Ended).await;
    }
}

/// Triggers periodic measurements of free space while the log is open, so that an idle log notices changes too.
pub(super) async fn measure_periodically(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(limits::SPACE_CHECK_INTERVAL).await;
        if !shared.upgrade().is_some_and(|shared| shared.request_measurement()) {
            return;
        }
    }
}

/// Reports `result` to the callers of these records.
pub(super) fn complete(ops: Vec<QueuedChange>, result: &io::Result<()>) {
    for done in ops.into_iter().filter_map(|op| op.done) {
        done(match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        });
    }
}

/// Reads the entries that are not cached, with one read for adjacent entries.
fn read_found(found: Vec<(u64, EntrySource)>, segments: Vec<Arc<Segment>>) -> io::Result<Vec<(u64, Bytes)>> {
    let mut entries = Vec::with_capacity(found.len());
    let mut run: Vec<(u64, Location)> = Vec::new();
    for (index, entry) in found {
        match entry {
            EntrySource::Content(content) => {
                read_run(&mut run, &segments, &mut entries)?;
                entries.push((index, content));
            }
            EntrySource::At(location) => {
                if run.last().is_some_and(|(_, last)| !last.is_followed_by(&location)) {
                    read_run(&mut run, &segments, &mut entries)?;
                }
                run.push((index, location));
            }
        }
    }
    read_run(&mut run, &segments, &mut entries)?;
    Ok(entries)
}

fn read_run(
    run: &mut Vec<(u64, Location)>,
    segments: &[Arc<Segment>],
    entries: &mut Vec<(u64, Bytes)>,
) -> io::Result<()> {
    if let Some((_, first)) = run.first() {
        let segment = segments.iter().find(|segment| segment.seq == first.segment);
        entries.extend(segment.expect("the segment of every entry is held").read_run(run)?);
        run.clear();
    }
    Ok(())
}
