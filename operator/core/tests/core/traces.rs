//! `spec.sidecar.traces`.

use coterie_operator_core::cluster::{inject, pod, validate};
use serde_json::{Value, json};

use crate::fixtures::{cluster, settings, validated};

fn spec(endpoint: &str) -> Value {
    json!({"sidecar": {"traces": {"endpoint": endpoint}}})
}

#[test]
fn the_endpoint_reaches_members_and_clients_as_a_variable_and_changes_nothing_else() {
    let traced = validated(spec(" Collector.monitoring:4317/"));
    let variable = json!({"name": "COTERIE_TRACES_ENDPOINT", "value": "http://collector.monitoring:4317"});
    let mut template = pod::template(&traced);
    assert_eq!(template["spec"]["containers"][0]["env"].as_array_mut().unwrap().pop(), Some(variable.clone()));
    assert_eq!(template, pod::template(&validated(json!({}))));

    let pod = json!({"metadata": {}, "spec": {"containers": [{"name": "app"}]}});
    let patch = inject::patch(&traced, &traced.namespace, &pod, &[]).unwrap();
    assert!(patch[1]["value"]["initContainers"][0]["env"].as_array().unwrap().contains(&variable));
}

#[test]
fn an_unusable_endpoint_is_rejected_with_its_field_and_an_example() {
    let error = validate(&cluster(spec("http://collector:4318/v1/traces")), &settings()).unwrap_err().to_string();
    assert!(error.starts_with("spec.sidecar.traces.endpoint: ") && error.ends_with("http://collector:4317"), "{error}");
}
