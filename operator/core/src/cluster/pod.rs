//! Builds the pod template: the application's, kept as JSON, plus the sidecar. The application's pod-wide settings
//! (spread, service account, `fsGroup`) take precedence.
//!
//! Any change of the output replaces every pod when the operator is upgraded.

use coterie_crds::cluster::AssignedIds;
use serde_json::{Map, Value, json};

use super::json::{array, object, push_unless_named};
use super::validate::{Template, ValidatedCluster};
use super::{configuration, probes, user_ids};
use crate::names;

/// Returns the pod template of the StatefulSet.
pub fn template(cluster: &ValidatedCluster) -> Value {
    let (metadata, mut spec) = match &cluster.template {
        Some(template) if template.containers.is_empty() => {
            (template.metadata.clone(), without_application(cluster, template.spec.clone()))
        }
        Some(template) => {
            (template.metadata.clone(), add_sidecar(cluster, &probes::wrap_for_member(cluster, template), MEMBER))
        }
        None => {
            let inherited = cluster.dedicated.as_ref().map(|dedicated| dedicated.spec.clone());
            (Map::new(), without_application(cluster, inherited.unwrap_or_default()))
        }
    };
    add_pod_settings(cluster, &mut spec);
    json!({"metadata": self::metadata(cluster, metadata), "spec": spec})
}

/// Returns the pods to submit in a dry run when Kubernetes does not create the Cluster's: first the current one, then
/// those that leave more IDs to the platform. The first that is admitted decides `status.assignedIds`.
pub fn admission_trials(cluster: &ValidatedCluster) -> Vec<(Option<AssignedIds>, Value)> {
    let trial = |assigned_ids| {
        let mut pod = template(&ValidatedCluster { assigned_ids, ..cluster.clone() });
        pod["metadata"]["generateName"] = format!("{}-", cluster.name).into();
        (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());

        // The StatefulSet controller adds a volume for each claim template.
        let claims = cluster.claim_templates.iter().filter_map(|claim| claim.0["metadata"]["name"].as_str());
        if let Some(volumes) = pod["spec"]["volumes"].as_array_mut() {
            for name in claims.chain([names::DATA_VOLUME]) {
                volumes.retain(|volume| volume["name"] != name);
                volumes.push(json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
            }
        }
        (assigned_ids, pod)
    };
    let all = [None, Some(AssignedIds::User), Some(AssignedIds::UserAndFsGroup)];
    all.into_iter().filter(|ids| *ids >= cluster.assigned_ids).map(trial).collect()
}

/// Returns the value of [`names::DISPOSABLE_VOLUMES_ANNOTATION`] with these volumes added.
pub fn disposable_volumes(listed: &str, added: &[&str]) -> String {
    let others = listed.split(',').map(str::trim).filter(|name| !name.is_empty() && !added.contains(name));
    others.chain(added.iter().copied()).collect::<Vec<_>>().join(",")
}

fn metadata(cluster: &ValidatedCluster, mut metadata: Map<String, Value>) -> Value {
    let labels = object(&mut metadata, "labels");
    for (key, value) in names::common_labels(&cluster.name) {
        labels.entry(key).or_insert(Value::String(value));
    }
    for (key, value) in cluster.labels() {
        labels.insert(key, Value::String(value));
    }
    let annotations = object(&mut metadata, "annotations");
    annotations
        .insert(names::CONFIGURATION_ANNOTATION.to_owned(), configuration::hash(&configuration::file(cluster)).into());
    let first = cluster.template.as_ref().and_then(|template| template.containers.first()?.get("name").cloned());
    annotations.entry("kubectl.kubernetes.io/default-container").or_insert(first.unwrap_or(names::CONTAINER.into()));
    Value::Object(metadata)
}

/// Returns the spec of another workload's pod with a client sidecar. The pod's user, service account and scheduling
/// stay.
pub fn client(cluster: &ValidatedCluster, namespace: &str, template: &Template, resources: Value) -> Value {
    // The members' limit is enough to hold the machine version. A client that had one would be refused once it is
    // lifted, because only members are replaced then.
    let mut cluster = cluster.clone();
    cluster.sidecar.max_machine_version = None;
    cluster.bootstrap = None;
    cluster.sidecar.resources = resources;
    cluster.assigned_ids = Some(AssignedIds::UserAndFsGroup);
    let cluster = &cluster;
    let is_own = namespace == cluster.namespace;
    // Pods of the same name in two namespaces are two members.
    let member = if is_own { MEMBER.to_owned() } else { format!("{MEMBER}.{namespace}") };
    let mut spec = add_sidecar(cluster, &probes::wrap_for_client(cluster, template), &member);
    let configuration = match is_own {
        true => json!({"configMap": {"name": names::client_configuration(&cluster.name)}}),
        // A pod cannot mount another namespace's ConfigMap, so it carries the files in annotations.
        false => {
            let item = |path: &str, annotation: &str| json!({"path": path, "fieldRef": {"fieldPath": format!("metadata.annotations['{annotation}']")}});
            json!({"downwardAPI": {"items": [
                item(names::CONFIGURATION_FILE, names::CONFIGURATION_TEXT_ANNOTATION),
                item(names::OPERATOR_AUTHORITY_FILE, names::OPERATOR_AUTHORITY_ANNOTATION),
            ]}})
        }
    };
    volumes(&mut spec, configuration);
    array(&mut spec, "volumes").push(json!({"name": names::DATA_VOLUME, "emptyDir": {}}));
    for secret in &cluster.client_pull_secrets {
        push_unless_named(array(&mut spec, "imagePullSecrets"), json!(secret));
    }
    Value::Object(spec)
}

/// Adds the sidecar to an application's containers.
fn add_sidecar(cluster: &ValidatedCluster, template: &Template, member: &str) -> Map<String, Value> {
    let Template { metadata: _, spec, containers, init_containers } = template;
    let mut spec = spec.clone();
    let mut sidecar = sidecar(cluster, member, &spec, containers);
    // A native sidecar starts before the pod's other containers and stops after them.
    sidecar.insert("restartPolicy".to_owned(), "Always".into());
    let mut init = vec![Value::Object(sidecar)];
    let connect_to_sidecar = |container| connect_to_sidecar(cluster, container);
    init.extend(init_containers.iter().map(connect_to_sidecar));
    spec.insert("initContainers".to_owned(), Value::Array(init));
    spec.insert("containers".to_owned(), containers.iter().map(connect_to_sidecar).collect());
    spec
}

fn without_application(cluster: &ValidatedCluster, mut spec: Map<String, Value>) -> Map<String, Value> {
    spec.entry("automountServiceAccountToken").or_insert(false.into());
    spec.entry("enableServiceLinks").or_insert(false.into());
    let mut context = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
    if cluster.assigned_ids.is_none() {
        (context["runAsUser"], context["runAsGroup"]) = (names::USER.into(), names::USER.into());
    }
    spec.entry("securityContext").or_insert(context);
    let sidecar = sidecar(cluster, MEMBER, &spec, &[]);
    spec.insert("containers".to_owned(), json!([sidecar]));
    spec
}

/// Adds the pod-wide settings that the spec lacks, and the sidecar's volumes.
fn add_pod_settings(cluster: &ValidatedCluster, spec: &mut Map<String, Value>) {
    if !spec.contains_key("serviceAccountName") && !spec.contains_key("serviceAccount") {
        spec.insert("serviceAccountName".to_owned(), names::service_account(&cluster.name).into());
    }
    user_ids::add_fs_group(cluster.assigned_ids, spec);
    let spread = |key: &str| {
        json!({
            "maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": cluster.labels()},
        })
    };
    if spec.get("topologySpreadConstraints").is_none_or(Value::is_null) {
        let constraints = json!([spread(names::ZONE_LABEL), spread("kubernetes.io/hostname")]);
        spec.insert("topologySpreadConstraints".to_owned(), constraints);
    }
    volumes(spec, json!({"configMap": {"name": names::configuration(&cluster.set_name())}}));
}

/// Adds the volumes for the socket, the configuration and the token.
fn volumes(spec: &mut Map<String, Value>, mut configuration: Value) {
    configuration["name"] = names::CONFIGURATION_VOLUME.into();
    let token = json!({"serviceAccountToken": {
        "audience": names::AUDIENCE, "expirationSeconds": TOKEN_SECONDS, "path": "token",
    }});
    let volumes = array(spec, "volumes");
    volumes.push(json!({"name": names::RUN_VOLUME, "emptyDir": {}}));
    volumes.push(configuration);
    volumes.push(json!({"name": names::TOKEN_VOLUME, "projected": {"sources": [token]}}));
}

/// Returns the environment variable with the API token, if the Cluster has one.
fn token(cluster: &ValidatedCluster) -> Option<Value> {
    let secret = cluster.api_token_secret.as_ref()?;
    Some(json!({"name": "COTERIE_TOKEN", "valueFrom": {"secretKeyRef": {"name": secret, "key": "token"}}}))
}

/// Returns an application's container with the sidecar's endpoint, socket and token.
fn connect_to_sidecar(cluster: &ValidatedCluster, container: &Map<String, Value>) -> Value {
    let mut container = container.clone();
    let env = array(&mut container, "env");
    let endpoint = format!("http://127.0.0.1:{}", names::API_PORT);
    push_unless_named(env, json!({"name": "COTERIE_ENDPOINT", "value": endpoint}));
    push_unless_named(env, json!({"name": "COTERIE_SOCKET", "value": names::SOCKET}));
    if let Some(token) = token(cluster) {
        push_unless_named(env, token);
    }
    array(&mut container, "volumeMounts").push(json!({"name": names::RUN_VOLUME, "mountPath": names::RUN_DIRECTORY}));
    Value::Object(container)
}

/// The member name, which is the pod's name.
const MEMBER: &str = "$(POD_NAME)";
/// The lifetime of the projected token. The kubelet renews it.
const TOKEN_SECONDS: u32 = 3600;

/// Builds the sidecar's container. It meets the `restricted` Pod Security level whatever the pod's settings are.
fn sidecar(
    cluster: &ValidatedCluster,
    member: &str,
    spec: &Map<String, Value>,
    containers: &[Map<String, Value>],
) -> Map<String, Value> {
    let configuration = format!("{}/{}", names::CONFIGURATION_DIRECTORY, names::CONFIGURATION_FILE);
    let zone = format!("metadata.labels['{}']", names::ZONE_LABEL);
    let probe = |path: &str, period: u32, failures: u32| {
        json!({
            "httpGet": {"path": path, "port": "health"},
            "periodSeconds": period, "failureThreshold": failures, "timeoutSeconds": 5,
        })
    };
    let container = json!({
        "name": names::CONTAINER,
        "image": cluster.sidecar.image,
        "args": ["run", "--config", configuration, "--local-member", member, "--install-cli", names::CLI],
        "command": ["/coterie-sidecar"],
        "env": [
            {"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            // Kubernetes 1.35 and later copy it from the node. Before that it is empty, and the operator records the
            // zone (`plan::zone_changes`).
            {"name": "POD_ZONE", "valueFrom": {"fieldRef": {"fieldPath": zone}}},
            {"name": "POD_NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
            {"name": "COTERIE_ZONE", "value": "$(POD_ZONE)/$(POD_NODE)"},
            {"name": "COTERIE_LOG", "value": cluster.sidecar.log_level},
            {"name": "COTERIE_LOG_FORMAT", "value": "json"},
        ],
        "ports": [
            {"name": "peer", "containerPort": names::PEER_PORT},
            {"name": "health", "containerPort": names::HEALTH_PORT},
        ],
        "resources": cluster.sidecar.resources,
        // Passes when the API responds and the configuration is valid. It needs no quorum, or pods would wait for each
        // other.
        "startupProbe": probe("/startupz", 1, 120),
        "livenessProbe": probe("/livez", 10, 3),
        "readinessProbe": probe("/readyz", 2, 3),
        // Runs when termination begins, in parallel with the application's hook, so leadership moves before the
        // application stops.
        "lifecycle": {"preStop": {"exec": {"command": ["/coterie-sidecar", "drain", "--socket", names::SOCKET]}}},
        "securityContext": user_ids::container_context(cluster.assigned_ids.is_none(), spec, containers),
        "volumeMounts": [
            {"name": names::RUN_VOLUME, "mountPath": names::RUN_DIRECTORY},
            {"name": names::DATA_VOLUME, "mountPath": names::DATA_DIRECTORY},
            {"name": names::CONFIGURATION_VOLUME, "mountPath": names::CONFIGURATION_DIRECTORY, "readOnly": true},
            {"name": names::TOKEN_VOLUME, "mountPath": names::TOKEN_DIRECTORY, "readOnly": true},
        ],
        "terminationMessagePolicy": "FallbackToLogsOnError",
    });
    let Value::Object(mut container) = container else { unreachable!("the literal above is an object") };
    if cluster.bootstrap.is_some() {
        // An image that is too old rejects the flag. It would ignore the variable, and serve an empty cluster.
        array(&mut container, "args").push("--await-restore".into());
    }
    array(&mut container, "env").extend(token(cluster));
    let list = |values: &[String]| (!values.is_empty()).then(|| values.join(","));
    for (name, value) in [
        ("COTERIE_API_ALLOWED_HOSTS", list(&cluster.sidecar.allowed_hosts)),
        ("COTERIE_API_ALLOWED_ORIGINS", list(&cluster.sidecar.allowed_origins)),
        ("COTERIE_MAX_MACHINE_VERSION", cluster.sidecar.max_machine_version.map(|version| version.to_string())),
        // An older sidecar ignores a variable, but would reject an option or a key.
        ("COTERIE_TRACES_ENDPOINT", cluster.sidecar.traces_endpoint.as_ref().map(ToString::to_string)),
    ] {
        array(&mut container, "env").extend(value.map(|value| json!({"name": name, "value": value})));
    }
    if let Some(policy) = &cluster.sidecar.image_pull_policy {
        container.insert("imagePullPolicy".to_owned(), policy.clone().into());
    }
    container
}
