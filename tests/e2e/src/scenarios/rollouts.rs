//! Checks the histories of clients in every pod during rollouts, certificate rotation and operator crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::histories::with_clients;
use crate::api::Api;
use crate::context::Context;
use crate::fixture::{CLUSTERS, Fixture, patch_spec};
use crate::kube::Pod;
use crate::logs::PodLogs;
use crate::manifests::CLUSTER;
use crate::poll::{self, seconds};

/// The timeout for replacing all pods.
const ROLLOUT_TIMEOUT: Duration = seconds(300);
/// The timeout for the sidecars' log lines to arrive.
const LOG_TIMEOUT: Duration = seconds(30);
/// How long certificates rotate. Each is valid for two minutes, so two generations expire.
const ROTATING: Duration = seconds(300);
/// The number of times that the operator is killed.
const KILLS: usize = 10;

pub(super) fn image_rolled_out_under_load(context: &Context<'_>) -> Result<()> {
    with_clients(context, &Fixture::apply(context)?, |context, fixture, workload| {
        let other = context.installation.renamed_image()?;
        for (count, image) in [(3, other.as_str()), (5, context.installation.image())] {
            scale(context, fixture, count)?;
            let what = format!("another image over {count} members");
            workload.note(&what);
            let mut slow_members = SlowMembers::follow(context)?;
            let rollout = roll_out(context, fixture, &json!({"sidecar": {"image": image}}))?;
            poll::until("the logs to explain every move", LOG_TIMEOUT, || rollout.check_moves(slow_members.read()?))?;
            context.measured(format!(
                "{what}: {:.0} s, leaders moved {:?} times; slow members: {:?}",
                rollout.duration.as_secs_f64(),
                rollout.moves,
                slow_members.names
            ));
            workload.wait_for_writes(&format!("after {what}"))?;
        }
        Ok(())
    })
}

pub(super) fn operator_killed_in_rollouts(context: &Context<'_>) -> Result<()> {
    with_clients(context, &Fixture::apply(context)?, |context, fixture, workload| {
        let (mut kills, mut round) = (0, 0);
        while kills < KILLS {
            round += 1;
            let before = fixture.pods()?;
            patch_spec(context, json!({"sidecar": {"logLevel": format!("info,round{round}=info")}}))?;
            let mut seen = BTreeSet::new();
            poll::until("the rollout to end while operators are killed", ROLLOUT_TIMEOUT, || {
                let pods = fixture.pods()?;
                let state: Vec<_> = pods.iter().map(|pod| (pod.uid.clone(), pod.ready)).collect();
                if !seen.contains(&state) && kill_active_operator(context)? {
                    seen.insert(state);
                    kills += 1;
                }
                let is_replaced = |pod: &Pod| pod.ready && before.iter().all(|before| before.uid != pod.uid);
                ensure!(pods.len() == before.len() && pods.iter().all(is_replaced), "pods: {pods:?}");
                Ok(())
            })?;
            context.step(&format!("rollout {round} ended; the operator was killed {kills} times so far"));
        }
        fixture.wait_ready()?;
        context.measured(format!("the operator was killed {kills} times in {round} rollouts"));
        workload.wait_for_writes("at the end")
    })
}

pub(super) fn certificates_rotate_under_load(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    patch_spec(context, json!({"security": {"certificateMinutes": 2}}))?;
    with_clients(context, &fixture, |context, fixture, workload| {
        // The current certificates last a week. Restarted sidecars get two-minute certificates at once.
        roll_out(context, fixture, &json!({"sidecar": {"logLevel": "info,rotating=info"}}))?;
        let pods = fixture.pods()?;
        let before = leaders(context, &pods)?;
        let mut expiries = BTreeSet::new();
        let started = Instant::now();
        while started.elapsed() < ROTATING {
            poll::hold_fault(seconds(20));
            let status = context.kube.get(CLUSTERS, CLUSTER)?["status"].take();
            expiries.extend(status["certificatesExpire"].as_str().map(str::to_owned));
            workload.wait_for_writes("while certificates rotate")?;
        }
        ensure!(fixture.pods()? == pods, "pods were replaced or unready: {:?}", fixture.pods()?);
        let after = leaders(context, &pods)?;
        context.measured(format!(
            "certificates were renewed {} times within {} s, no pod was restarted",
            expiries.len(),
            ROTATING.as_secs()
        ));
        ensure!(expiries.len() >= 5, "they were renewed {} times only: {expiries:?}", expiries.len());
        ensure!(after == before, "leaders changed: {before:?} became {after:?}");
        Ok(())
    })
}

fn scale(context: &Context<'_>, fixture: &Fixture<'_>, count: usize) -> Result<()> {
    context.kube.run(&["scale", &format!("{CLUSTERS}/{CLUSTER}"), &format!("--replicas={count}")])?;
    poll::until(&format!("{count} pods"), ROLLOUT_TIMEOUT, || {
        let pods = fixture.pods()?;
        ensure!(pods.len() == count && pods.iter().all(|pod| pod.ready), "pods: {pods:?}");
        Ok(())
    })?;
    fixture.wait_ready()
}

/// What a rollout did.
struct Rollout {
    duration: Duration,
    /// Each partition's number of leader changes.
    moves: BTreeMap<String, u64>,
    /// The partitions whose leader was the first of their replicas to be replaced. They had no up-to-date pod to move to.
    led_by_first: BTreeSet<String>,
}

impl Rollout {
    /// Fails if a partition's leader changed more often than the rollout and the slow members explain.
    fn check_moves(&self, slow_members: &BTreeSet<String>) -> Result<()> {
        let Self { moves, led_by_first, .. } = self;
        // A slow leader transfers its leadership or loses an election, and its successor's pod may be replaced later.
        let for_slowness = 2 * u64::try_from(slow_members.len())?;
        // Pods whose applications lead go later, so a partition's leader may go first. The management leader never does.
        let went_first = |partition: &str| partition != "system/1" && led_by_first.contains(partition);
        ensure!(
            moves.iter().all(|(partition, moves)| *moves <= 1 + u64::from(went_first(partition)) + for_slowness),
            "leaders moved more often than needed: {moves:?}; their leader went first: {led_by_first:?}; \
             slow members: {slow_members:?}"
        );
        Ok(())
    }
}

/// Collects the members that the sidecars report as slow, which happens on a busy machine.
struct SlowMembers<'a> {
    logs: PodLogs<'a>,
    since: Timestamp,
    names: BTreeSet<String>,
}

impl<'a> SlowMembers<'a> {
    /// Follows the current pods, before a rollout deletes their logs. Earlier reports are ignored.
    fn follow(context: &'a Context<'_>) -> Result<Self> {
        let logs = PodLogs::of_sidecars(&context.kube);
        let mut members = Self { logs, since: Timestamp::now(), names: BTreeSet::new() };
        members.read()?;
        Ok(members)
    }

    /// Returns the names that have been reported so far.
    fn read(&mut self) -> Result<&BTreeSet<String>> {
        for (_, line) in self.logs.read()? {
            if !line.contains(r#""message":"member is slow""#) {
                continue;
            }
            let entry: Value = serde_json::from_str(&line)?;
            let at: Timestamp = entry["timestamp"].as_str().context("the line has no timestamp")?.parse()?;
            if at >= self.since {
                self.names.insert(entry["fields"]["member"].as_str().context("the line has no member")?.to_owned());
            }
        }
        Ok(&self.names)
    }
}

/// Changes the spec, and waits until all pods are replaced.
fn roll_out(context: &Context<'_>, fixture: &Fixture<'_>, spec: &Value) -> Result<Rollout> {
    let before = fixture.pods()?;
    let at_start = leaders(context, &before)?;
    let started = Instant::now();
    context.kube.patch(CLUSTERS, CLUSTER, &json!({"spec": spec}))?;

    // Each pod is listed once, in the order of replacement.
    let mut replaced: Vec<String> = Vec::new();
    poll::until("every pod to be replaced and ready", ROLLOUT_TIMEOUT, || {
        let pods = fixture.pods()?;
        let is_new = |pod: &&Pod| before.iter().all(|before| before.uid != pod.uid);
        for pod in pods.iter().filter(is_new) {
            if !replaced.contains(&pod.name) {
                replaced.push(pod.name.clone());
            }
        }
        ensure!(pods.len() == before.len() && pods.iter().all(|pod| pod.ready && is_new(&pod)), "pods: {pods:?}");
        Ok(())
    })?;
    let duration = started.elapsed();
    fixture.wait_ready()?;

    let moves = leaders(context, &fixture.pods()?)?.into_iter().map(|(partition, Leadership { term, .. })| {
        let moves = term.saturating_sub(at_start.get(&partition).map_or(term, |start| start.term));
        (partition, moves)
    });
    let moves = moves.collect();
    let led_by_first = at_start.into_iter().filter(|(_, Leadership { leader, replicas, .. })| {
        replaced.iter().find(|pod| replicas.contains(pod)) == Some(leader)
    });
    Ok(Rollout { duration, moves, led_by_first: led_by_first.map(|(partition, _)| partition).collect() })
}

/// A partition's leader, its term, and the members that host its replicas.
#[derive(Debug, PartialEq)]
struct Leadership {
    leader: String,
    /// The term rises with every leader.
    term: u64,
    replicas: Vec<String>,
}

/// Returns the leadership of each partition.
fn leaders(context: &Context<'_>, pods: &[Pod]) -> Result<BTreeMap<String, Leadership>> {
    let status = Api::open(&context.kube, &pods[0].name)?.status()?;
    let mut leaders = BTreeMap::new();
    for group in status["partition_groups"].as_array().into_iter().flatten() {
        for partition in group["partitions"].as_array().into_iter().flatten() {
            let name = format!("{}/{}", group["name"].as_str().unwrap_or_default(), partition["partition"]);
            let leader = partition["leader"].as_str().unwrap_or_default().to_owned();
            let term = crate::api::number(&partition["term"]).unwrap_or_default();
            let replicas = serde_json::from_value(partition["replicas"].clone())?;
            leaders.insert(name, Leadership { leader, term, replicas });
        }
    }
    Ok(leaders)
}

/// Force-deletes the active operator's pod. Returns false if no operator is active.
fn kill_active_operator(context: &Context<'_>) -> Result<bool> {
    let kube = context.installation.kubectl();
    let lease = kube.list("leases", "")?;
    let holder = lease.iter().find_map(|lease| lease["spec"]["holderIdentity"].as_str()).unwrap_or_default();
    let killed = kube.run(&["delete", "pod", holder, "--ignore-not-found", "--grace-period=0", "--force"])?;
    Ok(killed.contains(holder) && !holder.is_empty())
}
