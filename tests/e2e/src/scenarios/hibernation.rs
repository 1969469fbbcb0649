//! A Cluster that hibernates and resumes, with the commands of its page.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::api::{Api, number};
use crate::context::Context;
use crate::fixture::{self, CLUSTERS, Fixture, PARTITION_GROUPS, READY_TIMEOUT, patch_spec};
use crate::manifests::{self, CLUSTER, GROUP, PARTITION_GROUP};
use crate::page::Page;
use crate::poll::{self, seconds};

/// A Raft group on a dedicated pod.
const DEDICATED: &str = "ledger";
const IN_MEMORY: &str = "cache";
/// The pod with a client sidecar.
const CLIENT: &str = "report";
/// The Service and the Lease of the published leader.
const LEADER: &str = "boss";

pub(super) fn hibernated_and_resumed(context: &Context<'_>) -> Result<()> {
    let (page, fixture) = (Page::read("docs/operations/hibernation.md")?, Fixture::apply(context)?);
    add_dependents(context)?;
    let client = Api::open(&context.kube, CLIENT)?;
    for group in [PARTITION_GROUP, DEDICATED, IN_MEMORY] {
        client.request("PUT", &entry(group), Some(&json!("value")))?.ok()?;
    }
    let (term, claims) = (fixture.wait_complete(0)?.term, claim_uids(context)?);
    wait_published(context, term)?;

    patch_spec(context, json!({"hibernated": true}))?;
    context.kube.wait_event(("Cluster", CLUSTER), "HibernationUnconfirmed", seconds(30))?;
    client.request("GET", &entry(IN_MEMORY), None)?.ok()?;
    context.step("without a confirmation, the data in memory stays");
    let warnings = fixture::events(context, "type=Warning,involvedObject.kind=Cluster")?;

    page.run(context, "Discard data in memory")?;
    page.run(context, "Hibernate")?;
    ensure!(fixture.pods()?.is_empty(), "pods are left: {:?}", fixture.pods()?);
    context.kube.run(&["wait", "coterie", "--all", "--for=jsonpath={.status.phase}=Hibernated", "--timeout=30s"])?;
    context.step(&format!("hibernated:\n{}", context.kube.run(&["get", "coterie,statefulsets,pods"])?));
    let (lease, slice) = (context.kube.get("lease", LEADER)?, context.kube.get("endpointslice", LEADER)?);
    ensure!(lease["spec"]["holderIdentity"].is_null() && term_of(&lease) >= Some(term), "the Lease is {lease}");
    ensure!(slice["endpoints"][0].is_null(), "the EndpointSlice is {slice}");

    let owned_claims = || -> Result<usize> {
        let claims = context.kube.list("persistentvolumeclaims", "")?;
        Ok(claims.iter().filter(|claim| claim["metadata"]["ownerReferences"][0].is_object()).count())
    };
    ensure!(owned_claims()? == claims.len(), "with the retention Delete, the StatefulSets own all claims");
    patch_spec(context, json!({"storage": {"retention": "Retain"}}))?;
    poll::until("the claims to outlive the Cluster", seconds(30), || {
        ensure!(owned_claims()? == 0, "a claim has an owner");
        Ok(())
    })?;
    patch_spec(context, json!({"template": {"metadata": {"labels": {"changed": "asleep"}}}}))?;
    page.run(context, "Resume")?;
    ensure!(context.kube.pods("changed=asleep")?.len() == 3, "the pods lack the changed template");
    ensure!(claim_uids(context)? == claims, "the claims have changed");
    wait_published(context, fixture.wait_complete(term)?.term)?;
    for (group, expected) in [(PARTITION_GROUP, 200), (DEDICATED, 200), (IN_MEMORY, 404)] {
        context.kube.wait_ready(PARTITION_GROUPS, group)?;
        // A client backs off while no member runs.
        poll::until("the client to follow", seconds(15), || {
            let response = client.request("GET", &entry(group), None)?;
            ensure!(response.status == expected, "{group} responds with {response:?}");
            Ok(())
        })?;
    }
    context.kube.wait_event(("PartitionGroup", IN_MEMORY), "DataLost", seconds(30))?;
    let later = fixture::events(context, "type=Warning,involvedObject.kind=Cluster")?;
    ensure!(later == warnings, "the Cluster has new warnings: {later:?}, after {warnings:?}");

    // The PartitionGroup controller leaves the pods of a deleted group alone while no member responds.
    page.run(context, "Hibernate")?;
    context.kube.patch(PARTITION_GROUPS, DEDICATED, &json!({"spec": {"deletionPolicy": "Delete"}}))?;
    context.kube.run(&["delete", PARTITION_GROUPS, DEDICATED, "--wait=false"])?;
    context.kube.wait_condition((PARTITION_GROUPS, DEDICATED), "DeletionBlocked", "True", seconds(30))?;
    page.run(context, "Resume")?;
    context.kube.wait_gone(PARTITION_GROUPS, DEDICATED, READY_TIMEOUT)?;
    context.kube.run(&["delete", "pod", CLIENT]).map(drop)
}

/// Adds a dedicated group, an in-memory group, a published leader and a client. All volumes have the retention Delete.
fn add_dependents(context: &Context<'_>) -> Result<()> {
    let leaders = json!([{"service": LEADER, "group": GROUP, "ports": [{"port": 8080}]}]);
    patch_spec(context, json!({"leaders": leaders, "storage": {"retention": "Delete"}}))?;
    let storage = json!({"size": "256Mi", "retention": "Delete"});
    let dedicated = manifests::dedicated_group(DEDICATED, json!({"members": 1, "storage": storage}));
    let mut pod = manifests::application_pod(CLIENT, context.installation.image());
    pod["metadata"]["labels"] = json!({"coterie.dev/inject": CLUSTER});
    pod["spec"]["containers"][0]["env"][0]["value"] = json!("reporters");
    for object in [dedicated, manifests::partition_group_in_memory(IN_MEMORY, CLUSTER), pod] {
        context.kube.apply(&object)?;
    }
    for (kind, name) in [(PARTITION_GROUPS, DEDICATED), (PARTITION_GROUPS, IN_MEMORY), (CLUSTERS, CLUSTER)] {
        context.kube.wait_ready(kind, name)?;
    }
    context.kube.run(&["wait", "pod", CLIENT, "--for=condition=Ready", "--timeout=2m"]).map(drop)
}

fn entry(partition_group: &str) -> String {
    format!("/v1/maps/kept/entries/key?partition-group={partition_group}")
}

fn claim_uids(context: &Context<'_>) -> Result<Vec<Value>> {
    let claims = context.kube.list("persistentvolumeclaims", "")?;
    Ok(claims.iter().map(|claim| claim["metadata"]["uid"].clone()).collect())
}

fn term_of(lease: &Value) -> Option<u64> {
    number(&lease["metadata"]["annotations"]["coterie.dev/term"])
}

fn wait_published(context: &Context<'_>, term: u64) -> Result<()> {
    poll::until("the Lease to name the leader", seconds(30), || {
        let lease = context.kube.get("lease", LEADER)?;
        ensure!(lease["spec"]["holderIdentity"].is_string() && term_of(&lease) >= Some(term), "the Lease is {lease}");
        Ok(())
    })
}
