//! The checks of Kubernetes and the operator.

use serde_json::Value;

use super::finding::Finding;
use super::finding::Outcome::{Failed, Skipped, Warning};
use crate::kubernetes::object::{self, OPERATOR, items, text};
use crate::kubernetes::observed::Fetched;

/// The chart's `kubeVersion`: the first with generally available native sidecars.
pub(super) const KUBERNETES_MIN: [u32; 3] = [1, 33, 0];
/// The nodes that three voters need to fail separately.
const NODES_MIN: usize = 3;

/// Parses `0.2.0` or `v1.33.2-gke.100`.
fn parse_version(version: &str) -> Option<[u32; 3]> {
    let mut numbers = version.trim_start_matches('v').split(['.', '-', '+']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

pub(super) fn version(server: &str) -> Finding {
    const ID: &str = "version";
    let fix = format!("Use Kubernetes {}.{} or newer.", KUBERNETES_MIN[0], KUBERNETES_MIN[1]);
    match parse_version(server) {
        Some(version) if version >= KUBERNETES_MIN => Finding::ok(ID, format!("Kubernetes {server} is supported")),
        // A build from source without a version stamp calls itself v0.0.0.
        Some([major, ..]) if major > 0 => Finding::problem(ID, Failed, format!("Kubernetes {server} is too old"), &fix),
        _ => Finding::problem(ID, Skipped, format!("`{server}` is no release of Kubernetes"), &fix),
    }
}

pub(super) fn permissions(verb: &str, namespace: &str, denied: &Fetched<Vec<&str>>) -> Finding {
    const ID: &str = "permissions";
    let fix = "Have an administrator of the Kubernetes cluster run Helm.";
    match denied.as_deref() {
        Ok([]) => Finding::ok(ID, format!("you may {verb} the chart's resources, with the namespace {namespace}")),
        Ok(denied) => Finding::problem(ID, Failed, format!("you may not {verb} {}", denied.join(", ")), fix),
        Err(cause) => Finding::problem(ID, Skipped, cause, fix),
    }
}

pub(super) fn storage_class(classes: &Fetched<Vec<Value>>) -> Finding {
    const ID: &str = "storage-class";
    let is_default = |class: &&Value| {
        let keys = ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];
        keys.iter().any(|key| class["metadata"]["annotations"][key] == "true")
    };
    let fix = "Mark a class as the default, or set `spec.storage.storageClassName` in each Cluster.";
    match classes.as_ref().map(|classes| classes.iter().find(is_default)) {
        Ok(Some(class)) => Finding::ok(ID, format!("{} is a default storage class", object::name(class))),
        Ok(None) => Finding::problem(ID, Warning, "there is no default storage class", fix),
        Err(cause) => Finding::unlisted(ID, "storageclasses", cause),
    }
}

pub(super) fn nodes(nodes: &Fetched<Vec<Value>>) -> Finding {
    const ID: &str = "nodes";
    let is_usable = |node: &&Value| {
        object::is_true(node, "Ready")
            && node["status"]["nodeInfo"]["operatingSystem"] == "linux"
            && node["spec"]["unschedulable"] != true
            && items(&node["spec"]["taints"]).iter().all(|taint| taint["effect"] == "PreferNoSchedule")
    };
    let message = |count| format!("ready Linux nodes without taints: {count}");
    let fix = "Add nodes, or give Clusters tolerations. It takes three nodes to survive the loss of one.";
    match nodes.as_ref().map(|nodes| nodes.iter().filter(is_usable).count()) {
        Ok(count @ NODES_MIN..) => Finding::ok(ID, message(count)),
        Ok(count) => Finding::problem(ID, Warning, message(count), fix),
        Err(cause) => Finding::unlisted(ID, "nodes", cause),
    }
}

/// Returns the only namespace that an operator watches, or `None` if it watches all.
fn watched_namespace(operator: &Value) -> Option<&str> {
    object::variable(&operator["spec"]["template"], OPERATOR, "COTERIE_NAMESPACE")["value"].as_str()
}

fn operator_version(operator: &Value) -> &str {
    text(&operator["metadata"]["labels"]["app.kubernetes.io/version"])
}

pub(super) fn no_operator(operators: &Fetched<Vec<Value>>) -> Finding {
    const ID: &str = "operator";
    let fix = "Run `kubectl coterie check --before upgrade`. Two operators must not watch the same namespace.";
    match operators.as_deref() {
        Ok([]) => Finding::ok(ID, "no operator is installed yet"),
        Ok([first, ..]) => Finding::problem(ID, Warning, format!("{} is installed", object::full_name(first)), fix),
        Err(cause) => Finding::unlisted(ID, "deployments in all namespaces", cause),
    }
}

/// Checks the operator of a namespace, or else the least ready of all operators.
pub(super) fn operator(operators: &Fetched<Vec<Value>>, namespace: Option<&str>) -> Finding {
    const ID: &str = "operator";
    let watches = |operator: &&Value| watched_namespace(operator).zip(namespace).is_none_or(|(a, b)| a == b);
    let ready = |operator: &&Value| operator["status"]["readyReplicas"].as_u64().unwrap_or_default();
    let operator = match operators.as_ref().map(|all| all.iter().filter(watches).min_by_key(ready)) {
        Ok(Some(operator)) => operator,
        Ok(None) => {
            let message = format!("no operator watches {}", namespace.unwrap_or("any namespace"));
            return Finding::problem(ID, Failed, message, "Install the chart, or correct its `watchNamespace`.");
        }
        Err(cause) => return Finding::unlisted(ID, "deployments in all namespaces", cause),
    };
    let (ready, wanted) = (ready(&operator), operator["spec"]["replicas"].as_u64().unwrap_or(1));
    let (name, version) = (object::full_name(operator), operator_version(operator));
    let message = format!("{name} {version} has {ready} of {wanted} pods ready");
    let fix = format!(
        "See `kubectl describe pods -n {}` and `kubectl coterie logs --operator`.",
        object::namespace(operator)
    );
    match (ready, wanted) {
        (_, 0) => Finding::problem(ID, Failed, message, "Scale it up. Until then no status or certificate is renewed."),
        (0, _) => Finding::problem(ID, Failed, message, &fix),
        _ if ready < wanted => Finding::problem(ID, Warning, message, &fix),
        _ => Finding::ok(ID, message),
    }
}

/// Checks that the release `target` is not older than the operator's.
pub(super) fn release(operator: &Value, target: &str) -> Finding {
    const ID: &str = "release";
    let installed = operator_version(operator);
    let message = format!("the operator is of release `{installed}`, and this program checks for `{target}`");
    let fix = "Use the plugin of the release that you upgrade to. To go back, see docs/operations/upgrade.md.";
    match parse_version(installed) {
        None => Finding::problem(ID, Skipped, message, "Restore the operator's label `app.kubernetes.io/version`."),
        version if version > parse_version(target) => Finding::problem(ID, Failed, message, fix),
        Some(_) => Finding::ok(ID, message),
    }
}

/// Keeps an upgrade from passing silently because no Cluster was looked at.
pub(super) fn clusters(clusters: &Fetched<Vec<Value>>) -> Finding {
    const ID: &str = "clusters";
    match clusters.as_deref() {
        Ok([]) => Finding::problem(ID, Warning, "no Cluster was found", "Omit -n to check those of all namespaces."),
        Ok(all) => Finding::ok(ID, format!("Clusters to check: {}", all.len())),
        Err(cause) => Finding::problem(ID, Failed, cause, "Install the chart, or name a namespace of yours with -n."),
    }
}
