//! One run: three members and three pods, from their start to the figures.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::events::{Event, History};
use super::network::{self, MEMBERS, NODES, Network, PODS, address, command, name, on_node};
use super::servers::{Servers, delay_flushes, on_disk};
use super::{Run, pause};
use crate::volume::run as execute;

/// The pod that leads the applications at first.
pub(super) const LEADING_POD: usize = PODS[0];
/// The pod that writes in bulk.
pub(super) const BULK_POD: usize = PODS[2];
const HEALTHY_FLUSH_MS: f64 = 1.0;
/// How long a run waits for a start, a follower that catches up, or the recovery.
const WAIT_S: f64 = 60.0;
const POLL_S: f64 = 0.25;
/// How long a run continues after healing: longer than a lease, so that a late loss counts.
const AFTERMATH_S: f64 = 7.0;
/// The time that the servers have for reporting their status, before the faults heal.
const STATUS_S: f64 = 1.0;
/// A follower has caught up when it lags by fewer entries. The applications keep writing.
const CAUGHT_UP_ENTRIES: u64 = 5;
/// The writes in flight when a rate is measured.
pub(super) const IN_FLIGHT: f64 = 256.0;

/// Writes in a closed loop, up to a count or a time.
pub(super) struct Load {
    pub(super) count: f64,
    pub(super) kib: f64,
    pub(super) in_flight: f64,
    pub(super) seconds: f64,
}

/// The state at the start of the measurement.
#[derive(Default)]
struct Baseline {
    at_s: f64,
    term: u64,
    core_waits_s: BTreeMap<PathBuf, f64>,
}

pub(super) struct Testbed {
    pub(super) network: Network,
    pub(super) servers: Servers,
    /// The Raft leader before the first step.
    pub(super) leader: usize,
    applications: BTreeMap<usize, Child>,
    seconds: f64,
    baseline: Baseline,
    frozen_at_s: Option<f64>,
    notes: Vec<String>,
    speeds: Vec<Value>,
}

impl Testbed {
    /// Returns when every application holds its lock, and one leads.
    pub(super) fn start(run: &Run) -> Result<Self> {
        network::mount_private_files(&run.tools)?;
        let mut bed = Self {
            network: Network::create()?,
            servers: Servers::prepare(run)?,
            leader: 0,
            applications: BTreeMap::new(),
            seconds: run.seconds.into(),
            baseline: Baseline::default(),
            frozen_at_s: None,
            notes: Vec::new(),
            speeds: Vec::new(),
        };
        delay_flushes(&MEMBERS, HEALTHY_FLUSH_MS)?;
        NODES.into_iter().try_for_each(|node| bed.servers.start(node))?;
        bed.find_leader()?;

        for pod in PODS {
            let log = File::create(bed.application_log(pod))?;
            let application = command(&bed.servers.application(pod)).stdin(Stdio::piped()).stdout(log).spawn()?;
            bed.applications.insert(pod, application);
            wait_for(|| bed.serves(0.0).then_some(())).with_context(|| format!("{} does not start", name(pod)))?;
        }

        // The clock's fraction varies the phase between the faults and the keep-alives.
        pause(3.0 + 2.0 * (now_s() * 1e3).fract());
        bed.leader = bed.find_leader()?;
        bed.begin_measuring()?;
        Ok(bed)
    }

    pub(super) fn followers(&self) -> Vec<usize> {
        MEMBERS.into_iter().filter(|member| *member != self.leader).collect()
    }

    /// Returns what is left of `--seconds`.
    pub(super) fn remaining_s(&self) -> f64 {
        self.baseline.at_s + self.seconds - now_s()
    }

    /// Lets the faults last, and saves the servers' status shortly before the end.
    pub(super) fn hold(&self, seconds: f64) -> Result<()> {
        pause(seconds - STATUS_S);
        self.servers.save_status()?;
        pause(seconds.min(STATUS_S));
        Ok(())
    }

    pub(super) fn heal(&self) -> Result<()> {
        self.network.heal()?;
        delay_flushes(&MEMBERS, HEALTHY_FLUSH_MS)
    }

    /// Stops the leading application for good. Its claims and writes do not count from then on.
    pub(super) fn freeze(&mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.applications[&LEADING_POD]), Signal::STOP)?;
        self.frozen_at_s = Some(now_s());
        Ok(())
    }

    pub(super) fn start_load(&self, pod: usize, Load { count, kib, in_flight, seconds }: &Load) -> Result<()> {
        let mut input = self.applications[&pod].stdin.as_ref().context("the application has no input")?;
        Ok(writeln!(input, "{count} {kib} {in_flight} {seconds}")?)
    }

    /// Writes values while a follower is down, and measures from its start behind thin links.
    pub(super) fn catch_up(&mut self, count: f64, kib: f64, mbit: f64) -> Result<()> {
        let follower = self.followers()[0];
        self.servers.cluster.kill(follower)?;
        self.run_load(BULK_POD, &Load { count, kib, in_flight: 1.0, seconds: WAIT_S })?;
        // The applications' small writes follow, so that no large value is among the last entries.
        pause(3.0);

        self.network.set("mbit", &[follower], &MEMBERS, mbit)?;
        self.begin_measuring()?;
        self.servers.start(follower)?;
        let applied = |member| Some(self.servers.raft_state(member)?.applied);
        let caught_up = wait_for(|| (applied(self.leader)? < applied(follower)? + CAUGHT_UP_ENTRIES).then_some(()));

        let outcome = if caught_up.is_some() { "caught up" } else { "**still behind**" };
        self.notes.push(format!("{outcome} after {:.0} s", now_s() - self.baseline.at_s));
        self.servers.save_status()
    }

    /// Measures lone writes, their floor and the rate, from a follower's zone and from the leader's.
    pub(super) fn measure_speed(&mut self) -> Result<()> {
        let (leader, follower) = (self.leader, self.followers()[0]);
        let mut echo = command(&on_node(leader, &format!("/run/tools/pod echo {}", address(leader)))).spawn()?;
        let probe_ms = |line: String| anyhow::Ok(execute(&mut command(&line))?.trim().parse::<f64>()?);
        let round_trip_ms = |node| probe_ms(on_node(node, &format!("/run/tools/pod ping {}", address(leader))));
        let load = |in_flight, seconds| Load { count: f64::INFINITY, kib: 0.25, in_flight, seconds };
        let seconds = (self.seconds / 4.0).min(WAIT_S);

        for (zone, pod) in [("a follower's", PODS[follower]), ("the leader's", PODS[leader])] {
            let flush_ms = probe_ms(on_disk(follower, "/run/tools/pod flush /run/probe"))?;
            let floor_ms = [round_trip_ms(pod)?, round_trip_ms(follower)?, flush_ms];
            let [.., lone_ms] = self.run_load(pod, &load(1.0, seconds))?;

            // A second of warm-up.
            self.run_load(pod, &load(IN_FLIGHT, 1.0))?;
            let [written, _, took_s, _] = self.run_load(pod, &load(IN_FLIGHT, seconds))?;
            self.speeds.push(json!({"zone": zone, "floor_ms": floor_ms, "lone_ms": lone_ms, "rate": written / took_s}));
        }
        echo.kill()?;
        echo.wait()?;
        Ok(())
    }

    /// Heals the faults, waits for the recovery, and returns the figures.
    pub(super) fn finish(mut self) -> Result<Value> {
        let fault = self.baseline.at_s..now_s();
        self.heal()?;
        if self.frozen_at_s.is_some()
            && let Some(mut frozen) = self.applications.remove(&LEADING_POD)
        {
            frozen.kill()?;
        }

        pause(AFTERMATH_S);
        if wait_for(|| self.serves(fault.end + AFTERMATH_S).then_some(())).is_none() {
            self.notes.push("**no recovery**".to_owned());
        }

        let (history, window) = (self.history(), fault.start..now_s());
        let waited_s = |(thread, total_s): (PathBuf, f64)| {
            total_s - self.baseline.core_waits_s.get(&thread).copied().unwrap_or_default()
        };
        let core_wait_s = self.servers.core_waits_s().into_iter().map(waited_s).fold(0.0, f64::max);
        let count = |kind| history.since(window.start, kind).count();
        self.note_incidents(&history, &window);
        Ok(json!({
            "vacant_s": history.time_with_leaders_s(&window, |leaders| leaders == 0),
            "claims_lost": count("lead-") + count("lock-"),
            "stall_s": self.applications.keys().map(|pod| history.stall_s(&window, *pod)).fold(0.0, f64::max),
            "median_ms": history.median_ms(&fault),
            "terms": self.term().map(|term| term.saturating_sub(self.baseline.term)),
            "noise_percent": 100.0 * core_wait_s / (window.end - window.start),
            "notes": self.notes.join("; "),
            "speeds": self.speeds,
            "leader": name(self.leader),
            "fault_unix_s": [fault.start, fault.end],
        }))
    }

    fn note_incidents(&mut self, history: &History, window: &std::ops::Range<f64>) {
        for load in history.since(window.start, "load") {
            let [written, failed, took_s, _] = load.values;
            if self.speeds.is_empty() || failed > 0.0 {
                self.notes.push(format!("{written} written and {failed} failed in {took_s:.1} s"));
            }
        }

        let shards = history.since(window.start, "shard-").count();
        self.notes.extend((shards > 0).then(|| format!("shards ended: {shards}")));
        let overlap_s = history.time_with_leaders_s(window, |leaders| leaders > 1);
        self.notes.extend((overlap_s > 0.0).then(|| format!("**two leaders for {overlap_s:.3} s**")));
        for node in NODES {
            let status = self.servers.cluster.exit_status(node);
            self.notes.extend(status.map(|status| format!("**{} exited with {status}**", name(node))));
        }
    }

    /// Returns the numbers of the application's `load` line.
    fn run_load(&self, pod: usize, load: &Load) -> Result<[f64; 4]> {
        let started_s = now_s();
        self.start_load(pod, load)?;
        if load.count.is_infinite() {
            // Polling would take CPU time from the load.
            pause(load.seconds);
        }
        wait_for(|| self.history().since(started_s, "load").next().map(|event| event.values))
            .context("a load does not end")
    }

    fn begin_measuring(&mut self) -> Result<()> {
        let term = self.term().context("no member reports its term")?;
        self.baseline = Baseline { term, core_waits_s: self.servers.core_waits_s(), at_s: now_s() };
        Ok(())
    }

    fn term(&self) -> Option<u64> {
        MEMBERS.into_iter().filter_map(|member| Some(self.servers.raft_state(member)?.term)).max()
    }

    fn find_leader(&self) -> Result<usize> {
        let leads = |member: &usize| self.servers.raft_state(*member).is_some_and(|state| state.is_leader);
        wait_for(|| MEMBERS.into_iter().find(leads)).context("the members elect no leader")
    }

    /// Returns whether an application leads, and each holds its lock and has written since the given time.
    fn serves(&self, since_s: f64) -> bool {
        let (history, pods) = (self.history(), || self.applications.keys().copied());
        let has_written = |pod| history.since(since_s, "wrote").any(|event| event.pod == pod);
        pods().any(|pod| history.holds(pod, "lead")) && pods().all(|pod| history.holds(pod, "lock") && has_written(pod))
    }

    fn history(&self) -> History {
        let mut events = Vec::new();
        for pod in PODS {
            let log = fs::read_to_string(self.application_log(pod)).unwrap_or_default();
            events.extend(log.split_inclusive('\n').filter_map(|line| Event::parse(pod, line.strip_suffix('\n')?)));
        }
        events.extend(self.frozen_at_s.and_then(|at_s| Event::parse(LEADING_POD, &format!("{at_s} frozen"))));
        History::new(events)
    }

    fn application_log(&self, pod: usize) -> PathBuf {
        self.servers.cluster.member(pod).directory.join("application.log")
    }
}

/// Returns the Unix time, which the applications and the servers' logs also use.
fn now_s() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

/// Polls for at most [`WAIT_S`].
fn wait_for<T>(find: impl Fn() -> Option<T>) -> Option<T> {
    let deadline_s = now_s() + WAIT_S;
    loop {
        let found = find();
        if found.is_some() || now_s() > deadline_s {
            return found;
        }
        pause(POLL_S);
    }
}
