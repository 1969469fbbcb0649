//! `coterie demo`: an election and two failovers on this machine.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use coterie_client::{Client, GroupInfo, MemberId, Term, View};
use serde_json::{Value, json};

use crate::invocation;
use crate::local::{LocalCluster, Plan, find_working_sidecar};
use crate::output::Format;
use crate::signals::{self, SHUTDOWN, Signals};
use worker::Worker;

mod worker;

const GROUP: &str = "workers";
/// Each worker has the index of its sidecar.
const WORKERS: [&str; 3] = ["worker-a", "worker-b", "worker-c"];
/// How long the workers may take to join, or a leader to start its command.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The bound on a failover: the session timeout of 5 s, an election if the same sidecar led its partition, and slack.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Shows an election and two failovers on this machine, in about ten seconds.
///
/// It starts three sidecars on free ports, and three workers, each a `coterie lead`. It kills the leading worker, and
/// then the sidecar of the next leader. Each time another worker takes over with a higher term. At the end, or after
/// Ctrl-C, it stops all processes and deletes their data.
///
/// It fails if a leader is not replaced within 10 s, or if a term does not rise.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The sidecar binary. Default: COTERIE_SIDECAR, else the one next to this binary, else the one in PATH.
    #[arg(long)]
    sidecar: Option<PathBuf>,
}

/// Runs the demo to its end, or until a shutdown signal arrives. Returns the exit status.
pub async fn run(args: Args, format: Format) -> anyhow::Result<u8> {
    let sidecar = Some(find_working_sidecar(args.sidecar.as_deref()).await?);
    let mut shutdown = Signals::listen(&SHUTDOWN)?;
    let steps = Steps { start: Instant::now(), format };
    let cluster = LocalCluster::prepare(&Plan { sidecar, ..Plan::new(WORKERS.len()) })?;
    let status = tokio::select! {
        shown = Box::pin(show(&cluster, &steps)) => shown.map(|()| 0),
        signal = shutdown.next() => Ok(signals::exit_status(signal.as_raw())),
    };
    drop(cluster);
    // The status stands even if the output is closed.
    let _ = steps.print("stopped", "everything is stopped and removed", json!({}));
    if matches!(status, Ok(0)) && format == Format::Text {
        format.progress(format_args!("for a cluster that keeps running: {} up", invocation::command()));
    }
    status
}

async fn show(cluster: &LocalCluster, steps: &Steps) -> anyhow::Result<()> {
    steps.print("starting", "three sidecars start, each a process with its own data directory", json!({}))?;
    cluster.start_all().await?;
    let members = cluster.members();
    let ready = members
        .iter()
        .enumerate()
        .map(|(index, member)| json!({"name": member.name, "api": member.endpoint(), "pid": cluster.pid(index)}));
    let fields = json!({"members": ready.collect::<Vec<_>>(), "directory": cluster.home().to_string_lossy()});
    let addresses: Vec<_> = members.iter().map(|member| format!("{} on :{}", member.name, member.api_port)).collect();
    steps.print("ready", format_args!("all are ready: {}", addresses.join(", ")), fields)?;

    let mut view = observe(cluster, 0).await?;
    let start = |(index, name)| Worker::start(cluster, index, name, GROUP);
    let mut workers = WORKERS.into_iter().enumerate().map(start).collect::<anyhow::Result<Vec<_>>>()?;
    let joined = view.wait_for(|group| group.members.len() == WORKERS.len() && group.leader.is_some());
    let group = within(START_TIMEOUT, "the workers did not join", joined).await??;
    let first = Leader::of(&group, cluster)?;
    let text = format!("three workers have joined the group `{GROUP}`, each through a different sidecar");
    steps.print("joined", text, json!({"group": GROUP}))?;
    announce(steps, &mut workers, first, None).await?;

    // The first leader's sidecar outlives both failures.
    let mut view = observe(cluster, first.index).await?;

    let (name, killed) = (WORKERS[first.index], Instant::now());
    workers[first.index].kill();
    steps.print("killed", format_args!("kill -9 {name}"), json!({"worker": name}))?;
    let second = successor(cluster, &mut view, first).await?;
    announce(steps, &mut workers, second, Some(killed.elapsed())).await?;

    let (name, sidecar, killed) = (WORKERS[second.index], &members[second.index].name, Instant::now());
    cluster.kill(second.index)?;
    let text = format!("kill -9 {sidecar}, the sidecar of {name}; its session expires in 5 s");
    steps.print("killed", text, json!({"member": sidecar}))?;
    let third = successor(cluster, &mut view, second).await?;
    announce(steps, &mut workers, third, Some(killed.elapsed())).await?;

    Ok(steps.print("passed", "each leader had a higher term than the one before: a fencing token", json!({}))?)
}

/// Creates the group if it is missing, and follows it through one sidecar.
async fn observe(cluster: &LocalCluster, index: usize) -> anyhow::Result<View> {
    let group = Client::connect(&cluster.endpoint(index))?.group(GROUP);
    group.create(None).await?;
    Ok(group.view().await?)
}

/// Waits until another worker leads.
async fn successor(cluster: &LocalCluster, view: &mut View, old: Leader) -> anyhow::Result<Leader> {
    let replaced = view.wait_for(|group| group.leader.is_some_and(|id| id != old.id));
    let group = within(FAILOVER_TIMEOUT, format!("{} was not replaced", WORKERS[old.index]), replaced).await??;
    let next = Leader::of(&group, cluster)?;
    next.check_follows(old)?;
    Ok(next)
}

/// Prints the leader, once its worker has learned the term.
async fn announce(
    steps: &Steps,
    workers: &mut [Worker<'_>],
    Leader { index, term, .. }: Leader,
    failover: Option<Duration>,
) -> anyhow::Result<()> {
    let name = WORKERS[index];
    let works = workers[index].wait_for_term(term);
    within(START_TIMEOUT, format!("{name} did not start to work in term {term}"), works).await??;
    let failover_ms = failover.map(|time| time.as_millis().to_string());
    let after = failover_ms.as_ref().map(|time| format!(" after {time} ms")).unwrap_or_default();
    let fields = json!({"worker": name, "term": term.to_string(), "failover_ms": failover_ms});
    Ok(steps.print("elected", format_args!("{name} leads in term {term}{after}"), fields)?)
}

async fn within<T>(timeout: Duration, failure: impl Display, step: impl Future<Output = T>) -> anyhow::Result<T> {
    tokio::time::timeout(timeout, step).await.ok().with_context(|| format!("{failure} within {timeout:?}"))
}

/// The leader of the group in one term.
#[derive(Clone, Copy)]
struct Leader {
    id: MemberId,
    /// The index of its worker and its sidecar.
    index: usize,
    term: Term,
}

impl Leader {
    fn of(group: &GroupInfo, cluster: &LocalCluster) -> anyhow::Result<Self> {
        let leader = group.leading().context("the group has no leader")?;
        let index = cluster.members().iter().position(|member| member.name == leader.sidecar);
        Ok(Self { id: leader.id, index: index.context("the leader's sidecar is unknown")?, term: group.term })
    }

    fn check_follows(self, old: Self) -> anyhow::Result<()> {
        ensure!(self.term > old.term, "the term did not rise: {} follows {}", self.term, old.term);
        ensure!(self.index != old.index, "{} leads again after the kill", WORKERS[old.index]);
        Ok(())
    }
}

/// Prints steps with the time since the start.
struct Steps {
    start: Instant,
    format: Format,
}

impl Steps {
    fn print(&self, event: &str, text: impl Display, mut fields: Value) -> std::io::Result<()> {
        let elapsed_ms = self.start.elapsed().as_millis();
        fields["event"] = event.into();
        fields["elapsed_ms"] = elapsed_ms.to_string().into();
        self.format.event(format_args!("{elapsed_ms:>7} ms  {text}"), &fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_needs_a_higher_term_and_another_sidecar() {
        let old = Leader { id: MemberId(1), index: 0, term: Term(2) };
        let follows = |index, term| Leader { id: MemberId(2), index, term: Term(term) }.check_follows(old).is_ok();
        assert!(follows(1, 3));
        assert!(!follows(1, 2) && !follows(1, 1) && !follows(0, 3));
    }
}
