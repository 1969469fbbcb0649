//! Pods that also get Istio's proxy.

use coterie_operator_core::cluster::observed::{Pod, StatefulSet};
use coterie_operator_core::cluster::{ObservedState, mesh, plan};
use coterie_operator_core::members::MembersView;
use serde_json::{Value, json};

use crate::fixtures::{healthy, nothing, observed, validated};
use crate::inject::{admitted, patched};

const PROBES: [(&str, &str); 3] =
    [("startupProbe", "startupz"), ("livenessProbe", "livez"), ("readinessProbe", "readyz")];

fn application() -> Value {
    json!({"metadata": {}, "spec": {"initContainers": [], "containers": [{"name": "a"}]}})
}

/// Changes a pod as Istio's webhook does. A native proxy is in the list `initContainers`.
fn with_proxy(mut pod: Value, list: &str) -> Value {
    for (probe, path) in PROBES {
        if let Some(http) = pod.pointer_mut(&format!("/spec/initContainers/0/{probe}/httpGet")) {
            *http = json!({"path": format!("/app-health/coterie/{path}"), "port": 15020});
        }
    }
    pod["spec"][list].as_array_mut().unwrap().insert(0, json!({"name": "istio-proxy"}));
    pod
}

#[track_caller]
fn assert_exec_probes(pod: &Value) {
    for (probe, path) in PROBES {
        let probe = &pod["spec"]["initContainers"][0][probe];
        let command = json!(["/coterie", "probe", "--timeout=5", "--http=7302", format!("--path=/{path}")]);
        assert_eq!((&probe["exec"]["command"], probe.get("httpGet")), (&command, None));
    }
}

fn stateful_set(observed: &ObservedState) -> Value {
    plan(&validated(json!({"template": application()})), observed).set.stateful_set
}

/// Returns three outdated members that have not started, with the proxy in this list.
fn members_with_proxy(list: &str) -> ObservedState {
    let pod = with_proxy(stateful_set(&nothing())["spec"]["template"].take(), list);
    let mut observed = observed();
    for member in observed.pods.values_mut() {
        *member = Pod::from(&serde_json::from_value(pod.clone()).unwrap());
    }
    observed
}

#[test]
fn a_client_is_not_probed_through_a_later_proxy_in_either_order_of_the_webhooks() {
    let rewritten = with_proxy(admitted("shop", application()).unwrap(), "containers");
    assert_exec_probes(&patched(rewritten.clone(), mesh::patch(&rewritten)));

    for list in ["containers", "initContainers"] {
        assert_exec_probes(&admitted("shop", with_proxy(application(), list)).unwrap());
    }
}

#[test]
fn a_proxy_that_starts_first_changes_no_pod() {
    assert!(mesh::patch(&with_proxy(admitted("shop", application()).unwrap(), "initContainers")).is_empty());
    assert_eq!(stateful_set(&members_with_proxy("initContainers")), stateful_set(&observed()));
}

#[test]
fn members_behind_a_later_proxy_get_exec_probes_and_keep_them() {
    let set = stateful_set(&members_with_proxy("containers"));
    assert_exec_probes(&set["spec"]["template"]);

    let applied = StatefulSet::from(&serde_json::from_value(set).unwrap());
    assert_exec_probes(&stateful_set(&ObservedState { stateful_set: Some(applied), ..nothing() })["spec"]["template"]);
}

#[test]
fn members_behind_a_later_proxy_are_replaced_one_by_one_if_they_serve() {
    for (view, expected) in [(healthy(), 1), (MembersView::default(), 3)] {
        let mut observed = members_with_proxy("containers");
        observed.set_view(view);
        assert_eq!(plan(&validated(json!({"template": application()})), &observed).set.evict.len(), expected);
    }
}
