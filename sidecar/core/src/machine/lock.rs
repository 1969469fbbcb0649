//! Locks: one holder at a time, granted in request order.
//!
//! ```text
//!   acquire ──► queue: [ holder | waiter | waiter ]        a request = (token, session)
//!                          ▲         each token is larger than the one before it
//!                          └── on release, or when its session ends, the next request is granted
//! ```
//! A token is derived from the revision of its request, so it is larger than every earlier token of the partition, of
//! any lock. Requests are granted in order, so the tokens of a lock's holders only rise. A free lock needs no state,
//! because the revision guarantees the next token.
//!
//! The registry does not know which locks are in use. Before it moves a lock or deletes a partition, the partition
//! *reserves* the name: it confirms that the lock is free, and rejects acquisitions from sidecars with an outdated
//! route.

use std::collections::{BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::code::{ErrorCode, Rejection};
use crate::command::{EventKind, LockEvent, LockLeaveReason};
use crate::ids::{LockName, MemberName, Revision, SessionId, TERM_BITS, Term, Token};
use crate::timeline::Timeline;

mod commands;

/// A request in a lock's queue: the holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LockRequest {
    pub(super) token: Token,
    pub(super) session: SessionId,
    sidecar: MemberName,
}

/// A held lock. Its queue is never empty, and the first request is the holder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) queue: VecDeque<LockRequest>,
}

impl Lock {
    /// Restores the next request of a snapshot. Returns `None` if it is out of order.
    pub(super) fn restore(&mut self, request: LockRequest) -> Option<()> {
        let follows = self.queue.back().is_none_or(|last| last.token < request.token);
        self.queue.push_back(request);
        follows.then_some(())
    }

    /// Removes requests, then grants the lock to the next waiter if the holder was among them.
    fn remove(
        &mut self,
        context: &mut ApplyContext,
        name: &LockName,
        leaving: &BTreeSet<Token>,
        reason: LockLeaveReason,
    ) {
        let holder = self.queue.front().map(|request| request.token);
        for token in leaving {
            emit(context, name, LockEvent::Left { token: *token, reason });
        }
        self.queue.retain(|request| !leaving.contains(&request.token));
        if let Some(next) = self.queue.front().filter(|next| Some(next.token) != holder) {
            emit(context, name, granted(next));
        }
    }
}

fn emit(context: &mut ApplyContext, name: &LockName, event: LockEvent) {
    context.emit(name.into(), EventKind::Lock(event));
}

fn granted(request: &LockRequest) -> LockEvent {
    LockEvent::Granted { token: request.token, sidecar: request.sidecar.clone() }
}

/// Returns the token of a request at this revision.
fn token(term_floor: Term, revision: Revision) -> Token {
    let generation = term_floor.0 >> TERM_BITS;
    assert!(Timeline::of(revision) <= Timeline::of_generation(generation), "a timeline has fewer commands than terms");
    Token((generation << TERM_BITS) | (revision.0 % (1 << TERM_BITS)))
}

/// Returns the generation that is encoded in a token.
pub fn generation_of(token: Token) -> u64 {
    token.0 >> TERM_BITS
}

/// Returns `lock_held`.
pub fn held_error(name: &LockName) -> Rejection {
    Rejection::new(ErrorCode::LockHeld, format!("lock `{name}` is held by another: ask again, or wait for it"))
}

/// Returns `token_unknown`.
pub fn token_unknown_error(name: &LockName, token: Token) -> Rejection {
    let message = format!(
        "token: {token} is not, or no longer, of the holder of lock `{name}` or of one that waits: acquire it again"
    );
    Rejection::new(ErrorCode::TokenUnknown, message)
}
