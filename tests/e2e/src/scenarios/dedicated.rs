//! A PartitionGroup with dedicated pods.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, anyhow, ensure};
use serde_json::json;

use crate::api::Api;
use crate::context::Context;
use crate::fixture::{Fixture, PARTITION_GROUPS};
use crate::kube::Kubectl;
use crate::manifests::{CLUSTER, partition_group};
use crate::poll::{self, seconds};
use crate::scenarios::examples::apply_example;

/// The name of the example's PartitionGroup.
const FAST: &str = "fast";
/// The selector of its pods.
const FAST_PODS: &str = "coterie.dev/partition-group=fast";
/// The zone label of nodes.
const ZONE: &str = "topology.kubernetes.io/zone";
/// The timeout for moving partitions.
const MOVE_TIMEOUT: std::time::Duration = seconds(90);

pub(super) fn dedicated_partition_group(context: &Context<'_>) -> Result<()> {
    let nodes = context.kube.list("nodes", "")?;
    let labels = nodes.iter().map(|node| (&node["metadata"]["name"], &node["metadata"]["labels"][ZONE]));
    let zones: BTreeMap<String, Option<String>> =
        labels.filter_map(|(name, zone)| Some((name.as_str()?.to_owned(), zone.as_str().map(str::to_owned)))).collect();
    // Remove the zone labels, so that the pods start without a zone.
    set_zones(&context.kube, zones.keys().map(|node| (node, None)))?;
    let done = check_dedicated_pods(context);
    // Restore the labels for the next scenarios, also after a failure.
    done.and(set_zones(&context.kube, zones.iter().map(|(node, zone)| (node, zone.as_deref()))))
}

fn check_dedicated_pods(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    apply_example(context, "partition-group-dedicated.yaml")?;
    context.kube.wait_ready(PARTITION_GROUPS, FAST)?;
    let api = Api::open(&context.kube, &fixture.pods()?[0].name)?;
    let kept = format!("/v1/groups/kept?partition-group={FAST}");
    api.request("PUT", &kept, Some(&json!({})))?.ok()?;
    let pods = context.kube.pods(FAST_PODS)?;
    let names: BTreeSet<&str> = pods.iter().map(|pod| pod.name.as_str()).collect();
    for (group, is_dedicated) in [(FAST, true), ("data", false)] {
        for replicas in replicas(&context.kube, group)? {
            ensure!(
                replicas.iter().all(|name| names.contains(name.as_str()) == is_dedicated),
                "{group} is on {replicas:?}"
            );
        }
    }

    let nodes: BTreeSet<&String> = pods.iter().map(|pod| &pod.node).collect();
    let zones: BTreeMap<&String, &str> = nodes.into_iter().zip(["a", "b", "b"]).collect();
    set_zones(&context.kube, zones.iter().map(|(node, zone)| (*node, Some(*zone))))?;
    poll::until("each partition to be in both zones", MOVE_TIMEOUT, || {
        let zone = |name: &String| pods.iter().find(|pod| pod.name == *name).map(|pod| zones[&pod.node]);
        for replicas in replicas(&context.kube, FAST)? {
            let used: BTreeSet<_> = replicas.iter().map(zone).collect();
            ensure!(used.len() == 2 && replicas.len() == 2, "{replicas:?} are in {used:?}");
        }
        Ok(())
    })?;
    context.step("partitions have followed the zones of their nodes");

    context.kube.patch(PARTITION_GROUPS, FAST, &json!({"spec": {"dedicated": {"members": 2}}}))?;
    context.kube.wait_pod_count(FAST_PODS, 2, MOVE_TIMEOUT)?;
    context.kube.wait_ready(PARTITION_GROUPS, FAST)?;
    context.step("a dedicated pod was removed");
    api.request("GET", &kept, None)?.ok()?;
    api.request("DELETE", &format!("{kept}&confirm=kept"), None)?.ok()?;
    context.kube.run(&["delete", PARTITION_GROUPS, FAST, "--timeout=60s"])?;
    context.kube.wait_pod_count(FAST_PODS, 0, seconds(60))?;
    context.step("the group and its pods are deleted");

    // Recreate the group with Raft. The registry knows the members' names, and their volumes are new.
    let mut durable = partition_group(FAST, CLUSTER);
    durable["spec"]["dedicated"] = json!({"storage": {"size": "256Mi"}});
    context.kube.apply(&durable)?;
    context.kube.wait_ready(PARTITION_GROUPS, FAST)?;
    api.request("PUT", &kept, Some(&json!({})))?.ok().map(drop)
}

/// Sets or removes the zone label of nodes.
fn set_zones<'a>(kube: &Kubectl, zones: impl IntoIterator<Item = (&'a String, Option<&'a str>)>) -> Result<()> {
    zones.into_iter().try_for_each(|(node, zone)| {
        let label = zone.map_or_else(|| format!("{ZONE}-"), |zone| format!("{ZONE}={zone}"));
        kube.run(&["label", "node", node, &label, "--overwrite"]).map(drop)
    })
}

/// Returns the members that host each partition, from the status.
fn replicas(kube: &Kubectl, group: &str) -> Result<Vec<Vec<String>>> {
    let partitions = kube.get(PARTITION_GROUPS, group)?["status"]["partitions"].take();
    let partitions = partitions.as_array().ok_or_else(|| anyhow!("{group} has no partitions yet"))?;
    let names = |partition: &serde_json::Value| serde_json::from_value(partition["replicas"].clone());
    Ok(partitions.iter().map(names).collect::<Result<_, _>>()?)
}
