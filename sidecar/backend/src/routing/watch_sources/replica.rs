//! Watches of the local replicas. One task for each watched replica checks its staleness for all its watchers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::WatchScope;
use coterie_core::{ErrorCode, EventId, PartitionId, Primitive, Rejection, Revision};
use coterie_env::{Budget, Env};
use coterie_replication::{Partition, WatchItem, Watcher};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::base::limits::{STALE_MS, STALE_REPLICA_SWITCH_MS, STALENESS_TICK_MS};
use crate::transport::fork::Fork;

/// What a replica's watchers must learn of, besides its events.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ReplicaHealth {
    /// Rounded down to just above the limit that it has passed, so that it seldom changes.
    stale_ms: u64,
    /// A change ends the watches of sidecars on another fork.
    epoch_id: u64,
}

type Monitors = BTreeMap<PartitionId, (Partition, watch::Sender<ReplicaHealth>)>;

/// Opens watches of the local replicas. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ReplicaWatches {
    env: Env,
    fork: Fork,
    monitors: Arc<Mutex<Monitors>>,
    /// All monitors count their ticks from here, so that an idle process wakes once for all its replicas.
    started: Instant,
}

/// A watch of a local replica.
pub(crate) struct ReplicaWatch {
    watcher: Watcher,
    health: watch::Receiver<ReplicaHealth>,
}

/// One update of a [`ReplicaWatch`].
pub(crate) enum ReplicaUpdate {
    Item(WatchItem),
    /// The replica lags by at least this many milliseconds. Reported at the start, and when it passes a limit.
    Staleness(u64),
}

/// Checks that a watch can start with a snapshot of the primitive.
pub(crate) fn check_exists(local: &Partition, primitive: &Primitive) -> Result<(), Rejection> {
    if local.with_machine(|machine| machine.contains(primitive) || machine.view(primitive).is_some()) {
        return Ok(());
    }
    Err(Rejection::new(ErrorCode::GroupUnknown, format!("there is no group `{}`", primitive.name)))
}

impl ReplicaWatches {
    pub(crate) fn new(env: &Env, fork: Fork) -> Self {
        Self { env: env.clone(), fork, monitors: Arc::default(), started: Instant::now() }
    }

    pub(crate) fn open(
        &self,
        local: &Partition,
        primitive: &Primitive,
        scope: WatchScope,
        after: Option<EventId>,
    ) -> ReplicaWatch {
        let mut health = self.subscribe(local);
        health.mark_changed();
        ReplicaWatch { watcher: local.watch_scope(primitive, scope, after), health }
    }

    fn subscribe(&self, local: &Partition) -> watch::Receiver<ReplicaHealth> {
        let mut monitors = self.monitors();
        if let Some((_, health)) = monitors.get(local.id()).filter(|(monitored, _)| monitored.is_same(local)) {
            self.refresh(local, health);
            return health.subscribe();
        }

        let (health, receiver) = watch::channel(self.health(local));
        monitors.insert(local.id().clone(), (local.clone(), health.clone()));
        self.env.spawn.spawn("watch-monitor", Box::pin(self.clone().monitor(local.clone(), health)));
        receiver
    }

    /// Runs until the replica has no watcher.
    async fn monitor(self, local: Partition, health: watch::Sender<ReplicaHealth>) {
        let mut ticks = interval_at(self.started, Duration::from_millis(STALENESS_TICK_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        // The first tick lies in the past.
        ticks.tick().await;

        loop {
            tokio::select! {
                biased;
                () = health.closed() => {}
                _ = ticks.tick() => local.advance_watches(STALENESS_TICK_MS),
            }

            let mut monitors = self.monitors();
            if health.is_closed() {
                monitors.retain(|_, (monitored, _)| !monitored.is_same(&local));
                return;
            }
            self.refresh(&local, &health);
        }
    }

    fn refresh(&self, local: &Partition, health: &watch::Sender<ReplicaHealth>) {
        let now = self.health(local);
        health.send_if_modified(|health| std::mem::replace(health, now) != now);
    }

    fn health(&self, local: &Partition) -> ReplicaHealth {
        let stale_ms = local.stale_ms();
        let passed = [STALE_REPLICA_SWITCH_MS, STALE_MS].into_iter().find(|limit_ms| stale_ms > *limit_ms);
        ReplicaHealth { stale_ms: passed.map_or(0, |limit_ms| limit_ms + 1), epoch_id: self.fork.epoch_id() }
    }

    fn monitors(&self) -> MutexGuard<'_, Monitors> {
        self.monitors.lock().expect("no panic while the lock is held")
    }
}

impl ReplicaWatch {
    /// See [`Watcher::drain`].
    pub(crate) fn drain(&mut self) -> (Vec<WatchItem>, Revision) {
        self.watcher.drain()
    }

    /// Returns the next update, or `None` once the replica has stopped. An event waits for room in `pace`. Cancel-safe.
    pub(crate) async fn next(&mut self, pace: Option<&Budget>) -> Option<ReplicaUpdate> {
        if !self.health.has_changed().ok()? {
            tokio::select! {
                biased;
                item = self.watcher.next_within(pace) => return item.map(ReplicaUpdate::Item),
                changed = self.health.changed() => changed.ok()?,
            }
        }
        Some(ReplicaUpdate::Staleness(self.health.borrow_and_update().stale_ms))
    }
}
