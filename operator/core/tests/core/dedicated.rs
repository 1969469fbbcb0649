//! The dedicated pods of a PartitionGroup.

use std::collections::BTreeMap;

use coterie_core::registry::MemberKind;
use coterie_crds::PartitionGroup;
use coterie_crds::cluster::Retention;
use coterie_crds::reason::Reason;
use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::observed::Pod;
use coterie_operator_core::cluster::plan::{self, DesiredPodSet};
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster, configuration};
use coterie_operator_core::group::decide::pod_wait_reason;
use coterie_operator_core::group::{Decision, decide};
use coterie_operator_core::members::{Member, MembersView};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::json;

use crate::fixtures::{cluster, group as group_of, healthy, member_report, observed, partition, pod, validated, view};

const SAMPLE: &str = include_str!("../../../../examples/manifests/partition-group-dedicated.yaml");

fn group() -> PartitionGroup {
    let mut group: PartitionGroup = serde_saphyr::from_str(SAMPLE).unwrap();
    (group.metadata.namespace, group.metadata.uid) = (Some("shop".to_owned()), Some("g-1".to_owned()));
    group
}

fn pods(members: i32) -> ValidatedCluster {
    let mut group = group();
    group.spec.dedicated.as_mut().unwrap().members = members;
    validated(json!({"template": {"spec": {"containers": [{"name": "app", "image": "app:1"}]}}}))
        .dedicated_to(group.group_name(), group.spec.dedicated.as_ref().unwrap())
}

/// Returns a state in which `count` dedicated pods run and `registered` have registered.
fn running(count: u32, registered: u32) -> ObservedState {
    let names = (0..count).map(|index| (format!("orders-fast-{index}"), pod(index, "new")));
    let mut reports = BTreeMap::new();
    for name in ["orders-0", "orders-1", "orders-2"] {
        let mut member_report = member_report(healthy().groups().values().cloned().collect());
        let known = member_report.members[0].clone();
        member_report
            .members
            .extend((0..registered).map(|index| Member { name: format!("orders-fast-{index}"), ..known.clone() }));
        reports.insert(name.to_owned(), Ok(member_report));
    }
    let own = (0..registered.min(count)).map(|index| (format!("orders-fast-{index}"), Ok(member_report(Vec::new()))));
    reports.extend(own);
    let all: BTreeMap<String, Pod> = observed().pods.into_iter().chain(names).collect();
    ObservedState { pods: all, view: MembersView::new(reports), ..ObservedState::default() }.for_set("orders-fast")
}

#[test]
fn dedicated_pods_run_only_the_sidecar_and_have_their_own_names_and_configuration() {
    let pods = pods(3);
    let DesiredPodSet { stateful_set, configuration, disruption_budget, retire, .. } =
        plan::pod_set(&pods, &running(0, 0));
    assert_eq!(
        (&stateful_set["metadata"]["name"], &stateful_set["spec"]["replicas"]),
        (&json!("orders-fast"), &json!(3))
    );
    assert_eq!(stateful_set["metadata"]["ownerReferences"][0]["kind"], json!("Cluster"), "see group/dedicated.rs");
    assert_eq!(
        stateful_set["spec"]["serviceName"],
        json!("orders-members"),
        "dedicated pods share the members' Service"
    );
    let labels =
        json!({"coterie.dev/cluster": "orders", "coterie.dev/role": "member", "coterie.dev/partition-group": "fast"});
    assert_eq!(stateful_set["spec"]["selector"], json!({"matchLabels": labels}));
    let template = &stateful_set["spec"]["template"]["spec"];
    assert_eq!(template["containers"].as_array().unwrap().len(), 1);
    assert_eq!(template["volumes"][1]["configMap"]["name"], json!("orders-fast-configuration"));
    assert_eq!(template["volumes"][2]["projected"]["sources"][0]["serviceAccountToken"]["audience"], json!("coterie"));
    assert_eq!(configuration.metadata.name.as_deref(), Some("orders-fast-configuration"));
    assert_eq!(disruption_budget.unwrap().metadata.name.as_deref(), Some("orders-fast.coterie.dev"));
    assert_eq!(retire, BTreeMap::new());
}

#[test]
fn no_pod_is_selected_by_two_disruption_budgets() {
    let own = validated(json!({})).selector();
    let expression = &own.match_expressions.unwrap()[0];
    assert_eq!(
        (expression.key.as_str(), expression.operator.as_str()),
        ("coterie.dev/partition-group", "DoesNotExist")
    );
    assert_eq!(pods(3).selector().match_labels.unwrap()["coterie.dev/partition-group"], "fast");
}

#[test]
fn dedicated_members_are_persistent_and_declare_the_same_groups_as_the_cluster() {
    let (theirs, clusters) = (configuration::builder(&pods(3)), configuration::builder(&validated(json!({}))));
    let config = theirs.local_member("orders-fast-2").build().unwrap();
    assert_eq!((config.local.kind, config.local.is_dedicated), (MemberKind::Persistent, true));
    assert!(!config.management.as_ref().unwrap().members.contains(&config.local.name));
    let clusters = clusters.local_member("orders-0").build().unwrap();
    assert_eq!((config.management, config.partition_groups), (clusters.management, clusters.partition_groups));
}

#[test]
fn the_group_is_created_on_its_dedicated_members_once_they_have_registered() {
    let Decision::Apply(wanted) = decide(&group(), &[], Some(&cluster(json!({}))), &healthy()) else {
        panic!("the input is valid")
    };
    assert_eq!(wanted.members, ["orders-fast-0", "orders-fast-1", "orders-fast-2"]);
    let mut two = running(3, 2);
    two.pods.get_mut("orders-fast-2").unwrap().problem =
        Some(coterie_crds::cluster::PodProblem::new(Reason::Unschedulable, "0/3 nodes are available"));
    let cause = pod_wait_reason(&pods(3), &two, &ApplyResult::Complete).unwrap();
    assert!(cause.contains("orders-fast-2 (0/3 nodes are available)") && !cause.contains("orders-fast-1"), "{cause}");
    assert_eq!(pod_wait_reason(&pods(3), &running(3, 3), &ApplyResult::Complete), None);
    let taken =
        pod_wait_reason(&pods(3), &running(0, 0), &ApplyResult::NameTaken("StatefulSet orders-fast exists".to_owned()));
    assert!(taken.unwrap().contains("StatefulSet orders-fast exists"));
}

#[test]
fn a_group_waits_despite_registrations_of_earlier_pods_and_after_a_rejected_resize() {
    let gone = pod_wait_reason(&pods(3), &running(0, 3), &ApplyResult::Complete)
        .expect("the members are registered but not running");
    assert!(gone.contains("orders-fast-0"), "{gone}");
    let refused =
        pod_wait_reason(&pods(3), &running(3, 3), &ApplyResult::ResizeRejected("the class cannot expand".to_owned()));
    assert!(refused.unwrap().contains("the class cannot expand"));
}

#[test]
fn lost_quorum_on_dedicated_pods_does_not_block_evictions_of_the_clusters_pods() {
    let with_fast = |members: &[&str]| {
        let mut fast = group_of("fast", vec![partition(None, 1)]);
        fast.spec.members = members.iter().map(|name| (*name).to_owned()).collect();
        let groups = healthy().groups().values().cloned().chain([fast]).collect();
        ObservedState { view: view(groups), ..observed() }
    };
    let allowed = |set: DesiredPodSet| set.disruption_budget.unwrap().spec.unwrap().max_unavailable;
    let budget = |pods: &ValidatedCluster, members: &[&str]| allowed(plan::pod_set(pods, &with_fast(members)));
    assert_eq!(budget(&validated(json!({})), &["orders-fast-0"]), Some(IntOrString::Int(1)));
    assert_eq!(budget(&validated(json!({})), &["orders-1"]), Some(IntOrString::Int(0)));
    assert_eq!(budget(&pods(3), &["orders-fast-0"]), Some(IntOrString::Int(0)));
}

#[test]
fn dedicated_pods_inherit_the_clusters_pull_secrets_and_volume_retention() {
    let template = json!({"spec": {
        "containers": [{"name": "app", "image": "app:1"}], "imagePullSecrets": [{"name": "key"}], "hostname": "mine",
    }});
    let cluster = validated(json!({"template": template, "storage": {"retention": "Delete"}}));
    let mut retaining = group();
    retaining.spec.dedicated.as_mut().unwrap().storage.retention = Retention::Retain;
    let pods = cluster.dedicated_to(retaining.group_name(), retaining.spec.dedicated.as_ref().unwrap());
    let set = plan::pod_set(&pods, &running(0, 0)).stateful_set;
    let pod = &set["spec"]["template"]["spec"];
    assert_eq!((&pod["imagePullSecrets"], pod.get("hostname")), (&json!([{"name": "key"}]), None));
    assert_eq!(set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"], json!("Delete"));
}

#[test]
fn surplus_members_are_retired_before_their_pods_stop() {
    let mut three = running(3, 3);
    three.stateful_set = observed().stateful_set;
    let set = plan::pod_set(&pods(2), &three);
    assert_eq!(set.retire, BTreeMap::from([("orders-fast-2".to_owned(), true)]));
    assert_eq!(set.stateful_set["spec"]["replicas"], json!(3), "the member may still host replicas");
}

#[test]
fn a_name_that_is_too_long_for_the_dedicated_pods_is_rejected() {
    let mut long = group();
    long.spec.name = Some("f".repeat(50));
    let Decision::Invalid(cause) = decide(&long, &[], Some(&cluster(json!({}))), &healthy()) else {
        panic!("too long")
    };
    assert!(cause.contains("with a shorter spec.name"), "{cause}");
}

#[test]
fn a_member_count_that_slips_past_the_schema_is_rejected() {
    for count in [0, i32::MAX] {
        let mut group = group();
        group.spec.dedicated.as_mut().unwrap().members = count;
        group.spec.raft = serde_json::from_value(json!({"members": ["elsewhere-0"]})).unwrap();
        let Decision::Invalid(cause) = decide(&group, &[], Some(&cluster(json!({}))), &healthy()) else {
            panic!("{count} members are accepted")
        };
        assert!(cause.contains(&format!("spec.dedicated.members is {count}")), "{cause}");
    }
}

#[test]
fn pods_of_a_group_that_was_never_created_are_removed_with_it() {
    let mut deleted = group();
    deleted.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-02T00:00:00Z")).unwrap();
    let decision = decide(&deleted, &[], Some(&cluster(json!({}))), &healthy());
    assert_eq!(decision, Decision::Delete { name: "fast".to_owned(), force: false });
}
