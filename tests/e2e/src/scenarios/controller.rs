//! Three replicas of `examples/controller`, with injected client sidecars, reconcile a thousand objects.

mod history;

use std::collections::BTreeSet;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use jiff::Timestamp;
use serde_json::json;

use super::examples::start_demo_cluster;
use crate::api::Api;
use crate::context::Context;
use crate::fixture::container;
use crate::kube::{Kubectl, Pod};
use crate::logs::PodLogs;
use crate::manifests::CONTAINER;
use crate::page::Page;
use crate::poll::{self, seconds};
use history::History;

/// The name of the Deployment, and of its group.
const APPLICATION: &str = "greeter";
const GREETINGS: &str = "greetings.example.com";
const REPLICAS: usize = 3;
const OBJECTS: usize = 1_000;
/// The load changes so many objects, and then pauses.
const BATCH: usize = 50;
const BATCH_PAUSE: Duration = Duration::from_millis(500);
/// The work of a reconcile that a hand-over must wait for, and a release timeout that allows for it.
const SLOW_WORK_S: u64 = 5;
const RELEASE_TIMEOUT_MS: u64 = 20_000;
/// The work of a reconcile that only a fault ends.
const ENDLESS_WORK_S: u64 = 3_600;
const TIMEOUT: Duration = seconds(300);

/// Its expected time includes compiling the Kubernetes libraries with an empty Go cache.
pub(super) fn sharded_controller(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    deploy(context)?;
    let mut replicas = Replicas::observe(context)?;
    change(kube, 0..OBJECTS, 0)?;
    let old = replicas.wait_balanced(&[])?;
    replicas.check("the start")?;

    let pods = roll_out(&mut replicas, &old)?;
    kill(&mut replicas, &pods[0])?;
    // A rebalance must not take the next endless reconcile to another pod.
    replicas.wait_balanced(&pods[..1])?;
    pause(&mut replicas, &pods[1])?;

    while_changing(kube, BATCH, || replicas.wait_balanced(&[]))?;
    replicas.check("the rebalance")?;
    let writers = replicas.history.writers();
    ensure!(pods.iter().all(|pod| writers.contains(pod.name.as_str())), "only {writers:?} have written a status");

    // The control: with a group for each pod, the same check must find an overlap.
    let own_group =
        json!([{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "-group=$(POD_NAME)"}]);
    kube.run(&["patch", "deployment", APPLICATION, "--type=json", "-p", &own_group.to_string()])?;
    while_changing(kube, BATCH, || {
        poll::until("pods in different groups to overlap", TIMEOUT, || {
            let (first, second) = replicas.read_logs()?.overlap().context("no reconciles overlap")?;
            context.step(&format!("control: in different groups, {} and {} overlap", first.pod, second.pod));
            Ok(())
        })
    })?;

    kube.run(&["delete", "deployment", APPLICATION])?;
    kube.run(&["delete", "crd", GREETINGS]).map(drop)
}

fn deploy(context: &Context<'_>) -> Result<()> {
    context.installation.load_image("controller.sh")?;
    start_demo_cluster(context)?;
    let output = Page::read("docs/guides/sharded-controller.md")?.run(context, "Run the example")?;
    ensure!(output.contains("Hello, world"), "the page's commands print {output}");
    context.kube.run(&["delete", GREETINGS, "world"]).map(drop)
}

/// Replaces all pods under load. Quick reconciles seldom meet a hand-over, so each old pod also repeats a slow one.
fn roll_out(replicas: &mut Replicas<'_>, old: &[Pod]) -> Result<Vec<Pod>> {
    let kube = &replicas.context.kube;
    let config = json!({"config": {"release_timeout_ms": RELEASE_TIMEOUT_MS}});
    replicas.api.request("PATCH", &format!("/v1/groups/{APPLICATION}"), Some(&config))?.ok()?;
    let slow = old.iter().map(|pod| replicas.object_of(pod)).collect::<Result<Vec<_>>>()?;

    let change_slow = |_| change(kube, slow.iter().copied(), SLOW_WORK_S);
    let restart = || {
        kube.run(&["rollout", "restart", "deployment", APPLICATION])?;
        replicas.wait_balanced(old)
    };
    let pods = while_changing(kube, OBJECTS, || while_repeating(change_slow, 1, restart))?;
    replicas.check("a rollout")?;

    ensure!(replicas.history.drained() > 0, "no stopping replica has completed a running reconcile");
    Ok(pods)
}

/// Kills a replica inside a reconcile.
fn kill(replicas: &mut Replicas<'_>, pod: &Pod) -> Result<()> {
    let application = freeze(replicas, pod)?;
    replicas.context.environment.kill_container(&pod.node, &application)?.send()?;
    replicas.check("a kill")?;

    let killed = replicas.history.with_work(&pod.name, ENDLESS_WORK_S)?;
    ensure!(killed.finished.is_none(), "the kill has missed the reconcile: {killed:?}");
    Ok(())
}

/// Pauses a replica inside a reconcile, until the others have done its work.
fn pause(replicas: &mut Replicas<'_>, pod: &Pod) -> Result<()> {
    let application = freeze(replicas, pod)?;
    replicas.check("a pause")?;
    replicas.context.environment.signal_container(&pod.node, &application, "CONT")?;

    poll::until("the paused reconcile to end without a write", TIMEOUT, || {
        let paused = replicas.read_logs()?.with_work(&pod.name, ENDLESS_WORK_S)?;
        ensure!(paused.finished.is_some() && paused.generation.is_none(), "it is {paused:?}");
        Ok(())
    })
}

/// Stops a replica's process inside a reconcile, and returns its container. The changes that the replica misses are
/// the last, so only a successor that enqueues its new shards reconciles them.
fn freeze(replicas: &mut Replicas<'_>, pod: &Pod) -> Result<String> {
    let Context { kube, environment, .. } = replicas.context;
    change(kube, [replicas.object_of(pod)?], ENDLESS_WORK_S)?;
    poll::until("the work to start", TIMEOUT, || replicas.read_logs()?.with_work(&pod.name, ENDLESS_WORK_S).map(drop))?;

    let application = container(kube, &pod.name, CONTAINER)?;
    environment.signal_container(&pod.node, &application, "STOP")?;
    replicas.history.record_freeze(&pod.name, Timestamp::now());

    change(kube, 0..BATCH, 0)?;
    Ok(application)
}

/// Creates these objects, or gives them a new spec.
fn change(kube: &Kubectl, indexes: impl IntoIterator<Item = usize>, work_s: u64) -> Result<()> {
    let greeting = |index| {
        json!({
            "apiVersion": "example.com/v1", "kind": "Greeting", "metadata": {"name": format!("guest-{index}")},
            "spec": {"recipient": format!("guest of {}", Timestamp::now()), "workSeconds": work_s},
        })
        .to_string()
    };
    kube.apply(&indexes.into_iter().map(greeting).collect::<Vec<_>>().join("\n")).map(drop)
}

/// Changes all objects in turn until `step` has returned, and at least `changes_min` have changed.
fn while_changing<T>(kube: &Kubectl, changes_min: usize, step: impl FnOnce() -> Result<T>) -> Result<T> {
    let change_batch = |round| {
        let first = round * BATCH % OBJECTS;
        change(kube, first..first + BATCH, 0)
    };
    while_repeating(change_batch, changes_min / BATCH, step)
}

/// Calls `load` with the number of the round until `step` has returned, and at least `rounds_min` times.
fn while_repeating<T>(
    load: impl Fn(usize) -> Result<()> + Send,
    rounds_min: usize,
    step: impl FnOnce() -> Result<T>,
) -> Result<T> {
    std::thread::scope(|scope| {
        let (running, ended) = channel::<()>();
        let load = scope.spawn(move || {
            let mut round = 0;
            while ended.recv_timeout(BATCH_PAUSE) == Err(RecvTimeoutError::Timeout) || round < rounds_min {
                load(round)?;
                round += 1;
            }
            anyhow::Ok(())
        });

        let result = step();
        drop(running);
        load.join().expect("the load does not panic").context("change the objects").and(result)
    })
}

/// Observes the controller's pods, their shards and their reconciles.
struct Replicas<'a> {
    context: &'a Context<'a>,
    api: Api,
    logs: PodLogs<'a>,
    history: History,
}

impl<'a> Replicas<'a> {
    fn observe(context: &'a Context<'a>) -> Result<Self> {
        let logs = PodLogs::of_application(&context.kube, APPLICATION);
        Ok(Self { context, api: Api::open(&context.kube, "demo-0")?, logs, history: History::default() })
    }

    fn read_logs(&mut self) -> Result<&History> {
        for (pod, line) in self.logs.read()? {
            self.history.record_line(&pod, &line);
        }
        Ok(&self.history)
    }

    /// Returns the index of an object of the first batch that the pod owns.
    fn object_of(&self, pod: &Pod) -> Result<usize> {
        let namespace = self.context.kube.namespace();
        for index in 0..BATCH {
            let path = format!("/v1/groups/{APPLICATION}/shards?key={namespace}/guest-{index}");
            let shards = self.api.request("GET", &path, None)?.ok()?;
            let mut members = shards["members"].as_array().into_iter().flatten();
            if members.any(|member| member["id"] == shards["owners"][0]["member"] && member["sidecar"] == pod.name) {
                return Ok(index);
            }
        }
        bail!("{} owns none of the first {BATCH} objects", pod.name)
    }

    /// Waits until no container of `old` is left, and all replicas own equally many shards and have logged a reconcile.
    fn wait_balanced(&mut self, old: &[Pod]) -> Result<Vec<Pod>> {
        poll::until("the replicas to divide the shards", TIMEOUT, || {
            let shards = self.api.request("GET", &format!("/v1/groups/{APPLICATION}/shards"), None)?.ok()?;
            let owners = shards["owners"].as_array().context("the group has no shards")?;
            let share = |id| owners.iter().filter(|owner| owner.get("member") == id).count();
            let members = shards["members"].as_array().into_iter().flatten();
            let balanced: BTreeSet<_> = members
                .filter(|member| share(member.get("id")) == owners.len() / REPLICAS)
                .filter_map(|member| member["sidecar"].as_str())
                .collect();
            ensure!(balanced.len() == REPLICAS, "only {balanced:?} own their share");

            let pods = self.context.kube.pods(&format!("app={APPLICATION}"))?;
            let is_new = |pod: &Pod| old.iter().all(|old| old.containers != pod.containers);
            ensure!(pods.iter().all(|pod| is_new(pod) && balanced.contains(pod.name.as_str())), "they are {pods:?}");

            let history = self.read_logs()?;
            ensure!(pods.iter().all(|pod| pod.ready && history.has_pod(&pod.name)), "a log is missing: {pods:?}");
            Ok(pods)
        })
    }

    /// Checks the history so far. The load must have ended, because a later change would hide a missed one.
    fn check(&mut self, after: &str) -> Result<()> {
        let generations: u64 = poll::until("every object to be reconciled", TIMEOUT, || {
            let objects = self.context.kube.list(GREETINGS, "")?;
            ensure!(objects.len() == OBJECTS, "there are {} objects", objects.len());
            self.read_logs()?.check_reconciled(&objects)?;
            Ok(objects.iter().filter_map(|object| object["metadata"]["generation"].as_u64()).sum())
        })?;

        let history = &self.history;
        ensure!(history.overlap().is_none(), "two replicas reconciled at once: {:?}", history.overlap());
        history.check_tokens()?;
        self.context.measured(format!("after {after}: {generations} generations, {history}, no overlap"));
        Ok(())
    }
}
