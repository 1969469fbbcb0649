//! The handle to a lock, and the loop that acquires it.

use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use serde::Serialize;
use tokio::time::Instant;

use crate::backoff::{Backoff, STREAM_BACKOFF_MIN};
use crate::clock::{DURATION_MAX, Deadline, milliseconds};
use crate::connection::Client;
use crate::error::{CallKind, Error};
use crate::handle::Handle;
use crate::operations::{Attempt, OperationClass, Outcome};
use crate::request_id::RequestId;
use crate::resend;
use crate::types::{Consistency, Replication, Revision, Token};
use grant::{Grant, HeldBy};
use guard::LockGuard;

mod grant;
pub(crate) mod guard;
pub(crate) mod share;

/// The lease of a lock that ends with its stream. It frees the lock of a holder that is paused.
const LEASE_DEFAULT: Duration = Duration::from_secs(5);

/// A handle to a fair lock. The lock has one holder at a time, is granted in request order, and gives each holder a
/// higher fencing [`Token`]. The handle is cheap to clone and does not hold the lock.
///
/// The lock is released at once if its holder's process exits or loses its connection, and after 5 s if the process is
/// paused or its runtime is blocked. [`Lock::with_lease`] changes both.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let lock = client.lock("nightly");
/// let guard = lock.acquire().await?;
/// println!("working under token {}", guard.token());
/// tokio::select! {
///     reason = guard.lost() => println!("stop at once: {reason}"),
///     () = async { /* the work: pass the token with every write */ } => guard.release().await?,
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Lock {
    handle: Handle,
    lease: Option<Duration>,
    /// The share to request; `None` for the whole lock. A handle with a share never leaves the SDK.
    share: Option<Permits>,
}

/// The size of a share, and the most permits that may be held with it. An `of` of 0 is no limit.
#[derive(Clone, Copy, Debug, Default)]
struct Permits {
    permits: u32,
    of: u32,
}

/// The state of a lock at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LockInfo {
    /// The holder's fencing token; `None` if the lock is free or held in shares. [`Lock::summary`] counts the shares.
    pub token: Option<Token>,
    /// The name of the holder's sidecar; empty if the lock is free.
    pub sidecar: String,
    /// The number of waiters.
    pub waiting: u32,
    /// The partition's revision at the time of the read.
    pub revision: Revision,
    /// For a stale read, the time since the replica last heard from its leader. Otherwise zero.
    pub stale_for: Duration,
}

impl Lock {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { handle: Handle::new(client, name), lease: None, share: None }
    }

    /// Returns a handle to the lock of the same name in another partition group.
    #[must_use]
    pub fn in_partition_group(&self, partition_group: &str) -> Self {
        Self { handle: self.handle.in_partition_group(partition_group), ..*self }
    }

    /// Returns a handle whose first write carries this request ID. Use it to retry a [`Lock::acquire`] that returned
    /// [`Error::Unknown`], so that the request is applied once. Do not use the handle for other writes.
    #[must_use]
    pub fn with_request(&self, request: RequestId) -> Self {
        Self { handle: self.handle.with_request(request), ..*self }
    }

    /// Returns a handle that holds the lock with a lease that outlives the stream to the sidecar. The time to live is
    /// 1 s to 1 h. The SDK renews the lease as long as the guard exists.
    ///
    /// | handle | if this process exits | if it is paused | if the connection to the sidecar breaks |
    /// |---|---|---|---|
    /// | the default | released immediately | released after 5 s | lost |
    /// | with a lease | released when the lease expires | the same | [`LockGuard::is_held`] is false until a renewal succeeds on a new connection |
    #[must_use]
    pub fn with_lease(&self, ttl: Duration) -> Self {
        Self { handle: self.handle.clone(), lease: Some(ttl), ..*self }
    }

    /// Returns the lock's name.
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// Returns the client that created this handle.
    pub fn client(&self) -> &Client {
        &self.handle.client
    }

    /// Creates the lock if it does not exist, and returns its replication settings. You need this only to override the
    /// settings of the partition group.
    ///
    /// # Errors
    /// `exists_differently` if the lock exists with other replication settings.
    pub async fn create(&self, replication: Replication) -> Result<Replication, Error> {
        let (lock, partition_group) = self.handle.address();
        let message = v1::CreateLockRequest { lock, partition_group, replication: Some(replication.into()) };
        let create = |request| async move { self.client().locks_api().create(request).await };
        let created = self.client().write(create, message, self.handle.request).await?;
        Ok(created.replication.unwrap_or_default().into())
    }

    /// Waits for the lock without a time limit. Waiters are served in request order. Dropping the future withdraws the
    /// request. Beyond the 1,000 waiters that a lock queues, they wait in this process for a place.
    ///
    /// After a broken connection, the request is repeated and goes to the end of the queue.
    ///
    /// # Errors
    /// Fails if the sidecar stays unreachable for [`crate::ClientOptions::timeout`].
    pub async fn acquire(&self) -> Result<LockGuard, Error> {
        // One request waits for at most 366 days.
        loop {
            if let Some(guard) = self.request_lock(Wait::Until(None)).await? {
                return Ok(guard);
            }
        }
    }

    /// Waits for the lock for at most `wait`. If the lock is not granted in time, withdraws the request and returns
    /// `None`.
    ///
    /// # Errors
    /// Fails at the end of `wait` if the sidecar is unreachable. A sidecar that is connected gets a further fifth of
    /// [`crate::ClientOptions::timeout`] to respond.
    pub async fn acquire_within(&self, wait: Duration) -> Result<Option<LockGuard>, Error> {
        if wait.is_zero() {
            return self.try_acquire().await;
        }
        tokio::select! {
            biased;
            acquired = self.acquire_until(Instant::now().checked_add(wait)) => acquired,
            error = self.fail_when_overdue(wait) => Err(error),
        }
    }

    /// Returns the error of a wait whose end the sidecar has not reported.
    async fn fail_when_overdue(&self, wait: Duration) -> Error {
        let operations = self.handle.client.operations();
        tokio::time::sleep(wait).await;
        if operations.unreachable().is_none() {
            tokio::time::sleep(operations.timeout() / 5).await;
        }
        operations.unreachable().unwrap_or_else(|| Error::timeout(CallKind::Read))
    }

    async fn acquire_until(&self, end: Option<Instant>) -> Result<Option<LockGuard>, Error> {
        let wait = Wait::Until(end);
        loop {
            let guard = self.request_lock(wait).await?;
            // The sidecar counts whole milliseconds, so its response can arrive slightly early.
            if guard.is_some() || wait.is_over(Instant::now() + STREAM_BACKOFF_MIN) {
                return Ok(guard);
            }
        }
    }

    /// Acquires the lock if it is free. Returns `None` if it is held.
    pub async fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        self.request_lock(Wait::Never).await
    }

    /// Reads the lock's holder and its number of waiters.
    pub async fn get(&self, consistency: Consistency) -> Result<LockInfo, Error> {
        Ok(self.read(consistency).await?.into())
    }

    pub(crate) async fn read(&self, consistency: Consistency) -> Result<v1::Lock, Error> {
        let (lock, partition_group) = self.handle.address();
        let consistency = v1::Consistency::from(consistency).into();
        let request = Request::GetLock(v1::GetLockRequest { lock, partition_group, consistency });
        match self.handle.client.operations().read(request).await? {
            Response::GetLock(lock) => Ok(lock),
            _ => Err(Error::Protocol { missing: "lock" }),
        }
    }

    /// Requests the lock, and retries until a response says whether it was granted.
    async fn request_lock(&self, wait: Wait) -> Result<Option<LockGuard>, Error> {
        let operations = self.handle.client.operations();
        let class = match wait {
            Wait::Never => OperationClass::Call(0),
            Wait::Until(_) => OperationClass::Unlimited,
        };
        let permit = operations.permit(class, operations.deadline()).await?;
        // The ID does not occupy its slot during the wait. If the request expires, it is repeated with a new ID.
        let mut request = self.handle.request.unwrap_or_else(|| operations.mint().request);
        let mut backoff = Backoff::STREAM;
        // The start of the current series of failures.
        let mut failing_since: Option<Instant> = None;
        let mut uncertain = None;
        loop {
            let (started, sent_at) = (Instant::now(), Deadline::now());
            let left = wait.left(started);
            let send_by = started + operations.timeout();
            let deadline = send_by + left;
            let (acquire, identity) = (self.acquire_request(left), Some(request));
            let (permit, undo) = (permit.clone(), Some(Grant::undo(self.handle.clone(), self.held_by())));
            let attempt = Attempt { request: acquire, identity, permit, send_by, deadline, undo };
            let mut needs_new_id = true;
            let error = match operations.attempt(attempt).await {
                Outcome::Response(Response::Acquire(granted), generation) => {
                    let grant = Grant::new(self.handle.clone(), &granted, self.held_by(), generation);
                    let ttl = Duration::from_millis(granted.ttl_ms);
                    match LockGuard::start(grant, sent_at, ttl, operations.timeout()).await {
                        Ok(guard) => return Ok(Some(guard)),
                        Err(error) => error,
                    }
                }
                Outcome::Response(Response::Failure(failure), _) => match failure.code.as_str() {
                    "lock_held" => return Ok(None),
                    "unknown" => {
                        needs_new_id = false;
                        uncertain = Some(failure.message.clone());
                        operations.timeout_error(CallKind::Write(request), Some(failure.message))
                    }
                    // The waiter has lost its place, as after a stall of this process. That is no outage.
                    "token_unknown" => {
                        failing_since = None;
                        Error::from_failure(failure)
                    }
                    "expired" if failure.next_number > 0 && uncertain.is_none() => {
                        RequestId::raise_numbers(failure.next_number);
                        request = operations.mint().request;
                        continue;
                    }
                    // The lock request behind this ID is gone, or its result is forgotten. No waiter is left behind.
                    "session_unknown" | "expired" => Error::from_failure(failure),
                    code if resend::is_sidecar_unavailable(code) => {
                        needs_new_id = false;
                        match &uncertain {
                            Some(_) => operations.timeout_error(CallKind::Write(request), uncertain.clone()),
                            None => Error::from_failure(failure),
                        }
                    }
                    _ => return Err(Error::from_failure(failure)),
                },
                Outcome::Response(_, _) => return Err(Error::Protocol { missing: "token" }),
                Outcome::Broken(reason) => {
                    // A lease may have been granted without a response. A request that is bound to the stream ended
                    // with it.
                    needs_new_id = self.lease.is_none();
                    uncertain = self.lease.map(|_| reason.clone());
                    operations.timeout_error(CallKind::Read, Some(reason))
                }
                Outcome::NotSent => return Err(operations.timeout_error(CallKind::Write(request), uncertain)),
                Outcome::TimedOut => return Err(Error::timeout(CallKind::Write(request))),
            };
            if needs_new_id {
                request = operations.mint().request;
                uncertain = None;
            }
            let now = Instant::now();
            let since = match failing_since {
                // The request was waiting in the lock's queue, which does not count as failing.
                _ if now - started > operations.timeout() => now,
                Some(since) => since,
                None => started,
            };
            failing_since = Some(since);
            if now - since > operations.timeout() || wait.is_over(now) {
                return Err(error);
            }
            backoff.wait().await;
        }
    }

    fn acquire_request(&self, wait: Duration) -> Request {
        let (lock, partition_group) = self.handle.address();
        let Permits { permits, of } = self.share.unwrap_or_default();
        Request::Acquire(v1::AcquireRequest {
            lock,
            partition_group,
            wait_ms: milliseconds(wait),
            ttl_ms: milliseconds(self.lease.unwrap_or(LEASE_DEFAULT)),
            permits,
            of,
            ends_with_stream: self.held_by() == HeldBy::Stream,
        })
    }

    fn held_by(&self) -> HeldBy {
        if self.lease.is_some() { HeldBy::Lease } else { HeldBy::Stream }
    }
}

/// How long to wait for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// Acquire the lock only if it is free.
    Never,
    /// Wait until this time, or without a limit.
    Until(Option<Instant>),
}

impl Wait {
    fn left(self, now: Instant) -> Duration {
        match self {
            Self::Never => Duration::ZERO,
            Self::Until(None) => DURATION_MAX,
            // At least 1 ms, because 0 means "do not wait".
            Self::Until(Some(until)) => (until - now).clamp(Duration::from_millis(1), DURATION_MAX),
        }
    }

    fn is_over(self, now: Instant) -> bool {
        matches!(self, Self::Until(Some(until)) if until <= now)
    }
}

impl From<v1::Lock> for LockInfo {
    fn from(lock: v1::Lock) -> Self {
        let v1::Lock { name: _, partition_group: _, token, sidecar, waiting, revision, stale_ms, .. } = lock;
        Self {
            token: (token != 0).then_some(Token(token)),
            sidecar,
            waiting,
            revision: Revision(revision),
            stale_for: Duration::from_millis(stale_ms),
        }
    }
}
