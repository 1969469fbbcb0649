//! Maintenance windows, and the rollouts that wait for them. Upgrades are in `upgrade`.

use coterie_crds::cluster::{ClusterStatus, PodProblem};
use coterie_crds::reason::Reason;
use coterie_operator_core::cluster::{ObservedState, maintenance, plan, validate};
use coterie_operator_core::names;
use serde_json::{Value, json};

use crate::fixtures::{cluster, condition, observed, settings, status_after, time, validated};

/// Seconds inside and outside the window of [`spec`].
const OPEN: i64 = 3600;
const CLOSED: i64 = 5400;

fn spec(mut fields: Value) -> Value {
    fields["maintenanceWindows"] = json!([{"schedule": "0 1 * * *", "durationMinutes": 30}]);
    fields
}

/// Plans as the shell does, and stores the StatefulSet's annotation. Returns whether a pod is evicted.
fn evicts(fields: Value, observed: &mut ObservedState, second: i64) -> bool {
    let (cluster, mut held) = (validated(spec(fields)), observed.clone());
    maintenance::hold_rollout(&cluster, &mut held, time(second));
    let set = plan(&cluster, &held).set;
    let record = set.stateful_set["metadata"]["annotations"][names::SPEC_ANNOTATION].as_str();
    observed.stateful_set.as_mut().unwrap().spec_record = record.map(str::to_owned);
    !set.evict.is_empty()
}

/// Returns a Cluster that had settled before its pod template changed.
fn outdated() -> ObservedState {
    let mut observed = observed();
    for _ in 0..2 {
        assert!(!evicts(json!({}), &mut observed, 0));
    }
    observed.stateful_set.as_mut().unwrap().update_revision = "newer".to_owned();
    observed
}

#[test]
fn a_template_that_the_operator_changed_waits_for_a_window_and_then_rolls_out_to_the_end() {
    let mut observed = outdated();
    assert!(!evicts(json!({}), &mut observed, 0));
    assert!(!evicts(json!({"replicas": 4}), &mut observed, 0), "scaling changes no pod");
    assert!(evicts(json!({}), &mut observed, OPEN));
    assert!(evicts(json!({}), &mut observed, CLOSED));
}

#[test]
fn a_cluster_whose_rollout_waits_is_ready_and_says_so() {
    let mut observed = outdated();
    maintenance::hold_rollout(&validated(spec(json!({}))), &mut observed, time(0));
    let status = status_after(&ClusterStatus::default(), spec(json!({})), &observed, 0);
    assert_eq!(condition(&status, "Ready").0, "True");
    let pending = ["replace 3 pods whose template the operator has changed"];
    assert_eq!(json!(status.maintenance), json!({"nextWindow": "1970-01-01T01:00:00Z", "pending": pending}));
}

#[test]
fn a_change_of_the_spec_and_its_reversal_never_wait() {
    let changes = [
        json!({"template": {"spec": {"containers": [{"name": "app"}]}}}),
        json!({"sidecar": {"image": "other"}}),
        json!({"sidecar": {"logLevel": "debug"}}),
        json!({"sidecar": {"traces": {"endpoint": "collector:4317"}}}),
        json!({"security": {"apiTokenSecret": "token"}}),
        json!({"dataMembers": 10}),
        json!({"defaultPartitionGroup": "data"}),
    ];
    for change in changes {
        let mut observed = outdated();
        for fields in [change.clone(), change.clone(), json!({}), json!({})] {
            assert!(evicts(fields, &mut observed, CLOSED), "{change}");
        }
    }
}

#[test]
fn a_sidecar_that_keeps_failing_gets_the_new_template_at_once() {
    let mut observed = outdated();
    let pod = observed.pods.values_mut().next().unwrap();
    (pod.is_ready, pod.is_sidecar_ready) = (false, false);
    pod.problem = Some(PodProblem::new(Reason::ContainerFailed, "exit code 1"));
    assert!(evicts(json!({}), &mut observed, CLOSED));
}

#[test]
fn a_restart_with_kubectl_never_waits() {
    let mut observed = outdated();
    observed.stateful_set.as_mut().unwrap().restarted_at = Some(time(CLOSED).to_string());
    assert!(evicts(json!({}), &mut observed, CLOSED));
}

#[test]
fn the_hash_of_a_spec_is_the_same_in_every_release() {
    assert_eq!(outdated().stateful_set.unwrap().spec_record.unwrap(), "469be96bbfc43db5/settled");
}

#[test]
fn the_status_has_the_latest_end_and_the_earliest_opening_of_several_windows() {
    let windows = json!({"maintenanceWindows": [
        {"schedule": "0 23 * * *", "durationMinutes": 120},
        {"schedule": "0 9 * * *", "durationMinutes": 30, "timeZone": "Asia/Tokyo"},
    ]});
    let status = status_after(&ClusterStatus::default(), windows, &observed(), 60);
    let expected = json!({"openUntil": "1970-01-01T01:00:00Z", "nextWindow": "1970-01-01T23:00:00Z"});
    assert_eq!(json!(status.maintenance), expected);
    assert_eq!(status_after(&status, json!({}), &observed(), 60).maintenance, None);
}

#[test]
fn an_invalid_window_is_named() {
    let windows = json!({"maintenanceWindows": [{"schedule": "@daily", "durationMinutes": 0, "timeZone": "CEST"}]});
    let problems = validate(&cluster(windows), &settings()).unwrap_err().problems;
    assert!(problems[0].starts_with("spec.maintenanceWindows[0].durationMinutes is 0"), "{problems:?}");
    assert!(problems[1].starts_with("spec.maintenanceWindows[0].timeZone is `CEST`"), "{problems:?}");
}
