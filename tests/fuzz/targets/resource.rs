//! Cluster and PartitionGroup resources as the API server returns them (`coterie_crds`), and the operator's plans for
//! them.
//!
//! ```text
//! which u8 | JSON
//! ```
#![cfg_attr(fuzzing, no_main)]

use coterie_core::config::{Config, Overrides};
use coterie_crds::{Cluster, PartitionGroup};
use coterie_fuzz::Input;
use coterie_operator_core::cluster::{ObservedState, OperatorSettings, configuration, plan, validate};
use coterie_operator_core::group::{Decision, decide};
use coterie_operator_core::issue::IssuerEndpoint;
use coterie_operator_core::members::MembersView;
use serde_json::{Value, json};

coterie_fuzz::fuzz_target!(init: coterie_fuzz::seeds(seeds), |bytes: &[u8]| {
    let mut input = Input(bytes);
    match input.byte() & 1 {
        0 => cluster(input.0),
        _ => partition_group(input.0),
    }
});

fn cluster(json: &[u8]) {
    let Ok(cluster) = serde_json::from_slice::<Cluster>(json) else { return };
    let defaults = OperatorSettings {
        sidecar_image: "coterie:test".to_owned(),
        is_sidecar_pinned: false,
        concurrent_upgrades_max: std::num::NonZeroUsize::MIN,
        issuer: IssuerEndpoint {
            address: "coterie-operator.coterie.svc:443".to_owned(),
            authority: "PEM".to_owned(),
            since: 0,
        },
        version: "0.1.0",
        namespace: None,
        has_webhooks: true,
    };
    let validated = match validate(&cluster, &defaults) {
        Ok(validated) => validated,
        Err(error) => return assert!(!error.problems.is_empty()),
    };
    let desired = plan(&validated, &ObservedState::default());
    drop(desired);
    // Every accepted Cluster yields a configuration file that its members can parse.
    let text = configuration::file(&validated);
    for local_member in validated.data_pods().map(|index| validated.pod(index)) {
        let overrides = Overrides { local_member: Some(local_member), ..Overrides::default() };
        if let Err(error) = Config::from_yaml(&text, &overrides) {
            // The API server rejects invalid names, so the operator never sees one.
            let is_named = is_label(&validated.name) && is_label(&validated.namespace);
            assert!(!is_named, "{error}\n{text}");
        }
    }
}

/// Returns whether the API server accepts this name for a Cluster or a namespace (RFC 1123).
fn is_label(name: &str) -> bool {
    let is_inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    !name.is_empty() && name.chars().all(is_inner) && !name.starts_with('-') && !name.ends_with('-')
}

fn partition_group(json: &[u8]) {
    let Ok(group) = serde_json::from_slice::<PartitionGroup>(json) else { return };
    let cluster: Cluster = serde_json::from_value(sample()).expect("it is one");
    let view = MembersView::new(Default::default());
    for cluster in [None, Some(&cluster)] {
        if let Decision::Apply(asked) = decide(&group, std::slice::from_ref(&group), cluster, &view) {
            assert_eq!(asked.name, group.group_name());
        }
    }
}

fn sample() -> Value {
    let metadata = json!({"name": "orders", "namespace": "shop", "uid": "u-1"});
    json!({"apiVersion": "coterie.dev/v1alpha1", "kind": "Cluster", "metadata": metadata, "spec": {}})
}

fn seeds() -> Vec<Vec<u8>> {
    let mut full = sample();
    full["spec"] = json!({
        "replicas": 5, "profiles": ["Consensus"], "managementVoters": 3, "paused": false,
        "storage": {"size": "1Gi", "storageClassName": "fast", "retention": "Delete"},
        "sidecar": {"image": "i", "logLevel": "debug", "timing": "Slow", "resources": {"requests": {"cpu": "1"}}},
        "security": {"networkPolicy": true},
        "template": {
            "metadata": {"labels": {"a": "b"}, "annotations": null},
            "spec": {
                "containers": [{"name": "c", "env": [{"name": "COTERIE_SOCKET", "value": ""}], "volumeMounts": null}],
                "initContainers": [{"name": "i"}], "volumes": [{"name": "v"}], "securityContext": {"fsGroup": 1},
                "topologySpreadConstraints": null, "serviceAccountName": "s",
            },
        },
    });
    let group = json!({
        "apiVersion": "coterie.dev/v1alpha1", "kind": "PartitionGroup",
        "metadata": {"name": "data", "namespace": "shop", "uid": "u-2"},
        "spec": {"clusterRef": {"name": "orders"}, "partitions": 3, "name": "other"},
    });
    [(0, sample()), (0, full), (1, group)]
        .into_iter()
        .map(|(which, value)| [vec![which], value.to_string().into_bytes()].concat())
        .collect()
}
