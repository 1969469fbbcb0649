//! Measures the memory and disk space that the replicas of a process share. [`coterie_core::capacity`] decides which
//! commands to reject.
//!
//! ```text
//!  Machine::footprint ──▶ FootprintMeter (one per replica) ──▶ Capacity ◀── cgroup limit, free space of the volume
//!                                                                 ├──▶ FreeSpace: checked here, reported to the leader
//!                                                                 └──▶ early compaction
//! ```

use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::capacity::{MemoryUsage, Shortage, VolumeUsage, WriteClass};
use coterie_core::machine::{Footprint, Machine, PinnedViews};
use coterie_env::{Budgets, Env};
use coterie_store::log::{Demand, Log};
use tokio::sync::watch;

use crate::free_space::FreeSpace;
use crate::ticker::Ticker;

/// The interval between two readings of the memory limit. No estimate is older than this.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);
/// The number of refreshes after a snapshot within which the files that it replaces are freed.
const SETTLING_REFRESHES: u32 = 3;
/// The refreshes for which the log keeps an entry cached at least: a minute. Followers and the machine need it sooner.
const CACHED_REFRESHES: u64 = 120;
/// A replica spends one step of [`Machine::footprint`] per this many applied bytes, so the cost per command stays
/// constant.
const BYTES_PER_STEP: u64 = 16;

/// The memory and the volume of one process. Clones share their state. The default has no limits.
#[derive(Clone, Default)]
pub struct Capacity(Arc<Shared>);

#[derive(Default)]
struct Shared {
    log: Option<Log>,
    totals: Mutex<Totals>,
    refreshed: watch::Sender<()>,
}

#[derive(Default)]
struct Totals {
    memory: MemoryUsage,
    replicas: u64,
    snapshot_bytes: u64,
    /// The number of snapshots that are being written.
    writing: u32,
    /// The free space before those snapshots started, minus the bytes logged since. They use space that was reserved
    /// for them, so they must not stop writes.
    free_before_bytes: u64,
    settling_refreshes: u32,
    /// The memory that the views of listings keep alive.
    pinned_bytes: u64,
}

impl Capacity {
    /// Starts to monitor the memory limit, and the volume of the log if the process has one.
    pub fn start(env: &Env, ticker: Ticker, log: Option<Log>) -> Self {
        let capacity = Self(Arc::new(Shared { log, ..Shared::default() }));
        capacity.refresh(env);
        let (shared, task_env) = (Arc::downgrade(&capacity.0), env.clone());
        let task = async move {
            let mut was_short = false;
            for refreshes in 1_u64.. {
                ticker.next_multiple(REFRESH_INTERVAL).await;
                let Some(capacity) = shared.upgrade().map(Self) else { return };
                capacity.refresh(&task_env);
                if let Some(log) = capacity.0.log.as_ref().filter(|_| refreshes.is_multiple_of(CACHED_REFRESHES)) {
                    log.evict_aged();
                }

                let shortage = capacity.memory().shortage().or_else(|| capacity.volume_shortage(0));
                match (&shortage, was_short) {
                    (Some(Shortage { reason, .. }), false) => {
                        tracing::warn!(%reason, "capacity reached, rejecting writes")
                    }
                    (None, true) => tracing::info!("capacity available, accepting writes"),
                    (Some(_), true) | (None, false) => {}
                }
                was_short = shortage.is_some();
            }
        };
        env.spawn.spawn("capacity", Box::pin(task));
        capacity
    }

    /// Returns the capacity of a process without replicas. Only [`Capacity::refresh`] updates it.
    pub fn unmonitored() -> Self {
        Self(Arc::default())
    }

    /// Reads the memory limit and usage, sizes the budgets by them, and compacts a log that is short of space.
    pub fn refresh(&self, env: &Env) {
        let (limit_bytes, resident_bytes) = (env.memory.limit_bytes(), env.memory.resident_bytes());
        let mut totals = self.totals();
        totals.memory = MemoryUsage { limit_bytes, resident_bytes, ..totals.memory };
        resize(&env.budgets, totals.memory);
        totals.settling_refreshes = totals.settling_refreshes.saturating_sub(1);
        if totals.writing == 0 && totals.settling_refreshes == 0 {
            totals.free_before_bytes = 0;
        }
        drop(totals);
        if let Some(log) = self.0.log.as_ref().filter(|_| self.needs_compaction()) {
            log.reclaim();
        }
        self.0.refreshed.send_replace(());
    }

    /// Returns the memory usage of the process.
    pub fn memory(&self) -> MemoryUsage {
        self.totals().memory
    }

    /// Returns the usage of the volume, if the process has one.
    pub fn volume(&self) -> Option<VolumeUsage> {
        let log = self.0.log.as_ref()?;
        let (free_bytes, snapshot_bytes) = (log.free_bytes(), self.totals().snapshot_bytes);
        Some(VolumeUsage { free_bytes, snapshot_bytes, segment_bytes: log.segment_bytes() })
    }

    fn volume_shortage(&self, append_bytes: usize) -> Option<Shortage> {
        if let Err(error) = self.0.log.as_ref()?.check_space(Demand::Growth, append_bytes)
            && error.kind() == ErrorKind::StorageFull
        {
            return Some(Shortage { up_to: WriteClass::Consumption, reason: error.to_string() });
        }
        let volume = self.volume()?;
        let free_bytes = volume.free_bytes.max(self.totals().free_before_bytes);
        VolumeUsage { free_bytes, ..volume }.shortage()
    }

    pub(crate) fn needs_compaction(&self) -> bool {
        self.volume().is_some_and(|volume| volume.needs_compaction())
    }

    /// Returns a channel that changes after each refresh.
    pub(crate) fn refreshed(&self) -> watch::Receiver<()> {
        self.0.refreshed.subscribe()
    }

    /// Counts a snapshot as being written until the guard is dropped.
    pub(crate) fn begin_snapshot(&self) -> SnapshotGuard<'_> {
        let free_bytes = self.volume().map_or(0, |volume| volume.free_bytes);
        let mut totals = self.totals();
        totals.free_before_bytes =
            if totals.writing == 0 { free_bytes } else { free_bytes.max(totals.free_before_bytes) };
        totals.writing += 1;
        SnapshotGuard(self)
    }

    /// Returns one replica's share of [`MemoryUsage::history_bytes`].
    pub(crate) fn history_bytes(&self) -> usize {
        let totals = self.totals();
        usize::try_from(totals.memory.history_bytes() / totals.replicas.max(1)).unwrap_or(usize::MAX)
    }

    /// Returns what the other replicas leave of the budget for views, to one whose views have `own_bytes`.
    pub(crate) fn room_for_views(&self, own_bytes: u64) -> u64 {
        let totals = self.totals();
        PinnedViews::budget_bytes(totals.memory.limit_bytes).saturating_sub(totals.pinned_bytes - own_bytes)
    }

    /// Replaces one replica's part in the memory of views.
    pub(crate) fn count_views(&self, before_bytes: u64, bytes: u64) {
        let mut totals = self.totals();
        totals.pinned_bytes = totals.pinned_bytes - before_bytes + bytes;
    }

    /// Registers one more replica. A durable replica also needs space for snapshots.
    pub(crate) fn meter(&self, is_durable: bool) -> FootprintMeter {
        self.totals().replicas += 1;
        FootprintMeter { capacity: self.clone(), is_durable, reading: Mutex::new(Some(FootprintReading::default())) }
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.0.totals.lock().expect("the lock is not poisoned")
    }
}

fn resize(budgets: &Budgets, memory: MemoryUsage) {
    let Budgets { requests, answers, peer_answers, deliveries, task_copies, events, views, open } = budgets;
    task_copies.resize(memory.traffic_bytes() / 2);
    deliveries.resize(memory.traffic_bytes() * 2);
    for budget in [requests, answers, peer_answers, views] {
        budget.resize(memory.traffic_bytes());
    }
    events.resize(memory.backlog_bytes());
    open.resize(memory.open_bytes());
}

/// See [`Capacity::begin_snapshot`].
pub(crate) struct SnapshotGuard<'a>(&'a Capacity);

impl Drop for SnapshotGuard<'_> {
    fn drop(&mut self) {
        let mut totals = self.0.totals();
        totals.writing -= 1;
        totals.settling_refreshes = SETTLING_REFRESHES;
    }
}

/// One replica's contribution to the totals. The default counts nothing.
#[derive(Default)]
pub(crate) struct FootprintMeter {
    pub(crate) capacity: Capacity,
    is_durable: bool,
    /// `None` once the replica is closed. Locked before the totals.
    reading: Mutex<Option<FootprintReading>>,
}

#[derive(Default)]
struct FootprintReading {
    footprint: Footprint,
    applied_since_bytes: u64,
    is_stale: bool,
}

impl FootprintMeter {
    /// Counts bytes of log entries that are about to be applied.
    pub(crate) fn count(&self, bytes: u64) {
        if let Some(reading) = &mut *self.reading() {
            reading.applied_since_bytes += bytes;
        }
        if self.is_durable {
            let mut totals = self.capacity.totals();
            totals.free_before_bytes = totals.free_before_bytes.saturating_sub(bytes);
        }
    }

    /// Records that the machine has changed, and measures it if enough bytes were applied to amortize the cost.
    pub(crate) fn changed(&self, machine: &Machine) {
        let Some(reading) = &mut *self.reading() else { return };
        reading.is_stale = true;
        if reading.applied_since_bytes / BYTES_PER_STEP >= reading.footprint.steps {
            self.record(reading, machine.footprint());
        }
    }

    /// Measures the machine if it has changed.
    pub(crate) fn measure(&self, machine: &Machine) -> Footprint {
        let Some(reading) = &mut *self.reading() else { return Footprint::default() };
        if reading.is_stale {
            self.record(reading, machine.footprint());
        }
        reading.footprint
    }

    /// Returns the last measurement.
    pub(crate) fn last(&self) -> Footprint {
        self.reading().as_ref().map(|reading| reading.footprint).unwrap_or_default()
    }

    fn record(&self, reading: &mut FootprintReading, footprint: Footprint) {
        let before =
            std::mem::replace(reading, FootprintReading { footprint, ..FootprintReading::default() }).footprint;
        let mut totals = self.capacity.totals();
        totals.memory.state_bytes = totals.memory.state_bytes - before.memory_bytes + footprint.memory_bytes;
        if self.is_durable {
            totals.snapshot_bytes = totals.snapshot_bytes - before.snapshot_bytes + footprint.snapshot_bytes;
        }
    }

    /// Returns what this replica is short of for an append of this size.
    pub(crate) fn free_space(&self, append_bytes: usize) -> FreeSpace {
        let volume = if self.is_durable { self.capacity.volume_shortage(append_bytes) } else { None };
        match (self.capacity.memory().shortage(), volume) {
            (None, None) => FreeSpace::Ample,
            (memory, volume) => FreeSpace::Limited { memory, volume },
        }
    }

    /// Removes the replica from the totals.
    pub(crate) fn close(&self) {
        if let Some(mut reading) = self.reading().take() {
            self.record(&mut reading, Footprint::default());
            self.capacity.totals().replicas -= 1;
        }
    }

    fn reading(&self) -> MutexGuard<'_, Option<FootprintReading>> {
        self.reading.lock().expect("the lock is not poisoned")
    }
}

impl Drop for FootprintMeter {
    fn drop(&mut self) {
        self.close();
    }
}
