//! The operations of the application API. Every protocol passes the same typed request here and returns the same typed
//! response.
//!
//! A request is admitted (limits, the sidecar's state), validated so that no caller waits for a quorum to learn of a
//! typing error, passed to the router or to `applications`, and counted. Nothing is decided here that the partition's
//! state machine decides.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coterie_core::limits::{NAME_BYTES_MAX, PAGE_ENTRIES_DEFAULT, SHARDS_MAX, WATCHES_MAX};
use coterie_core::{ErrorCode, PartitionId, Primitive, PrimitiveKind, Rejection, RequestId, validate};
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge, OpaqueArc};
use coterie_proto::v1;
use coterie_replication::ReadKind;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::call::{ParsedMetadata, RequestMetadata};
use super::counters::RequestCounters;
use super::fan_out::FanOut;
use super::watch_permit::WatchPermit;
use super::{convert, look_alikes};
use crate::applications::entry_owners::EntryOwners;
use crate::base::deadline::Deadline;
use crate::base::limits::{
    OPEN_CALL_BYTES, OPEN_EIGHTHS_OF_CLAIMS, OPEN_EIGHTHS_OF_WATCHES, OPERATIONS_MAX, REQUEST_EIGHTHS_OF_UNARY,
    REQUESTS_MAX, UPKEEP_REQUESTS_MAX, WAITING_ACQUIRES_MAX, WAITING_SHARD_RELEASES_MAX, WAITS_MAX,
};
use crate::base::rejections::{invalid, no_room, no_room_to_open};
use crate::base::state::SidecarState;
use crate::base::traces::{Span, SpanContext, Tracer};
use crate::routing::location::PrimitiveLocation;
use crate::services::api::backend::Backend;

pub(super) mod entries;
mod entry_owners;
mod entry_pages;
mod fenced_reads;
mod fences;
mod groups;
mod joins;
mod listings;
mod locks;
mod maps;
mod messages;
mod shards;
pub(super) mod tasks;
pub(super) mod transactions;
mod waits;

/// The result of an operation, or of one of its steps.
type Result<T, E = Rejection> = std::result::Result<T, E>;

/// The operations. Cheap to clone.
#[derive(Clone)]
pub struct Ops {
    inner: OpaqueArc<Inner>,
    /// Set if the request is already admitted.
    permit: Option<Arc<RequestPermit>>,
    /// The charge for the body of a unary request.
    _body: Option<Arc<Charge>>,
    /// Whether the requests come over a stream of operations, where a wait may outlast its deadline.
    is_stream: bool,
}

struct Inner {
    backend: Arc<Backend>,
    counters: RequestCounters,
    requests: Arc<Semaphore>,
    upkeep_requests: Arc<Semaphore>,
    renewals: Arc<Semaphore>,
    waiting_acquires: Arc<Semaphore>,
    waiting_shard_releases: Semaphore,
    waits: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    fan_out: FanOut,
    /// The number of operations in flight on all streams.
    operations: Arc<AtomicUsize>,
    recordings: fenced_reads::TokenRecordings,
    entry_owners: EntryOwners,
    /// Apart from `watches`, so that many watches cost no client its entries.
    owner_streams: Arc<Semaphore>,
}

/// The capacity that one operation of a stream uses. Dropping it frees that capacity.
pub(super) struct OperationPermit(Arc<AtomicUsize>);

impl Drop for OperationPermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A request's permit to be served, and its deadline.
pub struct RequestPermit {
    deadline: Deadline,
    _permit: OwnedSemaphorePermit,
    /// The memory of a request that waits for another application.
    _open: Option<Charge>,
}

/// Raises the charge for a request's body, of which so many bytes are announced or have arrived.
///
/// # Errors
/// `overloaded`. The request cannot wait, because its unread bytes would fill the window that it shares with other calls.
pub(super) fn admit_body(requests: &Budget, charge: &mut Charge, bytes: usize) -> Result<()> {
    if bytes > charge.bytes().max(SMALL_BYTES) && !requests.is_below_eighths(REQUEST_EIGHTHS_OF_UNARY) {
        return Err(no_room("requests", requests));
    }
    charge.resize(bytes.max(charge.bytes()));
    Ok(())
}

/// The request ID and the deadline of an operation.
pub(super) struct Caller {
    request: RequestId,
    /// Whether this sidecar minted the request ID, because the caller sent none.
    minted: bool,
    deadline: Deadline,
}

/// In which states the sidecar accepts an operation, and which limit counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationClass {
    /// Once the cluster is known, and also while draining, because the application still serves.
    Ordinary,
    /// A request for work, which is a join, a claim of shards or a new consumer: not while draining.
    NewClaim,
    /// An acquire that may wait for another application.
    WaitingAcquire,
    /// An ordinary operation that keeps or ends a claim, or that another call waits for. It has a reserve.
    Upkeep,
    /// A wait for permits, a latch or a barrier.
    Wait,
    /// The renewal of a lease or a promise. It needs no quorum, so it shares no limit with calls that wait for one.
    Renewal,
}

/// Turns the text of any error, such as a stack trace, into a reason that a partition accepts.
fn one_short_line(text: &str) -> String {
    let text = text.trim_start();
    text[..text.floor_char_boundary(NAME_BYTES_MAX)].replace(char::is_control, " ").trim_end().to_owned()
}

/// Checks that a sidecar in this state accepts an operation of this class.
fn admit(state: &SidecarState, class: OperationClass) -> Result<()> {
    match state {
        SidecarState::Running => Ok(()),
        SidecarState::Draining if class != OperationClass::NewClaim => Ok(()),
        SidecarState::Draining => {
            Err(Rejection::new(ErrorCode::ShuttingDown, "the sidecar is draining and accepts no new members"))
        }
        SidecarState::Refused(rejection) => Err(rejection.clone()),
        SidecarState::Starting
        | SidecarState::WaitingForMembers { missing: _ }
        | SidecarState::WaitingForManagementGroup { reason: _ } => {
            let reason = state.reason();
            let reason = if reason.is_empty() { "it is starting".to_owned() } else { reason };
            let message = format!("the sidecar waits for the management group: {reason}");
            Err(Rejection::new(ErrorCode::WaitingForManagementGroup, message))
        }
    }
}

impl Ops {
    /// Creates the operations of a sidecar.
    pub fn new(backend: Backend, counters: RequestCounters) -> Self {
        let backend = Arc::new(backend);
        let Backend { env, router, session_timeout_ms, stopping, .. } = &*backend;
        let inner = Inner {
            entry_owners: EntryOwners::new(env.clone(), router.clone(), *session_timeout_ms, stopping.clone()),
            owner_streams: Arc::new(Semaphore::new(WATCHES_MAX)),
            fan_out: FanOut::start(&backend.env),
            backend,
            counters,
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            upkeep_requests: Arc::new(Semaphore::new(UPKEEP_REQUESTS_MAX)),
            renewals: Arc::new(Semaphore::new(UPKEEP_REQUESTS_MAX)),
            waiting_acquires: Arc::new(Semaphore::new(WAITING_ACQUIRES_MAX)),
            waiting_shard_releases: Semaphore::new(WAITING_SHARD_RELEASES_MAX),
            waits: Arc::new(Semaphore::new(WAITS_MAX)),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
            operations: Arc::default(),
            recordings: fenced_reads::TokenRecordings::default(),
        };
        Self { inner: OpaqueArc::new(inner), permit: None, _body: None, is_stream: false }
    }

    /// Admits a request before its body is read, and starts its timeout.
    ///
    /// # Errors
    /// `overloaded`.
    pub(super) fn admit_request(&self, class: OperationClass, timeout_ms: u64) -> Result<Arc<RequestPermit>> {
        let Inner { requests, upkeep_requests, renewals, waiting_acquires, waits, .. } = &*self.inner;
        let take = |permits: &Arc<Semaphore>| Arc::clone(permits).try_acquire_owned();
        let (permit, limit, calls) = match class {
            OperationClass::Ordinary | OperationClass::NewClaim => (take(requests), REQUESTS_MAX, "requests"),
            OperationClass::WaitingAcquire => (take(waiting_acquires), WAITING_ACQUIRES_MAX, "acquires with wait_ms"),
            OperationClass::Wait => (take(waits), WAITS_MAX, "waits"),
            OperationClass::Renewal => (take(renewals), UPKEEP_REQUESTS_MAX, "renewals"),
            OperationClass::Upkeep => {
                (take(upkeep_requests).or_else(|_| take(requests)), REQUESTS_MAX + UPKEEP_REQUESTS_MAX, "requests")
            }
        };

        let permit = permit.map_err(|_| {
            let message = format!("{limit} {calls} are being served, which is the limit; retry later");
            Rejection::new(ErrorCode::Overloaded, message)
        })?;
        let open = match class {
            OperationClass::WaitingAcquire => Some(OPEN_EIGHTHS_OF_CLAIMS),
            OperationClass::Wait => Some(OPEN_EIGHTHS_OF_WATCHES),
            OperationClass::Ordinary | OperationClass::NewClaim | OperationClass::Upkeep | OperationClass::Renewal => {
                None
            }
        };
        let open = open.map(|eighths| self.admit_open(OPEN_CALL_BYTES, eighths, ErrorCode::Overloaded)).transpose()?;
        let deadline = Deadline::after_ms(&self.backend().env, timeout_ms);
        Ok(Arc::new(RequestPermit { deadline, _permit: permit, _open: open }))
    }

    /// Charges a call that stays open. It is refused once so many eighths of the budget are used.
    pub(super) fn admit_open(&self, bytes: usize, eighths: usize, code: ErrorCode) -> Result<Charge> {
        let open = &self.backend().env.budgets.open;
        open.is_below_eighths(eighths).then(|| open.charge(bytes)).ok_or_else(|| no_room_to_open(code, open))
    }

    /// Returns the operations for a unary request. Its body stays charged until they are dropped.
    pub(super) fn with_body(self, charge: Charge) -> Self {
        Self { _body: (charge.bytes() > 0).then(|| Arc::new(charge)), ..self }
    }

    /// Returns the operations for a request that is already admitted. With `None`, each operation is admitted
    /// separately.
    pub fn with_permit(self, permit: Option<Arc<RequestPermit>>) -> Self {
        Self { permit, ..self }
    }

    /// Returns the operations for a stream of operations.
    pub(super) fn for_stream(self) -> Self {
        Self { is_stream: true, ..self }
    }

    /// Returns the parts that operations run on.
    pub fn backend(&self) -> &Arc<Backend> {
        &self.inner.backend
    }

    /// Counts a request that was rejected before it became an operation.
    pub fn count_rejection(&self, rejection: &Rejection) {
        self.count_unstarted("none", rejection.clone());
    }

    /// Returns the cluster as this sidecar sees it.
    pub async fn status(&self) -> v1::StatusResponse {
        let started = Instant::now();
        let backend = self.backend();
        let (status, look_alike_names) = tokio::join!(backend.lifecycle.status(), look_alikes::find(backend));
        self.count("status", started.elapsed(), &Ok(()));
        v1::StatusResponse { look_alike_names, ..status }
    }

    /// Drains this sidecar and returns when that is done. The drain continues if the caller is cancelled.
    pub async fn drain(&self) -> Result<()> {
        let started = Instant::now();
        let draining = self.backend().lifecycle.drain();
        let (done, waiting) = tokio::sync::oneshot::channel();
        let task = async move {
            draining.await;
            // The caller may be gone.
            let _ = done.send(());
        };
        self.backend().env.spawn.spawn("api-drain", Box::pin(task));
        let result = waiting.await.map_err(|_| Rejection::new(ErrorCode::Internal, "the drain was aborted"));
        self.count("drain", started.elapsed(), &result);
        result
    }

    /// Admits an operation, serves it and counts its result.
    async fn run<T>(
        &self,
        op: &'static str,
        call: ParsedMetadata,
        class: OperationClass,
        serve: impl AsyncFnOnce(Caller) -> Result<T>,
    ) -> Result<T> {
        self.run_without_id(op, call, class, async |call, deadline| serve(self.caller(call, deadline)).await).await
    }

    /// Like [`Ops::run`], but mints no request ID. An operation that writes nothing needs none.
    async fn run_without_id<T>(
        &self,
        op: &'static str,
        call: ParsedMetadata,
        class: OperationClass,
        serve: impl AsyncFnOnce(RequestMetadata, Deadline) -> Result<T>,
    ) -> Result<T> {
        let span = self.tracer().request(op, call.as_ref().ok().and_then(|call| call.trace));
        let served = async {
            let call = call?;
            let admitted = match &self.permit {
                Some(admitted) => Arc::clone(admitted),
                None => self.admit_request(class, call.timeout_ms)?,
            };
            self.check_state(class)?;
            serve(call, admitted.deadline.within(&span)).await
        };
        let started = Instant::now();
        let result = served.await;
        span.finish(&result);
        self.count(op, started.elapsed(), &result);
        result
    }

    /// Admits an operation of a stream.
    ///
    /// # Errors
    /// `overloaded`.
    pub(super) fn admit_operation(&self) -> Result<OperationPermit> {
        // Create the permit first, so that dropping it undoes the count.
        let capacity = OperationPermit(Arc::clone(&self.inner.operations));
        if self.inner.operations.fetch_add(1, Ordering::Relaxed) < OPERATIONS_MAX {
            return Ok(capacity);
        }
        let message = format!("{OPERATIONS_MAX} operations are in flight, which is the limit; retry later");
        Err(Rejection::new(ErrorCode::Overloaded, message))
    }

    /// Counts an operation that was rejected before it started.
    pub(super) fn count_unstarted(&self, op: &'static str, rejection: Rejection) {
        self.inner.counters.count::<()>(op, None, &Err(rejection));
    }

    /// Counts an operation and records its latency.
    pub(super) fn count<T>(&self, op: &'static str, latency: Duration, result: &Result<T>) {
        self.inner.counters.count(op, Some(latency), result);
    }

    /// Checks that the sidecar's current state accepts an operation of this class.
    pub(super) fn check_state(&self, class: OperationClass) -> Result<()> {
        admit(&self.backend().state.borrow(), class)
    }

    /// Validates a primitive's name and returns its location according to the cluster view.
    pub(super) fn locate(&self, kind: PrimitiveKind, name: &str, partition_group: &str) -> Result<PrimitiveLocation> {
        validate::name(kind.label(), name)?;
        validate::label("partition_group", partition_group)?;
        let primitive = Primitive { kind, name: name.into() };
        self.backend().router.locate(Some(partition_group), &primitive)
    }

    /// Refuses a feature by its name until all members support it, so that no member is sent what it cannot apply.
    fn require_version(&self, feature: &str, needed: u32) -> Result<()> {
        coterie_core::version::require(feature, needed, self.backend().router.machine_version())
    }

    /// Returns where to read a map or a lock. A stale read does not ask the management group.
    async fn locate_for_read(
        &self,
        location: PrimitiveLocation,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation> {
        match kind {
            ReadKind::Stale => Ok(location),
            ReadKind::Linearizable | ReadKind::Leased => {
                self.backend().router.confirm_location(location, deadline).await
            }
        }
    }

    /// Creates a map or a lock with the requested replication.
    async fn create_as(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        requested: Option<v1::Replication>,
    ) -> Result<(String, v1::Replication)> {
        let wanted = convert::wanted(requested)?;
        let router = &self.backend().router;
        let location = match location.primitive.kind {
            PrimitiveKind::Lock => router.create_lock(location, wanted, caller.deadline).await?,
            _ => router.create_map(location, wanted, caller.deadline).await?,
        };
        let PartitionId { group, index } = location.partition;
        let view = self.backend().cluster_view.view()?;
        let replication = view.registry.partition_groups.get(&group).map(|record| record.replication_of(index));
        Ok((group.0, replication.map(convert::replication).ok_or_else(unexpected_reply)?))
    }

    /// Returns the caller of an operation of a stream, and starts its timeout.
    pub(super) fn stream_caller(&self, call: RequestMetadata) -> Caller {
        self.caller(call, Deadline::after_ms(&self.backend().env, call.timeout_ms))
    }

    pub(super) fn tracer(&self) -> &Tracer {
        self.backend().router.tracer()
    }

    /// Starts the span of an operation of a stream, and makes it the parent of the caller's steps.
    pub(super) fn start_span(&self, op: &'static str, trace: Option<SpanContext>, caller: &mut Caller) -> Span {
        let span = self.tracer().request(op, trace);
        caller.deadline = caller.deadline.within(&span);
        span
    }

    fn caller(&self, call: RequestMetadata, deadline: Deadline) -> Caller {
        let minted = call.request.is_none();
        Caller { request: call.request.unwrap_or_else(|| self.backend().router.mint()), minted, deadline }
    }

    /// Returns `messages` followed by `lost`. The stream holds `permit`, and ends when the process stops.
    fn stream_until_lost<T: Send + 'static>(
        &self,
        messages: impl Stream<Item = T> + Send + 'static,
        lost: T,
        permit: WatchPermit,
    ) -> BoxStream<'static, T> {
        self.stream_with_permit(messages.chain(stream::once(std::future::ready(lost))), permit)
    }

    /// Returns `messages` as a stream that holds `permit`, and ends when the process stops.
    fn stream_with_permit<T: Send + 'static>(
        &self,
        messages: impl Stream<Item = T> + Send + 'static,
        permit: impl Send + 'static,
    ) -> BoxStream<'static, T> {
        let permitted = messages.map(move |message| {
            let _permit = &permit;
            message
        });
        permitted.take_until(self.backend().stopping.clone().cancelled_owned()).boxed()
    }

    /// Returns an earlier deadline, which leaves time for a fallback.
    fn half_deadline(&self, deadline: Deadline) -> Deadline {
        deadline.before_fallback(&self.backend().env)
    }

    pub(super) fn watch_permit(&self) -> Result<WatchPermit> {
        self.open_permit(OPEN_EIGHTHS_OF_WATCHES)
    }

    /// Like [`Ops::watch_permit`], for a member, a consumer or a receiver, which watches must not keep out.
    fn claim_permit(&self) -> Result<WatchPermit> {
        self.open_permit(OPEN_EIGHTHS_OF_CLAIMS)
    }

    fn open_permit(&self, eighths: usize) -> Result<WatchPermit> {
        let permit = Arc::clone(&self.inner.watches).try_acquire_owned().map_err(|_| {
            let message = format!("this sidecar serves {WATCHES_MAX} watches, which is the limit; end one of them");
            Rejection::new(ErrorCode::LimitReached, message)
        })?;
        Ok(WatchPermit { _permit: permit, _open: self.admit_open(OPEN_CALL_BYTES, eighths, ErrorCode::LimitReached)? })
    }
}

/// Returns whether a request failed for lack of a leader or of time, so that a replica's state is the best there is.
fn is_unanswered(rejection: &Rejection) -> bool {
    matches!(rejection.code, ErrorCode::NoQuorum | ErrorCode::DeadlineExceeded)
}

/// Turns `group_unknown` from a stale read into `no_quorum`, because the replica may just lag.
fn unconfirmed_absence(rejection: Rejection, location: &PrimitiveLocation) -> Rejection {
    if rejection.code != ErrorCode::GroupUnknown {
        return rejection;
    }
    let message = format!(
        "partition {} has no leader that a majority follows, and the replica that was read does not know group `{}`, \
             which may still exist; watch it again later",
        location.partition, location.primitive.name
    );
    Rejection::new(ErrorCode::NoQuorum, message)
}

fn unexpected_reply() -> Rejection {
    Rejection::new(ErrorCode::Internal, "the partition returned an unexpected reply")
}

/// Validates a page size; 0 selects the default.
fn page_limit(limit: u32) -> Result<u32> {
    let limit = if limit == 0 { PAGE_ENTRIES_DEFAULT } else { limit };
    validate::page(limit).map(|()| limit)
}

/// Validates the index of a shard, whatever its group's count.
fn validate_shard(field: &str, shard: u32) -> Result<()> {
    if shard >= SHARDS_MAX {
        let problem = format_args!("names shard {shard}, which cannot exist; give an index below {SHARDS_MAX}");
        return Err(invalid(field, problem));
    }
    Ok(())
}

fn read_kind(consistency: i32) -> Result<ReadKind> {
    match v1::Consistency::try_from(consistency) {
        Ok(v1::Consistency::Unspecified | v1::Consistency::Linearizable) => Ok(ReadKind::Linearizable),
        Ok(v1::Consistency::Leased) => Ok(ReadKind::Leased),
        Ok(v1::Consistency::Stale) => Ok(ReadKind::Stale),
        Err(_) => Err(invalid("consistency", format_args!("is {consistency}; choose linearizable, leased or stale"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d22_a_sidecar_without_a_management_group_reports_that() {
        let unreachable = SidecarState::WaitingForManagementGroup { reason: String::new() };
        for state in [SidecarState::Starting, unreachable] {
            assert_eq!(admit(&state, OperationClass::Ordinary).unwrap_err().code, ErrorCode::WaitingForManagementGroup);
        }
        let rejected = SidecarState::WaitingForManagementGroup { reason: "the volume of one is full".to_owned() };
        let rejection = admit(&rejected, OperationClass::Ordinary).unwrap_err();
        assert!(rejection.message.ends_with("waits for the management group: the volume of one is full"));
        let waiting = SidecarState::WaitingForMembers { missing: vec!["member-2".to_owned()] };
        assert!(admit(&waiting, OperationClass::Ordinary).unwrap_err().message.contains("member-2"));
    }

    #[test]
    fn d14_a_refused_sidecar_reports_why() {
        let why = Rejection::new(ErrorCode::DirectoryCopied, "another process runs on a copy");
        assert_eq!(admit(&SidecarState::Refused(why.clone()), OperationClass::Ordinary), Err(why));
    }

    #[test]
    fn d16_a_draining_sidecar_accepts_releases_but_no_new_members() {
        assert_eq!(admit(&SidecarState::Draining, OperationClass::Ordinary), Ok(()));
        assert_eq!(admit(&SidecarState::Draining, OperationClass::NewClaim).unwrap_err().code, ErrorCode::ShuttingDown);
        assert_eq!(admit(&SidecarState::Running, OperationClass::NewClaim), Ok(()));
    }

    #[test]
    fn a_large_request_beyond_the_budget_is_overloaded() {
        let requests = Budget::new(coterie_core::limits::TRAFFIC_BYTES_MAX);
        let _in_flight = requests.charge(requests.size());

        let rejection = admit_body(&requests, &mut requests.charge(0), SMALL_BYTES + 1).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::Overloaded);
        assert!(rejection.message.contains("requests in flight fill the 32 MiB"), "{rejection}");
    }

    #[test]
    fn d12_an_unknown_consistency_is_rejected_by_name() {
        assert_eq!(read_kind(0), Ok(ReadKind::Linearizable));
        assert_eq!(read_kind(2), Ok(ReadKind::Stale));
        assert!(read_kind(9).unwrap_err().message.starts_with("consistency: "));
    }
}
