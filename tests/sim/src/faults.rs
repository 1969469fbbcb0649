//! Injects faults as the seed decides, in sequence and overlapping, and heals each after a while.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use coterie_workloads::rng::SeededRng;

use crate::cluster::{Cluster, CrashLoss, SimHost, StorageMode};
use crate::history::{DeadReplica, ReplicaShutdown};
use crate::inspector::POLL_INTERVAL;
use crate::volume::{self, SpaceFault};
use crate::world::{ClockDrift, HOSTS};

mod clients;
mod kind;
mod links;
mod rolling_restart;
mod rules;
mod upgrade;

use clients::ClientFaults;
pub use kind::FaultKind;
use links::{LinkEffect, LinkFault};
use rolling_restart::RollingRestart;
use rules::{RuleChange, RuleChanges};
use upgrade::Upgrade;

/// The range of a fault's duration.
const DURATION_MS: (u64, u64) = (100, 2_500);
/// The range for a tight disk, long enough to use up the preallocated space.
const TIGHT_MS: (u64, u64) = (1_000, 10_000);
/// The maximum gap between two faults; each run picks one. With short gaps there is hardly ever a leader.
const GAP_MS_MAX: [u64; 3] = [1_000, 2_000, 4_000];
const GAP_MS_MIN: u64 = 50;
/// Upper bounds for a tight disk's free space, in quarters of a log segment. Below two segments the log stops accepting
/// writes, and an operation in progress finds no space to finish.
const FREE_QUARTERS: [u64; 3] = [1, 4, 12];
/// One fault in this many is an extra leadership transfer, because few transfers coincide with a lease read.
const HAND_OVER_ONE_OF: u64 = 8;
/// One run in this many may lose a volume, another may kill a replica, and another may change the voters.
const SEVERE_FAULT_ONE_OF: u64 = 3;
/// How long two hosts are partitioned before the third loses power, and how long it stays down.
const SQUEEZE_MS: (u64, u64) = (200, 700);
const BRIEF_MS: (u64, u64) = (5, 60);
/// A process pause lasts from the minimum up to one of the maximums.
const PAUSED_MS_MIN: u64 = 100;
const PAUSED_MS_MAX: [u64; 3] = [400, 2_000, 10_000];
/// A step on a slow disk takes up to one of these.
const DISK_MS: [u64; 3] = [20, 200, 1_500];
/// The maximum latency under jitter.
const JITTER_MS: u64 = 300;
/// The duration of a brief message loss.
const BLINK_MS: (u64, u64) = (1, 30);
/// The duration and maximum size of a clock step.
const STEPPED_MS: (u64, u64) = (100, 10_000);
const STEP_MS: i64 = 3_600_000;

/// The action that ends or advances an active fault.
#[derive(Clone, Copy, Debug)]
enum Remedy {
    Restart(&'static str),
    Link(LinkFault),
    Space(&'static str, SpaceFault),
    /// Continue a rolling restart.
    RollingRestart(RollingRestart),
    /// Resume a paused process.
    Resume(&'static str),
    /// Remove a disk latency of up to this many milliseconds.
    Disk(&'static str, u64),
    /// Correct a wall clock.
    Clock(&'static str),
    /// Give every host its voters back.
    Members,
    /// Change the release of one host.
    Upgrade,
    /// Inject a fault of a client sidecar.
    NextClientFault,
    /// Change the access of a client sidecar.
    Rules(RuleChange),
}

/// The fault injector.
pub struct Faults {
    rng: SeededRng,
    /// How often each kind was injected.
    pub injected: BTreeMap<FaultKind, u32>,
    /// The upgrade schedule.
    pub upgrade: Upgrade,
    clients: ClientFaults,
    rules: RuleChanges,
    /// The replica that was shut down, and its host's run count at that time.
    replica_shutdown: Option<(DeadReplica, u32)>,
    may_lose_volume: bool,
    may_kill_replica: bool,
    may_change_voters: bool,
    gap_ms_max: u64,
    /// The active faults, each with the time at which its remedy is due.
    active: Vec<(Duration, Remedy)>,
}

impl Faults {
    /// Creates the injector for a seed.
    pub fn from_seed(seed: u64, storage: StorageMode) -> Self {
        let rng = SeededRng::new(seed, "faults");
        // Only one of the three a run: two of them together could leave no majority.
        let may = rng.below(SEVERE_FAULT_ONE_OF);
        let (may_lose_volume, may_kill_replica, may_change_voters) = (may == 0, may == 1, may == 2);
        let (may_lose_volume, may_kill_replica) =
            (may_lose_volume && storage == StorageMode::OnDisk, may_kill_replica && storage == StorageMode::OnDisk);
        let (injected, active) = (BTreeMap::new(), Vec::new());
        let upgrade = match (storage, may_kill_replica) {
            (StorageMode::InMemory | StorageMode::DataGrid, _) => Upgrade::from_seed(seed).never(),
            (StorageMode::OnDisk, true) => Upgrade::from_seed(seed).only_forward(),
            (StorageMode::OnDisk, false) => Upgrade::from_seed(seed),
        };
        let gap_ms_max = rng.choose(&GAP_MS_MAX);
        Self {
            rng,
            injected,
            upgrade,
            clients: ClientFaults::from_seed(seed),
            rules: RuleChanges::from_seed(seed),
            replica_shutdown: None,
            may_lose_volume,
            may_kill_replica,
            may_change_voters,
            gap_ms_max,
            active,
        }
    }

    /// Returns the dead replica, unless its host has restarted since.
    pub fn dead(&self, cluster: &Cluster<'_>) -> Option<&DeadReplica> {
        self.replica_shutdown
            .as_ref()
            .filter(|(dead, run_count)| cluster.sim_host(dead.host).run_count() == *run_count)
            .map(|(dead, _)| dead)
    }

    /// Shuts down a leading replica after healing, if this run allows one and has had none.
    pub fn shut_down_replica_if_due(&mut self, cluster: &mut Cluster<'_>) -> Result<()> {
        if self.may_kill_replica {
            cluster.history.observations().replica_shutdown = ReplicaShutdown::Requested;
            let history = cluster.history.clone();
            cluster.wait_for("a leading replica to shut down", || {
                history.observations().replica_shutdown != ReplicaShutdown::Requested
            })?;
            self.record_dead_replica(cluster);
        }
        Ok(())
    }

    /// Records the replica that was shut down, if any.
    fn record_dead_replica(&mut self, cluster: &Cluster<'_>) {
        let ReplicaShutdown::Done(dead) = std::mem::take(&mut cluster.history.observations().replica_shutdown) else {
            return;
        };
        self.may_kill_replica = false;
        let run_count = cluster.sim_host(dead.host).run_count();
        self.replica_shutdown = Some((dead, run_count));
        *self.injected.entry(FaultKind::DeadReplica).or_default() += 1;
    }

    /// Injects faults for the given time.
    pub fn inject_for(&mut self, cluster: &mut Cluster<'_>, time: Duration) -> Result<()> {
        let end = cluster.sim.elapsed() + time;
        if cluster.sim_hosts().any(|sim_host| sim_host.skew.drift() != ClockDrift::default()) {
            self.injected.insert(FaultKind::Drift, 1);
        }
        self.active.extend(self.upgrade.next(cluster).map(|due| (due, Remedy::Upgrade)));
        self.active.extend(self.clients.next(cluster).map(|due| (due, Remedy::NextClientFault)));
        self.active.extend(self.rules.first(cluster).into_iter().map(|(due, change)| (due, Remedy::Rules(change))));
        while cluster.sim.elapsed() < end {
            let next = cluster.sim.elapsed() + self.rng.millis(GAP_MS_MIN, self.gap_ms_max);
            while let Some(due) = self.due(next) {
                cluster.advance(due.saturating_sub(cluster.sim.elapsed()))?;
                self.heal(cluster, due);
            }
            cluster.advance(next.saturating_sub(cluster.sim.elapsed()))?;
            let drawn = self.rng.choose(FaultKind::drawn(cluster.storage));
            let kind = if self.rng.below(HAND_OVER_ONE_OF) == 0 { FaultKind::HandOver } else { drawn };
            // A stopping member transfers its in-memory data, and must be able to reach the others.
            let is_transferring =
                cluster.storage == StorageMode::InMemory && cluster.sim_hosts().any(SimHost::is_stopping);
            if !is_transferring {
                self.inject(cluster, kind)?;
            }
        }
        Ok(())
    }

    /// Heals all faults and waits until every host runs: one may be stopping or have just stopped.
    pub fn end(&mut self, cluster: &mut Cluster<'_>) -> Result<()> {
        self.heal(cluster, Duration::MAX);
        cluster.advance(POLL_INTERVAL)?;
        while cluster.hosts().any(|host| cluster.sim_host(host).is_stopping() || !cluster.sim.is_host_running(host)) {
            cluster.advance(POLL_INTERVAL)?;
        }
        // A restarted host runs only from the next step on.
        cluster.advance(POLL_INTERVAL)
    }

    /// Returns when the next remedy is due, unless that is after `until`.
    fn due(&self, until: Duration) -> Option<Duration> {
        self.active.iter().map(|(due, _)| *due).min().filter(|due| *due <= until)
    }

    fn heal(&mut self, cluster: &mut Cluster<'_>, until: Duration) {
        while let Some(at) = self.active.iter().position(|(due, _)| *due <= until) {
            let before = self.link_faults();
            match self.active.remove(at).1 {
                Remedy::Restart(host) => cluster.restart(host),
                Remedy::Link(fault) => {
                    cluster.history.note(fault.host, &format!("{:?} {} ENDS", fault.effect, fault.other));
                    links::set(&mut cluster.sim, &fault, &before, &self.link_faults());
                }
                Remedy::Space(host, space_fault) => {
                    cluster.history.note(host, &format!("{space_fault:?} ENDS"));
                    self.apply_space_faults(cluster, host);
                }
                Remedy::Resume(host) => {
                    cluster.history.note(host, "RESUMES");
                    cluster.sim_host(host).process.gate().open();
                }
                Remedy::Disk(host, _) => self.apply_disk_latency(cluster, host),
                Remedy::Clock(host) => {
                    cluster.history.note(host, "CLOCK CORRECTED");
                    cluster.sim_host(host).skew.step(0);
                }
                Remedy::Members => {
                    cluster.history.note("all", "MEMBERS");
                    cluster.history.observations().members.want(None);
                }
                Remedy::RollingRestart(_) | Remedy::Upgrade | Remedy::NextClientFault | Remedy::Rules(_)
                    if until == Duration::MAX => {}
                Remedy::Rules(change) => {
                    let (due, next) = self.rules.apply(cluster, change);
                    self.activate(cluster, FaultKind::Rules, due, vec![Remedy::Rules(next)]);
                }
                Remedy::NextClientFault => {
                    if let Some((kind, end, remedies)) = self.clients.inject(cluster) {
                        self.activate(cluster, kind, end, remedies);
                    }
                    self.active.extend(self.clients.next(cluster).map(|due| (due, Remedy::NextClientFault)));
                }
                Remedy::Upgrade => {
                    if self.upgrade.advance(cluster) {
                        *self.injected.entry(FaultKind::Upgrade).or_default() += 1;
                        self.active.extend(self.upgrade.next(cluster).map(|due| (due, Remedy::Upgrade)));
                    }
                }
                Remedy::RollingRestart(roll) => {
                    self.active.extend(roll.advance(cluster).map(|(due, roll)| (due, Remedy::RollingRestart(roll))));
                }
            }
        }
    }

    /// Applies all active space faults to a host's volume.
    fn apply_space_faults(&self, cluster: &Cluster<'_>, host: &str) {
        let of_host = |(_, remedy): &(Duration, Remedy)| match remedy {
            Remedy::Space(of, space_fault) if *of == host => Some(*space_fault),
            _ => None,
        };
        let space_faults: Vec<SpaceFault> = self.active.iter().filter_map(of_host).collect();
        volume::set_space_faults(&cluster.sim_host(host).disk, &space_faults);
    }

    /// Applies the worst active latency to a host's disk.
    fn apply_disk_latency(&self, cluster: &Cluster<'_>, host: &str) {
        let of_host = |(_, remedy): &(Duration, Remedy)| match remedy {
            Remedy::Disk(of, ms) if *of == host => Some(*ms),
            _ => None,
        };
        cluster.sim_host(host).process.slow_disk(self.active.iter().filter_map(of_host).max().unwrap_or_default());
    }

    /// Returns the active link faults.
    fn link_faults(&self) -> Vec<LinkFault> {
        let of_link = |(_, remedy): &(Duration, Remedy)| match remedy {
            Remedy::Link(fault) => Some(*fault),
            _ => None,
        };
        self.active.iter().filter_map(of_link).collect()
    }

    /// Counts a fault, and puts its effects in force until `until`.
    fn activate(&mut self, cluster: &mut Cluster<'_>, kind: FaultKind, until: Duration, remedies: Vec<Remedy>) {
        *self.injected.entry(kind).or_default() += 1;
        for remedy in remedies {
            let before = self.link_faults();
            self.active.push((until, remedy));
            match remedy {
                Remedy::Link(fault) => links::set(&mut cluster.sim, &fault, &before, &self.link_faults()),
                Remedy::Space(host, _) => self.apply_space_faults(cluster, host),
                Remedy::Disk(host, _) => self.apply_disk_latency(cluster, host),
                Remedy::Restart(_)
                | Remedy::RollingRestart(_)
                | Remedy::Resume(_)
                | Remedy::Clock(_)
                | Remedy::Members
                | Remedy::Upgrade
                | Remedy::Rules(_)
                | Remedy::NextClientFault => {}
            }
        }
    }

    fn inject(&mut self, cluster: &mut Cluster<'_>, kind: FaultKind) -> Result<()> {
        let mut host = self.rng.choose(&HOSTS);
        let other = self.rng.choose(&HOSTS.into_iter().filter(|other| *other != host).collect::<Vec<_>>());
        let loss = CrashLoss::Torn(self.rng.next_u64());
        let ms = self.rng.millis(0, 2 * STEP_MS.unsigned_abs()).as_millis() as i64 - STEP_MS;
        let lasts = match kind {
            FaultKind::TightDisk => TIGHT_MS,
            FaultKind::Pause => (PAUSED_MS_MIN, self.rng.choose(&PAUSED_MS_MAX)),
            FaultKind::Blink => BLINK_MS,
            FaultKind::ClockStep => STEPPED_MS,
            _ => DURATION_MS,
        };
        let until = cluster.sim.elapsed() + self.rng.millis(lasts.0, lasts.1);
        let is_up = |cluster: &mut Cluster<'_>, host: &str| cluster.sim.is_host_running(host);
        let link = |host, other, effect| Remedy::Link(LinkFault { host, other, effect });
        let mut remedies = Vec::new();
        match kind {
            FaultKind::Crash | FaultKind::TornCrash if is_up(cluster, host) && cluster.can_lose_process_safely() => {
                cluster.crash(host, if kind == FaultKind::Crash { CrashLoss::Unflushed } else { loss });
                remedies.push(Remedy::Restart(host));
            }
            FaultKind::LostVolume if is_up(cluster, host) && self.may_lose_volume => {
                cluster.crash(host, CrashLoss::Volume);
                self.may_lose_volume = false;
                remedies.push(Remedy::Restart(host));
            }
            FaultKind::Outage => {
                for host in HOSTS {
                    if is_up(cluster, host) {
                        cluster.crash(host, loss);
                        remedies.push(Remedy::Restart(host));
                    }
                }
            }
            FaultKind::Cut => remedies.push(link(host, other, LinkEffect::Cut)),
            FaultKind::OneWay => remedies.push(link(host, other, LinkEffect::OneWay)),
            FaultKind::Isolation => {
                remedies.extend(
                    HOSTS.into_iter().filter(|other| *other != host).map(|other| link(host, other, LinkEffect::Cut)),
                );
            }
            FaultKind::Hold => remedies.push(link(host, other, LinkEffect::Held)),
            FaultKind::Delay => {
                let latency = Duration::from_millis(self.rng.below(300) + 10);
                remedies.push(link(host, other, LinkEffect::Slow(latency)));
            }
            FaultKind::ClockStep => {
                cluster.sim_host(host).skew.step(ms);
                remedies.push(Remedy::Clock(host));
            }
            FaultKind::HandOver => {
                host = cluster.history.observations().registers.unwrap_or(host);
                cluster.history.observations().transfer_requests.insert(host);
                if self.rng.below(3) > 0 {
                    let effect =
                        self.rng.choose(&[LinkEffect::Cut, LinkEffect::Held, LinkEffect::OneWay, LinkEffect::OneWay]);
                    let moment = self.rng.millis(0, 4);
                    // A leader that receives nothing asks another to lead, and never learns that it does.
                    if effect != LinkEffect::OneWay {
                        cluster.advance_until(POLL_INTERVAL * 2, |seen| !seen.transfer_requests.contains(host))?;
                        cluster.advance(moment)?;
                    }
                    remedies.extend(
                        HOSTS.into_iter().filter(|other| *other != host).map(|other| link(host, other, effect)),
                    );
                }
            }
            FaultKind::Squeeze => remedies.push(link(host, other, LinkEffect::Cut)),
            FaultKind::FullDisk => remedies.push(Remedy::Space(host, SpaceFault::ReportedFull)),
            FaultKind::TightDisk => {
                let sim_host = cluster.sim_host(host);
                let quarters = self.rng.choose(&FREE_QUARTERS);
                let more = self.rng.below(quarters * sim_host.sizes.segment_bytes / 4);
                remedies.push(Remedy::Space(host, SpaceFault::Capacity(volume::used(&sim_host.disk) + more)));
            }
            FaultKind::Pause if is_up(cluster, host) && !cluster.sim_host(host).process.gate().is_closed() => {
                cluster.sim_host(host).process.gate().close();
                remedies.push(Remedy::Resume(host));
            }
            FaultKind::DeadReplica if self.may_kill_replica => {
                cluster.history.observations().replica_shutdown = ReplicaShutdown::Requested;
                cluster.advance_until(POLL_INTERVAL * 2, |seen| seen.replica_shutdown != ReplicaShutdown::Requested)?;
                self.record_dead_replica(cluster);
                return Ok(());
            }
            FaultKind::Members
                if self.may_change_voters && cluster.history.observations().members.without.is_none() =>
            {
                cluster.history.observations().members.want(Some(host));
                cluster.history.observations().versions.record_retirement(host);
                remedies.push(Remedy::Members);
            }
            FaultKind::SlowDisk => remedies.push(Remedy::Disk(host, self.rng.choose(&DISK_MS))),
            FaultKind::Jitter => {
                let slow = LinkEffect::Slow(Duration::from_millis(JITTER_MS));
                let pairs = [(HOSTS[0], HOSTS[1]), (HOSTS[1], HOSTS[2]), (HOSTS[2], HOSTS[0])];
                remedies.extend(pairs.map(|(host, other)| Remedy::Link(LinkFault { host, other, effect: slow })));
            }
            FaultKind::Reset if cluster.sim_host(host).process.reset() > 0 => {}
            FaultKind::Blink => remedies.push(link(host, other, LinkEffect::Cut)),
            FaultKind::Stop
                if is_up(cluster, host)
                    && cluster.can_lose_process_safely()
                    && (cluster.storage == StorageMode::OnDisk || self.link_faults().is_empty()) =>
            {
                cluster.stop(host);
            }
            FaultKind::RollingRestart
                if !self.active.iter().any(|(_, remedy)| matches!(remedy, Remedy::RollingRestart(_))) =>
            {
                remedies.push(Remedy::RollingRestart(RollingRestart::from(host)));
            }
            // These cannot be injected now, are set up when the hosts start, or have their own schedule.
            FaultKind::Crash
            | FaultKind::TornCrash
            | FaultKind::LostVolume
            | FaultKind::Stop
            | FaultKind::RollingRestart
            | FaultKind::Pause
            | FaultKind::Reset
            | FaultKind::DeadReplica
            | FaultKind::Members
            | FaultKind::Drift
            | FaultKind::Upgrade
            | FaultKind::Rules
            | FaultKind::ClientCrash
            | FaultKind::ClientStop
            | FaultKind::ClientPause
            | FaultKind::ClientReset
            | FaultKind::ClientIsolation
            | FaultKind::ClientDeaf
            | FaultKind::ClientMute
            | FaultKind::ClientLink => return Ok(()),
        }
        cluster.history.note(host, &format!("FAULT {kind:?} {other}"));
        self.activate(cluster, kind, until, remedies);
        if kind == FaultKind::Squeeze {
            cluster.advance(self.rng.millis(SQUEEZE_MS.0, SQUEEZE_MS.1))?;
            let third =
                HOSTS.into_iter().find(|third| *third != host && *third != other).expect("three are more than two");
            let until = cluster.sim.elapsed() + self.rng.millis(BRIEF_MS.0, BRIEF_MS.1);
            if is_up(cluster, third) {
                cluster.crash(third, CrashLoss::Unflushed);
                self.active.push((until, Remedy::Restart(third)));
            }
        }
        Ok(())
    }
}
