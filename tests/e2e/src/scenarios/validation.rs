//! The API server rejects invalid resources.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use crate::context::Context;
use crate::manifests::{cluster, partition_group, sidecars_alone};

/// An invalid resource and its expected rejection.
struct InvalidCase {
    what: &'static str,
    resource: Value,
    /// Fragments that the message must contain: field, rule and fix.
    fragments: &'static [&'static str],
}

pub(super) fn bad_specs_refused(context: &Context<'_>) -> Result<()> {
    let mut accepted = Vec::new();
    for case in invalid_creations() {
        accepted.extend(check(context, &case));
    }
    context.kube.apply(&sidecars_alone("right"))?;
    context.kube.apply(&partition_group("right", "right"))?;
    for case in invalid_updates() {
        accepted.extend(check(context, &case));
    }
    ensure!(accepted.is_empty(), "{}", accepted.join("\n"));
    context.measured(format!("{} invalid resources rejected", invalid_creations().len() + invalid_updates().len()));
    Ok(())
}

/// Returns what is wrong with the API server's response, if anything.
fn check(context: &Context<'_>, case: &InvalidCase) -> Option<String> {
    match rejection(context, &case.resource) {
        Ok(message) => {
            let missing: Vec<_> = case.fragments.iter().filter(|part| !message.contains(**part)).collect();
            (!missing.is_empty()).then(|| format!("{}: the message lacks {missing:?}: {message}", case.what))
        }
        Err(reason) => Some(format!("{}: {reason}", case.what)),
    }
}

/// Returns the API server's rejection message.
fn rejection(context: &Context<'_>, resource: &Value) -> Result<String> {
    let mut apply =
        context.kube.command(&["apply", "--server-side", "--force-conflicts", "--dry-run=server", "-f", "-"]);
    let output = crate::process::output(&mut apply, Some(&resource.to_string()))?;
    if output.status.success() {
        bail!("it was accepted");
    }
    Ok(String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Returns a Cluster with one value changed.
fn cluster_with(pointer: &str, value: Value) -> Value {
    with(sidecars_alone("wrong"), pointer, value)
}

/// Returns a PartitionGroup with one value changed.
fn group_with(pointer: &str, value: Value) -> Value {
    with(partition_group("wrong", "right"), pointer, value)
}

/// Sets the value at a pointer such as `/a/b`, creating missing objects.
fn with(mut resource: Value, pointer: &str, value: Value) -> Value {
    let mut field = &mut resource;
    for key in pointer.trim_start_matches('/').split('/') {
        field = &mut field[key];
    }
    *field = value;
    resource
}

fn case(what: &'static str, resource: Value, fragments: &'static [&'static str]) -> InvalidCase {
    InvalidCase { what, resource, fragments }
}

fn invalid_creations() -> Vec<InvalidCase> {
    let long = "a".repeat(49);
    let mut both = cluster("wrong", "image");
    both["spec"]["replicas"] = json!(1);
    vec![
        case("no replicas", cluster_with("/spec/replicas", json!(0)), &["spec.replicas", "greater than or equal to 1"]),
        case(
            "two voters",
            cluster_with("/spec/managementVoters", json!(2)),
            &["spec.managementVoters", "must be 1, 3 or 5", "use 1, 3 or 5"],
        ),
        case(
            "more voters than pods",
            cluster_with("/spec/managementVoters", json!(5)),
            &["spec.managementVoters", "must not be more than spec.replicas", "raise spec.replicas"],
        ),
        case("three voters in one pod", both, &["spec.managementVoters", "raise spec.replicas"]),
        case(
            "client profile",
            cluster_with("/spec/profiles", json!(["Client"])),
            &["spec.profiles", "members that vote", "use Consensus"],
        ),
        case(
            "unknown profile",
            cluster_with("/spec/profiles", json!(["Fast"])),
            &["spec.profiles", "Unsupported value", "Consensus"],
        ),
        case(
            "profile twice",
            cluster_with("/spec/profiles", json!(["Consensus", "Consensus"])),
            &["spec.profiles", "twice", "once"],
        ),
        case(
            "no quantity",
            cluster_with("/spec/storage/size", json!("much")),
            &["spec.storage", "quantity", "for example 1Gi"],
        ),
        case("tiny volume", cluster_with("/spec/storage/size", json!("255Mi")), &["spec.storage", "at least 256Mi"]),
        case(
            "unknown pull policy",
            cluster_with("/spec/sidecar/imagePullPolicy", json!("Sometimes")),
            &["spec.sidecar.imagePullPolicy", "use one of them"],
        ),
        case("unknown key", cluster_with("/spec/replica", json!(3)), &["spec has an unknown field", "replicas"]),
        case("long name", cluster_with("/metadata/name", json!(long)), &["metadata.name", "at most 48"]),
        case(
            "container with the sidecar's name",
            cluster_with("/spec/template/spec/containers", json!([{"name": "coterie"}])),
            &["spec.template.spec.containers", "is the sidecar's", "another name"],
        ),
        case(
            "volume with the sidecar's prefix",
            cluster_with(
                "/spec/template/spec",
                json!({"containers": [{"name": "app"}], "volumes": [{"name": "coterie-x"}]}),
            ),
            &["spec.template.spec.volumes", "are the sidecar's", "another name"],
        ),
        case(
            "template without a container",
            cluster_with("/spec/template/spec/containers", json!([])),
            &["spec.template.spec.containers", "at least 1"],
        ),
        case("unknown type", group_with("/spec/type", json!("Paxos")), &["spec.type", "Unsupported value", "Raft"]),
        case(
            "no partitions",
            group_with("/spec/partitions", json!(0)),
            &["spec.partitions", "greater than or equal to 1"],
        ),
        case(
            "too many partitions",
            group_with("/spec/partitions", json!(129)),
            &["spec.partitions", "less than or equal to 128"],
        ),
        case("two replicas", group_with("/spec/replicas", json!(2)), &["spec.replicas", "use 1, 3 or 5"]),
        case("the management group's name", group_with("/spec/name", json!("system")), &["`system`", "another"]),
        case(
            "no name of a Cluster",
            group_with("/spec/clusterRef", json!({})),
            &["spec.clusterRef.name", "Required value"],
        ),
        case(
            "fewer members than replicas",
            group_with("/spec/raft/members", json!(["right-0"])),
            &["spec.raft.members", "at least spec.replicas"],
        ),
        case(
            "unknown deletion policy",
            group_with("/spec/deletionPolicy", json!("Maybe")),
            &["spec.deletionPolicy", "Unsupported value"],
        ),
    ]
}

fn invalid_updates() -> Vec<InvalidCase> {
    let cluster = |pointer, value| with(sidecars_alone("right"), pointer, value);
    let group = |pointer, value| with(partition_group("right", "right"), pointer, value);
    vec![
        case(
            "fewer voters without their data",
            cluster("/spec/managementVoters", json!(1)),
            &["spec.dataMembers", "cannot be lowered", "leave it as it was"],
        ),
        case(
            "other storage class",
            cluster("/spec/storage/storageClassName", json!("fast")),
            &["spec.storage", "storageClassName", "immutable", "make a new object"],
        ),
        case(
            "unknown log level",
            cluster("/spec/sidecar/logLevel", json!("verbose")),
            &["spec.sidecar.logLevel", "not a log level", "use error, warn"],
        ),
        case(
            "other partitions",
            group("/spec/partitions", json!(5)),
            &["spec.partitions", "immutable", "make a new PartitionGroup"],
        ),
        case(
            "fewer data members",
            cluster("/spec/dataMembers", json!(3)),
            &["spec.dataMembers", "cannot be lowered", "leave it as it was"],
        ),
        case(
            "other Cluster",
            group("/spec/clusterRef/name", json!("left")),
            &["spec.clusterRef", "immutable", "make a new PartitionGroup"],
        ),
        case(
            "other name",
            group("/spec/name", json!("else")),
            &["spec.name", "immutable", "make a new PartitionGroup"],
        ),
    ]
}
