//! Data is deleted only on request, and survives the loss of Clusters, volumes and nodes.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::manual::ensure_shows;
use crate::api::{Api, number};
use crate::context::Context;
use crate::fixture::{
    CLUSTERS, Fixture, PARTITION_GROUP_KIND, PARTITION_GROUPS, READY_TIMEOUT, RECOVERIES, wait_problem,
};
use crate::manifests::{CLUSTER, GROUP, PARTITION_GROUP, cluster};
use crate::poll::{self, seconds};
use crate::scenarios::nodes::wait_restarted;

pub(super) fn delete_partition_group_with_data(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let before = fixture.wait_complete(0)?;
    context.kube.run(&["delete", PARTITION_GROUPS, PARTITION_GROUP, "--wait=false"])?;
    let message =
        wait_problem(context, (PARTITION_GROUP_KIND, PARTITION_GROUP), "DeletionBlocked", "HoldsData", seconds(30))?;
    ensure_shows(&message, &["deletionPolicy"])?;
    let after = fixture.wait_complete(0)?;
    ensure!(
        after.term == before.term,
        "the blocked deletion changed the leader: term {} became {}",
        before.term,
        after.term
    );

    context.kube.patch(PARTITION_GROUPS, PARTITION_GROUP, &json!({"spec": {"deletionPolicy": "Delete"}}))?;
    context.kube.wait_gone(PARTITION_GROUPS, PARTITION_GROUP, seconds(60))?;
    let api = Api::open(&context.kube, &fixture.pods()?[0].name)?;
    poll::until("the sidecar to forget the group", seconds(30), || {
        let response = api.request("GET", &format!("/v1/groups/{GROUP}"), None)?;
        ensure!(response.status >= 400 && response.status < 500, "HTTP {}: {}", response.status, response.body);
        Ok(())
    })
}

pub(super) fn cluster_recreated_with_retained_volumes(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let before = fixture.wait_complete(0)?;
    let identity = identity(context)?;
    let api = Api::open(&context.kube, &fixture.pods()?[0].name)?;
    let config = json!({"config": {"release_timeout_ms": "1234"}});
    api.request("PUT", "/v1/groups/kept", Some(&config))?.ok().context("create a group")?;
    drop(api);

    context.kube.run(&["delete", CLUSTERS, CLUSTER, "--timeout=60s"])?;
    context.kube.wait_pod_count("coterie.dev/role=member", 0, seconds(60))?;
    let claims = context.kube.list("persistentvolumeclaims", "")?;
    ensure!(claims.len() == 3, "{} volume claims were retained, not 3", claims.len());
    context.step("the Cluster is deleted, its volumes are retained");

    context.kube.apply(&cluster(CLUSTER, context.installation.image()))?;
    fixture.wait_ready()?;
    let after = fixture.wait_complete(before.term)?;
    let now = self::identity(context)?;
    ensure!(now == identity, "the identity was {identity} and is {now}");
    let kind = (crate::fixture::CLUSTER_KIND.1, CLUSTER);
    let message = context.kube.wait_event(kind, "VolumesAdopted", seconds(30))?;
    context.step(&format!("the event says: {message}"));
    let api = Api::open(&context.kube, &fixture.pods()?[1].name)?;
    let kept = api.group("kept")?;
    ensure!(
        number(&kept.raw["config"]["release_timeout_ms"]) == Some(1234),
        "the group's configuration is lost: {}",
        kept.raw
    );
    context.measured(format!("same identity {identity}; the term changed from {} to {}", before.term, after.term));
    Ok(())
}

pub(super) fn lost_volume_replaced(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let before = fixture.wait_complete(0)?;
    let lost = fixture.pod(before.leader.as_deref().unwrap_or_default())?;
    let others: Vec<_> = fixture.pods()?.into_iter().filter(|pod| pod.name != lost.name).collect();
    let config = json!({"config": {"release_timeout_ms": "1234"}});
    let kept = Api::open(&context.kube, &lost.name)?.request("PUT", "/v1/groups/kept", Some(&config))?;
    kept.ok().context("create a group")?;
    let identity = volume_identity(context, &lost.name)?;

    let deleted = Instant::now();
    context.kube.run(&["delete", "persistentvolumeclaim", &format!("coterie-data-{}", lost.name), "--wait=false"])?;
    context.kube.run(&["delete", "pod", &lost.name, "--wait=false"])?;
    fixture.wait_replaced(&lost)?;
    let rejoined = deleted.elapsed();
    poll::until("another identity in the Cluster's status", seconds(30), || {
        let now = volume_identity(context, &lost.name)?;
        ensure!(now != identity, "it is {now} still");
        Ok(())
    })?;
    context.measured(format!("ready again on an empty volume after {:.1} s", rejoined.as_secs_f64()));

    // With another member down, a commit needs the new member's vote.
    let gone = &others[0];
    context.environment.kill_node(&gone.node)?;
    let served = poll::until("writes and reads by the new member", seconds(30), || {
        let api = Api::open(&context.kube, &lost.name)?;
        api.request("PUT", "/v1/groups/after", Some(&config))?.ok()?;
        let kept = api.group("kept")?;
        let value = number(&kept.raw["config"]["release_timeout_ms"]);
        ensure!(value == Some(1234), "the group's configuration is lost: {}", kept.raw);
        Ok(())
    });
    context.environment.start_node(&gone.node)?;
    served?;
    wait_restarted(&fixture, gone)
}

pub(super) fn quorum_lost_and_recovered(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let pods = fixture.pods()?;
    let term = fixture.wait_complete(0)?.term;
    let survivor = Api::open(&context.kube, &pods[2].name)?;
    write_to_replica(&survivor)?;
    for lost in &pods[..2] {
        context.kube.run(&[
            "delete",
            "persistentvolumeclaim",
            &format!("coterie-data-{}", lost.name),
            "--wait=false",
        ])?;
    }
    let both = ["delete", "pod", &pods[0].name, &pods[1].name, "--wait=false", "--grace-period=0", "--force"];
    context.kube.run(&both)?;
    let deleted = Instant::now();
    let planned = plan_recovery(context)?;
    context.step(&format!("the condition says: {}", planned["conditions"][0]["message"]));
    let lost: Vec<_> = planned["lost"].as_array().into_iter().flatten().map(|lost| lost["member"].clone()).collect();
    ensure!(lost.len() == 2 && !lost.contains(&json!(pods[2].name)), "the plan discards {lost:?}");
    // The deleted pods may take a moment to stop.
    poll::until("the survivor to reject writes", seconds(60), || {
        let response = survivor.request("PUT", "/v1/maps/kept/entries/unasked", Some(&json!(1)))?;
        ensure!(response.status >= 500, "{} accepted a write: {response:?}", pods[2].name);
        Ok(())
    })?;
    context.kube.patch(RECOVERIES, "again", &json!({"spec": {"confirm": planned["plan"]}}))?;
    let confirmed = Instant::now();
    poll::until("the survivor to accept writes", seconds(60), || {
        survivor.request("PUT", "/v1/maps/kept/entries/after", Some(&json!(1)))?.ok().map(drop)
    })?;
    let served = confirmed.elapsed();
    wait_recovery_phase(context, "Recovered")?;
    fixture.wait_ready()?;
    let value = Api::open(&context.kube, &pods[0].name)?.request("GET", "/v1/maps/kept/entries/key", None)?.ok()?;
    ensure!(value.to_string().contains("value"), "the survivor's data is lost: {value}");
    let now = fixture.wait_complete(term)?.term;
    ensure!(now >= 1 << 32, "term {now} may have been issued before");
    context.kube.wait_event((PARTITION_GROUP_KIND.1, PARTITION_GROUP), "DataLost", seconds(30))?;
    context.measured(format!(
        "two of three volumes lost: writes {:.1} s after the confirmation, all ready on new volumes {:.0} s after the loss",
        served.as_secs_f64(),
        deleted.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Writes an entry, and waits until this member's own replica has it. The two other members alone can acknowledge a
/// write, and a recovery without them loses it.
fn write_to_replica(member: &Api) -> Result<()> {
    member.request("PUT", "/v1/maps/kept/entries/key", Some(&json!("value")))?.ok()?;
    poll::until("the entry on the member's replica", seconds(30), || {
        member.request("GET", "/v1/maps/kept/entries/key?consistency=stale", None)?.ok().map(drop)
    })
}

/// Creates the Recovery `again`, and returns its status once it has a plan.
fn plan_recovery(context: &Context<'_>) -> Result<Value> {
    let recovery = json!({"apiVersion": "coterie.dev/v1alpha1", "kind": "Recovery", "metadata": {"name": "again"},
        "spec": {"clusterRef": {"name": CLUSTER}}});
    context.kube.apply(&recovery)?;
    wait_recovery_phase(context, "Planned")
}

/// Waits until the Recovery is in this phase, and returns its status.
fn wait_recovery_phase(context: &Context<'_>, phase: &str) -> Result<Value> {
    let mut recovery = context.kube.wait_field((RECOVERIES, "again"), "/status/phase", json!(phase), READY_TIMEOUT)?;
    Ok(recovery["status"].take())
}

pub(super) fn nodes_lost_for_good(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let pods = fixture.pods()?;
    let survivor = Api::open(&context.kube, &pods[2].name)?;
    write_to_replica(&survivor)?;
    for lost in &pods[..2] {
        context.environment.kill_node(&lost.node)?;
    }
    // Kubernetes does this after five minutes. The pods stay terminating, because their kubelets are gone.
    context.kube.run(&["delete", "pod", &pods[0].name, &pods[1].name, "--wait=false"])?;
    let planned = plan_recovery(context)?;
    context.kube.patch(RECOVERIES, "again", &json!({"spec": {"confirm": planned["plan"]}}))?;
    let served = poll::until("the survivor to accept writes", seconds(60), || {
        survivor.request("PUT", "/v1/maps/kept/entries/after", Some(&json!(1)))?.ok().map(drop)
    });
    // The restarted nodes stand in for new ones: the old pods and claims are gone.
    for lost in &pods[..2] {
        context.environment.start_node(&lost.node)?;
    }
    served?;
    for lost in &pods[..2] {
        fixture.wait_replaced(lost)?;
    }
    fixture.wait_ready()?;
    let value = Api::open(&context.kube, &pods[0].name)?.request("GET", "/v1/maps/kept/entries/key", None)?.ok()?;
    ensure!(value.to_string().contains("value"), "the survivor's data is lost: {value}");
    Ok(())
}

/// Returns the node ID of a member's data directory from the Cluster's status.
fn volume_identity(context: &Context<'_>, pod: &str) -> Result<String> {
    let cluster = context.kube.get(CLUSTERS, CLUSTER)?;
    let members = cluster["status"]["members"].as_array().cloned().unwrap_or_default();
    let member = members.iter().find(|member| member["name"] == pod);
    let identity = member.and_then(|member| member["nodeId"].as_str());
    identity.map(str::to_owned).ok_or_else(|| anyhow!("{pod} has no identity in {}", cluster["status"]))
}

fn identity(context: &Context<'_>) -> Result<String> {
    poll::until("the Cluster's identity in its status", seconds(30), || {
        let status = context.kube.get(CLUSTERS, CLUSTER)?["status"].clone();
        let id = status["clusterId"].as_str().filter(|id| !id.is_empty()).map(str::to_owned);
        id.ok_or_else(|| anyhow!("the status is {status}"))
    })
}
