//! The task of a member that takes shards: it follows their grants, times their releases out, and commits releases.
//!
//! **Invariant.** A member that stays in its group loses a shard only by a release from this task, which the ledger has
//! ended first. So a watch that lags can delay a grant or a move, but cannot make two promises overlap. The partition needs
//! no timer for releases: if this sidecar falls silent, its session expires.

use std::sync::atomic::Ordering;

use coterie_core::command::{
    Absence, Command, EventKind, GroupOp, Query, QueryResult, ShardSelection, ShardView, ShardsView, WatchScope,
};
use coterie_core::{GroupName, MemberId, PartitionId, Rejection};
use coterie_replication::ReadKind;

use super::Presences;
use super::membership::{MemberShards, Membership, PresenceKind, sleep_until};
use super::start_pacer::{Caution, StartPacer};
use crate::applications::liveness::{Liveness, worker_tolerance_ms};
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::base::retry::Backoff;
use crate::base::session_state::SessionState;
use crate::routing::watch::WatchUpdate;

/// Keeps the ledger of one membership in step with its partition.
pub(super) struct ShardKeeper<'a> {
    presences: &'a Presences,
    membership: &'a Membership,
    pub(super) shards: &'a MemberShards,
}

impl Presences {
    /// Returns the keeper of a membership that has asked for shards.
    pub(super) fn shard_keeper<'a>(&'a self, membership: &'a Membership) -> Option<ShardKeeper<'a>> {
        Some(ShardKeeper { presences: self, membership, shards: membership.shards.get()? })
    }

    /// Reads the shards of any member linearizably.
    pub(super) async fn read_shards(
        &self,
        partition: &PartitionId,
        group: &GroupName,
        member: MemberId,
        deadline: Deadline,
    ) -> Result<ShardsView, Rejection> {
        let query = Query::Shards { group: group.clone(), selection: ShardSelection::Member(member) };
        match self.0.router.read(partition, query, ReadKind::Linearizable, deadline).await?.answer {
            QueryResult::Shards(view) => Ok(*view),
            _ => Err(unexpected_reply("reading a member's shards")),
        }
    }
}

impl ShardKeeper<'_> {
    /// Runs until the membership ends.
    pub(super) async fn run(&self) {
        tokio::select! {
            biased;
            () = self.presences.0.stopping.cancelled() => {}
            () = self.membership.wait_end() => {}
            () = self.follow() => {}
            () = self.time_out_releases() => {}
            () = self.commit_releases() => {}
            // A lease or a probe notices a frozen application by itself.
            () = self.leave_after_silence(), if self.membership.kind == PresenceKind::Stream => {}
        }
    }

    /// Records that the application lives. From the first time on, it must keep showing that.
    pub(super) fn confirm(&self) {
        if let Some(liveness) = self.shards.liveness.get() {
            liveness.confirm();
            return;
        }

        let (inner, requested_ms) = (&self.presences.0, self.membership.options.confirm_timeout_ms.unwrap_or(0));
        let tolerance_ms = worker_tolerance_ms(inner.sessions.ttl_ms()).max(requested_ms);
        let _ = self.shards.liveness.set(Liveness::new(&inner.env.clock, tolerance_ms));
    }

    /// Calls the member's pacer with the sidecar's caution and the time.
    pub(super) fn pace<T>(&self, call: impl FnOnce(&mut StartPacer, &mut Caution, u64) -> T) -> T {
        let inner = &self.presences.0;
        let mut pacer = self.shards.pacer.lock().expect("no panic while the lock is held");
        let mut caution = inner.start_caution.lock().expect("no panic while the lock is held");
        let now_ms = inner.env.clock.monotonic_ms();
        let earlier_level = caution.level(now_ms);
        let result = call(&mut pacer, &mut caution, now_ms);

        if caution.level(now_ms) > earlier_level {
            tracing::warn!(group = %self.membership.group, "application blocked after starting shards, slowing its starts");
        }
        result
    }

    /// Ends the membership of an application that has stopped asking for its shards. Its calls are its lease.
    async fn leave_after_silence(&self) {
        let liveness = self.shards.liveness.wait().await;
        liveness.wait_for_lapse().await;
        self.pace(StartPacer::record_silence);

        let silent_ms = liveness.tolerance_ms();
        let (group, member) = (&self.membership.group, self.membership.id.0);
        let shards = self.shards.ledger.borrow().owned_count();
        tracing::warn!(%group, member, shards, silent_ms, "application stopped asking for its shards, leaving group");

        self.membership.withdraw_and_wait().await;
        self.presences.leave_until_done(self.membership, Some(Absence::LeaseExpired)).await;
    }

    /// Brings the ledger up to date without waiting for the watch.
    pub(super) async fn refresh(&self, deadline: Deadline) -> Result<(), Rejection> {
        let Membership { partition, group, id, .. } = self.membership;
        let view = self.presences.read_shards(partition, group, *id, deadline).await?;
        self.learn(view.count, &view.shards);
        Ok(())
    }

    /// Like [`ShardKeeper::refresh`], for callers that can leave it to the watch.
    pub(super) async fn try_refresh(&self, deadline: Deadline) {
        if let Err(rejection) = self.refresh(deadline).await {
            tracing::debug!(group = %self.membership.group, %rejection, "reading a member's shards failed");
        }
    }

    fn learn<'a>(&self, count: u32, views: impl IntoIterator<Item = &'a ShardView>) {
        let now_ms = self.presences.0.env.clock.monotonic_ms();
        self.shards.ledger.send_modify(|ledger| {
            views.into_iter().for_each(|view| ledger.learn(view, now_ms));
            // The call that took the shards may have been cancelled.
            if ledger.owned_count() > 0 {
                self.shards.count.get_or_init(|| count);
                if self.membership.confirmations.is_some() && !self.shards.liveness.initialized() {
                    self.confirm();
                }
            }
        });
    }

    /// Reopens the watch whenever it ends, which it does on a replica that has yet to create the group.
    async fn follow(&self) {
        let mut backoff = Backoff::default();
        while !self.presences.0.stopping.is_cancelled() {
            self.watch().await;
            backoff.wait(&self.presences.0.stopping).await;
        }
    }

    async fn watch(&self) {
        let (Membership { partition, group, id, .. }, inner) = (self.membership, &self.presences.0);
        let scope = WatchScope::ShardsOf(*id);
        let mut watch = inner.router.lazy_watch(partition, &group.into(), scope, None).outlasting_denials();
        let (mut session, mut is_stale) = (self.membership.session_status(), false);

        loop {
            let update = tokio::select! {
                biased;
                update = watch.next() => update.and_then(WatchUpdate::shards),
                // A member whose replica lags keeps its session, so it would keep shards that it never hears of.
                Ok(()) = session.changed(), if is_stale => {
                    if self.membership.session_state() == SessionState::Live {
                        self.try_refresh(Deadline::for_request(&inner.env)).await;
                    }
                    continue;
                }
            };

            match update {
                Some(WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view))) => {
                    self.learn(view.count, &view.shards);
                }
                Some(WatchUpdate::Event(event)) => {
                    if let EventKind::Shards(event) = &event.kind {
                        self.learn(event.count, event.changes.iter().map(|change| &change.shard));
                    }
                }
                Some(WatchUpdate::Connection(state)) => {
                    is_stale = state != SessionState::Live;
                    session.mark_unchanged();
                }
                // The reflector and the session decide whether the membership has ended.
                Some(WatchUpdate::Resync(None) | WatchUpdate::NewLineage(_)) => {}
                None => return,
            }
        }
    }

    async fn time_out_releases(&self) {
        let (inner, mut changes) = (&self.presences.0, self.shards.ledger.subscribe());
        loop {
            let mut overdue = Vec::new();
            self.shards.ledger.send_if_modified(|ledger| {
                overdue = ledger.time_out(inner.env.clock.monotonic_ms());
                !overdue.is_empty()
            });
            if let Some(first_shard) = overdue.first() {
                let (group, member, shards) = (&self.membership.group, self.membership.id.0, overdue.len());
                tracing::warn!(%group, member, shards, first_shard, "shard release timed out, taking the shards from their owner");
                inner.timed_out_releases.fetch_add(shards as u64, Ordering::Relaxed);
            }

            let next_ms = changes.borrow_and_update().next_timeout_ms();
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep_until(&inner.env, next_ms) => {}
            }
        }
    }

    /// Has one command in flight. The releases that arrive meanwhile share the next.
    async fn commit_releases(&self) {
        let (Membership { partition, group, id, .. }, inner) = (self.membership, &self.presences.0);
        let (mut changes, mut backoff) = (self.shards.ledger.subscribe(), Backoff::default());
        while changes.wait_for(|ledger| !ledger.uncommitted().is_empty()).await.is_ok() {
            let (op, count) = changes.borrow().next_release();
            let command = Command::Group { name: group.clone(), op: GroupOp::Shards(op) };

            let Some(result) = inner.router.write_until_done(partition, &command, &inner.stopping).await else {
                return;
            };
            if result.is_ok() {
                self.shards.ledger.send_modify(|ledger| ledger.commit(count));
            }
            let before = self.shards.commits.send_replace(result.clone().map(drop));

            // A tenant's access may come back before its session expires.
            if let Err(rejection) = result {
                if before.is_ok() {
                    tracing::warn!(%group, member = id.0, %rejection, "shard release was refused, retrying");
                }
                backoff.wait(&inner.stopping).await;
            }
        }
    }
}
