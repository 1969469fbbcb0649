//! Releases orphans: tokens on this sidecar's session that no caller owns.
//!
//! An acquire that ends as `expired` may have been applied, and the partition has forgotten which token it got. That
//! token would hold the lock for as long as the session lives. So a *sweep* follows each such acquire:
//!
//! 1. It reads the lock's tokens, and keeps those of the session.
//! 2. It waits for the requests in flight, which may still be answered with one of those tokens. A request that starts
//!    later gets a newer token, so a busy lock does not hold up its sweep.
//! 3. It releases the tokens that have no guard.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use coterie_core::command::{Command, LockOp, Query, QueryResult};
use coterie_core::machine::Machine;
use coterie_core::{LockName, PartitionId, Revision, SessionId, Token};
use coterie_replication::ReadKind;

use super::{Locks, TokenKey};
use crate::applications::sessions::Session;
use crate::base::deadline::Deadline;
use crate::base::retry::Backoff;

type SweepKey = (PartitionId, LockName, SessionId);

/// The running sweeps, and whether another request has expired since each began.
#[derive(Default)]
pub(super) struct Sweeps(Mutex<BTreeMap<SweepKey, bool>>);

impl Locks {
    /// Sweeps a lock in the background. Requests that expire during a sweep share the next one.
    pub(super) fn release_orphans(&self, partition: PartitionId, lock: LockName, session: Session) {
        let (this, key) = (self.clone(), (partition, lock, session.id()));
        if self.sweeps().insert(key.clone(), true).is_some() {
            return;
        }

        self.spawn("lock-sweep", async move {
            let is_due = || {
                let mut running = this.sweeps();
                let is_due = running.remove(&key) == Some(true);
                if is_due {
                    running.insert(key.clone(), false);
                }
                is_due
            };
            while is_due() {
                tokio::select! {
                    biased;
                    _ = session.lost() => {}
                    () = this.0.stopping.cancelled() => {}
                    () = this.sweep(&key.0, &key.1, &session) => {}
                }
            }
        });
    }

    async fn sweep(&self, partition: &PartitionId, lock: &LockName, session: &Session) {
        let (revision, mut tokens) = self.read_tokens(partition, lock).await;
        if tokens.is_empty() {
            return;
        }
        let claims = self.wait_for_claim_ids(partition, session, revision).await;
        self.0.sessions.wait_for_claims_in_flight(partition).await;

        tokens.retain(|&token| {
            let key = TokenKey { partition: partition.clone(), lock: lock.clone(), token };
            claims.binary_search(&token.0).is_ok() && !self.tokens().contains_key(&key)
        });
        if !tokens.is_empty() {
            tracing::info!(%lock, count = tokens.len(), "releasing lock tokens that no caller owns");
        }
        for token in tokens {
            let command = Command::Lock { name: lock.clone(), op: LockOp::Release(token) };
            self.0.sessions.end_unowned_claim(partition.clone(), command, self.0.router.mint(), session.clone());
        }
    }

    /// Returns the tokens of all holders and waiters, and the revision of the read. Retries even a denial: either the access
    /// returns, or the session expires.
    async fn read_tokens(&self, partition: &PartitionId, lock: &LockName) -> (Revision, Vec<Token>) {
        let mut backoff = Backoff::default();
        loop {
            let (query, deadline) = (Query::Lock(lock.clone()), Deadline::for_request(&self.0.env));
            match self.0.router.read(partition, query, ReadKind::Linearizable, deadline).await.map(|read| read.answer) {
                Ok(QueryResult::Lock(view)) => {
                    let waiters = view.waiting.iter().map(|(token, _)| token);
                    return (view.revision, view.held_tokens().iter().chain(waiters).copied().collect());
                }
                other => tracing::debug!(%lock, rejection = ?other.err(), "search for orphaned lock tokens failed"),
            }
            backoff.wait(&self.0.stopping).await;
        }
    }

    /// Returns the sorted IDs of the session's claims at `revision` or later. A lock's view cannot replace them, because
    /// it does not name the sessions of shares.
    async fn wait_for_claim_ids(&self, partition: &PartitionId, session: &Session, revision: Revision) -> Vec<u64> {
        let read = |machine: &Machine| (machine.revision() >= revision).then(|| machine.claim_ids(session.id()));
        let mut backoff = Backoff::default();
        loop {
            let local = self.0.router.with_local_machine(partition, read).flatten();
            if let Some(mut ids) = local.or_else(|| session.listed_claims().ids_since(revision)) {
                ids.sort_unstable();
                return ids;
            }
            backoff.wait(&self.0.stopping).await;
        }
    }

    fn sweeps(&self) -> MutexGuard<'_, BTreeMap<SweepKey, bool>> {
        self.0.sweeps.0.lock().expect("no panic while the lock is held")
    }
}
