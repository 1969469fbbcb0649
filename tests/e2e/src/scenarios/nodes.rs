//! Power loss of one node and of all nodes.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use crate::api::{Api, number};
use crate::context::Context;
use crate::fixture::{ELECTION_TIMEOUT, Fixture, LeaderPlacement, READY_TIMEOUT};
use crate::kube::Pod;
use crate::manifests::GROUP;
use crate::poll::{self, seconds};

/// The session timeout (5 s) plus 2 s.
const NEXT_LEADER_MAX: Duration = Duration::from_secs(7);
/// The most groups that are created before and while all nodes are killed.
const GROUPS_MAX: u64 = 500;

pub(super) fn node_killed(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    for placement in [LeaderPlacement::WithPartitionLeader, LeaderPlacement::Elsewhere] {
        kill_leaders_node(context, &fixture, placement)?;
    }
    Ok(())
}

fn kill_leaders_node(context: &Context<'_>, fixture: &Fixture<'_>, placement: LeaderPlacement) -> Result<()> {
    let before = fixture.move_leader(placement)?;
    let pod = fixture.pod(before.leader.as_deref().unwrap_or_default())?;
    let others = fixture.others(&pod.name)?;
    let watches = others.iter().map(|api| api.watch(GROUP)).collect::<Result<Vec<_>>>()?;

    let killed = Instant::now();
    context.environment.kill_node(&pod.node)?;
    let known =
        watches.iter().map(|watch| watch.wait_elected(before.term, killed, seconds(30))).collect::<Result<Vec<_>>>();
    let started = Instant::now();
    // Restart the node for the next scenarios, also after a failure.
    context.environment.start_node(&pod.node)?;
    let known = known?;
    let last = known.iter().map(|(at, _)| *at - killed).max().unwrap_or_default();
    context.measured(format!(
        "{placement:?}: node {} killed, the next leader (term {}) known to all others after {:.2} s",
        pod.node,
        known[0].1.term,
        last.as_secs_f64()
    ));
    ensure!(
        last <= NEXT_LEADER_MAX,
        "the next leader was known after {last:?}; events:{}",
        watches[0].format_events(killed)
    );

    wait_restarted(fixture, &pod)?;
    let after = fixture.wait_complete(before.term)?;
    ensure!(after.members.contains(&pod.name), "{} is not in the group: {}", pod.name, after.raw);
    context.measured(format!(
        "{placement:?}: {} rejoined {:.1} s after its node's start",
        pod.name,
        started.elapsed().as_secs_f64()
    ));
    fixture.wait_ready()
}

/// Waits until the pod on a restarted node is ready, with new containers.
pub(super) fn wait_restarted(fixture: &Fixture<'_>, before: &Pod) -> Result<()> {
    poll::until(&format!("{} to be ready again", before.name), READY_TIMEOUT, || {
        let pod = fixture.pod(&before.name)?;
        ensure!(pod.ready && pod.containers != before.containers, "it is {pod:?}");
        Ok(())
    })
}

pub(super) fn all_nodes_killed(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let before = fixture.wait_complete(0)?;
    let pods = fixture.pods()?;
    let api = Api::open(&context.kube, &pods[0].name)?;

    // The writer continues during the power loss, so that the last acknowledged write is recent.
    let (acknowledged, progress) = std::sync::mpsc::channel();
    let writer = std::thread::spawn(move || write_groups(&api, &acknowledged));
    poll::until("the first writes", seconds(30), || {
        while let Ok(n) = progress.try_recv() {
            if n >= 20 {
                return Ok(());
            }
        }
        Err(anyhow!("fewer than 20 writes are acknowledged"))
    })?;
    let nodes: Vec<_> = pods.iter().map(|pod| pod.node.clone()).collect();
    let killed = std::thread::scope(|scope| {
        let kills: Vec<_> = nodes.iter().map(|node| scope.spawn(|| context.environment.kill_node(node))).collect();
        kills.into_iter().map(|kill| kill.join().map_err(|_| anyhow!("a kill panicked"))?).collect::<Result<Vec<_>>>()
    });
    for node in &nodes {
        context.environment.start_node(node)?;
    }
    killed?;
    let written = writer.join().map_err(|_| anyhow!("the writer panicked"))?;
    let started = Instant::now();
    context.step(&format!("all nodes were killed after {written} acknowledged groups, and started again"));

    for pod in &pods {
        wait_restarted(&fixture, pod)?;
    }
    fixture.wait_ready()?;
    let after = fixture.wait_complete(before.term)?;
    context.measured(format!(
        "ready with a leader {:.1} s after the start; the term changed from {} to {}",
        started.elapsed().as_secs_f64(),
        before.term,
        after.term
    ));
    let api = Api::open(&context.kube, &pods[1].name)?;
    for n in 0..written {
        let view = poll::until(&format!("group {}", name(n)), ELECTION_TIMEOUT, || api.group(&name(n)))?;
        let kept = number(&view.raw["config"]["release_timeout_ms"]);
        ensure!(
            kept == Some(timeout_ms(n)),
            "group {} was acknowledged with {} ms and has {}",
            name(n),
            timeout_ms(n),
            view.raw["config"]
        );
    }
    context.measured(format!("all {written} acknowledged groups are there with their configuration"));
    Ok(())
}

/// Creates groups until a request fails, and returns how many were acknowledged.
fn write_groups(api: &Api, acknowledged: &std::sync::mpsc::Sender<u64>) -> u64 {
    for n in 0..GROUPS_MAX {
        let config = json!({"config": {"release_timeout_ms": timeout_ms(n).to_string()}});
        let response = api
            .request("PUT", &format!("/v1/groups/{}", name(n)), Some(&config))
            .and_then(|a| a.ok())
            .context("create a group");
        if response.is_err() {
            return n;
        }
        let _ = acknowledged.send(n + 1);
    }
    GROUPS_MAX
}

fn name(n: u64) -> String {
    format!("kept-{n}")
}

/// Returns a release timeout that no other group has.
fn timeout_ms(n: u64) -> u64 {
    1_000 + n
}
