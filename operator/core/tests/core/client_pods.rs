//! What a Cluster's status says about the pods of other workloads.

use coterie_crds::ClusterStatus;
use coterie_operator_core::certificate::Validity;
use coterie_operator_core::cluster::ObservedState;
use coterie_operator_core::cluster::client_issuer::StaleIssuer;
use coterie_operator_core::cluster::client_pods::ClientSummary;
use coterie_operator_core::issue::IssuerEndpoint;
use serde_json::{Value, json};

use crate::fixtures::{condition, message, observed, settings, status_after, time, validated};
use crate::inject::admitted;
use crate::status::invalid_status;

/// Returns the Cluster's status at this second, beside `count` client pods with this status.
fn status_with(count: usize, of_pod: &Value, second: i64) -> ClusterStatus {
    let (mut observed, owner) = (observed(), validated(json!({})).owner());
    for index in 0..count {
        let pod = json!({
            "metadata": {"name": format!("a-{index}"), "namespace": "web", "labels": {"coterie.dev/inject": "orders.shop"}},
            "spec": {"initContainers": [{"name": "coterie", "image": "old"}]},
            "status": of_pod,
        });
        let summary = ClientSummary::of(&serde_json::from_value(pod).unwrap(), &settings().issuer).unwrap();
        summary.add_to(&mut observed, &owner, &["web".to_owned()], time(second));
    }
    status_after(&ClusterStatus::default(), json!({}), &observed, second)
}

fn sidecar_in(state: Value) -> Value {
    json!({
        "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": "1970-01-01T00:00:00Z"}],
        "initContainerStatuses": [{"name": "coterie", "ready": false, "state": state}],
    })
}

#[test]
fn a_sidecar_that_cannot_start_is_named_with_the_fix_and_the_cluster_stays_ready() {
    for (state, fix) in [
        (json!({"waiting": {"reason": "ImagePullBackOff"}}), "spec.clients.imagePullSecrets"),
        (json!({"waiting": {"reason": "CreateContainerConfigError", "message": "secret not found"}}), "apiTokenSecret"),
        (json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}}), "spec.clients.resources"),
        (json!({"terminated": {"exitCode": 1, "message": "started\nthe port is taken\n"}}), "1: the port is taken"),
    ] {
        let status = status_with(1, &sidecar_in(state), 0);
        let message = message(&status, "ClientsNotReady");
        assert!(message.contains("web/a-0") && message.contains(fix), "{message}");
        assert_eq!(condition(&status, "Ready").0, "True");
    }
}

#[test]
fn a_waiting_pod_is_reported_after_a_minute_unless_it_is_gated() {
    let unscheduled = |reason| {
        json!({"conditions": [{
            "type": "PodScheduled", "status": "False", "reason": reason, "message": "no node",
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        }]})
    };
    for (pod, expected) in [
        (sidecar_in(json!({"running": {}})), "ClientSidecarsFail"),
        (sidecar_in(json!({"waiting": {"reason": "PodInitializing"}})), "ClientSidecarsFail"),
        (unscheduled("Unschedulable"), "ClientsUnschedulable"),
        (unscheduled("SchedulingGated"), "ClientsStart"),
    ] {
        assert_eq!(condition(&status_with(1, &pod, 59), "ClientsNotReady").1, "ClientsStart");
        assert_eq!(condition(&status_with(1, &pod, 60), "ClientsNotReady").1, expected);
    }
}

#[test]
fn the_status_of_a_failing_fleet_is_small_and_outlasts_a_restart_of_the_operator() {
    let failing = sidecar_in(json!({"waiting": {"reason": "ErrImagePull", "message": "x".repeat(2_000)}}));
    let before = status_with(10_000, &failing, 0);
    assert!(message(&before, "ClientsNotReady").contains("and 9990 more"));
    assert!(json!(before).to_string().len() < 16_000);

    let after = status_after(&before, json!({}), &ObservedState { are_clients_unknown: true, ..observed() }, 0);
    assert_eq!((after.conditions, after.outdated_clients), (before.conditions, before.outdated_clients));
}

fn client(namespace: &str, resources: Value) -> Value {
    let metadata = json!({"name": "report", "namespace": namespace, "labels": {"coterie.dev/inject": "orders.shop"}});
    admitted(namespace, json!({"metadata": metadata, "spec": {"containers": [{"name": "a", "resources": resources}]}}))
        .unwrap()
}

fn status_beside(pod: &Value, issuer: &IssuerEndpoint) -> ClusterStatus {
    let mut observed = observed();
    let summary = ClientSummary::of(&serde_json::from_value(pod.clone()).unwrap(), issuer).unwrap();
    summary.add_to(&mut observed, &validated(json!({})).owner(), &["web".to_owned()], time(0));
    status_after(&ClusterStatus::default(), json!({}), &observed, 0)
}

#[test]
fn clients_that_cannot_renew_at_a_reinstalled_operator_are_named() {
    const KIND: &str = "CertificatesExpiring";
    let same = settings().issuer;
    let new_ca = IssuerEndpoint { authority: "another".to_owned(), ..same.clone() };
    let moved = IssuerEndpoint { address: "coterie.elsewhere.svc:443".to_owned(), ..new_ca.clone() };
    let [own, tenant] = ["shop", "web"].map(|namespace| client(namespace, json!({})));

    for (pod, issuer, expected) in [
        (&tenant, &same, "are renewed"),
        (&own, &new_ca, "are renewed"),
        (&tenant, &new_ca, "(web/report): the operator updates"),
        (&own, &moved, "(report): recreate"),
        (&tenant, &moved, "(web/report): recreate"),
    ] {
        let status = status_beside(pod, issuer);
        assert!(message(&status, KIND).contains(expected), "{}", message(&status, KIND));
    }

    let stranded = status_beside(&tenant, &moved);
    for (are_clients_unknown, expected) in [(true, ("True", "ClientsNotRenewed")), (false, ("False", "Renewed"))] {
        let next = status_after(&stranded, json!({}), &ObservedState { are_clients_unknown, ..observed() }, 0);
        assert_eq!(condition(&next, KIND), expected);
    }
}

fn with_stranded_client() -> ObservedState {
    ObservedState { stranded_clients: [("web/report".to_owned(), StaleIssuer::Address)].into(), ..observed() }
}

#[test]
fn a_stranded_client_holds_the_certificate_alert_for_one_lifetime_and_stays_named() {
    const DAY: i64 = 24 * 3600;
    for (lifetime, second, is_expiring) in
        [(2 * DAY, 2 * DAY - 1, "True"), (2 * DAY, 2 * DAY, "False"), (180, DAY - 1, "True"), (180, DAY, "False")]
    {
        let spec = json!({"security": {"certificateMinutes": lifetime / 60}});
        let status = status_after(&ClusterStatus::default(), spec, &with_stranded_client(), second);
        assert_eq!(condition(&status, "CertificatesExpiring").0, is_expiring, "{lifetime} s, at {second} s");
        assert_eq!(condition(&status, "ClientsNotReady"), ("True", "ClientsNotRenewed"));
    }
}

#[test]
fn an_invalid_spec_hides_no_expiring_certificate() {
    let stranded = invalid_status(&with_stranded_client(), &ClusterStatus::default());
    assert_eq!(condition(&stranded, "CertificatesExpiring"), ("True", "ClientsNotRenewed"));

    let old_ca = ObservedState { authority: Some(Validity::new(time(0).as_second(), 60)), ..observed() };
    assert_eq!(condition(&invalid_status(&old_ca, &stranded), "CertificatesExpiring"), ("True", "AuthorityExpires"));
}

#[test]
fn the_cluster_warns_of_clients_and_members_that_its_sidecar_makes_burstable() {
    let resources = json!({"limits": {"cpu": "1", "memory": "1Gi"}});
    let status = status_beside(&client("web", resources.clone()), &settings().issuer);
    assert!(message(&status, "Warning").contains("Burstable (web/report)"));

    let spec = json!({"template": {"spec": {"containers": [{"name": "a", "resources": resources}]}}});
    assert_eq!(crate::warnings::warning(spec, &observed()), "QosClassLowered");
}
