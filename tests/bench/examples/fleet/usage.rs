//! The CPU time, memory and traffic of a fleet.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result};
use coterie_bench::machine;

use crate::pods::Fleet;

/// The counters of a fleet at one moment.
pub(crate) struct Sample {
    at: Instant,
    cpu_ms: BTreeMap<u32, f64>,
    received_bytes: BTreeMap<u32, f64>,
}

/// What the voters used between two samples, and the clients that ran at both.
pub(crate) struct Usage {
    seconds: f64,
    voters_ms: Vec<f64>,
    voters_mib: Vec<f64>,
    clients: f64,
    clients_ms: f64,
    clients_bytes: f64,
}

impl Sample {
    pub(crate) fn take(fleet: &Fleet) -> Result<Self> {
        let received_bytes = received_bytes()?;
        let cpu_ms = fleet.voter_pids().chain(fleet.client_pids()).map(|pid| Ok((pid, cpu_ms(pid)?)));
        Ok(Self { at: Instant::now(), cpu_ms: cpu_ms.collect::<Result<_>>()?, received_bytes })
    }

    pub(crate) fn usage_since(&self, fleet: &Fleet) -> Result<Usage> {
        let now = Self::take(fleet)?;
        let clients: Vec<u32> = fleet.client_pids().filter(|pid| self.cpu_ms.contains_key(pid)).collect();
        let cpu_ms = |pid: u32| now.cpu_ms[&pid] - self.cpu_ms[&pid];
        let bytes = |pid| Some(now.received_bytes.get(pid)? - self.received_bytes.get(pid)?);
        Ok(Usage {
            seconds: (now.at - self.at).as_secs_f64(),
            voters_ms: fleet.voter_pids().map(cpu_ms).collect(),
            voters_mib: voters_mib(fleet)?,
            clients: clients.len() as f64,
            clients_ms: clients.iter().copied().map(cpu_ms).sum(),
            clients_bytes: clients.iter().map(bytes).sum::<Option<f64>>().context("a client has no connection")?,
        })
    }
}

impl Usage {
    pub(crate) fn clients_kb_per_second(&self) -> f64 {
        self.clients_bytes / self.seconds / 1e3
    }

    pub(crate) fn of_a_client(&self) -> String {
        let millicores = self.clients_ms / self.seconds / self.clients;
        format!("{:.3} kB/s, {millicores:.2} millicores", self.clients_kb_per_second() / self.clients)
    }

    /// Describes what each of the pods adds to a voter that was `alone`.
    pub(crate) fn of_the_busiest_voter(&self, alone: &Self, pods: usize) -> String {
        let millicores = self
            .voters_ms
            .iter()
            .zip(&alone.voters_ms)
            .map(|(with, without)| with / self.seconds - without / alone.seconds);
        let kib = self.voters_mib.iter().zip(&alone.voters_mib).map(|(with, without)| 1024.0 * (with - without));
        let (millicores, kib) = (millicores.fold(0.0, f64::max) / pods as f64, kib.fold(0.0, f64::max) / pods as f64);
        format!("{millicores:.3} millicores, {kib:.0} KiB")
    }

    /// Describes what each of `count` changes has cost beyond the same time at rest.
    pub(crate) fn beyond(&self, idle: &Self, count: usize) -> String {
        let time = self.seconds / idle.seconds;
        let pods = self.clients / idle.clients;
        let voters_ms = self.voters_ms.iter().sum::<f64>() - time * idle.voters_ms.iter().sum::<f64>();
        let clients_ms = self.clients_ms - time * pods * idle.clients_ms;
        let bytes = self.clients_bytes - time * pods * idle.clients_bytes;
        let [voters_ms, clients_ms, bytes] = [voters_ms, clients_ms, bytes].map(|total| total / count as f64);
        format!("the voters: {voters_ms:.1} ms of CPU; all other pods: {clients_ms:.1} ms, {bytes:.0} bytes")
    }
}

pub(crate) fn voters_mib(fleet: &Fleet) -> Result<Vec<f64>> {
    fleet.voter_pids().map(machine::anonymous_mib).collect()
}

/// Returns the most memory that a voter has had since its start.
pub(crate) fn voters_peak_mib(fleet: &Fleet) -> Result<f64> {
    fleet.voter_pids().try_fold(0.0, |peak, pid| Ok(machine::peak_rss_mib(pid)?.max(peak)))
}

/// Returns the CPU time of a process's threads. An idle client uses less than the 10 ms in which [`machine::cpu`] counts.
fn cpu_ms(pid: u32) -> Result<f64> {
    let threads =
        std::fs::read_dir(format!("/proc/{pid}/task")).with_context(|| format!("process {pid} has exited"))?;
    let statistics =
        threads.flatten().filter_map(|thread| std::fs::read_to_string(thread.path().join("schedstat")).ok());
    let nanoseconds = statistics.filter_map(|line| line.split(' ').next()?.parse::<f64>().ok()).reduce(|a, b| a + b);
    Ok(nanoseconds.context("the kernel keeps no scheduler statistics")? / 1e6)
}

/// Returns the bytes that each process has received on its open TCP connections.
fn received_bytes() -> Result<BTreeMap<u32, f64>> {
    let sockets =
        Command::new("ss").args(["-tinpHO", "state", "established"]).output().context("run `ss` of iproute2")?;
    let mut received = BTreeMap::new();
    for line in String::from_utf8_lossy(&sockets.stdout).lines() {
        let field = |name| line.split_once(name)?.1.split([' ', ',']).next();
        if let (Some(pid), Some(bytes)) = (field("pid="), field("bytes_received:")) {
            *received.entry(pid.parse()?).or_default() += bytes.parse::<f64>()?;
        }
    }
    Ok(received)
}
