//! The locks that this sidecar's applications hold or wait for. [`Locks::renew_lease`] renews a lock's lease.
//!
//! Each acquire request gets a token, which stands for a waiter in the lock's queue and then for the holder:
//!
//! | token of | lasts while |
//! |---|---|
//! | a waiter | its caller waits: it is released when the caller is cancelled or [silent](Requester), or its wait time ends |
//! | a holder with a lease | the lease is renewed, and its stream is open if it asked for that |
//! | a holder on a stream | the stream of operations is open |
//!
//! Every token is a [claim](crate::applications::sessions::claim) on this sidecar's session, so no token stays without
//! an owner. When the session is lost, its tokens are released and the next waiter is granted the lock.
//!
//! **Success means that the caller holds the lock.** After the session's deadline, the partition may have granted the
//! lock to the next waiter without this sidecar knowing. An acquire then waits for a keep-alive, and a renewal is
//! rejected.
//!
//! **A stop** closes the session, which releases all tokens. It first waits until every holder's promise has ended or
//! the holder has released the lock ([`Locks::wait_out`]).

mod entering;
mod orphans;
mod requesters;
mod requests;
mod tokens;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use coterie_core::command::{Command, LockOp, LockRequestState, LockRequestView, Reply, Share};
use coterie_core::limits::DEADLINE_MS_DEFAULT;
use coterie_core::machine::lock;
use coterie_core::rights::Action;
use coterie_core::{ErrorCode, LockName, PartitionId, Rejection, RequestId, Revision, Token};
use coterie_env::Env;
use coterie_mutants::{Mutant, is_on};
use scopeguard::ScopeGuard;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::entering::Turns;
use self::orphans::Sweeps;
pub use self::requesters::Requester;
use self::requests::{TrackedRequest, TrackedRequests};
use crate::applications::liveness::Liveness;
use crate::applications::sessions::claim::{Claim, ClaimAttempt, ClaimOutcome, PromiseLimit, wait_out};
use crate::applications::sessions::{HeldClaim, Session, Sessions};
use crate::base::deadline::Deadline;
use crate::base::limits::{HOLDER_CHECK_MS_MAX, HOLDER_WATCHES_MAX, WAITERS_ENTERING_MAX};
use crate::base::rejections::unexpected_reply;
use crate::routing::router::Router;

/// The locks of this sidecar. Cheap to clone.
#[derive(Clone)]
pub struct Locks(Arc<Inner>);

struct Inner {
    env: Env,
    router: Router,
    sessions: Sessions,
    stopping: CancellationToken,
    tokens: Mutex<BTreeMap<TokenKey, TokenState>>,
    /// Abandoned and checked while `tokens` is locked.
    requests: TrackedRequests,
    /// Used while `tokens` is locked.
    promise_limit: PromiseLimit,
    /// Notified when an entry leaves `tokens`.
    token_removed: Notify,
    holder_watches: Semaphore,
    entry_turns: Turns<PartitionId, WAITERS_ENTERING_MAX>,
    /// The waiters for which the queue of their lock has no place.
    overflow: Turns<(PartitionId, LockName), 1>,
    sweeps: Sweeps,
}

/// Identifies a waiter or a holder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TokenKey {
    partition: PartitionId,
    lock: LockName,
    token: Token,
}

impl TokenKey {
    fn token_unknown(&self) -> Rejection {
        lock::token_unknown_error(&self.lock, self.token)
    }
}

/// The local state of a token.
struct TokenState {
    /// The number of [`LockGuard`]s. A resent request gets the same token, and so another guard.
    guards: usize,
    session: Session,
    /// `None` once this sidecar releases the token.
    held: Option<HeldClaim>,
    /// A revision at which the partition had the token.
    revision: Revision,
    lease: Option<Arc<Lease>>,
    /// The task that watches a holder's token. Dropping it stops the task.
    watch: Option<DropGuard>,
    /// Until when the lock is promised to its holder, in monotonic milliseconds.
    promised_until_ms: u64,
}

impl TokenState {
    /// Promises the lock to its holder for at most `ttl_ms`, bounded by the session's deadline and by `limit_ms`.
    /// Returns the promised milliseconds, never 0. The promise holds even if the session is lost.
    fn promise(&mut self, key: &TokenKey, ttl_ms: u64, now_ms: u64, limit_ms: u64) -> Result<u64, Rejection> {
        let guaranteed_ms = self.session.status().borrow().valid_until_ms;
        if self.session.listed_claims().has_ended(key.token.0, self.revision) {
            return Err(key.token_unknown());
        }

        let until_ms = guaranteed_ms.min(now_ms.saturating_add(ttl_ms)).min(limit_ms);
        if until_ms > now_ms || is_on(Mutant::GrantPastDeadline) {
            self.promised_until_ms = self.promised_until_ms.max(until_ms);
            return Ok(until_ms.saturating_sub(now_ms));
        }
        if limit_ms <= now_ms {
            return Err(Rejection::new(ErrorCode::ShuttingDown, "the sidecar is shutting down and releases its locks"));
        }
        let message = "the partition has not confirmed this sidecar's session in time, so another client may hold the lock: \
                       do not act on it until a retry succeeds";
        Err(Rejection::new(ErrorCode::NoQuorum, message))
    }
}

struct Lease {
    liveness: Liveness,
    ended: CancellationToken,
    /// Set if the lease ends with its streams.
    owner: Option<Weak<LeaseOwner>>,
    /// Set if the lock was acquired on a stream.
    requester: Option<Arc<Requester>>,
}

/// Ends a lease when it is dropped. A request that is repeated on a second stream shares it with the first.
pub struct LeaseOwner(CancellationToken);

impl LeaseOwner {
    /// Returns whether the lease has not ended in another way.
    pub fn is_active(&self) -> bool {
        !self.0.is_cancelled()
    }
}

impl Drop for LeaseOwner {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl Lease {
    /// Extends the lease for at least `ttl_ms`. Returns false if it has expired or ended.
    fn extend(&self, ttl_ms: u64) -> bool {
        !self.ended.is_cancelled() && self.liveness.confirm_for(ttl_ms)
    }
}

/// A request to acquire a lock.
#[derive(Clone, Debug)]
pub struct LockRequest {
    /// The lock's partition.
    pub partition: PartitionId,
    /// The lock's name.
    pub lock: LockName,
    /// The share to acquire; `None` for the whole lock.
    pub share: Option<Share>,
    /// How long to wait for the lock; 0 acquires it only if it is free.
    pub wait_ms: u64,
    /// The request ID (D11).
    pub request: RequestId,
    /// The deadline for entering the queue. `wait_ms` is separate from it.
    pub deadline: Deadline,
}

/// Owns a token. Dropping the token's last guard releases it.
pub struct LockGuard {
    locks: Locks,
    key: TokenKey,
    revision: Revision,
    request: Arc<TrackedRequest>,
}

impl LockGuard {
    /// The fencing token.
    pub fn token(&self) -> Token {
        self.key.token
    }

    /// Returns whether the token has not been released by another call.
    pub fn is_active(&self) -> bool {
        self.locks.tokens().contains_key(&self.key)
    }

    /// Returns a revision at which the partition had the token.
    pub fn revision(&self) -> Revision {
        self.revision
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        let mut tokens = self.locks.tokens();
        let Some(entry) = tokens.get_mut(&self.key) else { return };
        entry.guards -= 1;
        if entry.guards == 0 {
            self.request.abandon();
            tokens.remove(&self.key);
            self.locks.0.token_removed.notify_one();
            drop(tokens);
            self.locks.release_in_background(self.key.clone(), Some(Arc::clone(&self.request)));
        }
    }
}

/// An acquire request as a claim on the session.
struct LockClaim {
    locks: Locks,
    acquire: LockRequest,
    /// Tracked from before the command is sent, so that the attempt notices any background release of its token.
    tracked: Option<Arc<TrackedRequest>>,
}

impl Claim for LockClaim {
    type Guard = (LockGuard, LockRequestState, Session);

    fn partition(&self) -> &PartitionId {
        &self.acquire.partition
    }

    fn prepare(&mut self, attempt: &ClaimAttempt) {
        self.tracked = Some(self.locks.0.requests.track(&self.acquire.partition, attempt.request));
    }

    async fn propose(&self, attempt: &ClaimAttempt, deadline: Deadline) -> ClaimOutcome {
        let (session, wait) = (attempt.session.id(), self.acquire.wait_ms > 0);
        let op = match self.acquire.share {
            None => LockOp::Acquire { session, wait },
            Some(share) => LockOp::AcquireShare { session, wait, share },
        };
        let command = Command::Lock { name: self.acquire.lock.clone(), op };
        self.locks.0.router.write(attempt.request, self.partition(), command, deadline).await
    }

    fn accept(
        &self,
        attempt: ClaimAttempt,
        revision: Revision,
        reply: Reply,
    ) -> Result<Option<Self::Guard>, Rejection> {
        let Reply::LockRequest(LockRequestView { lock, token, session, state }) = reply else {
            return Err(unexpected_reply("acquiring a lock"));
        };
        let key = TokenKey { partition: self.partition().clone(), lock, token };
        if session != attempt.session.id() {
            attempt.check_resent()?;
            let command = Command::Lock { name: key.lock, op: LockOp::Release(token) };
            self.locks.0.sessions.end_unowned_claim(key.partition, command, attempt.request.undo_id(), attempt.session);
            return Ok(None);
        }
        if state == LockRequestState::Ended {
            return Err(key.token_unknown());
        }
        Ok(Some((self.locks.new_guard(key, &attempt, revision)?, state, attempt.session)))
    }

    fn abandon(self, attempt: ClaimAttempt, outcome: ClaimOutcome) {
        let Self { locks, acquire, tracked: _ } = self;
        match outcome {
            // A request that was resent through another sidecar may be held there.
            Ok((_, Reply::LockRequest(LockRequestView { lock, token, session, state })))
                if session == attempt.session.id() =>
            {
                let key = TokenKey { partition: acquire.partition, lock, token };
                // A retry of the request may own the token by now.
                let tokens = locks.tokens();
                if state != LockRequestState::Ended && !tokens.contains_key(&key) {
                    let request = locks.0.requests.track(&key.partition, attempt.request);
                    request.abandon();
                    locks.release_in_background(key, Some(request));
                }
            }
            Err(rejection) if rejection.code == ErrorCode::Expired => {
                locks.release_orphans(acquire.partition, acquire.lock, attempt.session);
            }
            Ok(_) | Err(_) => {}
        }
    }
}

impl Locks {
    /// Creates an empty table. `stopping` ends all background tasks.
    pub fn new(env: &Env, router: Router, sessions: Sessions, stopping: &CancellationToken) -> Self {
        let (env, stopping, tokens) = (env.clone(), stopping.clone(), Mutex::default());
        let (requests, promise_limit, token_removed) = (TrackedRequests::default(), PromiseLimit::new(), Notify::new());
        Self(Arc::new(Inner {
            env,
            router,
            sessions,
            stopping,
            tokens,
            requests,
            promise_limit,
            token_removed,
            holder_watches: Semaphore::new(HOLDER_WATCHES_MAX),
            entry_turns: Turns::new(),
            overflow: Turns::new(),
            sweeps: Sweeps::default(),
        }))
    }

    /// Acquires a lock, waiting in its queue for up to `wait_ms`. Cancelling the call leaves the queue.
    ///
    /// # Errors
    /// `lock_held` if the lock was not granted in time, once the waiter has left the queue; `token_unknown` if this request
    /// was granted the lock before and it was released; any rejection from the partition.
    pub async fn acquire(&self, acquire: LockRequest) -> Result<LockGuard, Rejection> {
        let env = &self.0.env;
        let (deadline, until) = (acquire.deadline, Deadline::after_ms(env, acquire.wait_ms));
        let (guard, state, session) = self.enter_queue(acquire, until).await?;

        let granted = async {
            if state == LockRequestState::Waiting {
                match tokio::time::timeout(until.remaining(env), Box::pin(self.wait_for_grant(&guard))).await {
                    Ok(granted) => granted?,
                    Err(_) => return Err(Self::leave_queue(guard).await),
                }
            }
            // The session's deadline may have passed since the grant. Without a keep-alive in time,
            // `TokenState::promise` rejects.
            let mut status = session.status();
            let confirmed = status.wait_for(|status| {
                status.valid_until_ms > env.clock.monotonic_ms() || is_on(Mutant::GrantPastDeadline)
            });
            let _ = tokio::time::timeout(until.remaining(env).max(deadline.remaining(env)), confirmed).await;
            Ok(guard)
        };
        tokio::select! {
            granted = granted => granted,
            _ = session.lost() => {
                let message = "this sidecar's session was lost, and the lock request with it; acquire the lock again";
                Err(Rejection::new(ErrorCode::SessionUnknown, message))
            }
        }
    }

    /// Ends a wait whose time is over, and returns its rejection. A waiter that stayed in the queue after `lock_held` could
    /// still be granted the lock, and so make the caller's next try fail although nobody uses the lock.
    async fn leave_queue(guard: LockGuard) -> Rejection {
        let (name, request) = (guard.key.lock.clone(), Arc::clone(&guard.request));
        drop(guard);

        // The request is not abandoned while a resent copy of it still waits.
        let released = tokio::time::timeout(Duration::from_millis(DEADLINE_MS_DEFAULT), request.released.cancelled());
        if !request.is_abandoned() || released.await.is_ok() {
            return lock::held_error(&name);
        }
        let message = format!(
            "lock `{name}` was not granted in time, and its partition has not confirmed that the request has left the \
             queue; the sidecar keeps trying to remove it"
        );
        Rejection::new(ErrorCode::NoQuorum, message)
    }

    /// Records a token that the partition has issued, and returns a guard for it.
    fn new_guard(&self, key: TokenKey, attempt: &ClaimAttempt, revision: Revision) -> Result<LockGuard, Rejection> {
        let (request, session) = (self.0.requests.track(&key.partition, attempt.request), attempt.session.clone());
        let mut tokens = self.tokens();
        if request.is_abandoned() {
            return Err(key.token_unknown());
        }
        let held = Some(session.hold((&key.lock).into()));
        let state = TokenState { guards: 0, session, held, revision, lease: None, watch: None, promised_until_ms: 0 };
        tokens.entry(key.clone()).or_insert(state).guards += 1;
        Ok(LockGuard { locks: self.clone(), key, revision, request })
    }

    /// Hands a granted lock over to a lease. Returns for how many milliseconds the lock is promised, and the lease's owner
    /// if it `ends_with_stream`.
    ///
    /// # Errors
    /// As [`Locks::renew_lease`].
    pub fn start_lease(
        &self,
        guard: LockGuard,
        ttl_ms: u64,
        ends_with_stream: bool,
        requester: Option<Arc<Requester>>,
    ) -> Result<(u64, Option<Arc<LeaseOwner>>), Rejection> {
        let mut tokens = self.tokens();
        let now_ms = self.0.env.clock.monotonic_ms();
        let entry = tokens.get_mut(&guard.key).ok_or_else(|| guard.key.token_unknown())?;
        if entry.lease.as_ref().is_some_and(|lease| !lease.extend(ttl_ms)) {
            return Err(guard.key.token_unknown());
        }
        let guaranteed_ms = entry.promise(&guard.key, ttl_ms, now_ms, self.0.promise_limit.get())?;
        if let Some(lease) = &entry.lease {
            let owner = lease.owner.as_ref().map(|owner| owner.upgrade().ok_or_else(|| guard.key.token_unknown()));
            return Ok((guaranteed_ms, owner.transpose()?));
        }

        let (ended, liveness) = (CancellationToken::new(), Liveness::new(&self.0.env.clock, ttl_ms));
        let owner = ends_with_stream.then(|| Arc::new(LeaseOwner(ended.clone())));
        let lease = Arc::new(Lease { liveness, ended, owner: owner.as_ref().map(Arc::downgrade), requester });
        entry.lease = Some(Arc::clone(&lease));
        let session = entry.session.clone();
        drop(tokens);
        let this = self.clone();
        self.spawn("lock-lease", async move {
            this.hold_until_lease_expires(guard, &lease, &session).await;
            lease.ended.cancel();
        });
        Ok((guaranteed_ms, owner))
    }

    /// Keeps the guard until the lease expires or the lock is released.
    async fn hold_until_lease_expires(&self, guard: LockGuard, lease: &Lease, session: &Session) {
        tokio::select! {
            () = lease.liveness.wait_for_lapse() => {
                tracing::info!(lock = %guard.key.lock, token = guard.key.token.0, "lock lease expired, releasing the lock");
                // A holder stops renewing when it asks for the release, which may be slow.
                let is_held = self.tokens().get(&guard.key).is_some_and(|entry| entry.held.is_some());
                if is_held && let Some(requester) = &lease.requester {
                    requester.note_expiry(self.0.env.clock.monotonic_ms(), lease.liveness.tolerance_ms());
                }
            }
            () = lease.ended.cancelled() => {}
            _ = session.lost() => {}
            () = self.0.stopping.cancelled() => {}
        }
    }

    /// Promises a lock without a lease to its holder. Returns for how many milliseconds.
    ///
    /// # Errors
    /// As [`Locks::renew_lease`].
    pub fn promise(&self, guard: &LockGuard) -> Result<u64, Rejection> {
        let mut tokens = self.tokens();
        let entry = tokens.get_mut(&guard.key).ok_or_else(|| guard.key.token_unknown())?;
        entry.promise(&guard.key, u64::MAX, self.0.env.clock.monotonic_ms(), self.0.promise_limit.get())
    }

    /// Renews a lock's lease, if it has one, and returns for how many milliseconds the lock is promised. A lock on a
    /// stream is released earlier if the stream ends. Renewal writes nothing to the log.
    ///
    /// # Errors
    /// `token_unknown` if this sidecar does not hold the lock: the lease expired, the session was lost, the sidecar
    /// restarted, or the lock was released through another sidecar. `no_quorum` while the session is past
    /// its deadline, and `shutting_down` at the end of a stop.
    pub async fn renew_lease(&self, partition: &PartitionId, lock: &LockName, token: Token) -> Result<u64, Rejection> {
        let key = TokenKey { partition: partition.clone(), lock: lock.clone(), token };
        let answered = self.check_token(&key);
        let promised_ms = self.extend_lease(&key)?;
        let Some(answered) = answered else { return Ok(promised_ms) };

        // Without an answer the session's deadline bounds the promise, as it does beside a lagging replica.
        let limit = Duration::from_millis(HOLDER_CHECK_MS_MAX.min(promised_ms / 4));
        let _ = tokio::time::timeout(limit, answered.cancelled()).await;
        self.extend_lease(&key)
    }

    fn extend_lease(&self, key: &TokenKey) -> Result<u64, Rejection> {
        let mut tokens = self.tokens();
        let entry = tokens.get_mut(key).filter(|entry| !entry.session.is_lost()).ok_or_else(|| key.token_unknown())?;
        let now_ms = self.0.env.clock.monotonic_ms();
        let ttl_ms = match &entry.lease {
            None => u64::MAX,
            Some(lease) if lease.extend(0) => {
                if let Some(requester) = &lease.requester {
                    requester.note_renewal(now_ms);
                }
                lease.liveness.tolerance_ms()
            }
            Some(_) => return Err(key.token_unknown()),
        };
        entry.promise(key, ttl_ms, now_ms, self.0.promise_limit.get())
    }

    /// Releases a lock or removes a waiter. The token may belong to another sidecar.
    ///
    /// # Errors
    /// `token_unknown`; any rejection from the partition.
    pub async fn release(
        &self,
        partition: &PartitionId,
        lock: &LockName,
        token: Token,
        request: RequestId,
        deadline: Deadline,
    ) -> Result<Revision, Rejection> {
        let key = TokenKey { partition: partition.clone(), lock: lock.clone(), token };
        let command = Command::Lock { name: lock.clone(), op: LockOp::Release(token) };
        let is_local = self.tokens().get_mut(&key).map(|entry| entry.held = None).is_some();

        // The holder has stopped acting on the lock, even if the call is cancelled or its outcome is unknown.
        let completion = scopeguard::guard((), |()| {
            if self.remove_token(&key) {
                self.release_in_background(key.clone(), None);
            }
        });
        let released = self.0.router.write(request, partition, command, deadline).await;
        if released.is_ok() && !is_local {
            self.0.router.audit(Action::ReleaseForeignLock, partition, &format!("lock/{lock}"));
        }
        match &released {
            Err(rejection) if rejection.code == ErrorCode::Unknown => return Err(rejection.clone()),
            Err(rejection) if rejection.code != ErrorCode::TokenUnknown => {}
            Ok(_) | Err(_) => _ = self.remove_token(&key),
        }

        ScopeGuard::into_inner(completion);
        released.map(|(revision, _)| revision)
    }

    /// Waits until every holder's promise has ended or its lock is released. No later time is promised after this call,
    /// so it takes at most one session timeout.
    pub async fn wait_out(&self) {
        wait_out(|| {
            let tokens = self.tokens();
            let promises = tokens.values().map(|entry| entry.promised_until_ms);
            (self.0.promise_limit.freeze(promises, self.0.env.clock.monotonic_ms()), self.0.token_removed.notified())
        })
        .await;
    }

    /// Returns the number of local holders and waiters.
    pub fn count(&self) -> usize {
        self.tokens().len()
    }

    /// Removes a token that has ended in the partition.
    fn remove_ended_token(&self, key: &TokenKey) {
        if let Some(TokenState { held: Some(held), session, .. }) = self.tokens().get(key)
            && !session.is_lost()
        {
            held.report_removal();
        }
        self.remove_token(key);
    }

    /// Removes a token regardless of its guards. Returns whether it was present.
    fn remove_token(&self, key: &TokenKey) -> bool {
        let removed = self.tokens().remove(key);
        self.0.token_removed.notify_one();
        if let Some(lease) = removed.as_ref().and_then(|entry| entry.lease.as_ref()) {
            lease.ended.cancel();
        }
        removed.is_some()
    }

    /// Releases a token in the background. Its abandoned request stays tracked until then.
    fn release_in_background(&self, key: TokenKey, request: Option<Arc<TrackedRequest>>) {
        let this = self.clone();
        self.spawn("lock-release", async move {
            let command = Command::Lock { name: key.lock.clone(), op: LockOp::Release(key.token) };
            if let Some(Err(rejection)) =
                this.0.router.write_until_done(&key.partition, &command, &this.0.stopping).await
                && rejection.code != ErrorCode::TokenUnknown
            {
                tracing::warn!(lock = %key.lock, token = key.token.0, %rejection, "background lock release failed");
            }
            if let Some(request) = request {
                request.released.cancel();
            }
        });
    }

    fn tokens(&self) -> MutexGuard<'_, BTreeMap<TokenKey, TokenState>> {
        self.0.tokens.lock().expect("no panic while the lock is held")
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.env.spawn.spawn(name, Box::pin(task));
    }
}
