//! Claims: lock requests, consumers and group members, which live in a partition for as long as this sidecar's session.
//!
//! A claim that no caller owns would last as long as the session, and could hold a lock or lead a group.
//! [`Sessions::claim`] therefore follows every proposal to its outcome:
//!
//! | outcome of the proposal | what follows |
//! |---|---|
//! | granted on the current session | the caller owns the claim |
//! | granted on another session (a resent request) | that claim is released, and the request is [bound](bind_request_id) and sent again |
//! | `session_unknown` | the request is bound and sent again; if it was bound, once a new session is open |
//! | `unknown`, the caller is cancelled, or the fork loses its majority | a background task resends it until the outcome is known, then calls [`Claim::abandon`] |
//! | `expired` | [`Claim::abandon`], because the outcome can never be known |
//!
//! A *promise* is the time until which the sidecar has guaranteed a claim to its application. The sidecar closes a
//! session only after its promises have ended: see [`wait_out`] and [`PromiseLimit`].

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_core::command::{Command, Reply};
use coterie_core::hash::fnv1a_128;
use coterie_core::{ErrorCode, PartitionId, Rejection, RequestId, Revision};
use tokio_util::sync::CancellationToken;

use super::client::{Session, Sessions};
use super::in_flight::InFlightClaim;
use crate::base::deadline::Deadline;
use crate::base::retry::{Backoff, is_transient, may_be_stale_request_id};

/// The random bits of a version 7 UUID (RFC 9562, section 5.7): all except time, version and variant.
const RANDOM_BITS: u128 = 0x0000_0000_0000_0FFF_3FFF_FFFF_FFFF_FFFF;

/// The partition's response to a proposal.
pub(crate) type ClaimOutcome = Result<(Revision, Reply), Rejection>;

/// One proposal of a claim: the session that it names, and the request ID that it is sent under.
#[derive(Clone)]
pub(crate) struct ClaimAttempt {
    pub(crate) session: Session,
    pub(crate) request: RequestId,
    /// Whether the request ID was never sent with another session.
    is_bound: bool,
}

impl ClaimAttempt {
    /// Checks that a reply may name another session, which is only possible for a request that was sent before.
    pub(crate) fn check_resent(&self) -> Result<(), Rejection> {
        if self.is_bound {
            let message = "a request that is bound to one session returned a claim of another session";
            return Err(Rejection::new(ErrorCode::Internal, message));
        }
        Ok(())
    }
}

/// The steps of a claim that differ between locks, consumers and group members.
pub(crate) trait Claim: Send + Sync + 'static {
    /// What the caller owns once the partition has accepted the claim.
    type Guard;

    fn partition(&self) -> &PartitionId;

    /// Runs before the first proposal of each attempt.
    fn prepare(&mut self, _attempt: &ClaimAttempt) {}

    /// Sends the command. Repeating an attempt is safe, because its request ID stays the same.
    fn propose(&self, attempt: &ClaimAttempt, deadline: Deadline) -> impl Future<Output = ClaimOutcome> + Send;

    /// Turns a reply into a guard. If the reply names a claim of another session, releases that claim and returns
    /// `None`.
    ///
    /// This step is synchronous, so the caller cannot be cancelled while neither a guard nor a background task owns the
    /// claim.
    fn accept(&self, attempt: ClaimAttempt, revision: Revision, reply: Reply)
    -> Result<Option<Self::Guard>, Rejection>;

    /// Cleans up after an attempt whose caller did not get the outcome.
    fn abandon(self, attempt: ClaimAttempt, outcome: ClaimOutcome);
}

/// A proposal in flight. Dropping it resolves the claim in the background.
struct PendingClaim<'a, C: Claim> {
    sessions: &'a Sessions,
    unresolved: Option<(C, ClaimAttempt)>,
    in_flight: Option<InFlightClaim>,
}

impl<C: Claim> Drop for PendingClaim<'_, C> {
    fn drop(&mut self) {
        if let Some((claim, attempt)) = self.unresolved.take() {
            let resolve = self.sessions.clone().resolve_claim(claim, attempt, self.in_flight.take());
            self.sessions.parts.env.spawn.spawn("claim-resolve", Box::pin(resolve));
        }
    }
}

impl Sessions {
    /// Makes a claim on this sidecar's session. Cancel-safe. Without a `request` ID, each attempt gets a new one.
    pub(crate) async fn claim<C: Claim>(
        &self,
        mut claim: C,
        request: Option<RequestId>,
        deadline: Deadline,
    ) -> Result<C::Guard, Rejection> {
        let in_flight = request.map(|request| self.in_flight.track(claim.partition(), request));
        let mut pending = PendingClaim { sessions: self, unresolved: None, in_flight };
        let mut is_bound = request.is_none();
        loop {
            let session = self.confirmed_session(claim.partition(), deadline).await?;
            let request = match request {
                None => self.parts.router.mint(),
                Some(request) if is_bound => bind_request_id(request, session.id().0),
                Some(request) => request,
            };
            let attempt = ClaimAttempt { session, request, is_bound };
            claim.prepare(&attempt);

            let (proposed, attempt) = pending.unresolved.insert((claim, attempt));
            let outcome = tokio::select! {
                biased;
                outcome = proposed.propose(attempt, deadline) => match outcome {
                    Err(rejection) if rejection.code == ErrorCode::Unknown => return Err(rejection),
                    outcome => outcome,
                },
                () = attempt.session.unconfirmed() => return Err(self.unconfirmed_error(proposed.partition())),
            };
            let attempt;
            (claim, attempt) = pending.unresolved.take().expect("inserted above");

            match outcome {
                Ok((revision, reply)) => {
                    if let Some(guard) = claim.accept(attempt, revision, reply)? {
                        return Ok(guard);
                    }
                }
                Err(rejection) if rejection.code == ErrorCode::SessionUnknown => {
                    // For an unbound ID, this may be a stored response about an earlier session.
                    if is_bound && !attempt.session.lost_within(deadline.remaining(&self.parts.env)).await {
                        return Err(rejection);
                    }
                }
                Err(rejection) => {
                    if rejection.code == ErrorCode::Expired {
                        claim.abandon(attempt, Err(rejection.clone()));
                    }
                    return Err(rejection);
                }
            }
            is_bound = true;
        }
    }

    /// Returns a session that may carry a new claim.
    async fn confirmed_session(&self, partition: &PartitionId, deadline: Deadline) -> Result<Session, Rejection> {
        let remaining = || deadline.remaining(&self.parts.env);
        let unconfirmed = |_| self.unconfirmed_error(partition);
        loop {
            let mut epochs = self.parts.peers.fork().epochs();
            let has_majority = async { _ = epochs.wait_for(|epoch| !epoch.lacks_majority).await };
            tokio::time::timeout(remaining(), has_majority).await.map_err(unconfirmed)?;

            let session = self.get_or_open(partition, deadline).await?;
            tokio::time::timeout(remaining(), session.confirmed()).await.map_err(unconfirmed)?;
            if !session.is_lost() {
                return Ok(session);
            }
        }
    }

    fn unconfirmed_error(&self, partition: &PartitionId) -> Rejection {
        let epoch = self.parts.peers.fork().epoch();
        let message = match epoch.lacks_majority {
            true => format!(
                "locks, group members and consumers need a majority of {} of the management group's members; this side of \
                 the cluster has fewer, or has just regained them and waits until earlier claims have expired",
                epoch.quorum
            ),
            false => format!(
                "partition {partition} has not confirmed this sidecar's session: its primary reaches no majority of the \
                 members, or it has just lost its data and waits until earlier claims have expired"
            ),
        };
        Rejection::new(ErrorCode::NoQuorum, message)
    }

    /// Waits for the partition's joins and acquires that are in flight at the call, including their retries. Later ones do not
    /// count, so a busy application cannot prolong the wait.
    pub(crate) async fn wait_for_claims_in_flight(&self, partition: &PartitionId) {
        self.in_flight.wait(partition, &self.parts.stopping).await;
    }

    /// Sends, in the background, the command that ends a claim which this sidecar will not hold. For another sidecar's,
    /// `request` must be the [undo ID](RequestId::undo_id). Stops when the session is lost, because the partition may then
    /// have started anew, and may reuse the claim's ID.
    pub(crate) fn end_unowned_claim(
        &self,
        partition: PartitionId,
        command: Command,
        request: RequestId,
        session: Session,
    ) {
        let this = self.clone();
        let end = async move {
            let (env, router) = (&this.parts.env, &this.parts.router);
            let write = |request| router.write(request, &partition, command.clone(), Deadline::for_request(env));
            let ended =
                repeat_until_final(request, write, || router.mint(), || session.is_lost(), &this.parts.stopping);
            if let Err(rejection) = ended.await {
                tracing::debug!(%partition, ?command, %rejection, "ending an unowned claim failed");
            }
        };
        self.parts.env.spawn.spawn("claim-end", Box::pin(end));
    }

    /// Resends an attempt until its outcome is known. Stops when the session is lost, because that ends the claim too.
    async fn resolve_claim<C: Claim>(self, claim: C, attempt: ClaimAttempt, _in_flight: Option<InFlightClaim>) {
        // A denial says nothing about the first proposal. Either the access returns, or the session expires.
        let is_withdrawn = |code| code == ErrorCode::Forbidden;
        let mut backoff = Backoff::default();
        while !attempt.session.is_lost() && !self.parts.stopping.is_cancelled() {
            match claim.propose(&attempt, Deadline::for_request(&self.parts.env)).await {
                Err(rejection) if is_transient(rejection.code) || is_withdrawn(rejection.code) => {
                    backoff.wait(&self.parts.stopping).await
                }
                outcome => return claim.abandon(attempt, outcome),
            }
        }
    }
}

/// Repeats a write until its answer is final, or the session is lost. Keeps the request ID while the partition accepts it.
async fn repeat_until_final<F: Future<Output = ClaimOutcome>>(
    mut request: RequestId,
    mut write: impl FnMut(RequestId) -> F,
    mint: impl Fn() -> RequestId,
    is_session_lost: impl Fn() -> bool,
    stopping: &CancellationToken,
) -> ClaimOutcome {
    let mut backoff = Backoff::default();
    loop {
        let outcome = write(request).await;
        match &outcome {
            Err(rejection) if may_be_stale_request_id(rejection.code) => request = mint(),
            Err(rejection) if is_transient(rejection.code) => {}
            Ok(_) | Err(_) => return outcome,
        }

        backoff.wait(stopping).await;
        if is_session_lost() || stopping.is_cancelled() {
            return outcome;
        }
    }
}

/// Derives the ID under which an answered request is sent again, for example with a session ID as `salt`.
///
/// The result is deterministic, so the request is applied once per salt (D11). It keeps the client and the timestamp.
pub fn bind_request_id(request: RequestId, salt: u64) -> RequestId {
    let hash = fnv1a_128(request.request.to_be_bytes().into_iter().chain(salt.to_be_bytes()));
    RequestId { client: request.client, request: (request.request & !RANDOM_BITS) | (hash & RANDOM_BITS) }
}

/// The latest time that may be promised, in monotonic milliseconds. Unlimited until the sidecar starts to stop.
///
/// Use it only under the lock that protects the promises, so that no promise passes a limit that is being set.
pub(crate) struct PromiseLimit(AtomicU64);

impl PromiseLimit {
    pub(crate) fn new() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Lowers the limit to the latest of `promises`, and returns the milliseconds until that one ends.
    pub(crate) fn freeze(&self, promises: impl Iterator<Item = u64>, now_ms: u64) -> u64 {
        let latest_ms = promises.max().unwrap_or_default();
        self.0.fetch_min(latest_ms, Ordering::Relaxed);
        latest_ms.saturating_sub(now_ms)
    }
}

/// Waits until no promise is left. `check` returns the milliseconds left, and a future that completes when that time
/// may have become shorter.
pub(crate) async fn wait_out<F: Future>(mut check: impl FnMut() -> (u64, F)) {
    loop {
        let (left_ms, changed) = check();
        if left_ms == 0 {
            return;
        }
        let _ = tokio::time::timeout(Duration::from_millis(left_ms), changed).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIVEN: RequestId = RequestId { client: 1, request: 1 };
    const MINTED: RequestId = RequestId { client: 2, request: 2 };

    /// Returns the IDs that are sent to a partition which gives these rejections, and then accepts.
    async fn sent(rejections: &[ErrorCode], is_session_lost: bool) -> Vec<RequestId> {
        let (mut sent, mut rejections) = (Vec::new(), rejections.iter());
        let write = |request| {
            sent.push(request);
            let rejection = rejections.next().map(|code| Rejection::new(*code, "scripted"));
            std::future::ready(rejection.map_or(Ok((Revision(1), Reply::Done)), Err))
        };

        let _ = repeat_until_final(GIVEN, write, || MINTED, || is_session_lost, &CancellationToken::new()).await;
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn ending_an_unowned_claim_outlasts_an_election_but_not_the_session() {
        let election = [ErrorCode::NoQuorum, ErrorCode::Unknown];
        assert_eq!(sent(&election, false).await, [GIVEN; 3]);
        assert_eq!(sent(&election, true).await, [GIVEN]);
        assert_eq!(sent(&[ErrorCode::Expired], false).await, [GIVEN, MINTED]);
        assert_eq!(sent(&[ErrorCode::MemberUnknown], false).await, [GIVEN]);
    }
}
