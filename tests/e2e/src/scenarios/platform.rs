//! What the platform does to a Cluster's pods: it assigns their users, and evicts them.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::clients;
use crate::context::Context;
use crate::fixture::{CLUSTERS, READY_TIMEOUT, patch_spec, wait_ready};
use crate::manifests::{self, CLUSTER};
use crate::{poll, process};

const USER: u32 = 1_000_680_000;

pub(super) fn assigned_user(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&manifests::single_member(CLUSTER))?;
    wait_ready(context)?;
    clients::put(context, &format!("{CLUSTER}-0"))?;

    let name = context.kube.namespace();
    let rule = format!(
        "([object.spec] + object.spec.containers + object.spec.?initContainers.orValue([])).all(it, \
         it.?securityContext.?runAsUser.orValue({USER}) == {USER} && it.?securityContext.?fsGroup.orValue({USER}) == {USER})"
    );
    let object = |kind, spec| json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let pods = json!({
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}},
        "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
    });
    let policy =
        object("ValidatingAdmissionPolicy", json!({"matchConstraints": pods, "validations": [{"expression": rule}]}));
    let binding =
        object("ValidatingAdmissionPolicyBinding", json!({"policyName": name, "validationActions": ["Deny"]}));
    context.kube.apply(&format!("{policy}\n{binding}"))?;

    let result = run_under_policy(context);
    context.kube.run(&["delete", "validatingadmissionpolicy,validatingadmissionpolicybinding", name])?;
    result
}

fn run_under_policy(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    let dry_run = |pod: String| process::run(&mut kube.command(&["create", "--dry-run=server", "-f", "-"]), Some(&pod));
    let mut client = manifests::client_pod("web", context.installation.image());
    client["spec"]["securityContext"]["runAsUser"] = 65532.into();
    poll::until("the policy to apply", READY_TIMEOUT, || {
        dry_run(client.to_string()).err().context("65532 is admitted")
    })?;

    patch_spec(context, json!({"template": {"spec": {"securityContext": {"runAsUser": USER, "fsGroup": USER}}}}))?;
    wait_ready(context)?;
    client["spec"]["securityContext"]["runAsUser"] = USER.into();
    clients::start(context, &client)?;
    let value = kube.run(&["exec", "web", "-c", "coterie", "--", "/coterie", "map", "get", "m", "k"])?;
    ensure!(value.trim() == "v", "the entry is {value}");
    clients::put(context, "web")?;
    clients::back_up(context, CLUSTER)?;

    let operators = context.installation.kubectl().list("deployments", context.installation.operator_labels())?;
    let mut spec = operators.first().context("there is no operator")?["spec"]["template"]["spec"].clone();
    spec["serviceAccountName"] = "default".into();
    dry_run(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "operator"}, "spec": spec}).to_string())
        .map(drop)
}

pub(super) fn crash_loop_drain(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    let working = manifests::cluster(CLUSTER, context.installation.image());
    let mut failing = working.clone();
    failing["spec"]["template"]["spec"]["containers"][0]["command"] = json!(["/coterie", "no-such-command"]);
    kube.apply(&manifests::partition_group(manifests::PARTITION_GROUP, CLUSTER))?;
    kube.apply(&failing)?;
    kube.wait_condition((CLUSTERS, CLUSTER), "Available", "True", READY_TIMEOUT)?;
    kube.wait_condition((CLUSTERS, CLUSTER), "EvictionsBlocked", "False", READY_TIMEOUT)?;

    let pods = [0, 1, 2].map(|index| format!("{CLUSTER}-{index}"));
    // A finalizer keeps the evicted pod from being replaced.
    let set_finalizers = |names: &[&str]| {
        pods.iter().try_for_each(|pod| kube.patch("pod", pod, &json!({"metadata": {"finalizers": names}})))
    };
    let evict_one_of_all = || {
        let refused = poll::until("an eviction", READY_TIMEOUT, || {
            let refused: Vec<&String> = std::thread::scope(|scope| {
                let requests = pods.each_ref().map(|pod| scope.spawn(move || kube.evict(pod).is_err().then_some(pod)));
                requests.into_iter().filter_map(|request| request.join().ok()?).collect()
            });
            ensure!(refused.len() < pods.len(), "all are refused");
            Ok(refused)
        })?;
        ensure!(refused.len() == 2, "of three concurrent evictions, only those of {refused:?} are refused");

        let blocked = kube.wait_condition((CLUSTERS, CLUSTER), "EvictionsBlocked", "True", READY_TIMEOUT)?;
        context.step(&blocked["message"].to_string());
        for pod in &refused {
            let refusal = kube.evict(pod).err().context("a second voter is evicted")?;
            ensure!(format!("{refusal:#}").contains("TooManyRequests"), "a drain would give up: {refusal:#}");
            ensure!(blocked["message"].to_string().contains(*pod), "{blocked}");
        }
        Ok(refused[0])
    };

    set_finalizers(&["e2e.coterie.dev/held"])?;
    let next = evict_one_of_all();
    set_finalizers(&[])?;
    let next = next?;
    poll::until("the next eviction, once the first pod is back", READY_TIMEOUT, || kube.evict(next))?;

    kube.apply(&working)?;
    wait_ready(context)
}
