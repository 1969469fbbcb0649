//! What each check makes of an observation.

use serde_json::json;

use super::finding::Outcome::{self, Failed, Skipped, Warning};
use super::finding::{Checklist, Finding};
use super::{cluster, platform};
use crate::kubernetes::fixtures::{self, forbid, metrics, set_condition};

fn problems(findings: &[Finding]) -> Vec<(&str, Outcome)> {
    findings.iter().filter(|it| it.outcome != Outcome::Ok).map(|it| (it.id, it.outcome)).collect()
}

#[test]
fn missing_members_fail_although_the_operator_reports_ready() {
    assert_eq!(problems(&cluster::running(&fixtures::cluster(&[0, 1, 2]))), []);
    assert_eq!(problems(&cluster::running(&fixtures::cluster(&[0, 1]))), [("members", Failed), ("replicas", Failed)]);
    let checklist = Checklist::new(cluster::running(&fixtures::cluster(&[2])));
    let text = checklist.to_string();
    assert!(!checklist.passes(false) && text.contains("quorum is lost"), "{text}");
    assert!(text.contains("fix: Bring the members back") && !text.contains("]("), "{text}");
}

#[test]
fn a_check_without_its_input_is_skipped_and_fails_only_if_strict() {
    let checklist = Checklist::new(cluster::running(&forbid(fixtures::cluster(&[0, 1, 2]))));
    assert!(checklist.passes(false) && !checklist.passes(true), "{checklist}");
}

#[test]
fn a_rollout_is_a_warning_but_no_time_for_an_upgrade() {
    let mut observed = fixtures::cluster(&[0, 1]);
    set_condition(&mut observed.cluster, "Ready", "False", "RollingOut");
    assert!(Checklist::new(cluster::running(&observed)).passes(false));
    assert!(problems(&cluster::before_upgrade(&observed, 1)).contains(&("ready", Failed)));
    set_condition(&mut observed.cluster, "Degraded", "True", "RolloutBlocked");
    assert!(problems(&cluster::running(&observed)).contains(&("ready", Failed)));
}

#[test]
fn an_outdated_status_and_an_unknown_reason_are_problems() {
    let mut observed = fixtures::cluster(&[0, 1, 2]);
    observed.cluster["metadata"]["generation"] = 2.into();
    set_condition(&mut observed.cluster, "Warning", "True", "OfALaterRelease");
    assert_eq!(problems(&cluster::running(&observed)), [("ready", Failed), ("warnings", Warning)]);
}

#[test]
fn a_slow_part_is_named_once_and_a_stall_fails() {
    let mut observed = fixtures::cluster(&[0, 1, 2]);
    let slow = coterie_proto::v1::SlowPart { member: "orders-1".into(), part: "disk".into(), delay_ms: 400 };
    observed.members.iter_mut().for_each(|member| member.slow_parts.push(slow.clone().into()));
    fixtures::partition(&mut observed, 0).read_only = "system/1 is stalled".into();

    let findings = cluster::running(&observed);
    assert_eq!(problems(&findings), [("replicas", Failed), ("slow", Warning)]);
    assert!(Checklist::new(findings).to_string().contains("the disk of orders-1 is slow: 400 ms"));
}

#[test]
fn the_fullest_member_decides_about_capacity() {
    for (data, free, expected) in [
        (85, 900, ("memory", Warning)),
        (100, 900, ("memory", Failed)),
        (0, 150, ("volumes", Warning)),
        (0, 0, ("volumes", Failed)),
    ] {
        let mut observed = fixtures::cluster(&[0, 1, 2]);
        observed.members[1].metrics = Ok(metrics(data, free));
        assert_eq!(problems(&cluster::running(&observed)), [expected]);
    }
}

#[test]
fn an_upgrade_warns_if_it_closes_the_way_back_and_a_downgrade_fails() {
    let mut observed = fixtures::cluster(&[0, 1, 2]);
    observed.cluster["status"]["machineVersion"] = 12.into();
    assert_eq!(problems(&cluster::before_upgrade(&observed, 15)), [("machine-version", Failed)]);
    observed.cluster["status"]["machineVersion"] = 14.into();
    assert_eq!(problems(&cluster::before_upgrade(&observed, 15)), [("machine-version", Warning)]);
    assert_eq!(problems(&cluster::before_upgrade(&observed, 13)), [("machine-version", Failed)]);
    observed.cluster["spec"]["sidecar"] = json!({"maxMachineVersion": 14, "image": "pinned"});
    assert_eq!(problems(&cluster::before_upgrade(&observed, 15)), [("image", Warning)]);
    let operator = json!({"metadata": {"labels": {"app.kubernetes.io/version": "0.10.0"}}});
    assert_eq!(["0.9.0", "0.11.0"].map(|target| platform::release(&operator, target).outcome), [Failed, Outcome::Ok]);
}

#[test]
fn the_versions_of_vendors_are_compared_with_that_of_the_chart() {
    let outcomes =
        ["v1.33.0-eks-1", "v1.100.1+k3s1", "v1.32.9-gke.1", "v0.0.0-master"].map(|it| platform::version(it).outcome);
    assert_eq!(outcomes, [Outcome::Ok, Outcome::Ok, Failed, Skipped]);
    let [major, minor, patch] = platform::KUBERNETES_MIN;
    let chart = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/coterie/Chart.yaml")).unwrap();
    assert!(chart.contains(&format!(">={major}.{minor}.{patch}-0")));
}

#[test]
fn an_operator_must_be_ready_and_watch_the_namespace() {
    for (watched, ready, expected) in
        [("shop", 2, Outcome::Ok), ("shop", 1, Warning), ("shop", 0, Failed), ("bank", 2, Failed)]
    {
        let pod =
            json!({"containers": [{"name": "operator", "env": [{"name": "COTERIE_NAMESPACE", "value": watched}]}]});
        let operator = json!({"spec": {"replicas": 2, "template": {"spec": pod}}, "status": {"readyReplicas": ready}});
        assert_eq!(platform::operator(&Ok(vec![operator]), Some("shop")).outcome, expected, "{watched} {ready}");
    }
}

#[test]
fn an_installation_wants_three_untainted_nodes_and_a_default_storage_class() {
    let status = json!({"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"operatingSystem": "linux"}});
    let mut nodes = vec![json!({"status": status}); 3];
    assert_eq!(platform::nodes(&Ok(nodes.clone())).outcome, Outcome::Ok);
    nodes[0]["spec"] = json!({"taints": [{"effect": "NoSchedule"}]});
    assert_eq!(platform::nodes(&Ok(nodes)).outcome, Warning);
    assert_eq!(platform::storage_class(&Ok(vec![json!({"metadata": {"name": "fast"}})])).outcome, Warning);
}

#[test]
fn failing_client_sidecars_fail_and_waiting_pods_and_drains_warn() {
    for (kind, reason, expected) in [
        ("ClientsNotReady", "ClientSidecarsFail", ("client-pods", Failed)),
        ("ClientsNotReady", "ClientsUnschedulable", ("client-pods", Warning)),
        ("EvictionsBlocked", "EvictionUnsafe", ("evictions", Warning)),
    ] {
        let mut observed = fixtures::cluster(&[0, 1, 2]);
        set_condition(&mut observed.cluster, kind, "True", reason);
        assert_eq!(problems(&cluster::running(&observed)), [expected]);
    }
}

#[test]
fn a_network_policy_that_stays_open_warns_with_its_fix() {
    let mut observed = fixtures::cluster(&[0, 1, 2]);
    set_condition(&mut observed.cluster, "PortsOpen", "True", "NetworkPolicyOpen");
    let findings = cluster::running(&observed);
    assert_eq!(problems(&findings), [("network-policy", Warning)]);
    assert!(Checklist::new(findings).to_string().contains("strictNetworkPolicy"));
}
