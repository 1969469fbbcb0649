//! New fields on a Cluster whose sidecars are of an earlier release.

use coterie_crds::ClusterStatus;
use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::status_input::StatusInput;
use coterie_operator_core::cluster::{
    ObservedState, ValidatedCluster, configuration, inject, older_sidecars, plan, pod, status,
};
use coterie_operator_core::members::{MemberReport, MembersView};
use serde_json::{Value, json};

use crate::fixtures::{condition, healthy, member_report, message, observed, pods, time, validated};

fn spec(default_group: Option<&str>) -> Value {
    json!({"defaultPartitionGroup": default_group, "clients": {"namespaces": ["web"]}})
}

fn formed(machine_version: Option<i64>) -> ClusterStatus {
    ClusterStatus { cluster_id: Some("c1".to_owned()), machine_version, ..ClusterStatus::default() }
}

/// Returns the Cluster as the shell plans it after a change of its spec.
fn changed(from: Value, to: Value, status: &ClusterStatus) -> ValidatedCluster {
    let mut cluster = validated(to);
    if older_sidecars::may_reject_default_group(&cluster, status) {
        older_sidecars::hold_default_group(&mut cluster, &plan(&validated(from), &observed()).client_configuration);
    }
    cluster
}

fn status_of(cluster: &ValidatedCluster, observed: &ObservedState) -> ClusterStatus {
    let (desired, apply_result, previous) = (&plan(cluster, observed), &ApplyResult::Complete, &formed(None));
    status::status(StatusInput { cluster, generation: Some(7), observed, desired, apply_result, previous }, time(0))
}

#[test]
fn a_default_group_that_the_first_release_rejects_reaches_no_pod_and_is_reported() {
    let client = json!({"metadata": {"name": "report"}, "spec": {"containers": [{"name": "report"}]}});
    let injected = |cluster: &ValidatedCluster| inject::patch(cluster, "web", &client, &[]).unwrap();

    // The first release reports no version. An upgraded leader among its members reports version 1.
    for (version, former) in [(None, None), (Some(1), None), (Some(1), Some("slow"))] {
        let before = validated(spec(former));
        let after = changed(spec(former), spec(Some("fast")), &formed(version));
        assert_eq!(plan(&after, &observed()), plan(&before, &observed()));
        assert_eq!(injected(&after), injected(&before));

        let status = status_of(&after, &observed());
        assert_eq!(condition(&status, "Warning"), ("True", "SettingWaits"));
        assert!(message(&status, "Warning").starts_with("spec.defaultPartitionGroup waits"));
        assert_eq!(condition(&status, "Ready").0, "True", "only a Ready Cluster gets its turn");
    }
}

#[test]
fn a_default_group_that_stops_no_member_does_not_wait() {
    let with_profiles = |profiles: Value| json!({"defaultPartitionGroup": "fast", "profiles": profiles});
    for (from, to, status) in [
        (spec(None), spec(Some("fast")), formed(Some(3))),
        (spec(None), spec(Some("fast")), ClusterStatus::default()),
        (spec(None), spec(Some("raft")), formed(None)),
        (spec(None), with_profiles(json!([])), formed(None)),
        (spec(None), with_profiles(json!(["Consensus", "DataGrid"])), formed(None)),
        (spec(Some("fast")), spec(Some("fast")), formed(Some(1))),
        (spec(Some("fast")), spec(None), formed(None)),
    ] {
        assert_eq!(changed(from, to.clone(), &status), validated(to));
    }
}

#[test]
fn ignored_settings_are_passed_on_and_reported_until_the_last_member_is_upgraded() {
    let sidecar = json!({"allowedHosts": ["a"], "allowedOrigins": ["https://a"], "traces": {"endpoint": "a:4317"}});
    let cluster = changed(json!({}), json!({"sidecar": sidecar, "minTimeline": 2}), &formed(None));
    assert!(pod::template(&cluster).to_string().contains("COTERIE_API_ALLOWED_HOSTS"));

    let old = member_report(healthy().groups().values().cloned().collect());
    let new = MemberReport { machine_version: Some(1), ..old.clone() };
    let status_with = |last: &MemberReport| {
        let reports = pods(3).into_iter().zip([&new, &new, last].map(|report| Ok(report.clone())));
        status_of(&cluster, &ObservedState { view: MembersView::new(reports.collect()), ..observed() })
    };

    let status = status_with(&old);
    assert_eq!(condition(&status, "Warning"), ("True", "SettingWaits"));
    for part in ["upgrade of orders-2,", "every host is accepted", "allowedOrigins", "traces", "minTimeline"] {
        assert!(message(&status, "Warning").contains(part), "{part}");
    }
    let starting = member_report(Vec::new());
    for last in [&new, &starting] {
        assert_eq!(condition(&status_with(last), "Warning").0, "False");
    }
}

/// Keys that `sidecar/core/src/config/keys.rs` of c794394 accepts.
const FIRST_RELEASE_KEYS: &str = "cluster.name cluster.members.*.type cluster.members.*.address \
    cluster.members.*.initial cluster.members.*.dedicated management-group.type management-group.members profiles \
    management-group.name management-group.partitions \
    default-partition-group data-directory timing session-timeout-ms api.port api.socket health.address health.port \
    peer.bind security.issuer.address security.issuer.ca security.issuer.token security.issuer.namespace";

fn assert_known_keys(prefix: &str, table: &Value) {
    for (key, value) in table.as_object().unwrap() {
        let path = format!("{prefix}{}", if prefix == "cluster.members." { "*" } else { key });
        if value.is_object() {
            assert_known_keys(&format!("{path}."), value);
        } else {
            let is_known = FIRST_RELEASE_KEYS.split(' ').any(|known| known == path);
            assert!(is_known, "`{path}` may stop an older sidecar: pass the setting in a variable");
        }
    }
}

#[test]
fn the_files_have_only_keys_of_the_first_release() {
    for profile in ["Consensus", "DataGrid"] {
        let cluster = validated(json!({
            "profiles": [profile], "defaultPartitionGroup": "fast", "minTimeline": 2,
            "clients": {"sessionTimeoutSeconds": 30},
            "security": {"apiTokenSecret": "token", "strictNetworkPolicy": true},
            "sidecar": {
                "timing": "slow", "maxMachineVersion": 1, "allowedHosts": ["a"], "allowedOrigins": ["https://a"],
                "traces": {"endpoint": "a:4317"},
            },
        }));
        let dedicated = cluster.dedicated_to("fast", &serde_json::from_value(json!({})).unwrap());
        for file in
            [configuration::builder(&cluster), configuration::builder(&dedicated), configuration::client(&cluster)]
        {
            assert_known_keys("", &serde_saphyr::from_str(&file.to_yaml()).unwrap());
        }
    }
}
