//! Clients in every pod while nodes are cut off, killed and drained, and what they saw.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use coterie_workloads::groups::GROUPS;
use coterie_workloads::real::Clients;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::api::Api;
use crate::context::Context;
use crate::inside::Inside;
use crate::kube::Pod;
use crate::manifests::{CLUSTER, PARTITION_GROUP, partition_group, partition_group_in_memory};
use crate::poll::{self, seconds};
use crate::world::{CLUSTERS, ELECTED, PARTITION_GROUPS, READY, World};

/// For longer than a session lives.
const CUT: Duration = seconds(12);
const WITHOUT_POWER: Duration = seconds(4);
/// Maps that are written to once a node is killed.
const MAPS: u32 = 20;
/// Within this time every partition takes writes again.
const TAKEN_OVER: Duration = seconds(2);
/// Within this time pods are there, or gone, and partitions where they should be.
const SCALED: Duration = seconds(120);
/// Partitions that move, of three replicas each.
const PARTITIONS: usize = 4;
const SEED: u64 = 1;
/// Where the trace goes, in the directory for temporary files.
const TRACE: &str = "coterie-e2e-histories.trace";

/// Nodes are cut off, killed and drained: what clients in all pods saw is checked.
pub(super) fn histories_while_nodes_fail(context: &Context<'_>) -> Result<()> {
    with_clients(context, &World::apply(context)?, drive)
}

/// Partitions are in memory, and a primary's node is killed: writes go on, and nothing is lost that was acknowledged.
pub(super) fn primary_killed_under_load(context: &Context<'_>) -> Result<()> {
    let group = partition_group_in_memory(PARTITION_GROUP, CLUSTER);
    with_clients(context, &World::with(context, &group)?, kill_primary)
}

/// Pods come and go for good: partitions move to the new ones and back, and clients in the others notice nothing.
pub(super) fn scaled_under_load(context: &Context<'_>) -> Result<()> {
    let mut group = partition_group(PARTITION_GROUP, CLUSTER);
    group["spec"]["partitions"] = json!(PARTITIONS);
    with_clients(context, &World::with(context, &group)?, scale)
}

pub(super) type Drive = fn(&Context<'_>, &World<'_>, &Runtime, &Clients) -> Result<()>;

/// Drives a run beside clients in every pod, whose trace is kept.
pub(super) fn with_clients(context: &Context<'_>, world: &World<'_>, drive: Drive) -> Result<()> {
    let inside = world
        .pods()?
        .iter()
        .map(|pod| Inside::of(context, &pod.name))
        .collect::<Result<Vec<_>>>()
        .context("reach into the pods")?;
    let members: Vec<_> = inside.iter().map(|inside| (inside.pod().to_owned(), inside.endpoint())).collect();
    let runtime = Runtime::new().context("start a runtime")?;
    let clients = {
        let _inside = runtime.enter();
        Clients::start(SEED, &members)?
    };
    let driven = drive(context, world, &runtime, &clients);
    let trace = std::env::temp_dir().join(TRACE);
    std::fs::write(&trace, &clients.history().seen().trace).context("write the trace")?;
    driven.with_context(|| format!("the trace of the clients is {}", trace.display()))
}

/// Ends the clients, whose histories are checked, and notes how much they did.
pub(super) fn end(context: &Context<'_>, runtime: &Runtime, clients: &Clients) -> Result<()> {
    let told = runtime.block_on(clients.end())?;
    context.measured(told.to_string());
    Ok(())
}

fn drive(context: &Context<'_>, world: &World<'_>, runtime: &Runtime, clients: &Clients) -> Result<()> {
    let note = |what: &str| {
        clients.history().note("all", what);
        context.step(what);
    };
    runtime.block_on(clients.until_changed()).context("at the beginning")?;

    let cut = leaders_pod(context, world)?;
    note(&format!("cut off {}, where {} and a leader are", cut.node, cut.name));
    let newest_term = || {
        let seen = clients.history().seen();
        seen.claims.iter().filter(|claim| claim.group == GROUPS[0]).map(|claim| claim.term).max()
    };
    let term = newest_term();
    context.environment.cut_node(&cut.node)?;
    poll::for_long(CUT);
    let led = newest_term() > term;
    context.environment.heal_node(&cut.node)?;
    note("healed");
    ensure!(led, "nobody else led {} while its leader was cut off", GROUPS[0]);
    world.wait_ready()?;
    runtime.block_on(clients.until_changed()).context("after a node was cut off")?;

    let killed = leaders_pod(context, world)?;
    note(&format!("kill {}, where {} and a leader are", killed.node, killed.name));
    context.environment.kill_node(&killed.node)?;
    poll::for_long(WITHOUT_POWER);
    context.environment.start_node(&killed.node)?;
    note("started");
    super::nodes::wait_restarted(world, &killed)?;
    world.wait_ready()?;
    runtime.block_on(clients.until_changed()).context("after a node was killed")?;

    let drained = leaders_pod(context, world)?;
    note(&format!("drain {}, where {} and a leader are", drained.node, drained.name));
    let emptied = drain(context, &drained);
    context.kube.run(&["uncordon", &drained.node])?;
    emptied?;
    note("uncordoned");
    world.wait_replaced(&drained)?;
    world.wait_ready()?;

    end(context, runtime, clients)
}

/// Every node is emptied and used again, one after the other.
pub(super) fn nodes_drained_in_turn(context: &Context<'_>) -> Result<()> {
    with_clients(context, &World::apply(context)?, |context, world, runtime, clients| {
        runtime.block_on(clients.until_changed()).context("at the beginning")?;
        for pod in world.pods()? {
            clients.history().note("all", &format!("drain {}, where {} is", pod.node, pod.name));
            let emptied = drain(context, &pod);
            context.kube.run(&["uncordon", &pod.node])?;
            emptied?;
            world.wait_replaced(&pod)?;
            world.wait_ready()?;
            runtime.block_on(clients.until_changed()).with_context(|| format!("after {} was drained", pod.node))?;
        }
        end(context, runtime, clients)
    })
}

fn kill_primary(context: &Context<'_>, world: &World<'_>, runtime: &Runtime, clients: &Clients) -> Result<()> {
    runtime.block_on(clients.until_changed()).context("at the beginning")?;
    let primary = Api::open(&context.kube, &world.pods()?[0].name)?.partition_leader(PARTITION_GROUP, 1)?;
    let primary = world.pod(&primary)?;
    let others = world.others(&primary.name)?;
    // The first write of a map also records it in the management group, which is no part of a failover.
    (0..MAPS).try_for_each(|map| write(&others[0], map))?;
    let what = format!("kill {}, where {} and a primary are", primary.node, primary.name);
    clients.history().note("all", &what);
    context.step(&what);
    let killed = Instant::now();
    context.environment.kill_node(&primary.node)?;
    // A map lies in one partition. There are more of them than partitions, so that some are in each.
    let written: Result<Vec<()>> = (0..MAPS).map(|map| write(&others[0], map)).collect();
    let took = killed.elapsed();
    context.environment.start_node(&primary.node)?;
    written?;
    let next = poll::until("the next primary", ELECTED, || others[0].partition_leader(PARTITION_GROUP, 1))?;
    ensure!(next != primary.name, "{next} is the primary still");
    context.measured(format!("{next} is the primary; all partitions took writes after {:.1} s", took.as_secs_f64()));
    ensure!(took <= TAKEN_OVER, "the last partition took writes after {took:?}");
    super::nodes::wait_restarted(world, &primary)?;
    world.wait_ready()?;
    context.kube.wait_condition((PARTITION_GROUPS, PARTITION_GROUP), "DataAtRisk", "False", READY)?;
    let status = context.kube.get(PARTITION_GROUPS, PARTITION_GROUP)?["status"].take();
    ensure!(status["dataLosses"] == 0, "data was lost: {status}");
    end(context, runtime, clients)
}

fn scale(context: &Context<'_>, world: &World<'_>, runtime: &Runtime, clients: &Clients) -> Result<()> {
    runtime.block_on(clients.until_changed()).context("at the beginning")?;
    for pods in [5, 3] {
        let what = format!("scale to {pods}");
        clients.history().note("all", &what);
        context.step(&what);
        let started = Instant::now();
        context.kube.run(&["scale", &format!("{CLUSTERS}/{CLUSTER}"), &format!("--replicas={pods}")])?;
        let load = poll::until(&format!("partitions on {pods} pods"), SCALED, || load(context, world, pods))?;
        context.measured(format!("{what}: partitions moved within {:.0} s, {load:?}", started.elapsed().as_secs_f64()));
        runtime.block_on(clients.until_changed()).with_context(|| format!("after {what}"))?;
    }
    world.wait_ready()?;
    end(context, runtime, clients)
}

/// How many replicas each pod has, once there are so many pods, all ready, and each has its share.
fn load(context: &Context<'_>, world: &World<'_>, count: usize) -> Result<BTreeMap<String, usize>> {
    let pods = world.pods()?;
    ensure!(pods.len() == count && pods.iter().all(|pod| pod.ready), "pods: {pods:?}");
    let status = Api::open(&context.kube, &pods[0].name)?.status()?;
    let groups = status["partition_groups"].as_array().cloned().unwrap_or_default();
    let group = groups.iter().find(|group| group["name"] == PARTITION_GROUP).cloned().unwrap_or_default();
    let mut load: BTreeMap<String, usize> = pods.into_iter().map(|pod| (pod.name, 0)).collect();
    for partition in group["partitions"].as_array().into_iter().flatten() {
        ensure!(partition["leaving"] == json!([]), "replicas are on their way: {partition}");
        for member in partition["replicas"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            *load.entry(member.to_owned()).or_default() += 1;
        }
    }
    // More are on a pod that is alone in its zone.
    let share = 3 * PARTITIONS / count;
    ensure!(load.len() == count && load.values().all(|has| *has >= share), "replicas: {load:?}");
    Ok(load)
}

/// Writes to a map, as often as it takes.
fn write(api: &Api, map: u32) -> Result<()> {
    let path = format!("/v1/maps/killed-{map}/entries/key");
    poll::until("a write", ELECTED, || api.request("PUT", &path, Some(&json!(map)))?.ok().map(drop))
}

/// Evicts every pod of this scenario from a node, as the PodDisruptionBudget allows it.
fn drain(context: &Context<'_>, pod: &Pod) -> Result<()> {
    let begun = Instant::now();
    let selector = format!("--pod-selector=coterie.dev/cluster={CLUSTER}");
    let drain = ["drain", &pod.node, &selector, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=60s"];
    context.kube.run(&drain)?;
    context.measured(format!("{} was drained in {:.1} s", pod.node, begun.elapsed().as_secs_f64()));
    Ok(())
}

/// The pod beside whose sidecar the leader of one of the clients' groups is.
fn leaders_pod(context: &Context<'_>, world: &World<'_>) -> Result<Pod> {
    let pods = world.pods()?;
    let asked = pods.iter().find(|pod| pod.ready).ok_or_else(|| anyhow!("no pod is ready"))?;
    let api = Api::open(&context.kube, &asked.name)?;
    let leader = poll::until("a leader", ELECTED, || {
        api.group(GROUPS[0])?.leader.ok_or_else(|| anyhow!("nobody leads {}", GROUPS[0]))
    })?;
    world.pod(&leader)
}
