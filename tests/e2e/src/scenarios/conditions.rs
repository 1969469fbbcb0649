//! The operator reports what it cannot do as a condition and an event.

use anyhow::{Context as _, Result, anyhow, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::manual::ensure_shows;
use crate::context::Context;
use crate::fixture::{
    CLUSTER_KIND, CLUSTERS, Fixture, PARTITION_GROUP_KIND, PARTITION_GROUPS, READY_TIMEOUT, wait_problem,
};
use crate::manifests::{CLUSTER, PARTITION_GROUP, cluster, partition_group, sidecars_alone};
use crate::poll::{self, seconds};

const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

pub(super) fn no_default_storage_class(context: &Context<'_>) -> Result<()> {
    let classes = context.kube.list("storageclasses", "")?;
    let is_default = |class: &&Value| class["metadata"]["annotations"][DEFAULT_CLASS] == "true";
    let defaults: Vec<_> =
        classes.iter().filter(is_default).map(|c| c["metadata"]["name"].as_str().unwrap_or_default()).collect();
    let set = |value: &str| -> Result<()> {
        defaults.iter().try_for_each(|class| {
            context.kube.patch("storageclass", class, &json!({"metadata": {"annotations": {DEFAULT_CLASS: value}}}))
        })
    };
    set("false")?;
    let reported = context
        .kube
        .apply(&sidecars_alone(CLUSTER))
        .and_then(|_| wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "NoDefaultStorageClass", seconds(60)));
    // Restore the default class, also after a failure.
    set("true")?;
    ensure_shows(&reported?, &["storageClassName"])?;

    // The scheduler may retry a pod before its cache has the claim's class. It then retries after five minutes, or when the
    // claim changes (https://github.com/kubernetes/kubernetes/issues/93552).
    poll::until("the Cluster to be ready", READY_TIMEOUT, || {
        let touched = format!("e2e.coterie.dev/touched={}", Timestamp::now());
        context.kube.run(&["annotate", "persistentvolumeclaims", "--all", "--overwrite", &touched])?;
        context.kube.wait_condition((CLUSTERS, CLUSTER), "Ready", "True", seconds(5)).map(drop)
    })
}

pub(super) fn bad_spec_that_slips_through(context: &Context<'_>) -> Result<()> {
    let restarts = operator_restarts(context)?;
    let valid = cluster(CLUSTER, context.installation.image());

    let mut invalid = valid.clone();
    invalid["spec"]["template"]["metadata"]["labels"] = json!(["no", "map"]);
    context.kube.apply(&invalid)?;
    let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "InvalidSpec", seconds(30))?;
    ensure_shows(&message, &["spec.template.metadata.labels"])?;

    let mut exposed = valid.clone();
    exposed["spec"]["template"]["spec"]["hostNetwork"] = json!(true);
    context.kube.apply(&exposed)?;
    poll::until("the condition to name hostNetwork", seconds(30), || {
        let condition = context.kube.wait_condition((CLUSTERS, CLUSTER), "Ready", "False", seconds(0))?;
        ensure!(
            condition["message"].to_string().contains("spec.template.spec.hostNetwork"),
            "the condition is {condition}"
        );
        Ok(())
    })?;

    let mut rejected = valid.clone();
    rejected["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"] = json!("Sometimes");
    context.kube.apply(&rejected)?;
    let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "ApplyRefused", seconds(30))?;
    ensure_shows(&message, &["imagePullPolicy"])?;

    let mut large = partition_group(PARTITION_GROUP, CLUSTER);
    large["spec"]["replicas"] = json!(5);
    context.kube.apply(&large)?;
    context.kube.apply(&valid)?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    let condition = context.kube.wait_condition((PARTITION_GROUPS, PARTITION_GROUP), "Ready", "False", seconds(30))?;
    ensure!(
        condition["message"].to_string().contains("replicas"),
        "the condition does not name the field: {condition}"
    );
    context.step(&format!("the condition says: {}", condition["message"]));

    unparsable_partition_group(context)?;
    ensure!(operator_restarts(context)? == restarts, "the operator restarted");
    Ok(())
}

/// Checks a PartitionGroup that the operator cannot parse, as after a downgrade. A condition reports it, and it can be
/// deleted with its Cluster.
fn unparsable_partition_group(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&partition_group(PARTITION_GROUP, CLUSTER))?;
    context.kube.wait_ready(PARTITION_GROUPS, PARTITION_GROUP)?;
    let policies = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/deletionPolicy/enum";
    let define = |change: Value| {
        let change = json!([change]).to_string();
        context.kube.run(&["patch", "customresourcedefinition", PARTITION_GROUPS, "--type=json", "-p", &change])
    };
    define(json!({"op": "add", "path": format!("{policies}/-"), "value": "Archive"}))?;
    let gone = (|| {
        let later = json!({"spec": {"deletionPolicy": "Archive"}});
        // The API server takes a moment to use the changed CRD.
        poll::until("the later definition", seconds(15), || {
            context.kube.patch(PARTITION_GROUPS, PARTITION_GROUP, &later)
        })?;
        let message =
            wait_problem(context, (PARTITION_GROUP_KIND, PARTITION_GROUP), "Ready", "InvalidSpec", seconds(30))?;
        ensure_shows(&message, &["Archive"])?;
        context.kube.run(&["delete", PARTITION_GROUPS, PARTITION_GROUP, "--wait=false"])?;
        context.kube.run(&["delete", CLUSTERS, CLUSTER, "--timeout=60s"])?;
        context.kube.wait_gone(PARTITION_GROUPS, PARTITION_GROUP, seconds(60))
    })();
    // Restore the CRD, also after a failure.
    define(json!({"op": "remove", "path": format!("{policies}/2")}))?;
    gone
}

fn operator_restarts(context: &Context<'_>) -> Result<u64> {
    let pods = context.installation.kubectl().list("pods", context.installation.operator_labels())?;
    Ok(pods.iter().filter_map(|pod| pod["status"]["containerStatuses"][0]["restartCount"].as_u64()).sum())
}

pub(super) fn partition_group_without_cluster(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&partition_group(PARTITION_GROUP, CLUSTER))?;
    let message =
        wait_problem(context, (PARTITION_GROUP_KIND, PARTITION_GROUP), "Ready", "ClusterNotFound", seconds(30))?;
    ensure_shows(&message, &[CLUSTER])?;
    let before = active_operator(context)?;
    context.installation.kubectl().run(&["delete", "pod", &before, "--grace-period=0", "--force"])?;
    context.kube.apply(&cluster(CLUSTER, context.installation.image()))?;
    context.kube.wait_ready(PARTITION_GROUPS, PARTITION_GROUP)?;
    let after = active_operator(context)?;
    ensure!(after != before, "{before} is gone, and still holds the Lease");
    context.step(&format!("{before} was killed, and {after} reconciled the Cluster"));
    Ok(())
}

/// Returns the operator pod that holds the Lease.
pub(super) fn active_operator(context: &Context<'_>) -> Result<String> {
    let leases = context.installation.kubectl().list("leases.coordination.k8s.io", "")?;
    let holder = leases.iter().find_map(|lease| lease["spec"]["holderIdentity"].as_str());
    holder
        .filter(|holder| !holder.is_empty())
        .map(str::to_owned)
        .ok_or_else(|| anyhow!("no operator holds the Lease: {leases:?}"))
}

pub(super) fn two_partition_groups_one_name(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let mut second = partition_group("second", CLUSTER);
    second["spec"]["name"] = json!(PARTITION_GROUP);
    second["spec"]["partitions"] = json!(2);
    context.kube.apply(&second)?;
    let message = wait_problem(context, (PARTITION_GROUP_KIND, "second"), "NameConflict", "NameConflict", seconds(30))?;
    ensure_shows(&message, &[PARTITION_GROUP])?;
    // Deleting the rejected group must not touch the first group's data.
    context.kube.run(&["delete", PARTITION_GROUPS, "second", "--timeout=30s"]).context("delete the second")?;
    fixture.wait_ready()?;
    fixture.wait_complete(0).map(drop)
}

pub(super) fn scale_down_blocked(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    context.kube.run(&["scale", &format!("coterie/{CLUSTER}"), "--replicas=1"])?;
    wait_problem(context, (CLUSTER_KIND, CLUSTER), "ScaleDownBlocked", "FewerThanVoters", seconds(30))?;
    let sets = context.kube.list("statefulsets", &format!("coterie.dev/cluster={CLUSTER}"))?;
    ensure!(
        sets.iter().all(|set| set["spec"]["replicas"] == 3),
        "the StatefulSet was scaled: {:?}",
        sets.iter().map(|s| &s["spec"]["replicas"]).collect::<Vec<_>>()
    );
    ensure!(fixture.pods()?.iter().filter(|pod| pod.ready).count() == 3, "a pod was stopped: {:?}", fixture.pods()?);
    context.kube.run(&["scale", CLUSTERS, CLUSTER, "--replicas=3"])?;
    context.kube.wait_condition((CLUSTERS, CLUSTER), "ScaleDownBlocked", "False", seconds(30)).map(drop)
}
