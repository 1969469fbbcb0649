//! Records the spans of requests that carry a sampled trace context. `transport::otlp` exports them.
//!
//! ```text
//!   traceparent ─► request ─┬─► propose, read                  this sidecar leads
//!                           └─► forward ─► propose, read       another one leads
//! ```
//! A batch serves several traces, so one [`Span`] stands for a span in each of them. An untraced request has an empty
//! `Span`, which allocates nothing, takes no lock and reads no clock. docs/design/traces.md has the reasons.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use coterie_core::{MemberName, PartitionId, Rejection};
use coterie_env::Env;
use coterie_replication::ProposeError;
use tokio::sync::Notify;

use crate::base::limits::{PARTITION_BATCH_MAX, SPANS_QUEUED_MAX};

mod context;

pub use context::SpanContext;

/// Starts spans. Cheap to clone. The default records nothing.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<Recorder>>);

/// Holds the spans from their start until their export.
pub(crate) struct Recorder {
    env: Env,
    table: Mutex<SpanTable>,
    /// Signals that a span has finished.
    pub(crate) finished: Notify,
}

#[derive(Default)]
struct SpanTable {
    last_handle: u64,
    /// By handle. Each entry lives as long as its [`Span`], so the limits on requests bound it.
    open: BTreeMap<u64, VecDeque<SpanRecord>>,
    finished: VecDeque<SpanRecord>,
    /// The spans that found `finished` full.
    dropped: usize,
}

/// One span of one trace. It holds no text that an application chose.
pub(crate) struct SpanRecord {
    pub(crate) context: SpanContext,
    pub(crate) parent_id: NonZeroU64,
    pub(crate) name: &'static str,
    pub(crate) kind: SpanKind,
    pub(crate) start_ns: u64,
    pub(crate) end_ns: u64,
    pub(crate) batch: Option<Arc<BatchAttributes>>,
    /// The error's code. Its message may quote a key.
    pub(crate) error: Option<&'static str>,
}

#[derive(Clone, Copy)]
pub(crate) enum SpanKind {
    Server,
    Client,
    Internal,
}

/// Describes the commands or queries that go to a partition together.
pub(crate) struct BatchAttributes {
    pub(crate) partition: PartitionId,
    pub(crate) size: usize,
    /// The member that the batch is forwarded to.
    pub(crate) peer: Option<MemberName>,
}

/// Refers to a [`Span`] as a parent. Once that has finished, it gets no more children. The default refers to none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpanHandle(u64);

/// A step in progress. Dropping it finishes it with the error `cancelled`.
#[derive(Default)]
pub struct Span {
    recorder: Option<Arc<Recorder>>,
    handle: SpanHandle,
}

impl Tracer {
    /// Returns a tracer that records.
    pub(crate) fn recording(env: &Env) -> Self {
        Self(Some(Arc::new(Recorder { env: env.clone(), table: Mutex::default(), finished: Notify::new() })))
    }

    pub(crate) fn recorder(&self) -> Option<&Arc<Recorder>> {
        self.0.as_ref()
    }

    /// Starts the span of an application's request.
    pub fn request(&self, operation: &'static str, parent: Option<SpanContext>) -> Span {
        self.requests(&mut parent.into_iter().map(|parent| (operation, parent)))
    }

    /// Starts the spans of the requests of a batch, from the operation and the parent of each.
    pub fn requests(&self, requests: &mut dyn Iterator<Item = (&'static str, SpanContext)>) -> Span {
        self.0.as_ref().map_or_else(Span::default, |recorder| recorder.start(requests, SpanKind::Server, None))
    }

    /// Starts the span of a batch that the local replica serves, or that is forwarded to `peer`.
    pub(crate) fn child(
        &self,
        name: &'static str,
        parent: SpanHandle,
        partition: &PartitionId,
        size: usize,
        peer: Option<&MemberName>,
    ) -> Span {
        let Some(recorder) = self.0.as_ref().filter(|_| parent != SpanHandle::default()) else {
            return Span::default();
        };
        let kind = if peer.is_some() { SpanKind::Client } else { SpanKind::Internal };
        let batch = BatchAttributes { partition: partition.clone(), size, peer: peer.cloned() };
        recorder.start_batch(name, &recorder.contexts(parent), kind, batch)
    }

    /// Starts the span of a batch that a peer has forwarded with its [`Span::contexts`].
    pub(crate) fn forwarded(&self, name: &'static str, parents: &[u8], partition: &PartitionId, size: usize) -> Span {
        let Some(recorder) = self.0.as_ref().filter(|_| !parents.is_empty()) else { return Span::default() };
        let batch = BatchAttributes { partition: partition.clone(), size, peer: None };
        recorder.start_batch(name, parents, SpanKind::Server, batch)
    }
}

impl Recorder {
    /// Takes up to `max` finished spans. Also returns how many were dropped since the last call.
    pub(crate) fn take_finished(&self, max: usize) -> (Vec<SpanRecord>, usize) {
        let mut table = self.lock();
        let spans = std::iter::from_fn(|| table.finished.pop_front()).take(max).collect();
        (spans, std::mem::take(&mut table.dropped))
    }

    fn start_batch(
        self: &Arc<Self>,
        name: &'static str,
        parents: &[u8],
        kind: SpanKind,
        batch: BatchAttributes,
    ) -> Span {
        let parents = parents.as_chunks().0.iter().take(PARTITION_BATCH_MAX).filter_map(SpanContext::decode);
        self.start(&mut parents.map(|parent| (name, parent)), kind, Some(Arc::new(batch)))
    }

    #[cold]
    fn start(
        self: &Arc<Self>,
        parents: &mut dyn Iterator<Item = (&'static str, SpanContext)>,
        kind: SpanKind,
        batch: Option<Arc<BatchAttributes>>,
    ) -> Span {
        let mut records = VecDeque::new();
        for (name, SpanContext { trace_id, span_id: parent_id }) in parents {
            let span_id = NonZeroU64::new(self.env.random.next_u64()).unwrap_or(NonZeroU64::MIN);
            let (context, start_ns, batch) =
                (SpanContext { trace_id, span_id }, self.env.clock.wall_ns(), batch.clone());
            records.push_back(SpanRecord { context, parent_id, name, kind, start_ns, end_ns: 0, batch, error: None });
        }
        if records.is_empty() {
            return Span::default();
        }
        let mut table = self.lock();
        table.last_handle += 1;
        let handle = SpanHandle(table.last_handle);
        table.open.insert(handle.0, records);
        Span { recorder: Some(Arc::clone(self)), handle }
    }

    #[cold]
    fn contexts(&self, span: SpanHandle) -> Vec<u8> {
        let mut encoded = Vec::new();
        if let Some(records) = self.lock().open.get(&span.0) {
            records.iter().for_each(|record| record.context.encode(&mut encoded));
        }
        encoded
    }

    /// Finishes up to `count` of the open records of `span`, in the order of their start.
    #[cold]
    fn finish(&self, span: SpanHandle, count: usize, error: Option<&'static str>) {
        let SpanTable { open, finished, dropped, last_handle: _ } = &mut *self.lock();
        let Some(records) = open.get_mut(&span.0) else { return };
        let now_ns = self.env.clock.wall_ns();
        for record in std::iter::from_fn(|| records.pop_front()).take(count) {
            if finished.len() < SPANS_QUEUED_MAX {
                // The wall clock may step back.
                finished.push_back(SpanRecord { end_ns: now_ns.max(record.start_ns), error, ..record });
            } else {
                *dropped += 1;
            }
        }
        if records.is_empty() {
            open.remove(&span.0);
        }
        self.finished.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, SpanTable> {
        self.table.lock().expect("no panic while the lock is held")
    }
}

impl Span {
    pub(crate) fn handle(&self) -> SpanHandle {
        self.handle
    }

    /// Returns the parents for a peer's spans. They are empty if nothing is traced.
    pub(crate) fn contexts(&self) -> Bytes {
        self.recorder.as_ref().map_or_else(Bytes::new, |recorder| recorder.contexts(self.handle).into())
    }

    /// Finishes the step with its result.
    pub fn finish(mut self, outcome: &(impl SpanOutcome + ?Sized)) {
        if let Some(recorder) = self.recorder.take() {
            recorder.finish(self.handle, usize::MAX, outcome.error_code());
        }
    }

    /// Finishes the next request of [`Tracer::requests`] with its own result.
    pub fn finish_next(&self, outcome: &impl SpanOutcome) {
        if let Some(recorder) = &self.recorder {
            recorder.finish(self.handle, 1, outcome.error_code());
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some(recorder) = &self.recorder {
            recorder.finish(self.handle, usize::MAX, Some("cancelled"));
        }
    }
}

/// The result of a step, which sets the status of its span.
pub trait SpanOutcome {
    /// Returns `None` for a success.
    fn error_code(&self) -> Option<&'static str>;
}

impl SpanOutcome for Rejection {
    fn error_code(&self) -> Option<&'static str> {
        Some(self.code.label())
    }
}

impl SpanOutcome for ProposeError {
    fn error_code(&self) -> Option<&'static str> {
        match self {
            Self::NotLeader(_) => Some("not_leader"),
            Self::Rejected(rejection) => rejection.error_code(),
        }
    }
}

impl<T, E: SpanOutcome> SpanOutcome for Result<T, E> {
    fn error_code(&self) -> Option<&'static str> {
        self.as_ref().err()?.error_code()
    }
}

/// A batch fails only if all of it does: one request's error must not mark the traces of the others.
impl<T: SpanOutcome> SpanOutcome for [T] {
    fn error_code(&self) -> Option<&'static str> {
        self.first()?.error_code().filter(|_| self.iter().all(|outcome| outcome.error_code().is_some()))
    }
}
