//! The slow scenario: disks, links or lookups become slow and never heal. Three members with default settings must keep
//! serving three pods, within bounds that follow from the delays.
//!
//! ```text
//! the cluster forms -> the condition begins -> 2 to 4 s -> its event -> every bound passes -> the verdict
//! ```

mod applications;
mod bounds;
mod condition;
mod verdict;

use std::time::Duration;

use anyhow::{Context as _, Result};
use coterie_core::PartitionId;
use coterie_core::limits::SESSION_TTL_MS_DEFAULT;
use coterie_workloads::rng::SeededRng;

use self::bounds::{Bounds, EVICTION_MS};
use self::condition::{BACKLOG, Event, LARGE_VALUE, OVERLOAD, SlowMembers, THROTTLE_PERIOD_MS};
pub use self::condition::{Condition, NAMED};
use self::verdict::{Timeline, Verdict};
use crate::cluster::{Cluster, CrashLoss, Release, StorageMode};
use crate::history::History;
use crate::progress::{PodProgress, Progress};
use crate::slow_network::{ConnectionState, Link, SlowNetwork};
use crate::world::{CLIENT_HOSTS, HOSTS};

/// The limit on simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(600);
/// How long the cluster is left alone between two steps of the driver.
const SETTLE_MS: u64 = 2_000;
/// The least time from the event to the end: three session timeouts.
const HOLD_MS_MIN: u64 = 15_000;
/// How long a wall clock keeps each error: longer than a write may take, and than the members need to compare their clocks.
const WRONG_CLOCK_MS: u64 = 3_000;
const HOUR_MS: i64 = 3_600_000;
/// A time in which the inspector hashes every replica once.
const INSPECTION_MS: u64 = 700;

/// Runs the scenario. Returns its trace, and either each measure beside its bound or the violation.
pub fn run(seed: u64, storage: StorageMode, condition: Condition) -> (String, Result<String>) {
    let network = SlowNetwork::default();
    let mut cluster =
        Cluster::start_with_defaults(network.clone(), seed, SIMULATED_TIME_MAX, storage, applications::start_on_member);
    cluster.add_clients(seed, Release::Older, applications::start_on_pod);

    let (history, bounds) = (cluster.history.clone(), Bounds::derive(&condition, storage));
    let mut driver = Driver {
        cluster,
        history: history.clone(),
        network,
        condition,
        bounds,
        slow_hosts: Vec::new(),
        verdict: Verdict::default(),
    };
    let outcome = driver.run(seed);

    // A violation of safety matters more than a missed bound.
    let observations = history.clients.observations();
    (observations.trace.clone(), coterie_workloads::check(&observations).and(outcome))
}

struct Driver<'a> {
    cluster: Cluster<'a>,
    history: History,
    network: SlowNetwork,
    condition: Condition,
    bounds: Bounds,
    /// Empty until the condition begins.
    slow_hosts: Vec<&'static str>,
    verdict: Verdict,
}

impl Driver<'_> {
    fn run(&mut self, seed: u64) -> Result<String> {
        let (Condition { event, pod_dies, .. }, bounds) = (self.condition, self.bounds);
        // Hashing megabytes twice a second would take most of the run's CPU time, so bulk is inspected at the end.
        let has_bulk = matches!(event, Some(Event::LargeValue | Event::Overload | Event::CatchUp));
        self.history.observations().progress.is_inspecting = !has_bulk;
        if event == Some(Event::Formation) {
            self.form_slowly()?;
        } else {
            self.form_and_slow_down()?;
        }

        let begin_ms = self.history.now_ms();
        if event == Some(Event::LeaderCrash) {
            // A sidecar hedges only once a keep-alive has met the delays.
            self.advance(SESSION_TTL_MS_DEFAULT / 3)?;
        }
        self.advance(SETTLE_MS + SeededRng::new(seed, "event").below(SETTLE_MS))?;
        let event_ms = self.history.now_ms();
        let leading_pod = self.history.observations().progress.leading_pod().context("no pod leads")?;
        if pod_dies {
            self.set_connections(&[leading_pod], ConnectionState::Silent);
            self.cluster.crash(leading_pod, CrashLoss::Unflushed);
        }
        self.cause_event(seed, leading_pod, begin_ms)?;
        // A large value holds up other writes until it is written, which has its own bound.
        let recovered_ms =
            if event == Some(Event::LargeValue) { self.history.now_ms() } else { event_ms + bounds.outage_ms };

        let expiry_ms = if pod_dies { bounds.expiry_ms } else { 0 };
        let hold_ms = HOLD_MS_MIN.max((recovered_ms - event_ms).max(expiry_ms) + 3 * bounds.write_ms);
        self.advance((event_ms + hold_ms).saturating_sub(self.history.now_ms()))?;
        self.history.observations().progress.is_inspecting = true;
        self.advance(INSPECTION_MS)?;

        let timeline = Timeline { begin_ms, event_ms, recovered_ms, end_ms: self.history.now_ms() };
        self.judge(timeline, pod_dies.then_some(leading_pod))
    }

    fn form_slowly(&mut self) -> Result<()> {
        self.begin_condition(&HOSTS);
        // Terms are sampled. Without the wait for that, the first leader's term could count as one that began later.
        self.demand("formation", 0, self.bounds.formation_ms, |progress| {
            serves_all_pods(progress) && progress.partitions.values().all(|partition| partition.leader().is_some())
        })?;
        self.verdict.conclude().map(drop)
    }

    fn form_and_slow_down(&mut self) -> Result<()> {
        let history = self.history.clone();
        self.cluster.wait_for("service for all pods", || serves_all_pods(&history.observations().progress))?;
        self.advance(SETTLE_MS)?;

        let [leader, other_follower, follower] = self.members_by_role();
        if matches!(self.condition.event, Some(Event::FollowerDown | Event::CatchUp)) {
            self.cluster.crash(follower, CrashLoss::Unflushed);
            self.advance(SETTLE_MS)?;
        }
        if self.condition.event == Some(Event::CatchUp) {
            history.observations().progress.bulk_request = Some(BACKLOG);
            let is_written = || history.observations().progress.bulk_writes_ms.len() == BACKLOG.writers;
            self.cluster.wait_for("the backlog", is_written)?;
        }

        match self.condition.slow {
            SlowMembers::All => self.begin_condition(&HOSTS),
            SlowMembers::Leader => self.begin_condition(&[leader]),
            SlowMembers::Followers => self.begin_condition(&[follower, other_follower]),
            SlowMembers::OneFollower => self.begin_condition(&[follower]),
        }
        Ok(())
    }

    /// Returns the members. The first leads the data partition, and the last leads nothing.
    fn members_by_role(&self) -> [&'static str; 3] {
        let progress = &self.history.observations().progress;
        let of_system = progress.partitions.get(&PartitionId::system()).and_then(|partition| partition.leader());
        let mut members = HOSTS;
        members.sort_by_key(|host| (Some(*host) != data_leader(progress), Some(*host) != of_system));
        members
    }

    fn begin_condition(&mut self, slow_hosts: &[&'static str]) {
        let Condition { flush_ms, round_trip_ms, mbit, pod_round_trip_ms, dns, .. } = self.condition;
        self.history.note("all", &format!("SLOW {slow_hosts:?} {:?} {:?}", self.condition, self.bounds));
        self.slow_hosts = slow_hosts.to_vec();
        self.network.set_dns(dns);

        let sim = &self.cluster.sim;
        let set_links = |member: &str, others: [&str; 3], link: Link| {
            others.into_iter().for_each(|other| self.network.set_link(sim.lookup(member), sim.lookup(other), link));
        };
        for member in HOSTS {
            set_links(member, CLIENT_HOSTS, Link { round_trip_ms: pod_round_trip_ms, mbit: None });
        }
        for &member in slow_hosts {
            set_links(member, CLIENT_HOSTS, Link { round_trip_ms: pod_round_trip_ms.max(round_trip_ms), mbit: None });
            set_links(member, HOSTS, Link { round_trip_ms, mbit });
            self.cluster.sim_host(member).process.flush_time().set_ms(flush_ms);
        }
    }

    /// Causes the condition's event, and waits for what it must lead to.
    fn cause_event(&mut self, seed: u64, leading_pod: &str, begin_ms: u64) -> Result<()> {
        let (now_ms, bounds) = (self.history.now_ms(), self.bounds);
        let (leader, slow_host) = (self.members_by_role()[0], self.slow_hosts[0]);
        let leads_nothing =
            |progress: &Progress, host: &str| progress.partitions.values().all(|it| it.leader() != Some(host));

        match self.condition.event {
            None | Some(Event::Formation | Event::FollowerDown) => {}
            Some(Event::PodReset) => self.set_connections(&CLIENT_HOSTS, ConnectionState::Reset),
            Some(Event::FullReset) => self.set_connections(&HOSTS, ConnectionState::Reset),
            Some(Event::Silence) => self.set_connections(&[leading_pod], ConnectionState::Silent),
            Some(Event::Overload) => self.history.observations().progress.bulk_request = Some(OVERLOAD),
            Some(Event::WrongClocks) => self.misset_clocks(&SeededRng::new(seed, "clocks"))?,
            Some(Event::LeaderCrash) => {
                self.cluster.crash(leader, CrashLoss::Unflushed);
                self.demand("election", now_ms, bounds.election_ms, |progress| leads_nothing(progress, leader))?;
            }
            Some(Event::Eviction) => {
                // A primary waits for every backup, so it gains nothing by moving.
                if self.cluster.storage == StorageMode::OnDisk {
                    self.demand("transfer", begin_ms, EVICTION_MS, |progress| leads_nothing(progress, slow_host))?;
                }
                // Flapping would show as further terms.
                self.advance(2 * EVICTION_MS)?;
            }
            Some(Event::LargeValue) => {
                self.history.observations().progress.bulk_request = Some(LARGE_VALUE);
                self.demand("large value", now_ms, bounds.large_value_ms, |it| !it.bulk_writes_ms.is_empty())?;
            }
            Some(Event::CatchUp) => {
                let revision =
                    |progress: &Progress, host: &str| progress.data_partition()?.revisions.get(host).copied();
                let missed = revision(&self.history.observations().progress, leader);
                self.cluster.restart(slow_host);
                self.demand("catch-up", now_ms, bounds.catch_up_ms, |it| revision(it, slow_host) >= missed)?;
            }
        }
        Ok(())
    }

    /// Sets the wall clock of each host ahead and behind. Then a majority shares one error, then all do, and then each has
    /// its own. The verdict demands service throughout, and after the correction.
    fn misset_clocks(&mut self, rng: &SeededRng) -> Result<()> {
        let all = [HOSTS, CLIENT_HOSTS].concat();
        let error_ms = || HOUR_MS * (1 + i64::try_from(rng.below(48)).expect("it is small"));
        let alone = all.iter().map(std::slice::from_ref);
        for hosts in alone.chain([&self.members_by_role()[..2], &all]) {
            for step_ms in [error_ms(), -error_ms(), 0] {
                hosts.iter().for_each(|host| self.step_clock(host, step_ms));
                self.advance(WRONG_CLOCK_MS)?;
            }
        }

        all.iter().for_each(|host| self.step_clock(host, rng.choose(&[1, -1]) * error_ms()));
        self.advance(WRONG_CLOCK_MS)?;
        all.iter().for_each(|host| self.step_clock(host, 0));
        self.advance(HOLD_MS_MIN)
    }

    fn step_clock(&self, host: &'static str, ms: i64) {
        self.history.note(host, &format!("CLOCK OFF BY {ms} ms"));
        self.cluster.sim_host(host).skew.step(ms);
    }

    fn set_connections(&self, hosts: &[&str], state: ConnectionState) {
        for &host in hosts {
            self.history.note(host, &format!("CONNECTIONS {state:?}"));
            self.network.set_connections(self.cluster.sim.lookup(host), state);
        }
    }

    /// Demands that `holds` within `bound_ms` of `from_ms`. It waits longer, to tell late from never.
    fn demand(&mut self, what: &str, from_ms: u64, bound_ms: u64, holds: impl Fn(&Progress) -> bool) -> Result<()> {
        let history = self.history.clone();
        let is_reached = || holds(&history.observations().progress);
        while !is_reached() && history.now_ms() < from_ms + bound_ms + HOLD_MS_MIN {
            self.advance(1)?;
        }

        self.verdict.demand(what, is_reached().then(|| history.now_ms() - from_ms), bound_ms);
        Ok(())
    }

    /// Advances simulated time, and throttles the slow members meanwhile.
    fn advance(&mut self, ms: u64) -> Result<()> {
        for _ in 0..ms {
            let is_paused = self.history.now_ms() % THROTTLE_PERIOD_MS < self.condition.pause_ms;
            for host in &self.slow_hosts {
                let gate = self.cluster.sim_host(host).process.gate();
                if is_paused { gate.close() } else { gate.open() }
            }
            self.cluster.advance(Duration::from_millis(1))?;
        }
        Ok(())
    }

    fn judge(&mut self, timeline: Timeline, dead_pod: Option<&str>) -> Result<String> {
        let progress = &self.history.observations().progress;
        let healthy = progress.pods.iter().filter(|(host, _)| Some(**host) != dead_pod);
        let healthy: Vec<&PodProgress> = healthy.map(|(_, pod)| pod).collect();

        if dead_pod.is_some() {
            let leads = healthy.iter().flat_map(|pod| &pod.lead);
            let vacant_ms = leads.filter_map(|lead| lead.from_ms.checked_sub(timeline.event_ms)).min();
            self.verdict.demand("expiry", vacant_ms, self.bounds.expiry_ms);
        }
        self.verdict.demand_service(&healthy, &self.bounds, timeline);
        self.verdict.demand_claims(&healthy, &self.bounds, timeline);
        self.verdict.demand_stable_terms(progress, self.bounds.terms, timeline);
        self.verdict.conclude()
    }
}

fn data_leader(progress: &Progress) -> Option<&'static str> {
    progress.data_partition()?.leader()
}

/// Returns whether every pod has written, holds its lock and is in the group, and one of them leads.
fn serves_all_pods(progress: &Progress) -> bool {
    let is_served = |pod: &&PodProgress| pod.has_joined && !pod.writes_ms.is_empty() && !pod.lock.is_empty();
    progress.pods.values().filter(is_served).count() == CLIENT_HOSTS.len() && progress.leading_pod().is_some()
}
