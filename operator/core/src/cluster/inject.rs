//! Client sidecar injection. The webhook adds a sidecar to each pod with the label `coterie.dev/inject: CLUSTER`. It is
//! the Cluster's sidecar with an `emptyDir` volume and a client certificate, so it never votes. `CLUSTER.NAMESPACE`
//! names a Cluster in another namespace, which must allow the pod's namespace.
//!
//! A pod may arrive with its sidecar: after another webhook has changed it, or as a copy. `kubectl debug --copy-to` keeps
//! only the spec, so a copy gets the sidecar's labels and annotations again.

use coterie_crds::opaque::PodTemplate;
use k8s_openapi::api::core::v1::LimitRange;
use serde_json::{Value, json};

use super::json::named;
use super::validate::{self, Template, ValidatedCluster};
use super::{client_resources, configuration, mesh, pod, qos};
use crate::{issue, names};

/// Returns the name and namespace of the Cluster that the pod requests, or that its original has requested.
pub fn requested_cluster<'a>(namespace: &'a str, pod: &'a Value) -> Option<(&'a str, &'a str)> {
    let wanted = request(pod)?;
    Some(wanted.split_once('.').unwrap_or((wanted, namespace)))
}

fn request(pod: &Value) -> Option<&str> {
    let of_original = || named(&sidecar(pod)?["env"], names::INJECTED_FOR_VARIABLE)?["value"].as_str();
    pod["metadata"]["labels"][names::INJECT_LABEL].as_str().or_else(of_original)
}

fn sidecar(pod: &Value) -> Option<&Value> {
    named(&pod["spec"]["initContainers"], names::CONTAINER)
}

/// Returns whether a pod has a sidecar, with the labels and annotations that it needs.
pub fn is_injected(pod: &Value) -> bool {
    let metadata = &pod["metadata"];
    let has_metadata = |volume: &Value| {
        let files = [names::CONFIGURATION_TEXT_ANNOTATION, names::OPERATOR_AUTHORITY_ANNOTATION];
        metadata["labels"][names::CLUSTER_LABEL].is_string()
            && (volume["downwardAPI"].is_null() || files.iter().all(|file| metadata["annotations"][file].is_string()))
    };
    sidecar(pod).is_some() && named(&pod["spec"]["volumes"], names::CONFIGURATION_VOLUME).is_none_or(has_metadata)
}

/// Returns what the creator of a pod should know, when it is admitted with this patch.
pub fn warnings(pod: &Value, patch: &[Value]) -> Vec<String> {
    let mut warnings = Vec::new();
    if request(pod).is_none() {
        let cause = "the container `coterie` cannot start in this copy of a pod";
        let fix = "debug a member without --copy-to, and a client with --keep-labels --keep-annotations";
        warnings.push(format!("{cause}: {fix}"));
    }
    if patch.iter().any(|change| change["path"] == "/spec" && qos::is_lowered_in_json(&change["value"])) {
        warnings.push(format!("{}: {}", qos::LOWERED, qos::CLIENT_FIX));
    }
    warnings
}

/// Returns the JSON patch that adds a client sidecar to a pod, or what its sidecar lacks. `ranges` are those of the
/// pod's namespace.
///
/// # Errors
/// Why the pod cannot get a sidecar, and the fix.
pub fn patch(
    cluster: &ValidatedCluster,
    namespace: &str,
    pod: &Value,
    ranges: &[LimitRange],
) -> Result<Vec<Value>, String> {
    if is_injected(pod) {
        return Ok(Vec::new());
    }
    if !issue::is_allowed(&cluster.owner(), &cluster.issue_policy.namespaces, namespace) {
        return Err(issue::not_allowed(&cluster.owner(), namespace));
    }
    check_name(cluster, namespace, &pod["metadata"])?;
    let [labels, annotations] = metadata_patch(cluster, namespace, pod);
    if sidecar(pod).is_some() {
        return Ok(vec![labels, annotations]);
    }

    let template = json!({"metadata": pod["metadata"], "spec": pod["spec"]});
    let mut problems = Vec::new();
    let Some(template) = validate::split(&PodTemplate(template), &mut problems) else {
        // The problems name template fields, but the user wrote a pod.
        return Err(problems.join("; ").replace("spec.template.", ""));
    };
    check_conflicts(&template)?;
    let resources = client_resources::resolve(cluster, &pod["metadata"]["annotations"], ranges)?;

    let mut spec = pod::client(cluster, namespace, &template, resources);
    // A pinned image may lack `coterie probe`.
    if mesh::has_proxy(&spec) && !cluster.sidecar.is_pinned {
        mesh::use_exec_probes(&mut spec);
    }
    if let Some(env) = spec["initContainers"][0]["env"].as_array_mut() {
        env.push(json!({"name": names::INJECTED_FOR_VARIABLE, "value": request(pod)}));
    }
    Ok(vec![labels, json!({"op": "add", "path": "/spec", "value": spec}), annotations])
}

/// Returns the changes of the labels and of the annotations.
fn metadata_patch(cluster: &ValidatedCluster, namespace: &str, pod: &Value) -> [Value; 2] {
    let mut labels = pod["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    labels.extend(request(pod).map(|wanted| (names::INJECT_LABEL.to_owned(), wanted.into())));
    labels.insert(names::CLUSTER_LABEL.to_owned(), cluster.name.clone().into());
    labels.insert(names::ROLE_LABEL.to_owned(), names::CLIENT_ROLE.into());

    let mut annotations = pod["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    let listed = annotations.get(names::DISPOSABLE_VOLUMES_ANNOTATION).and_then(Value::as_str).unwrap_or_default();
    let disposable = pod::disposable_volumes(listed, &[names::RUN_VOLUME, names::DATA_VOLUME]);
    annotations.insert(names::DISPOSABLE_VOLUMES_ANNOTATION.to_owned(), disposable.into());
    annotations.insert(names::ISSUER_ANNOTATION.to_owned(), cluster.issuer.address.clone().into());
    if namespace != cluster.namespace {
        let file = configuration::client(cluster).to_yaml();
        annotations.insert(names::CONFIGURATION_TEXT_ANNOTATION.to_owned(), file.into());
        let authority = cluster.issuer.authority.clone();
        annotations.insert(names::OPERATOR_AUTHORITY_ANNOTATION.to_owned(), authority.into());
    }

    [
        json!({"op": "add", "path": "/metadata/labels", "value": labels}),
        json!({"op": "add", "path": "/metadata/annotations", "value": annotations}),
    ]
}

/// Checks that the pod's name can be its sidecar's, which is one label of a DNS name in its certificate.
fn check_name(cluster: &ValidatedCluster, namespace: &str, metadata: &Value) -> Result<(), String> {
    const LABEL_BYTES_MAX: usize = 63;
    /// Kubernetes shortens `generateName` to this, and adds five characters.
    const PREFIX_BYTES_MAX: usize = 58;

    let prefix = metadata["generateName"].as_str().unwrap_or_default();
    let name = metadata["name"].as_str().filter(|name| !name.is_empty());
    let name = name.unwrap_or(prefix.get(..PREFIX_BYTES_MAX).unwrap_or(prefix));
    let is_voter = names::index(&cluster.name, name).is_some_and(|index| index < cluster.voters);
    let cause = if name.contains('.') {
        "has a dot"
    } else if name.len() > LABEL_BYTES_MAX {
        "has more than 63 characters"
    } else if is_voter && namespace == cluster.namespace {
        "is that of a member of the Cluster"
    } else {
        return Ok(());
    };
    Err(format!("the pod's name `{name}` {cause}, so it cannot name a client sidecar: rename the pod or its workload"))
}

/// Checks that the pod leaves the sidecar what it needs.
fn check_conflicts(template: &Template) -> Result<(), String> {
    if template.spec.get("os").is_some_and(|os| os["name"] == "windows") {
        return Err(format!(
            "spec.os.name is windows, and the sidecar needs Linux: remove the label {}",
            names::INJECT_LABEL
        ));
    }
    for container in template.init_containers.iter().chain(&template.containers) {
        let name = container.get("name").and_then(Value::as_str).unwrap_or_default();
        let list = |key: &str| container.get(key).and_then(Value::as_array).into_iter().flatten();

        let tcp_ports = list("ports").filter(|port| port["protocol"].as_str().is_none_or(|it| it == "TCP"));
        let mut numbers = tcp_ports.map(|port| &port["containerPort"]);
        if let Some(port) = numbers.find(|port| **port == names::API_PORT || **port == names::HEALTH_PORT) {
            return Err(format!(
                "the container `{name}` has the port {port}, on which the sidecar listens: choose another port"
            ));
        }

        let mut paths = list("volumeMounts").filter_map(|mount| mount["mountPath"].as_str());
        if let Some(path) = paths.find(|path| path.trim_end_matches('/') == names::RUN_DIRECTORY) {
            return Err(format!(
                "the container `{name}` mounts a volume at {path}, where it gets the sidecar's socket: choose another path"
            ));
        }
    }
    Ok(())
}
