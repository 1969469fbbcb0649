//! One watch per group for all memberships that this sidecar holds in it. It follows the election and those members,
//! so the joins and departures of others cost it nothing.
//!
//! A change of the election wakes all memberships, a departure wakes the one that left, and a join wakes none.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::{EventKind, GroupEvent, GroupView, WatchScope};
use coterie_core::{GroupName, MemberId, PartitionId};
use coterie_env::Env;
use tokio::sync::{Notify, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::state::GroupState;
use crate::base::limits::{BACKOFF_MS_MAX, BACKOFF_MS_MIN};
use crate::routing::router::Router;
use crate::routing::router::group_reads::{GroupRead, MemberSelection};
use crate::routing::watch::WatchUpdate;

/// Keeps a local copy of a group's state. Its watch runs until the reflector is dropped.
pub(super) struct GroupReflector {
    shared: Arc<ReflectedGroup>,
    _stop: DropGuard,
}

/// What a reflector shares with the task that runs its watch.
struct ReflectedGroup {
    env: Env,
    router: Router,
    partition: PartitionId,
    group: GroupName,
    group_state: watch::Sender<GroupState>,
    /// What to notify when a member leaves.
    departures: Mutex<BTreeMap<MemberId, Arc<Notify>>>,
}

/// Waits for the departure of one member. Dropping it unsubscribes.
pub(super) struct Departure<'a> {
    group: &'a ReflectedGroup,
    member: MemberId,
    notify: Arc<Notify>,
}

impl Departure<'_> {
    /// Completes once when the watch reports that the member left.
    pub(super) async fn reported(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Departure<'_> {
    fn drop(&mut self) {
        self.group.departures().remove(&self.member);
    }
}

impl GroupReflector {
    /// Starts a watch after `view`, the result of a join or a read.
    pub(super) fn start(
        env: &Env,
        router: &Router,
        partition: &PartitionId,
        group: &GroupName,
        view: &GroupView,
        stopping: &CancellationToken,
    ) -> Arc<Self> {
        let shared = Arc::new(ReflectedGroup {
            env: env.clone(),
            router: router.clone(),
            partition: partition.clone(),
            group: group.clone(),
            group_state: watch::Sender::new(GroupState::from_view(
                &own_part(view.clone(), router),
                env.clock.monotonic_ms(),
            )),
            departures: Mutex::default(),
        });
        let stop = stopping.child_token();
        let (reflected, stopped) = (Arc::clone(&shared), stop.clone());
        let task = async move {
            tokio::select! {
                () = stopped.cancelled() => {}
                () = reflected.run() => {}
            }
        };
        env.spawn.spawn("presence-reflector", Box::pin(task));
        Arc::new(Self { shared, _stop: stop.drop_guard() })
    }

    /// Subscribes to the departure of a member.
    pub(super) fn departure(&self, member: MemberId) -> Departure<'_> {
        let notify = Arc::clone(self.shared.departures().entry(member).or_default());
        Departure { group: &self.shared, member, notify }
    }

    /// Subscribes to the state. Notifies when the election changes or the member list is replaced.
    pub(super) fn watch_state(&self) -> watch::Receiver<GroupState> {
        self.shared.group_state.subscribe()
    }

    /// Runs `read` on the current state.
    pub(super) fn with<R>(&self, read: impl FnOnce(&GroupState) -> R) -> R {
        read(&self.shared.group_state.borrow())
    }

    /// Updates the election from a reply, which may be ahead of the watch.
    pub(super) fn learn_election(&self, view: &GroupView) {
        let now_ms = self.shared.env.clock.monotonic_ms();
        self.shared.update(|group_state| group_state.learn_election(view, now_ms));
    }
}

/// Removes the members of other sidecars, whose departures the watch does not report.
fn own_part(mut view: GroupView, router: &Router) -> GroupView {
    view.members.retain(|member| member.sidecar == *router.sidecar());
    view
}

impl ReflectedGroup {
    fn departures(&self) -> MutexGuard<'_, BTreeMap<MemberId, Arc<Notify>>> {
        self.departures.lock().expect("no panic while the lock is held")
    }

    /// Applies a change, and wakes the subscribers only if it touches the election.
    fn update(&self, change: impl FnOnce(&mut GroupState)) {
        self.group_state.send_if_modified(|group_state| {
            let before = group_state.election();
            change(group_state);
            group_state.election() != before
        });
    }

    /// Runs until the group is gone, and reopens a failed watch. Meanwhile the session's deadline bounds all promises.
    async fn run(&self) {
        let mut backoff_ms = BACKOFF_MS_MIN;
        while self.group_state.borrow().exists {
            let after = self.group_state.borrow().members_at;
            let scope = WatchScope::Sidecar(self.router.sidecar().clone());
            let mut watch =
                self.router.lazy_watch(&self.partition, &(&self.group).into(), scope, Some(after)).outlasting_denials();
            while let Some(item) = watch.next().await.and_then(WatchUpdate::group)
                && self.apply(item).await
            {
                backoff_ms = BACKOFF_MS_MIN;
            }
            tokio::time::sleep(Duration::from_millis(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(BACKOFF_MS_MAX);
        }
    }

    /// Applies an update. Returns whether the watch continues.
    async fn apply(&self, item: WatchUpdate<GroupView>) -> bool {
        let now_ms = self.env.clock.monotonic_ms();
        match item {
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) => {
                self.group_state.send_if_modified(|group_state| group_state.apply_view(&view, now_ms));
            }
            WatchUpdate::Event(event) => {
                self.update(|group_state| _ = group_state.apply_event(&event, now_ms));
                if let EventKind::Group(GroupEvent::Left { member, reason: _ }) = &event.kind
                    && let Some(notify) = self.departures().get(member)
                {
                    notify.notify_one();
                }
            }
            WatchUpdate::Resync(None) => return Box::pin(self.confirm_exists()).await,
            WatchUpdate::NewLineage(_) => self.group_state.send_modify(GroupState::reset_for_new_lineage),
            WatchUpdate::Connection(_) => {}
        }
        self.group_state.borrow().exists
    }

    /// Asks the partition's leader whether the group exists, because a lagging replica may not know it yet.
    async fn confirm_exists(&self) -> bool {
        match self.router.find_group(&self.partition, &self.group, MemberSelection::Outline).await {
            Ok(Some(GroupRead { view, .. })) => {
                let (view, now_ms) = (own_part(view, &self.router), self.env.clock.monotonic_ms());
                self.group_state.send_if_modified(|group_state| group_state.apply_view(&view, now_ms));
                true
            }
            Ok(None) => {
                self.group_state.send_modify(GroupState::mark_deleted);
                false
            }
            Err(rejection) => {
                tracing::debug!(group = %self.group, code = rejection.code.label(), %rejection, "reflector read failed");
                false
            }
        }
    }
}
