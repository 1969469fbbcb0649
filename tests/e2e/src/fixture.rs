//! The fixture of most scenarios: a Cluster of three pods with the example application, a PartitionGroup and a leader.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};

use crate::api::{Api, GroupView};
use crate::context::Context;
use crate::kube::{Kubectl, Pod};
use crate::manifests::{self, CLUSTER, CONTAINER, GROUP, PARTITION_GROUP};
use crate::poll::{self, seconds};

/// The kinds have their full names, because other operators define `clusters` too.
pub(crate) const CLUSTERS: &str = "clusters.coterie.dev";
/// See [`CLUSTERS`].
pub(crate) const PARTITION_GROUPS: &str = "partitiongroups.coterie.dev";

/// See [`CLUSTERS`].
pub(crate) const RECOVERIES: &str = "recoveries.coterie.dev";
/// See [`CLUSTERS`].
pub(crate) const BACKUPS: &str = "backups.coterie.dev";
/// See [`CLUSTERS`].
pub(crate) const SCHEDULES: &str = "scheduledbackups.coterie.dev";

/// The Cluster's kind as kubectl takes it, and as events name it.
pub(crate) const CLUSTER_KIND: (&str, &str) = (CLUSTERS, "Cluster");
/// See [`CLUSTER_KIND`].
pub(crate) const PARTITION_GROUP_KIND: (&str, &str) = (PARTITION_GROUPS, "PartitionGroup");

/// The timeout from apply to ready.
pub(crate) const READY_TIMEOUT: Duration = seconds(120);
/// The timeout from ready to an elected leader.
pub(crate) const ELECTION_TIMEOUT: Duration = seconds(60);

/// A Cluster and a PartitionGroup that are ready.
pub(crate) struct Fixture<'a> {
    context: &'a Context<'a>,
}

impl<'a> Fixture<'a> {
    /// Applies both resources, and waits until they are ready and every application is in the group.
    pub(crate) fn apply(context: &'a Context<'a>) -> Result<Self> {
        Self::with(context, &manifests::partition_group(PARTITION_GROUP, CLUSTER))
    }

    /// Like [`Fixture::apply`], with this PartitionGroup.
    pub(crate) fn with(context: &'a Context<'a>, group: &Value) -> Result<Self> {
        let cluster = manifests::cluster(CLUSTER, context.installation.image());
        context.kube.apply(&cluster).context("apply the Cluster")?;
        context.kube.apply(group).context("apply the PartitionGroup")?;
        Self::applied(context)
    }

    /// Like [`Fixture::apply`], for resources that are already applied.
    pub(crate) fn applied(context: &'a Context<'a>) -> Result<Self> {
        let fixture = Self { context };
        fixture.wait_ready()?;
        fixture.wait_complete(0)?;
        Ok(fixture)
    }

    /// Waits until the Cluster and the PartitionGroup are `Ready`.
    pub(crate) fn wait_ready(&self) -> Result<()> {
        let started = Instant::now();
        self.context.kube.wait_ready(CLUSTERS, CLUSTER)?;
        self.context.kube.wait_ready(PARTITION_GROUPS, PARTITION_GROUP)?;
        self.context.step(&format!("Cluster and PartitionGroup are ready ({:.1} s)", started.elapsed().as_secs_f64()));
        Ok(())
    }

    /// Waits until three applications are in the group and one leads with a term above `above`. Returns the group.
    pub(crate) fn wait_complete(&self, above: u64) -> Result<GroupView> {
        let view = poll::until("three members in the group and a leader", ELECTION_TIMEOUT, || {
            let pod = self.pods()?.into_iter().find(|pod| pod.ready).ok_or_else(|| anyhow!("no pod is ready"))?;
            let view = Api::open(&self.context.kube, &pod.name)?.group(GROUP)?;
            ensure!(view.members.len() == 3 && view.leader.is_some() && view.term > above, "the group is {}", view.raw);
            Ok(view)
        })?;
        self.context.step(&format!("{} leads in term {}", view.leader.as_deref().unwrap_or_default(), view.term));
        Ok(view)
    }

    /// Returns the Cluster's pods.
    pub(crate) fn pods(&self) -> Result<Vec<Pod>> {
        self.context.kube.pods(&format!("coterie.dev/cluster={CLUSTER},coterie.dev/role=member"))
    }

    /// Returns the Cluster's pod of this name.
    pub(crate) fn pod(&self, name: &str) -> Result<Pod> {
        self.pods()?.into_iter().find(|pod| pod.name == name).ok_or_else(|| anyhow!("there is no pod {name}"))
    }

    /// Connects to the API of every pod but one.
    pub(crate) fn others(&self, except: &str) -> Result<Vec<Api>> {
        let others = self.pods()?.into_iter().filter(|pod| pod.name != except);
        others.map(|pod| Api::open(&self.context.kube, &pod.name)).collect()
    }

    /// Returns the ID of the application's container in a pod, without the runtime's prefix.
    pub(crate) fn application_container(&self, pod: &str) -> Result<String> {
        container(&self.context.kube, pod, CONTAINER)
    }

    /// Waits until the pod has been recreated and is ready.
    pub(crate) fn wait_replaced(&self, before: &Pod) -> Result<Pod> {
        poll::until(&format!("{} to be recreated and ready", before.name), READY_TIMEOUT, || {
            let pod = self.pod(&before.name)?;
            ensure!(pod.uid != before.uid && pod.ready, "it is {pod:?}");
            Ok(pod)
        })
    }

    /// Makes the group's leaders step down until one has the wanted placement. Fails after six rounds.
    pub(crate) fn move_leader(&self, placement: LeaderPlacement) -> Result<GroupView> {
        for _ in 0..6 {
            let pods = self.pods()?;
            let api = Api::open(&self.context.kube, &pods[0].name)?;
            let leads = api.partition_leader(PARTITION_GROUP, 1)?;
            let view = api.group(GROUP)?;
            let Some(leader) = view.leader.clone() else { continue };
            if (leader == leads) == (placement == LeaderPlacement::WithPartitionLeader) {
                self.context.step(&format!("{leader} leads in term {}, {leads} leads the partition", view.term));
                return Ok(view);
            }
            api.request("POST", &format!("/v1/groups/{GROUP}/step-down"), None)?
                .ok()
                .context("ask the leader to step down")?;
            poll::until("the next leader", seconds(15), || {
                let next = api.group(GROUP)?;
                ensure!(next.term > view.term && next.leader.is_some(), "the group is {}", next.raw);
                Ok(())
            })?;
        }
        Err(anyhow!("no leader had the wanted placement ({placement:?})"))
    }
}

/// Merges `spec` into the Cluster's spec.
pub(crate) fn patch_spec(context: &Context<'_>, spec: Value) -> Result<()> {
    context.kube.patch(CLUSTERS, CLUSTER, &json!({"spec": spec}))
}

/// Waits for the Cluster as a pipeline does.
pub(crate) fn wait_ready(context: &Context<'_>) -> Result<()> {
    context.kube.run(&["wait", CLUSTERS, CLUSTER, "--for=condition=Ready", "--timeout=2m"]).map(drop)
}

/// Waits until a condition of the Cluster, and an event, report a problem with this reason. Returns the message.
pub(crate) fn wait_reason(context: &Context<'_>, condition: &str, reason: &str) -> Result<String> {
    wait_problem(context, (CLUSTER_KIND, CLUSTER), condition, reason, READY_TIMEOUT)
}

/// Like [`wait_reason`], for any object and timeout.
pub(crate) fn wait_problem(
    context: &Context<'_>,
    object: ((&str, &str), &str),
    condition: &str,
    reason: &str,
    timeout: Duration,
) -> Result<String> {
    let ((plural, singular), name) = object;
    let status = if ["Ready", "Available"].contains(&condition) { "False" } else { "True" };
    let problem = format!("{singular} {name}: {condition}={status} {reason}");

    let message = poll::until(&problem, timeout, || {
        let found = context.kube.wait_condition((plural, name), condition, status, Duration::ZERO)?;
        ensure!(found["reason"] == reason, "the condition is {found}");
        Ok(found["message"].as_str().unwrap_or_default().to_owned())
    })?;
    context.kube.wait_event((singular, name), reason, timeout)?;

    context.step(&format!("{problem}: {message}"));
    Ok(message)
}

/// Returns the messages of the operator's events that match a field selector.
pub(crate) fn events(context: &Context<'_>, fields: &str) -> Result<Vec<String>> {
    let events = context.kube.events(&format!("reportingComponent=coterie-operator,{fields}"))?;
    Ok(events.iter().filter_map(|event| event["message"].as_str()).map(str::to_owned).collect())
}

/// Returns the ID of a pod's container, which may be a native sidecar.
pub(crate) fn container(kube: &Kubectl, pod: &str, name: &str) -> Result<String> {
    container_in(&kube.get("pod", pod)?, name)
}

/// Like [`container`], for a pod that was already read.
pub(crate) fn container_in(pod: &Value, name: &str) -> Result<String> {
    let (pod, status) = (&pod["metadata"]["name"], &pod["status"]);
    let lists = ["containerStatuses", "initContainerStatuses"].map(|list| status[list].as_array());
    let mut containers = lists.into_iter().flatten().flatten().filter(|container| container["name"] == name);
    let id = containers.find_map(|container| container["containerID"].as_str()?.split("://").nth(1));
    id.map(str::to_owned).ok_or_else(|| anyhow!("container {name} of {pod} does not run: {status}"))
}

/// Where the group's leader runs, relative to the partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderPlacement {
    /// In the pod that also leads the partition.
    WithPartitionLeader,
    /// In another pod.
    Elsewhere,
}
