//! The resources that scenarios apply, as JSON. The manifests for users are in examples/manifests, which `examples`
//! applies.

use serde_json::{Value, json};

/// The Cluster of most scenarios, and the prefix of its pods.
pub(crate) const CLUSTER: &str = "orders";
/// The name of its PartitionGroup.
pub(crate) const PARTITION_GROUP: &str = "data";
/// The group that the example application joins.
pub(crate) const GROUP: &str = "workers";
/// The application's container.
pub(crate) const CONTAINER: &str = "app";
/// The API version of Coterie's kinds.
pub(crate) const API_VERSION: &str = "coterie.dev/v1alpha1";

/// Returns an object of any kind that has a spec.
pub(crate) fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Returns a Cluster of three members beside the example application, spread over the nodes.
pub(crate) fn cluster(name: &str, image: &str) -> Value {
    // By default a tainted control plane counts as an empty node, and then no other node gets a second pod.
    let spread = json!([{
        "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": name}}, "nodeTaintsPolicy": "Honor",
    }]);
    let container = json!({
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["/worker"],
    "env": [{"name": "GROUP", "value": GROUP}, {"name": "HTTP_PORT", "value": "8080"}],
        "ports": [{"name": "http", "containerPort": 8080}],
        "readinessProbe": {"httpGet": {"path": "/healthz", "port": "http"}, "periodSeconds": 1},
        "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    });
    let mut cluster = sidecars_alone(name);
    cluster["spec"]["template"] = json!({
        "metadata": {"labels": {"app": name}},
        "spec": {
            "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "fsGroup": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
            "terminationGracePeriodSeconds": 20,
            "topologySpreadConstraints": spread,
            "containers": [container],
        },
    });
    cluster
}

/// Returns a Cluster without an application.
pub(crate) fn sidecars_alone(name: &str) -> Value {
    object(API_VERSION, "Cluster", name, json!({"replicas": 3, "profiles": [], "storage": {"size": "1Gi"}}))
}

/// Returns an in-memory PartitionGroup with one backup of each partition.
pub(crate) fn partition_group_in_memory(name: &str, cluster: &str) -> Value {
    let mut group = partition_group(name, cluster);
    group["spec"] = json!({"clusterRef": {"name": cluster}, "type": "PrimaryBackup", "partitions": 3, "replicas": 2});
    group
}

/// Returns a Raft PartitionGroup with one partition, so that one member leads all primitives.
pub(crate) fn partition_group(name: &str, cluster: &str) -> Value {
    let spec = json!({"clusterRef": {"name": cluster}, "type": "Raft", "partitions": 1, "replicas": 3});
    object(API_VERSION, "PartitionGroup", name, spec)
}

/// Returns a Raft PartitionGroup of [`CLUSTER`] with one replica, on the pods that `dedicated` describes.
pub(crate) fn dedicated_group(name: &str, dedicated: Value) -> Value {
    let mut group = partition_group(name, CLUSTER);
    group["spec"]["replicas"] = json!(1);
    group["spec"]["dedicated"] = dedicated;
    group
}

/// Returns a claim of 1Gi.
pub(crate) fn claim(name: &str) -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    object("v1", "PersistentVolumeClaim", name, spec)
}

/// Returns a Backup to a claim.
pub(crate) fn backup(name: &str, cluster: &str, claim: &str) -> Value {
    object(API_VERSION, "Backup", name, json!({"clusterRef": {"name": cluster}, "storage": {"claimName": claim}}))
}

/// Returns a pod of the example application, as [`cluster`] has it, without a sidecar.
pub(crate) fn application_pod(name: &str, image: &str) -> Value {
    object("v1", "Pod", name, cluster(name, image)["spec"]["template"]["spec"].take())
}

/// Returns a Cluster of one sidecar with the default profile.
pub(crate) fn single_member(name: &str) -> Value {
    let mut cluster = sidecars_alone(name);
    cluster["spec"] = json!({"replicas": 1, "managementVoters": 1});
    cluster
}

/// Returns a pod of the example application that requests a client sidecar of [`CLUSTER`], and names no user.
pub(crate) fn client_pod(name: &str, image: &str) -> Value {
    let context = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"coterie.dev/inject": CLUSTER}},
        "spec": {
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
            "terminationGracePeriodSeconds": 2,
            "containers": [{"name": CONTAINER, "image": image, "command": ["/worker"], "securityContext": context}],
        },
    })
}
