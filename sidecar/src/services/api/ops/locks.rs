//! Operations on locks.

use std::sync::Arc;

use coterie_core::command::{Query, QueryResult, Share};
use coterie_core::limits::{LOCK_WAIT_MS_MAX, SESSION_TTL_MS_DEFAULT};
use coterie_core::{ErrorCode, PrimitiveKind, Rejection, Token, share_id, validate, version};
use coterie_proto::v1;

use super::waits::cut_short;
use super::{Caller, OperationClass, Ops, Result, read_kind, unexpected_reply};
use crate::applications::locks::{LeaseOwner, LockGuard, LockRequest, Requester};
use crate::applications::sessions::claim::bind_request_id;
use crate::base::rejections::invalid;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::convert;

impl Ops {
    /// Creates a lock.
    pub async fn create_lock(
        &self,
        call: ParsedMetadata,
        request: v1::CreateLockRequest,
    ) -> Result<v1::CreateLockResponse> {
        self.run("create_lock", call, OperationClass::Ordinary, async |caller| {
            let v1::CreateLockRequest { lock, partition_group, replication } = request;
            let location = self.locate(PrimitiveKind::Lock, &lock, &partition_group)?;
            let (partition_group, replication) = self.create_as(&caller, &location, replication).await?;
            Ok(v1::CreateLockResponse { partition_group, replication: Some(replication) })
        })
        .await
    }

    /// Acquires a lock with a lease.
    pub async fn acquire(mut self, call: ParsedMetadata, request: v1::AcquireRequest) -> Result<v1::AcquireResponse> {
        let class = if request.wait_ms > 0 { OperationClass::WaitingAcquire } else { OperationClass::Ordinary };
        // A waiter gives up the permit under which its HTTP body was read.
        self.permit.take_if(|_| class == OperationClass::WaitingAcquire);
        self.run("acquire", call, class, async |caller| {
            if request.ends_with_stream {
                return Err(invalid("ends_with_stream", "applies only to the stream of operations; leave it out"));
            }
            let ttl_ms = if request.ttl_ms == 0 { SESSION_TTL_MS_DEFAULT } else { request.ttl_ms };
            // A unary caller is gone after its deadline, so do not wait longer.
            let left = caller.deadline.remaining(&self.backend().env).as_millis();
            let wait_ms = request.wait_ms.min(u64::try_from(left).unwrap_or(u64::MAX));
            let location = self.locate(PrimitiveKind::Lock, &request.lock, &request.partition_group)?;
            let is_cut_short = wait_ms < request.wait_ms;

            let request = v1::AcquireRequest { ttl_ms, wait_ms, ..request };
            match self.acquire_with_lease(&caller, &location, request, None).await {
                Err(rejection) if rejection.code == ErrorCode::LockHeld && is_cut_short => Err(cut_short(rejection)),
                acquired => acquired.map(|(_, granted)| granted),
            }
        })
        .await
    }

    /// Acquires a located lock with a lease. Returns its owner too if it ends with a stream.
    pub(in crate::services::api) async fn acquire_with_lease(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        request: v1::AcquireRequest,
        requester: Option<Arc<Requester>>,
    ) -> Result<(Option<Arc<LeaseOwner>>, v1::AcquireResponse)> {
        validate::ttl_ms(request.ttl_ms)?;
        let (guard, response) = self.acquire_guard(caller, location, &request).await?;
        let (ttl_ms, owner) =
            self.backend().locks.start_lease(guard, request.ttl_ms, request.ends_with_stream, requester)?;
        Ok((owner, v1::AcquireResponse { ttl_ms, ..response }))
    }

    /// Acquires a located lock. It is held until the guard is dropped. The response has no `ttl_ms` yet.
    pub(in crate::services::api) async fn acquire_guard(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        acquire: &v1::AcquireRequest,
    ) -> Result<(LockGuard, v1::AcquireResponse)> {
        let share = self.share(acquire)?;
        let guard = self.follow_and_acquire(caller, location, share, acquire.wait_ms).await?;
        let (token, share) = match share {
            None => (guard.token().0, 0),
            Some(_) if self.backend().router.machine_version() < version::MARKED_SHARES => (0, guard.token().0),
            Some(_) => (0, share_id::of(guard.token())),
        };
        let revision = guard.revision().0;
        Ok((guard, v1::AcquireResponse { token, ttl_ms: 0, revision, share }))
    }

    /// Validates the share of a request. Returns `None` for the whole lock.
    fn share(&self, request: &v1::AcquireRequest) -> Result<Option<Share>> {
        if request.permits == 0 {
            return Ok(None);
        }
        let share = Share { permits: request.permits, of: Some(request.of).filter(|of| *of != 0) };
        validate::share(share)?;
        Ok(Some(share))
    }

    /// Acquires a lock, and follows it if it moves to another partition.
    async fn follow_and_acquire(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        share: Option<Share>,
        wait_ms: u64,
    ) -> Result<LockGuard> {
        let (router, locks) = (&self.backend().router, &self.backend().locks);
        let (mut request, deadline) = (caller.request, caller.deadline);
        let wait_ms = wait_ms.min(LOCK_WAIT_MS_MAX);
        let mut location = router.place_lock(location, deadline).await?;
        loop {
            let (partition, lock) = (location.partition.clone(), location.lock_name());
            let next = match locks.acquire(LockRequest { partition, lock, share, wait_ms, request, deadline }).await {
                Ok(guard) => match router.locate_granted_lock(&location, guard.token(), deadline).await? {
                    current if current.partition == location.partition => return Ok(guard),
                    current => current,
                },
                Err(rejection) if rejection.code == ErrorCode::ExistsDifferently => {
                    Box::pin(router.resolve_reserved_lock(&location, deadline)).await?
                }
                Err(rejection) => return Err(rejection),
            };
            // A partition repeats its rejection for the same ID. The next ID is derived, so a resent request arrives at
            // it too.
            request = if next.partition == location.partition { bind_request_id(request, 0) } else { caller.request };
            location = next;
        }
    }

    /// Renews the lease of a lock that this sidecar holds.
    pub async fn renew_lock(
        &self,
        call: ParsedMetadata,
        request: v1::RenewLockRequest,
    ) -> Result<v1::RenewLockResponse> {
        self.run("renew_lock", call, OperationClass::Renewal, async |_| {
            let location = self.locate(PrimitiveKind::Lock, &request.lock, &request.partition_group)?;
            self.renew_lock_at(&location, &request).await
        })
        .await
    }

    /// Renews the lease of a located lock.
    pub(in crate::services::api) async fn renew_lock_at(
        &self,
        location: &PrimitiveLocation,
        request: &v1::RenewLockRequest,
    ) -> Result<v1::RenewLockResponse> {
        let token = self.token(location, request.token, request.share)?;
        let renewed = self.backend().locks.renew_lease(&location.partition, &location.lock_name(), token).await;
        Ok(v1::RenewLockResponse { ttl_ms: renewed.map_err(name_share(request.share, token))? })
    }

    /// Releases a lock.
    pub async fn release_lock(
        &self,
        call: ParsedMetadata,
        request: v1::ReleaseLockRequest,
    ) -> Result<v1::ReleaseLockResponse> {
        self.run("release_lock", call, OperationClass::Upkeep, async |caller| {
            let location = self.locate(PrimitiveKind::Lock, &request.lock, &request.partition_group)?;
            self.release_lock_at(&caller, &location, &request).await
        })
        .await
    }

    /// Releases a located lock.
    pub(in crate::services::api) async fn release_lock_at(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        request: &v1::ReleaseLockRequest,
    ) -> Result<v1::ReleaseLockResponse> {
        let Caller { request: id, minted: _, deadline } = caller;
        let locks = &self.backend().locks;
        let token = self.token(location, request.token, request.share)?;
        let released = locks.release(&location.partition, &location.lock_name(), token, *id, *deadline).await;
        Ok(v1::ReleaseLockResponse { revision: released.map_err(name_share(request.share, token))?.0 })
    }

    /// Returns the token that a request names in one of its fields `token` and `share`.
    fn token(&self, location: &PrimitiveLocation, token: u64, share: u64) -> Result<Token> {
        match (token, share) {
            (0, 0) => Err(invalid("token", "is missing; give the token that the acquire returned, or its `share`")),
            (_, 0) if self.is_share_id(location, token) => {
                Err(invalid("token", "is the ID of a share; send it as `share`"))
            }
            (_, 0) => Ok(Token(token)),
            (0, _) => Ok(share_id::token(share, self.generation_of(location))),
            _ => Err(invalid("share", "excludes token; send one of them")),
        }
    }

    /// Returns whether a number is the ID of a share of this lock, and so no token.
    pub(super) fn is_share_id(&self, lock: &PrimitiveLocation, number: u64) -> bool {
        share_id::is_id(number, self.generation_of(lock))
    }

    /// Reads a lock.
    pub async fn get_lock(&self, call: ParsedMetadata, request: v1::GetLockRequest) -> Result<v1::Lock> {
        self.run("get_lock", call, OperationClass::Ordinary, async |caller| {
            let location = self.locate(PrimitiveKind::Lock, &request.lock, &request.partition_group)?;
            self.get_lock_at(&caller, &location, &request).await
        })
        .await
    }

    /// Reads a located lock.
    pub(in crate::services::api) async fn get_lock_at(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        request: &v1::GetLockRequest,
    ) -> Result<v1::Lock> {
        let kind = read_kind(request.consistency)?;
        let (router, query) = (&self.backend().router, Query::Lock(location.lock_name()));
        let mut read = router.read(&location.partition, query.clone(), kind, caller.deadline).await?;
        // Only a free lock can have moved, so reading a held one needs no management group.
        if matches!(&read.answer, QueryResult::Lock(view) if view.is_free()) {
            let current = self.locate_for_read(location.clone(), kind, caller.deadline).await?;
            if current.partition != location.partition {
                read = router.read(&current.partition, query, kind, caller.deadline).await?;
            }
        }
        let QueryResult::Lock(view) = read.answer else { return Err(unexpected_reply()) };
        let lock = convert::lock(*view, location.partition.group.0.clone());
        Ok(v1::Lock { revision: read.revision.0, stale_ms: read.stale_ms, ..lock })
    }
}

/// Returns a function that blames `share` instead of `token`, if the request had one. A partition does not tell them apart.
fn name_share(share: u64, token: Token) -> impl FnOnce(Rejection) -> Rejection {
    move |rejection| match rejection.message.strip_prefix(&format!("token: {token}")) {
        Some(cause) if share != 0 => Rejection::new(rejection.code, format!("share: {share}{cause}")),
        _ => rejection,
    }
}
