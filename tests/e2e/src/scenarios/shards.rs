//! Ten pods of `client/go/internal/checkpointer`, with injected client sidecars, share a thousand shards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use super::languages::IMAGE;
use crate::api::{Api, items, number};
use crate::context::Context;
use crate::fixture::{CLUSTERS, PARTITION_GROUPS, container};
use crate::http::Event;
use crate::kube::Pod;
use crate::manifests::{self, CLUSTER, CONTAINER, PARTITION_GROUP};
use crate::poll::{self, seconds};

/// The name of the Deployment, its group and its map.
const NAME: &str = "devices";
const PODS: usize = 10;
const SHARDS: usize = 1_000;
const MOVES_PER_SHARD_MAX: f64 = 1.3;
const TIMEOUT: Duration = seconds(300);

/// A shard and one of its tokens.
type Grant = (u64, u64);
/// The revision of each grant's last accepted write, by its stage.
type Checkpoints = BTreeMap<Grant, BTreeMap<String, u64>>;

pub(super) fn shards_rollout(context: &Context<'_>) -> Result<()> {
    context.installation.load_image("examples.sh")?;
    let mut cluster = manifests::sidecars_alone(CLUSTER);
    // All nodes share this machine's cores. With the defaults, starting pods starve the others until sessions expire.
    cluster["spec"]["sidecar"] = json!({"resources": {"requests": {"cpu": "500m"}}});
    cluster["spec"]["clients"] = json!({"resources": {"requests": {"cpu": "50m"}}, "sessionTimeoutSeconds": 15});
    context.kube.apply(&cluster)?;
    context.kube.apply(&manifests::partition_group(PARTITION_GROUP, CLUSTER))?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    context.kube.wait_ready(PARTITION_GROUPS, PARTITION_GROUP)?;
    let api = Api::open(&context.kube, &format!("{CLUSTER}-0"))?;
    set_delay(&api, TIMEOUT)?;
    api.request("PATCH", &format!("/v1/groups/{NAME}"), Some(&json!({"config": {"release_timeout_ms": 20_000}})))?
        .ok()?;
    let mut owners = Owners::watch(context, &api)?;

    context.kube.apply(&deployment())?;
    owners.wait_deployed(&[])?;
    set_delay(&api, Duration::ZERO)?;
    let pods = owners.wait_even(PODS)?;

    let (pods, moves) = roll_out(context, &mut owners, &pods, "0%")?;
    ensure!(moves <= MOVES_PER_SHARD_MAX, "that is more than {MOVES_PER_SHARD_MAX}");
    // The default stops two pods before a new one runs. No assignment meets the limit then (docs/design/shards.md).
    let (pods, _) = roll_out(context, &mut owners, &pods, "25%")?;
    kill(context, &mut owners, &pods[0])?;
    pause(context, &mut owners, &pods[1])?;

    let checkpoints = read_checkpoints(&api)?;
    ensure!(stale_write(&checkpoints).is_none(), "a stale write was accepted: {:?}", stale_write(&checkpoints));
    context.measured(format!("{} grants wrote checkpoints, and none after its successor", checkpoints.len()));
    Ok(())
}

/// Replaces every pod within the rebalance delay, and then ends that delay. Returns the new pods and the moves per shard.
fn roll_out(
    context: &Context<'_>,
    owners: &mut Owners<'_>,
    old: &[Pod],
    max_unavailable: &str,
) -> Result<(Vec<Pod>, f64)> {
    let (api, rollout) = (owners.api, format!("a rollout with maxUnavailable {max_unavailable}"));
    context.step(&rollout);
    let strategy = json!({"rollingUpdate": {"maxUnavailable": max_unavailable}});
    context.kube.patch("deployment", NAME, &json!({"spec": {"strategy": strategy}}))?;

    let (started, before, grants) = (Instant::now(), owners.current(), owners.grants.len());
    set_delay(api, TIMEOUT)?;
    context.kube.run(&["rollout", "restart", "deployment", NAME])?;
    owners.wait_deployed(old)?;
    let took = started.elapsed();
    set_delay(api, Duration::ZERO)?;
    let pods = owners.wait_even(PODS)?;

    let moves = (owners.grants.len() - grants) as f64 / SHARDS as f64;
    context.measured(format!("{rollout} took {} s and moved a shard {moves:.2} times", took.as_secs()));
    owners.columns.retain(|name| pods.iter().any(|pod| pod.name == *name));
    let checkpoints = read_checkpoints(api)?;
    let unfinished = before.iter().filter(|grant| !checkpoints[grant].contains_key("final")).count();
    ensure!(unfinished == 0, "{unfinished} shards moved before their owners' final checkpoints");
    Ok((pods, moves))
}

fn kill(context: &Context<'_>, owners: &mut Owners<'_>, pod: &Pod) -> Result<()> {
    let held = owners.grants_of(pod);
    context.step(&format!("kill the application in {}", pod.name));
    context.environment.kill_container(&pod.node, &container(&context.kube, &pod.name, CONTAINER)?)?.send()?;
    context.measured(format!("after a kill, {}", owners.wait_moved(&held)?));
    owners.wait_even(PODS).map(drop)
}

/// Stops a pod's processes until its successors have written. It then tries a checkpoint for each former shard.
fn pause(context: &Context<'_>, owners: &mut Owners<'_>, pod: &Pod) -> Result<()> {
    let held = owners.grants_of(pod);
    let containers = [container(&context.kube, &pod.name, CONTAINER)?, container(&context.kube, &pod.name, "coterie")?];
    let signal = |name| containers.iter().try_for_each(|id| context.environment.signal_container(&pod.node, id, name));

    context.step(&format!("pause {}", pod.name));
    signal("STOP")?;
    let moved = owners.wait_moved(&held).and_then(|moved| owners.wait_even(PODS - 1).map(|_| moved));
    signal("CONT")?;
    context.measured(format!("in a pause, {}", moved?));

    owners.wait_even(PODS)?;
    let refused = poll::until("the paused pod to be fenced off", TIMEOUT, || {
        let refused = context.kube.run(&["logs", &pod.name, "-c", CONTAINER])?.matches("fenced off").count();
        ensure!(refused > 0, "its log has no refusal");
        Ok(refused)
    })?;
    context.measured(format!("the map refused {refused} checkpoints of the paused pod"));
    Ok(())
}

fn deployment() -> Value {
    let mut pod = manifests::client_pod(NAME, IMAGE);
    pod["metadata"]["labels"]["app"] = json!(NAME);
    pod["spec"]["terminationGracePeriodSeconds"] = json!(30);
    pod["spec"]["containers"][0]["command"] = json!(["/checkpointer", "-group", NAME, "-shards", SHARDS.to_string()]);
    pod["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "50m"}});
    let template = json!({"metadata": {"labels": pod["metadata"]["labels"]}, "spec": pod["spec"]});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": NAME},
        "spec": {"replicas": PODS, "selector": {"matchLabels": {"app": NAME}}, "template": template},
    })
}

/// Sets the group's rebalance delay through a member that takes no shard, and soon expires.
fn set_delay(api: &Api, delay: Duration) -> Result<()> {
    let join = json!({"shards": SHARDS, "max_shards": 0, "rebalance_delay_ms": delay.as_millis(), "candidate": false});
    api.request("POST", &format!("/v1/groups/{NAME}/members"), Some(&join))?.ok().map(drop)
}

fn read_checkpoints(api: &Api) -> Result<Checkpoints> {
    let (mut checkpoints, mut after) = (Checkpoints::new(), String::new());
    loop {
        let page = api.request("GET", &format!("/v1/maps/{NAME}/entries?limit=1000{after}"), None)?.ok()?;
        for entry in items(&page["entries"]) {
            let key = entry["key"].as_str().unwrap_or_default();
            let [shard, token, stage] = key.split('.').collect::<Vec<_>>()[..] else { bail!("unexpected {entry}") };
            let revision = number(&entry["revision"]).context("an entry has no revision")?;
            checkpoints.entry((shard.parse()?, token.parse()?)).or_default().insert(stage.to_owned(), revision);
            after = format!("&after={key}");
        }
        if page["more"] != true {
            return Ok(checkpoints);
        }
    }
}

/// Finds a grant that wrote after the next grant of its shard had.
fn stale_write(checkpoints: &Checkpoints) -> Option<Grant> {
    checkpoints.iter().zip(checkpoints.iter().skip(1)).find_map(|((grant, writes), (next, next_writes))| {
        (grant.0 == next.0 && writes.values().max() > next_writes.values().min()).then_some(*grant)
    })
}

/// Follows the owners, and prints their counts as they change.
struct Owners<'a> {
    context: &'a Context<'a>,
    api: &'a Api,
    events: Receiver<Event>,
    /// The token and the pod of each owned shard.
    owned: BTreeMap<u64, (u64, String)>,
    /// Every grant so far.
    grants: BTreeSet<Grant>,
    /// The pods, in the order of their first grants.
    columns: Vec<String>,
}

impl<'a> Owners<'a> {
    fn watch(context: &'a Context<'a>, api: &'a Api) -> Result<Self> {
        let mut stream = api.events(&format!("/v1/groups/{NAME}/shards/watch"))?;
        let (sender, events) = channel();
        std::thread::spawn(move || while stream.next().is_ok_and(|event| sender.send(event).is_ok()) {});
        Ok(Self { context, api, events, owned: BTreeMap::new(), grants: BTreeSet::new(), columns: Vec::new() })
    }

    /// Waits until all pods are members, and none of `old` is left.
    fn wait_deployed(&mut self, old: &[Pod]) -> Result<()> {
        poll::until("the new pods to join", TIMEOUT, || {
            self.update();
            let group = self.api.group(NAME)?;
            let pods = self.pods()?;
            let has_joined = |pod: &Pod| items(&group.raw["members"]).any(|member| member["sidecar"] == pod.name);
            let is_new = |pod: &Pod| old.iter().all(|old| old.uid != pod.uid);
            ensure!(pods.len() == PODS && pods.iter().all(|pod| is_new(pod) && has_joined(pod)), "they are {pods:?}");
            Ok(())
        })
    }

    /// Waits until so many pods share all shards evenly, and have written a checkpoint for each. Returns all pods.
    fn wait_even(&mut self, pods: usize) -> Result<Vec<Pod>> {
        poll::until("even counts", TIMEOUT, || {
            self.update();
            let even = SHARDS / pods..=SHARDS.div_ceil(pods);
            let counts = self.counts();
            let is_even = counts.iter().all(|count| *count == 0 || even.contains(count));
            ensure!(self.owned.len() == SHARDS && is_even, "the counts are {counts:?}");

            let checkpoints = read_checkpoints(self.api)?;
            let idle = self.current().iter().filter(|grant| !checkpoints.contains_key(grant)).count();
            ensure!(idle == 0, "{idle} shards have no checkpoint of their owner");
            self.pods()
        })
    }

    /// Waits until each of these grants has a successor, and says how long that took.
    fn wait_moved(&mut self, held: &BTreeSet<Grant>) -> Result<String> {
        ensure!(!held.is_empty(), "the pod owns nothing");
        let started = Instant::now();
        poll::until("the pod's shards to move", TIMEOUT, || {
            self.update();
            ensure!(self.owned.len() == SHARDS && self.current().is_disjoint(held), "it still owns some");
            Ok(format!("{} shards moved within {:.1} s", held.len(), started.elapsed().as_secs_f64()))
        })
    }

    fn update(&mut self) {
        let before = self.counts();
        for Event { data, .. } in self.events.try_iter().filter(|event| event.kind == "shards") {
            for owner in items(&data["owners"]) {
                let [shard, token] = ["shard", "token"].map(|field| number(&owner[field]).unwrap_or_default());
                let member = items(&data["members"]).find(|member| member["id"] == owner["member"]);
                let Some(pod) = member.and_then(|member| member["sidecar"].as_str()).map(str::to_owned) else {
                    self.owned.remove(&shard);
                    continue;
                };
                if !self.columns.contains(&pod) {
                    self.columns.push(pod.clone());
                }
                self.grants.insert((shard, token));
                self.owned.insert(shard, (token, pod));
            }
        }

        let counts = self.counts();
        if counts != before {
            self.context.step(&counts.iter().map(|count| format!("{count:4}")).collect::<Vec<_>>().concat());
        }
    }

    fn counts(&self) -> Vec<usize> {
        self.columns.iter().map(|pod| self.owned.values().filter(|(_, owner)| owner == pod).count()).collect()
    }

    fn current(&self) -> BTreeSet<Grant> {
        self.owned.iter().map(|(shard, (token, _))| (*shard, *token)).collect()
    }

    fn grants_of(&self, pod: &Pod) -> BTreeSet<Grant> {
        self.current().into_iter().filter(|(shard, _)| self.owned[shard].1 == pod.name).collect()
    }

    fn pods(&self) -> Result<Vec<Pod>> {
        self.context.kube.pods(&format!("app={NAME}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_stale_only_after_one_of_the_same_shard_with_a_higher_token() {
        let writes = |first, last| BTreeMap::from([("first".to_owned(), first), ("final".to_owned(), last)]);
        let with =
            |last| Checkpoints::from([((0, 1), writes(2, last)), ((0, 2), writes(5, 9)), ((1, 1), writes(1, 3))]);

        assert_eq!(stale_write(&with(4)), None);
        assert_eq!(stale_write(&with(6)), Some((0, 1)));
    }
}
