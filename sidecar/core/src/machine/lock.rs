//! Locks: granted in request order, whole to one holder or in shares to several.
//!
//! ```text
//!   acquire ──► queue: [ holder | waiter | waiter ]        a request = (token, session)
//!                          ▲         each token is larger than the one before it
//!                          └── on release, or when its session ends, the next request is granted
//! ```
//! Nobody overtakes, so the holders are always the front of the queue. A share is granted if only shares are held, and
//! their permits with its own are within its own limit and the limit of each holder.
//!
//! A token is derived from the revision of its request, so it is larger than every earlier token of the partition, of
//! any lock. Requests are granted in order, so the tokens of a lock's holders only rise. A free lock needs no state,
//! because the revision guarantees the next token.
//!
//! The registry does not know which locks are in use. Before it moves a lock or deletes a partition, the partition
//! *reserves* the name: it confirms that the lock is free, and rejects acquisitions from sidecars with an outdated
//! route.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use coterie_mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::code::{ErrorCode, Rejection};
use crate::command::{EventKind, LockEvent, LockHolder, LockHolders, LockLeaveReason, LockView, Share};
use crate::ids::{LockName, MemberName, Revision, SessionId, TERM_BITS, Token};
use crate::limits::LOCK_WAITERS_MAX;
use crate::version;

mod commands;

/// A request in a lock's queue: the holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LockRequest {
    pub(super) token: Token,
    pub(super) session: SessionId,
    pub(super) sidecar: MemberName,
    /// `None` requests the whole lock. A snapshot stores it beside the request.
    #[serde(skip)]
    pub(super) share: Option<Share>,
}

/// A held lock. Its queue is never empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) queue: VecDeque<LockRequest>,
    /// How many requests at the front of the queue hold the lock.
    holders: usize,
    /// The permits of the shares that are held; 0 if the whole lock is.
    permits: u64,
}

impl Lock {
    /// Restores the next request of a snapshot. Returns `None` if it is out of order.
    ///
    /// A request behind holders holds the lock too if it is within its own limit, unless the snapshot says that it waits.
    pub(super) fn restore(&mut self, request: LockRequest, is_waiting: bool) -> Option<()> {
        let follows = self.queue.back().is_none_or(|last| last.token < request.token);
        let may_hold = !is_waiting && self.waiters() == 0;
        self.queue.push_back(request);
        if may_hold {
            self.grant_next(version::SHARES);
        }
        (follows && self.holders > 0).then_some(())
    }

    /// Returns the position of the first waiter, if only the limit of a holder keeps it waiting.
    pub(super) fn held_back(&self) -> Option<usize> {
        self.queue.get(self.holders).filter(|next| self.has_room(next.share, version::SHARES)).map(|_| self.holders)
    }

    fn waiters(&self) -> usize {
        self.queue.len() - self.holders
    }

    pub(super) fn position(&self, token: Token) -> Option<usize> {
        self.queue.binary_search_by_key(&token, |request| request.token).ok()
    }

    /// Returns a view of the requests at these positions.
    fn view(&self, name: &LockName, positions: Range<usize>, revision: Revision) -> LockView {
        let first_waiter = self.holders.clamp(positions.start, positions.end);
        let held = self.queue.range(positions.start..first_waiter);
        let holders = match held.clone().next().cloned() {
            None => LockHolders::Free,
            Some(LockRequest { token, session, sidecar, share: None }) => {
                LockHolders::Whole(LockHolder { token, session, sidecar })
            }
            Some(LockRequest { share: Some(_), .. }) => {
                LockHolders::Shares { tokens: held.map(|request| request.token).collect(), permits: self.permits }
            }
        };

        let waiting = self.queue.range(first_waiter..positions.end).map(|request| (request.token, request.session));
        LockView { name: name.clone(), holders, waiting: waiting.collect(), revision }
    }

    /// Returns whether the holders leave room for a request.
    fn has_room(&self, share: Option<Share>, machine_version: u32) -> bool {
        let Some(Share { permits, of }) = share else { return self.holders == 0 };
        let own = if is_on(Mutant::GrantBeyondPermits) { 0 } else { u64::from(permits) };
        let is_whole = self.holders > 0 && self.permits == 0;
        let is_within = |of: Option<u32>| of.is_none_or(|of| self.permits + own <= u64::from(of));
        let mut limits_of_holders = self.queue.range(..self.holders).map(|holder| holder.share?.of);
        !is_whole && is_within(of) && (machine_version < version::SMALLEST_TOTAL || limits_of_holders.all(is_within))
    }

    /// Grants the first waiter's request if there is room for it, and returns it.
    fn grant_next(&mut self, machine_version: u32) -> Option<&LockRequest> {
        let next = self.queue.get(self.holders).filter(|next| self.has_room(next.share, machine_version))?;
        self.permits += next.permits();
        self.holders += 1;
        Some(next)
    }

    /// Removes requests, then grants those of the waiters for which there is room.
    fn remove(
        &mut self,
        context: &mut ApplyContext,
        name: &LockName,
        leaving: &BTreeSet<Token>,
        reason: LockLeaveReason,
    ) {
        for token in leaving {
            emit(context, name, LockEvent::Left { token: *token, reason });
            let Some(position) = self.position(*token) else { continue };
            let request = self.queue.remove(position).expect("the position was just found");
            if position < self.holders {
                self.holders -= 1;
                self.permits -= request.permits();
            }
        }
        while let Some(next) = self.grant_next(context.version) {
            emit(context, name, granted(next));
        }

        // A lock may be held long after a crowd of waiters has left.
        if self.queue.len() < self.queue.capacity() / 4 {
            self.queue.shrink_to(2 * self.queue.len());
        }
    }
}

impl LockRequest {
    fn permits(&self) -> u64 {
        self.share.map_or(0, |share| share.permits.into())
    }
}

fn emit(context: &mut ApplyContext, name: &LockName, event: LockEvent) {
    context.emit(name.into(), EventKind::Lock(event));
}

fn granted(request: &LockRequest) -> LockEvent {
    LockEvent::Granted { token: request.token, sidecar: request.sidecar.clone() }
}

/// Returns the counted generation that is encoded in a token.
pub fn generation_of(token: Token) -> u64 {
    token.0 >> TERM_BITS
}

const QUEUE_FULL: &str = " waiters, which is the limit; retry later";

/// Returns `lock_held`.
pub fn held_error(name: &LockName) -> Rejection {
    Rejection::new(ErrorCode::LockHeld, format!("lock `{name}` is held by another: ask again, or wait for it"))
}

/// Returns the rejection of a waiter for which a lock's queue has no place.
fn queue_full_error(name: &LockName) -> Rejection {
    Rejection::new(ErrorCode::LimitReached, format!("lock `{name}` has {LOCK_WAITERS_MAX}{QUEUE_FULL}"))
}

/// Returns whether a rejection says that a lock's queue is full. Other limits have the same code.
pub fn is_queue_full(rejection: &Rejection) -> bool {
    rejection.code == ErrorCode::LimitReached && rejection.message.ends_with(QUEUE_FULL)
}

/// Returns `token_unknown`.
pub fn token_unknown_error(name: &LockName, token: Token) -> Rejection {
    let message = format!(
        "token: {token} is not, or no longer, of the holder of lock `{name}` or of one that waits: acquire it again"
    );
    Rejection::new(ErrorCode::TokenUnknown, message)
}
