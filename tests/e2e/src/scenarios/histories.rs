//! Checks the histories of clients in every pod while nodes are disconnected, killed and drained.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use coterie_workloads::groups::GROUPS;
use coterie_workloads::real::Clients;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::api::Api;
use crate::context::Context;
use crate::fixture::{CLUSTERS, ELECTION_TIMEOUT, Fixture, PARTITION_GROUPS, READY_TIMEOUT};
use crate::kube::Pod;
use crate::manifests::{CLUSTER, PARTITION_GROUP, partition_group, partition_group_in_memory};
use crate::poll::{self, seconds};
use crate::tunnel::Tunnel;

/// How long a node is disconnected: longer than the session timeout.
const CUT: Duration = seconds(12);
const WITHOUT_POWER: Duration = seconds(4);
/// The number of maps that are written after a node is killed.
const MAPS: u32 = 20;
/// The timeout for starting or stopping pods and moving the partitions.
const SCALE_TIMEOUT: Duration = seconds(300);
/// The number of partitions in the scaling scenario, each with three replicas.
const PARTITIONS: usize = 4;
const SEED: u64 = 1;

pub(super) fn histories_while_nodes_fail(context: &Context<'_>) -> Result<()> {
    with_clients(context, &Fixture::apply(context)?, drive)
}

pub(super) fn primary_killed_under_load(context: &Context<'_>) -> Result<()> {
    let group = partition_group_in_memory(PARTITION_GROUP, CLUSTER);
    with_clients(context, &Fixture::with(context, &group)?, kill_primary)
}

pub(super) fn scaled_under_load(context: &Context<'_>) -> Result<()> {
    let mut group = partition_group(PARTITION_GROUP, CLUSTER);
    group["spec"]["partitions"] = json!(PARTITIONS);
    with_clients(context, &Fixture::with(context, &group)?, scale)
}

pub(super) type Drive = fn(&Context<'_>, &Fixture<'_>, &Workload<'_>) -> Result<()>;

/// Runs `drive` while clients work in every pod. Then checks their histories, and saves their trace.
pub(super) fn with_clients(context: &Context<'_>, fixture: &Fixture<'_>, drive: Drive) -> Result<()> {
    let workload = Workload::start(context, fixture.pods()?.into_iter().map(|pod| pod.name))?;
    let checked = workload
        .wait_for_writes("at the beginning")
        .and_then(|()| drive(context, fixture, &workload))
        .and_then(|()| workload.check_histories());

    let trace = std::env::temp_dir().join(format!("coterie-{}.trace", context.kube.namespace()));
    std::fs::write(&trace, &workload.clients.history().observations().trace).context("write the trace")?;
    checked.with_context(|| format!("the trace of the clients is {}", trace.display()))
}

/// Clients that work through the sidecars of pods, and record their histories.
pub(super) struct Workload<'a> {
    context: &'a Context<'a>,
    pub(super) clients: Clients,
    pub(super) runtime: Runtime,
}

impl<'a> Workload<'a> {
    pub(super) fn start(context: &'a Context<'a>, pods: impl Iterator<Item = String>) -> Result<Self> {
        let mut members = Vec::new();
        for pod in pods {
            let tunnel = Tunnel::to_sidecar(context, &pod).context("open a tunnel into a pod")?;
            members.push((pod, tunnel.endpoint()));
        }

        let runtime = Runtime::new().context("start a runtime")?;
        let clients = runtime.block_on(async { Clients::start(SEED, &members) })?;
        Ok(Self { context, clients, runtime })
    }

    /// Prints a step, and adds it to the trace.
    pub(super) fn note(&self, what: &str) {
        self.clients.history().note("all", what);
        self.context.step(what);
    }

    /// Waits for new writes through every pod. `when` names the moment in an error.
    pub(super) fn wait_for_writes(&self, when: &str) -> Result<()> {
        self.runtime.block_on(self.clients.wait_for_writes()).with_context(|| when.to_owned())
    }

    /// Stops the clients, checks their histories, and records their statistics.
    pub(super) fn check_histories(&self) -> Result<()> {
        let summary = self.runtime.block_on(self.clients.finish())?;
        self.context.measured(summary.to_string());
        Ok(())
    }
}

fn drive(context: &Context<'_>, fixture: &Fixture<'_>, workload: &Workload<'_>) -> Result<()> {
    let cut = leaders_pod(context, fixture)?;
    workload.note(&format!("cut off {}, where {} and a leader are", cut.node, cut.name));
    let newest_term = || {
        let seen = workload.clients.history().observations();
        seen.claims.iter().filter(|claim| claim.group == GROUPS[0]).map(|claim| claim.term).max()
    };
    let term = newest_term();
    context.environment.cut_node(&cut.node)?;
    poll::hold_fault(CUT);
    let led = newest_term() > term;
    context.environment.heal_node(&cut.node)?;
    workload.note("healed");
    ensure!(led, "no other member led {} while its leader was cut off", GROUPS[0]);
    fixture.wait_ready()?;
    workload.wait_for_writes("after a node was cut off")?;

    let killed = leaders_pod(context, fixture)?;
    workload.note(&format!("kill {}, where {} and a leader are", killed.node, killed.name));
    context.environment.kill_node(&killed.node)?;
    poll::hold_fault(WITHOUT_POWER);
    context.environment.start_node(&killed.node)?;
    workload.note("started");
    super::nodes::wait_restarted(fixture, &killed)?;
    fixture.wait_ready()?;
    workload.wait_for_writes("after a node was killed")?;

    let drained = leaders_pod(context, fixture)?;
    workload.note(&format!("drain {}, where {} and a leader are", drained.node, drained.name));
    let emptied = drain(context, &drained);
    context.kube.run(&["uncordon", &drained.node])?;
    emptied?;
    workload.note("uncordoned");
    fixture.wait_replaced(&drained)?;
    fixture.wait_ready()
}

pub(super) fn nodes_drained_in_turn(context: &Context<'_>) -> Result<()> {
    with_clients(context, &Fixture::apply(context)?, |context, fixture, workload| {
        for pod in fixture.pods()? {
            workload.note(&format!("drain {}, where {} is", pod.node, pod.name));
            let emptied = drain(context, &pod);
            context.kube.run(&["uncordon", &pod.node])?;
            emptied?;
            fixture.wait_replaced(&pod)?;
            fixture.wait_ready()?;
            workload.wait_for_writes(&format!("after {} was drained", pod.node))?;
        }
        Ok(())
    })
}

fn kill_primary(context: &Context<'_>, fixture: &Fixture<'_>, workload: &Workload<'_>) -> Result<()> {
    let primary = Api::open(&context.kube, &fixture.pods()?[0].name)?.partition_leader(PARTITION_GROUP, 1)?;
    let primary = fixture.pod(&primary)?;
    let others = fixture.others(&primary.name)?;
    // The first write of a map also records it in the management group, which is no part of a failover.
    (0..MAPS).try_for_each(|map| write(&others[0], map))?;
    let what = format!("kill {}, where {} and a primary are", primary.node, primary.name);
    workload.note(&what);
    let killed = Instant::now();
    context.environment.kill_node(&primary.node)?;
    // A map is in one partition. There are more maps than partitions, so that every partition gets some.
    // The writes run side by side, so that the time is that of the failover and not of their round trips.
    let written = std::thread::scope(|scope| {
        let api = &others[0];
        let writers: Vec<_> = (0..MAPS).map(|map| scope.spawn(move || write(api, map))).collect();
        writers.into_iter().try_for_each(|writer| writer.join().map_err(|_| anyhow!("a writer panicked"))?)
    });
    let duration = killed.elapsed();
    context.environment.start_node(&primary.node)?;
    written?;
    let next = poll::until("the next primary", ELECTION_TIMEOUT, || others[0].partition_leader(PARTITION_GROUP, 1))?;
    ensure!(next != primary.name, "{next} is still the primary");
    context.measured(format!(
        "{next} is the primary; all partitions accepted writes after {:.1} s",
        duration.as_secs_f64()
    ));
    // `make bench-failover` sets it, for an idle machine.
    if let Ok(limit_ms) = std::env::var("COTERIE_FAILOVER_MS_MAX") {
        let limit = Duration::from_millis(limit_ms.parse().context("COTERIE_FAILOVER_MS_MAX must be a number")?);
        ensure!(duration <= limit, "the last partition accepted writes after {duration:?}, and the limit is {limit:?}");
    }

    super::nodes::wait_restarted(fixture, &primary)?;
    fixture.wait_ready()?;
    context.kube.wait_condition((PARTITION_GROUPS, PARTITION_GROUP), "DataAtRisk", "False", READY_TIMEOUT)?;
    let status = context.kube.get(PARTITION_GROUPS, PARTITION_GROUP)?["status"].take();
    ensure!(status["dataLosses"] == 0, "data was lost: {status}");
    Ok(())
}

fn scale(context: &Context<'_>, fixture: &Fixture<'_>, workload: &Workload<'_>) -> Result<()> {
    for pods in [5, 3] {
        let what = format!("scale to {pods}");
        workload.note(&what);
        let started = Instant::now();
        context.kube.run(&["scale", &format!("{CLUSTERS}/{CLUSTER}"), &format!("--replicas={pods}")])?;
        let load = poll::until(&format!("partitions on {pods} pods"), SCALE_TIMEOUT, || load(context, fixture, pods))?;
        context.measured(format!("{what}: partitions moved within {:.0} s, {load:?}", started.elapsed().as_secs_f64()));
        workload.wait_for_writes(&format!("after {what}"))?;
    }
    fixture.wait_ready()
}

/// Returns the number of replicas on each pod. Fails unless `count` pods are ready and each has its share.
fn load(context: &Context<'_>, fixture: &Fixture<'_>, count: usize) -> Result<BTreeMap<String, usize>> {
    let pods = fixture.pods()?;
    ensure!(pods.len() == count && pods.iter().all(|pod| pod.ready), "pods: {pods:?}");
    let status = Api::open(&context.kube, &pods[0].name)?.status()?;
    let groups = status["partition_groups"].as_array().cloned().unwrap_or_default();
    let group = groups.iter().find(|group| group["name"] == PARTITION_GROUP).cloned().unwrap_or_default();
    let mut load: BTreeMap<String, usize> = pods.into_iter().map(|pod| (pod.name, 0)).collect();
    for partition in group["partitions"].as_array().into_iter().flatten() {
        ensure!(partition["leaving"] == json!([]), "replicas are moving: {partition}");
        for member in partition["replicas"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            *load.entry(member.to_owned()).or_default() += 1;
        }
    }
    // A pod that is alone in its zone has more.
    let share = 3 * PARTITIONS / count;
    ensure!(load.len() == count && load.values().all(|has| *has >= share), "replicas: {load:?}");
    Ok(load)
}

/// Writes to a map, retrying until it succeeds.
fn write(api: &Api, map: u32) -> Result<()> {
    let path = format!("/v1/maps/killed-{map}/entries/key");
    poll::until("a write", ELECTION_TIMEOUT, || api.request("PUT", &path, Some(&json!(map)))?.ok().map(drop))
}

/// Evicts this scenario's pods from a node, within the PodDisruptionBudget.
fn drain(context: &Context<'_>, pod: &Pod) -> Result<()> {
    let started = Instant::now();
    let selector = format!("--pod-selector=coterie.dev/cluster={CLUSTER}");
    let drain = ["drain", &pod.node, &selector, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=60s"];
    context.kube.run(&drain)?;
    context.measured(format!("{} was drained in {:.1} s", pod.node, started.elapsed().as_secs_f64()));
    Ok(())
}

/// Returns the pod of the leader of the clients' first group.
fn leaders_pod(context: &Context<'_>, fixture: &Fixture<'_>) -> Result<Pod> {
    let pods = fixture.pods()?;
    let ready_pod = pods.iter().find(|pod| pod.ready).ok_or_else(|| anyhow!("no pod is ready"))?;
    let api = Api::open(&context.kube, &ready_pod.name)?;
    let leader = poll::until("a leader", ELECTION_TIMEOUT, || {
        api.group(GROUPS[0])?.leader.ok_or_else(|| anyhow!("no member leads {}", GROUPS[0]))
    })?;
    fixture.pod(&leader)
}
