//! The acquires, renewals and releases of a stream.
//!
//! An acquire that may wait leaves the window, because the release that it waits for may come over this same stream.

use std::sync::Arc;

use coterie_core::{PrimitiveKind, Rejection};
use coterie_proto::v1;
use coterie_proto::v1::result::Response;
use futures_util::future::Either;
use tokio::time::Instant;

use super::encoding::response;
use super::{OperationStream, Progress};
use crate::applications::locks::{LeaseOwner, LockGuard, Requester};
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::RequestMetadata;
use crate::services::api::ops::{Caller, OperationClass, Ops};

/// A granted lock, and what releases it if it ends with the stream.
pub(super) type LockGrant = (Option<OwnedLock>, v1::AcquireResponse);

/// A lock that ends with its stream. Dropping this releases it.
pub(super) enum OwnedLock {
    /// The lock has no lease.
    Guard(LockGuard),
    Lease(Arc<LeaseOwner>),
}

impl OwnedLock {
    /// Returns whether the lock has not ended in another way.
    pub(super) fn is_active(&self) -> bool {
        match self {
            Self::Guard(guard) => guard.is_active(),
            Self::Lease(owner) => owner.is_active(),
        }
    }
}

impl OperationStream {
    pub(super) fn start_acquire(
        &mut self,
        id: u64,
        call: RequestMetadata,
        request: v1::AcquireRequest,
    ) -> Result<(), Rejection> {
        let (ops, is_in_window) = (self.ops.clone(), request.wait_ms == 0);
        ops.check_state(OperationClass::Ordinary)?;
        let permit = match is_in_window {
            true => Either::Left(ops.admit_operation()?),
            false => Either::Right(ops.admit_request(OperationClass::WaitingAcquire, call.timeout_ms)?),
        };
        let location = self.locations.find(&ops, PrimitiveKind::Lock, &request.lock, &request.partition_group)?;
        let cancelled = self.cancellable(id)?;
        if !is_in_window {
            self.leave_window(0);
        }

        let (mut caller, started) = (ops.stream_caller(call), Instant::now());
        let span = ops.start_span("acquire", call.trace, &mut caller);
        let requester = Arc::clone(&self.requester);
        self.run_after_batches(async move {
            let _permit = permit;
            // A silent application must not be granted the lock that its expired lease has freed.
            let outcome = tokio::select! {
                biased;
                rejection = requester.found_silent(), if !is_in_window => Some(Err(rejection)),
                _ = cancelled => None,
                acquired = acquire(&ops, &caller, &location, request, &requester) => Some(acquired),
            };
            if let Some(acquired) = &outcome {
                span.finish(acquired);
                ops.count("acquire", started.elapsed(), acquired);
            }
            Progress::AcquireEnded { id, is_in_window, outcome }
        });
        Ok(())
    }

    /// Returns the response to an acquire, and keeps a lock that the stream owns.
    pub(super) fn accept_grant(&mut self, acquired: Result<LockGrant, Rejection>) -> Response {
        let granted = acquired.and_then(|(owned, granted)| {
            let Some(owned) = owned else { return Ok(granted) };
            let ttl_ms = match &owned {
                OwnedLock::Guard(guard) => self.ops.backend().locks.promise(guard)?,
                OwnedLock::Lease(_) => granted.ttl_ms,
            };

            // Locks that have ended must not pile up.
            if self.owned_locks.len() == self.owned_locks.capacity() {
                self.owned_locks.retain(OwnedLock::is_active);
                self.owned_locks.reserve(self.owned_locks.len());
            }
            self.owned_locks.push(owned);
            Ok(v1::AcquireResponse { ttl_ms, ..granted })
        });
        response(granted, Response::Acquire)
    }

    /// Only the window bounds renewals, which are over soon whatever the state of their partition.
    pub(super) fn start_renewal(
        &mut self,
        id: u64,
        call: RequestMetadata,
        request: v1::RenewLockRequest,
    ) -> Result<(), Rejection> {
        let ops = self.ops.clone();
        ops.check_state(OperationClass::Upkeep)?;
        let location = self.locations.find(&ops, PrimitiveKind::Lock, &request.lock, &request.partition_group)?;

        let span = ops.tracer().request("renew_lock", call.trace);
        self.run(id, 0, "renew_lock", span, Response::RenewLock, async move {
            (ops.renew_lock_at(&location, &request).await, ops)
        });
        Ok(())
    }

    pub(super) fn start_release(
        &mut self,
        id: u64,
        call: RequestMetadata,
        request: v1::ReleaseLockRequest,
    ) -> Result<(), Rejection> {
        let ops = self.ops.clone();
        ops.check_state(OperationClass::Upkeep)?;
        let permit = match ops.admit_operation() {
            Ok(permit) => Either::Left(permit),
            Err(_) => Either::Right(ops.admit_request(OperationClass::Upkeep, call.timeout_ms)?),
        };
        let location = self.locations.find(&ops, PrimitiveKind::Lock, &request.lock, &request.partition_group)?;

        let (mut caller, started) = (ops.stream_caller(call), Instant::now());
        self.run_after_batches(async move {
            let _permit = permit;
            let span = ops.start_span("release_lock", call.trace, &mut caller);
            let released = ops.release_lock_at(&caller, &location, &request).await;
            span.finish(&released);
            ops.count("release_lock", started.elapsed(), &released);
            Progress::Completed { id, response: response(released, Response::ReleaseLock), bytes: 0 }
        });
        Ok(())
    }
}

/// Acquires a lock, which ends with the stream if it has no lease or asks for that.
async fn acquire(
    ops: &Ops,
    caller: &Caller,
    location: &PrimitiveLocation,
    request: v1::AcquireRequest,
    requester: &Arc<Requester>,
) -> Result<LockGrant, Rejection> {
    if request.ttl_ms > 0 {
        let (owner, granted) = ops.acquire_with_lease(caller, location, request, Some(Arc::clone(requester))).await?;
        return Ok((owner.map(OwnedLock::Lease), granted));
    }
    let (guard, granted) = ops.acquire_guard(caller, location, &request).await?;
    Ok((Some(OwnedLock::Guard(guard)), granted))
}
