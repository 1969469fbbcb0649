//! Applies the commands of locks.

use std::collections::BTreeSet;
use std::sync::Arc;

use coterie_mutants::{Mutant, is_on};

use super::{Lock, LockRequest, emit, generation_of, granted, held_error, token_unknown_error};
use crate::code::{ErrorCode, Rejection, limit_reached};
use crate::command::{LockLeaveReason, LockOp, LockRequestState, LockRequestView, LockView, Outcome, Reply, Share};
use crate::generation::{self, token};
use crate::ids::{LockName, Revision, SessionId, TERM_BITS, Term, Token};
use crate::limits::{LOCK_SHARES_MAX, LOCK_WAITERS_MAX, LOCKS_MAX, PRIMITIVES_MAX};
use crate::machine::Machine;
use crate::machine::context::ApplyContext;
use crate::machine::sessions::SessionResource;
use crate::timeline::Timeline;
use crate::{validate, version};

/// A lock that moves in leaves the partition at least half of its revisions.
const RAISED_REVISION_MAX: u64 = 1 << (TERM_BITS - 1);
/// One of a dated generation leaves it a quarter.
const RAISED_DATED_REVISION_MAX: u64 = Revision::MAX.0 / 4 * 3;

impl Machine {
    pub(in crate::machine) fn change_lock(
        &mut self,
        context: &mut ApplyContext,
        name: &LockName,
        op: &LockOp,
    ) -> Outcome {
        self.check_holds_primitives()?;
        validate::name("lock", name.as_str())?;
        match op {
            LockOp::Acquire { session, wait } => self.acquire(context, name, *session, *wait, None),
            LockOp::AcquireShare { session, wait, share } => {
                validate::share(*share)?;
                self.acquire(context, name, *session, *wait, Some(*share))
            }
            LockOp::Release(token) => self.release_lock(context, name, *token),
            LockOp::Reserve if self.locks.contains_key(name) => Err(held_error(name)),
            LockOp::Reserve => self.reserve(context, Some(name.clone())),
            LockOp::ReserveAll => self.check_locks_free().and_then(|()| self.reserve(context, None)),
            LockOp::Unreserve => {
                self.reserved_locks.remove(&Some(name.clone()));
                self.reserved_locks.remove(&None);
                Ok(Reply::Done)
            }
            LockOp::RaiseTokens(floor) => self.raise_tokens(*floor),
            LockOp::RaiseDatedTokens(floor) => self.raise_dated_tokens(*floor),
        }
    }

    fn reserve(&mut self, context: &ApplyContext, name: Option<LockName>) -> Outcome {
        if self.reserved_locks.len() >= PRIMITIVES_MAX && !self.reserved_locks.contains_key(&name) {
            let message = format!("{PRIMITIVES_MAX} locks have a replication of their own, which is the limit");
            return Err(limit_reached(message));
        }
        self.reserved_locks.insert(name, ());
        Ok(Reply::Count(token(self.term_floor, context.revision).0))
    }

    fn check_not_reserved(&self, name: &LockName) -> Result<(), Rejection> {
        let reserved = &self.reserved_locks;
        if !reserved.is_empty() && (reserved.contains_key(&None) || reserved.contains_key(&Some(name.clone()))) {
            let message = format!("lock `{name}` is reserved in this partition; the directory decides where it lives");
            return Err(Rejection::new(ErrorCode::ExistsDifferently, message));
        }
        Ok(())
    }

    pub(in crate::machine) fn check_locks_free(&self) -> Result<(), Rejection> {
        let Some(name) = self.locks.keys().next() else { return Ok(()) };
        let message = format!("lock `{name}` of the partition group is held; release it first, or force the deletion");
        Err(Rejection::new(ErrorCode::NotEmpty, message))
    }

    /// Continues from the generation and revision of `floor`. The registry has issued that generation, so the next
    /// generation of this partition is still above it.
    fn raise_tokens(&mut self, floor: Token) -> Outcome {
        if floor <= token(self.term_floor, self.revision) {
            return Ok(Reply::Done);
        }
        let revision = floor.0 % (1 << TERM_BITS);
        if revision >= RAISED_REVISION_MAX {
            return Err(validate::invalid("token", format_args!("{floor} leaves the partition too few revisions")));
        }
        // Any client may send a floor. No backup of a partition that has reached a later timeline could be restored.
        let is_later =
            Timeline::of_generation(generation_of(floor)) > Timeline::of_generation(self.term_floor.0 >> TERM_BITS);
        if (is_later || self.has_dated_numbers()) && self.version >= version::BOUNDED_TOKEN_FLOORS {
            return Err(validate::invalid("token", format_args!("{floor} is of a later timeline than the partition")));
        }

        let terms = self.term_floor.0 % (1 << TERM_BITS);
        self.term_floor = Term((generation_of(floor) << TERM_BITS) | terms);
        self.revision = self.revision.max(Revision(Timeline::of(self.revision).first_revision().0 + revision));
        Ok(Reply::Done)
    }

    fn raise_dated_tokens(&mut self, floor: Token) -> Outcome {
        if floor <= token(self.term_floor, self.revision) {
            return Ok(Reply::Done);
        }
        // Any client may send a floor, and must not use up the numbers that recoveries and restores need.
        let era_max = generation::era(self.term_floor.0) + u64::from(!self.has_dated_numbers());
        if generation::era(floor.0) > era_max || generation::first_revision(floor.0).0 > RAISED_DATED_REVISION_MAX {
            return Err(validate::invalid("token", format_args!("{floor} leaves the partition too few revisions")));
        }
        self.raise_numbers(floor.0, 0).map(|()| Reply::Done)
    }

    fn acquire(
        &mut self,
        context: &mut ApplyContext,
        name: &LockName,
        session: SessionId,
        wait: bool,
        share: Option<Share>,
    ) -> Outcome {
        let sidecar = self.sessions.get(session)?.member.clone();
        self.check_not_reserved(name)?;
        match self.locks.get(name) {
            Some(lock) => check_can_enqueue(context, name, lock, wait, share)?,
            None if self.locks.len() >= LOCKS_MAX => {
                let message = format!("{LOCKS_MAX} locks of the partition are held, which is the limit; release some");
                return Err(limit_reached(message));
            }
            None => {}
        }
        let token = token(self.term_floor, context.revision);
        self.sessions.attach(session, SessionResource::LockRequest(name.clone(), token));
        let lock = Arc::make_mut(self.locks.get_or_insert_with(name, Arc::default));
        lock.queue.push_back(LockRequest { token, session, sidecar, share });
        // An earlier waiter has found no room, so only the new request can be granted.
        let state = match lock.grant_next(context.version) {
            Some(request) => {
                emit(context, name, granted(request));
                LockRequestState::Granted
            }
            None => LockRequestState::Waiting,
        };
        Ok(Reply::LockRequest(LockRequestView { lock: name.clone(), token, session, state }))
    }

    fn release_lock(&mut self, context: &mut ApplyContext, name: &LockName, token: Token) -> Outcome {
        let find = |lock: &Lock| if is_on(Mutant::SkipFence) { Some(0) } else { lock.position(token) };
        let request = self.locks.get(name).and_then(|lock| lock.queue.get(find(lock)?));
        let &LockRequest { token, session, .. } = request.ok_or_else(|| token_unknown_error(name, token))?;
        self.sessions.detach(session, SessionResource::LockRequest(name.clone(), token));
        self.remove_lock_requests(context, name, &BTreeSet::from([token]), LockLeaveReason::Released);
        Ok(Reply::Done)
    }

    /// Removes requests from a lock's queue, and the lock itself once its queue is empty.
    pub(in crate::machine) fn remove_lock_requests(
        &mut self,
        context: &mut ApplyContext,
        name: &LockName,
        leaving: &BTreeSet<Token>,
        reason: LockLeaveReason,
    ) {
        let lock = Arc::make_mut(self.locks.get_mut(name).expect("a request belongs to a lock that exists"));
        lock.remove(context, name, leaving, reason);
        if lock.queue.is_empty() {
            self.locks.remove(name);
        }
    }

    pub(in crate::machine) fn lock_view(&self, name: &LockName) -> LockView {
        let free = Lock::default();
        let lock = self.locks.get(name).map_or(&free, Arc::as_ref);
        lock.view(name, 0..lock.queue.len(), self.revision)
    }

    /// Returns a view that lists no request but the one with this token.
    pub(in crate::machine) fn lock_view_of(&self, name: &LockName, token: Token) -> LockView {
        let free = Lock::default();
        let lock = self.locks.get(name).map_or(&free, Arc::as_ref);
        lock.view(name, lock.position(token).map_or(0..0, |position| position..position + 1), self.revision)
    }

    /// Returns the current state of a lock request.
    pub fn lock_request_state(&self, name: &LockName, token: Token) -> LockRequestState {
        let Some(lock) = self.locks.get(name) else { return LockRequestState::Ended };
        match lock.position(token) {
            Some(position) if position < lock.holders => LockRequestState::Granted,
            Some(_) => LockRequestState::Waiting,
            None => LockRequestState::Ended,
        }
    }
}

/// Checks that a request may join the queue of a held lock.
fn check_can_enqueue(
    context: &ApplyContext,
    name: &LockName,
    lock: &Lock,
    wait: bool,
    share: Option<Share>,
) -> Result<(), Rejection> {
    let must_wait = lock.waiters() > 0 || !lock.has_room(share, context.version);
    if must_wait && !wait {
        return Err(held_error(name));
    }
    if lock.waiters() >= LOCK_WAITERS_MAX {
        return Err(super::queue_full_error(name));
    }
    if share.is_some() && lock.queue.len() >= LOCK_SHARES_MAX {
        let message = format!("lock `{name}` has {LOCK_SHARES_MAX} shares, which is the limit; release some");
        return Err(limit_reached(message));
    }
    Ok(())
}
