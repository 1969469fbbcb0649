//! Learns what the partition does with a token: it grants the lock, or another client releases it by force.
//!
//! Each watch is of one token, so a hand-over wakes one waiter however many there are. A holder is watched from its first
//! renewal on, and only without a local replica: most locks are released before that.

use coterie_core::command::{EventKind, LockEvent, LockRequestState, PrimitiveView, WatchScope};
use coterie_core::machine::Machine;
use coterie_core::{EventId, Rejection, Revision};
use coterie_mutants::{Mutant, is_on};
use tokio_util::sync::CancellationToken;

use super::{LockGuard, Locks, TokenKey};
use crate::routing::watch::{Watch, WatchUpdate};

impl Locks {
    /// Waits until a waiter is granted the lock. Fails if it leaves the queue, or may not watch it.
    pub(super) async fn wait_for_grant(&self, guard: &LockGuard) -> Result<(), Rejection> {
        // The waiter is in the queue at this position, so its outcome comes later.
        let mut watch = self.watch_token(&guard.key, Some(EventId { revision: guard.revision, ordinal: u32::MAX }));
        while let Some(item) = watch.next().await {
            match request_state_after(&item, &guard.key, guard.revision) {
                LockRequestState::Granted => return Ok(()),
                LockRequestState::Ended => break,
                LockRequestState::Waiting => {}
            }
        }
        Err(watch.into_denial().unwrap_or_else(|| guard.key.token_unknown()))
    }

    /// Removes a token that was released through another sidecar. If another member must be asked first, returns a
    /// signal for its answer.
    pub(super) fn check_token(&self, key: &TokenKey) -> Option<CancellationToken> {
        let revision = self.tokens().get(key)?.revision;
        let read = |machine: &Machine| {
            (machine.revision() >= revision).then(|| machine.lock_request_state(&key.lock, key.token))
        };
        if let Some(state) = self.0.router.with_local_machine(&key.partition, read).flatten() {
            if state == LockRequestState::Ended {
                self.remove_ended_token(key);
            }
            return None;
        }

        let mut tokens = self.tokens();
        let entry = tokens.get_mut(key).filter(|entry| entry.watch.is_none() && !is_on(Mutant::MissForcedRelease))?;
        let stop = self.0.stopping.child_token();
        entry.watch = Some(stop.clone().drop_guard());
        drop(tokens);

        let answered = stop.child_token();
        let watching = self.clone().watch_holder(key.clone(), revision, answered.clone());
        self.spawn("lock-watch", async move { _ = stop.run_until_cancelled(watching).await });
        Some(answered)
    }

    async fn watch_holder(self, key: TokenKey, revision: Revision, answered: CancellationToken) {
        let permit = self.0.holder_watches.try_acquire();
        let mut watch = self.watch_token(&key, None);
        while let Some(item) = watch.next().await {
            match request_state_after(&item, &key, revision) {
                LockRequestState::Waiting => {}
                // The resync that follows says whether the token has survived.
                LockRequestState::Ended if matches!(item, WatchUpdate::NewLineage(_)) => {}
                LockRequestState::Ended => self.remove_ended_token(&key),
                LockRequestState::Granted if permit.is_ok() => answered.cancel(),
                LockRequestState::Granted => break,
            }
        }

        // The next renewal asks again.
        if let Some(entry) = self.tokens().get_mut(&key) {
            entry.watch = None;
        }
    }

    fn watch_token(&self, key: &TokenKey, after: Option<EventId>) -> Watch {
        self.0.router.lazy_watch(&key.partition, &(&key.lock).into(), WatchScope::Token(key.token), after)
    }
}

/// Returns what an update of the lock's watch says about a token that the partition had at `revision`.
fn request_state_after(item: &WatchUpdate, key: &TokenKey, revision: Revision) -> LockRequestState {
    match item {
        WatchUpdate::Event(event) => match &event.kind {
            EventKind::Lock(LockEvent::Granted { token, sidecar: _ }) if *token == key.token => {
                LockRequestState::Granted
            }
            EventKind::Lock(LockEvent::Left { token, reason: _ }) if *token == key.token => LockRequestState::Ended,
            EventKind::Lock(_)
            | EventKind::Group(_)
            | EventKind::Map(_)
            | EventKind::Queue(_)
            | EventKind::Shards(_) => LockRequestState::Waiting,
        },
        // A lagging replica does not know the token yet.
        WatchUpdate::Snapshot(PrimitiveView::Lock(view)) | WatchUpdate::Resync(Some(PrimitiveView::Lock(view)))
            if view.revision >= revision =>
        {
            view.request_state(key.token)
        }
        WatchUpdate::NewLineage(_) => LockRequestState::Ended,
        WatchUpdate::Snapshot(_) | WatchUpdate::Resync(_) | WatchUpdate::Connection(_) => LockRequestState::Waiting,
    }
}
