//! Measures what idle sessions cost the leader of their partition:
//!
//! ```text
//! cargo run --release -p coterie-sidecar --example idle_sessions -- 10000 30
//! ```
//! The arguments are the number of sessions and the seconds of each measurement. A cluster of three runs in this
//! process, on the real disk. Each session gets three keep-alives per default timeout (5 s), as from a sidecar, spread
//! evenly over time. The cost is the process's CPU time with the sessions minus that without them: the leadership
//! check, the lookup of each session and its deadline, and the timers.
//!
//! A second measurement includes the keep-alive messages, at both ends. A sidecar has a session on every partition that
//! it uses, here 32 that one member leads, and renews them all with one message. The sessions' real timeout is longer
//! here, so that none expires during the measurement.

#![allow(clippy::unwrap_used)] // a measurement: it stops at the first surprise

#[path = "../tests/common/mod.rs"]
mod common;

use std::time::{Duration, Instant};

use common::crowd::{Crowd, kept_alive};
use coterie_core::limits::{SESSION_TTL_MS_DEFAULT, SESSION_TTL_MS_MAX};
use coterie_core::machine::Machine;
use coterie_proto::peer::session_alive::Result as Alive;
use coterie_sidecar::applications::sessions::tracker::{KeepAlive, KeepAliveResult};
use futures_util::future::join_all;
use tokio::time::{MissedTickBehavior, interval};

/// How many partitions one member leads and every sidecar uses.
const PARTITIONS: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(1);
/// The granularity at which keep-alives are spread over time.
const TICK: Duration = Duration::from_millis(2);

/// Returns the CPU time of this process (proc(5), /proc/pid/stat: fields 14 and 15, in ticks of 10 ms).
fn cpu() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat.rsplit_once(") ").unwrap().1.split(' ').collect();
    let ticks = |index: usize| fields[index].parse::<u64>().unwrap();
    Duration::from_millis(10 * (ticks(11) + ticks(12)))
}

fn percent_of_a_core(cpu: Duration, within: Duration) -> f64 {
    100.0 * cpu.as_secs_f64() / within.as_secs_f64()
}

#[tokio::main(flavor = "current_thread")] // as the sidecar on so few cores
async fn main() {
    let mut arguments = std::env::args().skip(1).map(|argument| argument.parse::<usize>().unwrap());
    let sessions = arguments.next().unwrap_or(10_000);
    let within = Duration::from_secs(arguments.next().unwrap_or(30) as u64);
    let folder = tempfile::tempdir().unwrap();
    let nodes = common::begin_three(folder.path()).await;

    let (started, before) = (Instant::now(), cpu());
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    while started.elapsed() < within {
        ticks.tick().await;
    }
    let idle = percent_of_a_core(cpu() - before, started.elapsed());
    println!("without sessions: {idle:.2} % of a core");

    let crowd = Crowd::open(&nodes, sessions, SESSION_TTL_MS_MAX).await;
    let revision = crowd.partition.with_machine(Machine::revision);
    let tracker = crowd.node.host().session_trackers.get(&crowd.id).unwrap();
    let at_the_leader = async |holders: &[KeepAlive]| {
        for holder in holders {
            let touched = tracker.keep_alive(&crowd.partition, holder, TIMEOUT).await;
            assert!(matches!(touched, KeepAliveResult::Alive(_)), "a session has expired");
        }
    };
    measure("at the leader", idle, within, &crowd.holders, 1, at_the_leader).await;
    let leader = crowd.partition.leadership().borrow().leader.clone().unwrap();
    let other = nodes.iter().find(|node| node.sidecar().config.local.name != leader).unwrap();
    let over_the_link = async |holders: &[KeepAlive]| {
        // The message repeats one session: a sidecar has one session a partition, and this setup has one partition.
        let named = vec![(&crowd.id, holders[0].session); holders.len()];
        let answers = kept_alive(other, &leader, &holders[0], &named).await;
        let all = answers.len() == holders.len() && answers.iter().all(|it| *it == Alive::Alive(true));
        assert!(all, "a lease has lapsed: this machine stalls too often");
    };
    measure("with their messages", idle, within, &crowd.holders, PARTITIONS, over_the_link).await;
    let written = crowd.partition.with_machine(Machine::revision).0 - revision.0;
    println!("{written} entries written, {} sessions live", crowd.live());
}

/// Keeps the sessions alive with `keep`, `together` at a time and evenly over time, and prints the cost.
async fn measure(
    what: &str,
    idle: f64,
    within: Duration,
    sessions: &[KeepAlive],
    together: usize,
    keep: impl AsyncFn(&[KeepAlive]),
) {
    let every = Duration::from_millis(SESSION_TTL_MS_DEFAULT / 3);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let (started, before) = (Instant::now(), cpu());
    let mut kept = 0;
    let mut sidecars = sessions.chunks(together).cycle();
    while started.elapsed() < within {
        ticks.tick().await;
        let due = (started.elapsed().as_secs_f64() / every.as_secs_f64() * sessions.len() as f64) as usize;
        // Send all due keep-alives concurrently, as independent sidecars would.
        let mut round = Vec::new();
        while kept + together <= due {
            let sidecar = sidecars.next().unwrap();
            kept += sidecar.len();
            round.push(keep(sidecar));
        }
        join_all(round).await;
    }
    let took = started.elapsed();
    let busy = percent_of_a_core(cpu() - before, took);
    println!(
        "with {} idle sessions, {what}: {busy:.2} % of a core, {:.2} % more; {:.0} keep-alives/s, {:.2} µs each",
        sessions.len(),
        busy - idle,
        kept as f64 / took.as_secs_f64(),
        (busy - idle) / 100.0 * took.as_secs_f64() * 1e6 / kept as f64,
    );
}
