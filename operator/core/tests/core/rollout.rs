//! Which pod is replaced next.

use crate::fixtures::{
    group, healthy, member_report, message, observed, partition, pod, pods, status_after, validated, view,
};
use coterie_crds::ClusterStatus;
use coterie_operator_core::cluster::{ObservedState, rollout};
use coterie_operator_core::members::{Group, MembersView, Partition, SYSTEM};
use serde_json::json;

fn next(modify: impl FnOnce(&mut ObservedState)) -> Vec<String> {
    let mut observed = observed();
    modify(&mut observed);
    rollout::next_evictions(&validated(json!({})), &observed)
}

fn outdate(observed: &mut ObservedState, indexes: &[u32]) {
    for index in indexes {
        observed.pods.insert(format!("orders-{index}"), pod(*index, "old"));
    }
}

fn modify(observed: &mut ObservedState, index: u32, is_sidecar_ready: bool) {
    let pod = observed.pods.get_mut(&format!("orders-{index}")).unwrap();
    pod.is_ready = false;
    pod.is_sidecar_ready = is_sidecar_ready;
}

#[test]
fn nothing_is_replaced_when_nothing_is_outdated() {
    assert_eq!(next(|_| ()), Vec::<String>::new());
}

#[test]
fn followers_go_first_and_the_management_leader_last() {
    assert_eq!(next(|observed| outdate(observed, &[0, 1, 2])), ["orders-2"]);
    assert_eq!(next(|observed| outdate(observed, &[0, 1])), ["orders-0"]);
    assert_eq!(next(|observed| outdate(observed, &[1])), ["orders-1"]);
}

#[test]
fn the_next_eviction_waits_until_the_replaced_pod_has_caught_up() {
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0, 1]);
            modify(observed, 2, false);
        }),
        Vec::<String>::new()
    );
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0, 1]);
            observed.pods.remove("orders-2");
        }),
        Vec::<String>::new()
    );
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0, 1]);
            observed.pods.get_mut("orders-2").unwrap().is_terminating = true;
        }),
        Vec::<String>::new()
    );
}

#[test]
fn a_rollout_stops_if_the_new_application_does_not_become_ready() {
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0, 1]);
            modify(observed, 2, true);
        }),
        Vec::<String>::new()
    );
}

#[test]
fn the_operators_image_goes_to_pods_of_any_older_version_but_not_two_versions_back() {
    let evictions = |operator_version, spec, version: &str| {
        let mut observed = observed();
        outdate(&mut observed, &[0, 1, 2]);
        let mut member_report = member_report(healthy().groups().values().cloned().collect());
        member_report.members.iter_mut().for_each(|member| version.clone_into(&mut member.version));
        observed.view =
            MembersView::new((0..3).map(|pod| (format!("orders-{pod}"), Ok(member_report.clone()))).collect());
        let mut cluster = validated(spec);
        cluster.operator_version = operator_version;
        rollout::next_evictions(&cluster, &observed).len()
    };
    assert_eq!(evictions("0.5.0", json!({}), "0.1.0"), 1);
    assert_eq!(evictions("2.0.0", json!({}), "0.1.0"), 1);
    assert_eq!(evictions("0.2.0", json!({}), "0.3.1"), 1);
    assert_eq!(evictions("0.1.0", json!({}), "0.3.1"), 0);
    let chosen = json!({"sidecar": {"image": "registry.example/coterie:0.4"}});
    assert_eq!(evictions("0.1.0", chosen, "0.3.1"), 1, "an explicitly chosen image is rolled out");
}

#[test]
fn an_outdated_pod_that_is_down_is_replaced_before_any_that_serves() {
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0, 1, 2]);
            modify(observed, 1, false);
        }),
        ["orders-1"]
    );
}

#[test]
fn an_outdated_pod_whose_application_is_not_ready_goes_before_those_that_are() {
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0, 1, 2]);
            modify(observed, 1, true);
        }),
        ["orders-1"]
    );
}

#[test]
fn without_a_quorum_every_outdated_pod_that_is_down_is_replaced_and_no_other() {
    let pods = next(|observed| {
        outdate(observed, &[0, 1, 2]);
        modify(observed, 0, false);
        modify(observed, 2, false);
        observed.view = MembersView::default();
    });
    assert_eq!(pods, ["orders-0", "orders-2"]);
}

#[test]
fn nothing_is_replaced_before_kubernetes_has_seen_the_template() {
    assert_eq!(
        next(|observed| {
            outdate(observed, &[0]);
            observed.stateful_set.as_mut().unwrap().is_observed = false;
        }),
        Vec::<String>::new()
    );
}

#[test]
fn nothing_is_evicted_while_an_up_to_date_pod_is_down() {
    for is_available in [true, false] {
        let pods = next(|observed| {
            outdate(observed, &[0, 1]);
            modify(observed, 1, false);
            modify(observed, 2, false);
            if !is_available {
                observed.view = MembersView::default();
            }
        });
        assert_eq!(pods, Vec::<String>::new(), "available: {is_available}");
    }
}

#[test]
fn with_a_quorum_an_outdated_pod_that_is_down_waits_for_every_other_voter() {
    let both = next(|observed| {
        outdate(observed, &[0, 1, 2]);
        modify(observed, 1, false);
        modify(observed, 2, false);
    });
    assert_eq!(both, Vec::<String>::new());
}

#[test]
fn leadership_is_transferred_to_pods_that_are_already_up_to_date() {
    // `orders-1` leads the management group, `orders-0` and `orders-2` lead one partition of `raft` each.
    let transfers = |old: &[u32], evicted: &str| {
        let mut observed = observed();
        outdate(&mut observed, old);
        let transfers = rollout::transfers(&observed, &[evicted.to_owned()]);
        transfers
            .into_iter()
            .map(|it| format!("{}/{} to {}", it.partition_group, it.partition, it.to))
            .collect::<Vec<_>>()
    };
    assert_eq!(transfers(&[0, 1, 2], "orders-2"), Vec::<String>::new(), "no pod is up to date yet");
    assert_eq!(transfers(&[0, 1], "orders-0"), ["raft/1 to orders-2"]);
    assert_eq!(transfers(&[1], "orders-1"), ["system/1 to orders-0"]);
}

#[test]
fn a_pod_with_a_leading_application_is_replaced_after_pods_that_only_lead_partitions() {
    let mut reports: std::collections::BTreeMap<_, _> = (0..3)
        .map(|index| (format!("orders-{index}"), Ok(member_report(healthy().groups().values().cloned().collect()))))
        .collect();
    if let Some(Ok(member_report)) = reports.get_mut("orders-2") {
        member_report.leading_applications = 1;
    }
    let view = MembersView::new(reports);
    let next = next(|observed| {
        outdate(observed, &[0, 1, 2]);
        observed.view = view;
    });
    assert_eq!(next, ["orders-0"]);
}

/// Returns a group whose partition is on the first `replicas` pods.
fn placed(name: &str, replicas: u32) -> Group {
    let mut group = group(name, vec![Partition { replicas: pods(replicas), ..partition(Some("orders-0"), 1) }]);
    group.spec.replicas = replicas;
    group
}

/// Returns a group that is being copied from `orders-0` to two more pods.
fn copying(name: &str) -> Group {
    group(name, vec![Partition { coming: pods(3).split_off(1), ..partition(Some("orders-0"), 1) }])
}

fn first_outdated(groups: Vec<Group>) -> ObservedState {
    let mut observed = ObservedState { view: view(groups), ..observed() };
    outdate(&mut observed, &[0]);
    observed
}

#[test]
fn a_sole_member_is_replaced_only_after_its_partitions_have_grown() {
    for (groups, awaited) in [
        (vec![placed(SYSTEM, 1), placed("raft", 1)], "system/1"),
        (vec![copying(SYSTEM), placed("raft", 3)], "system/1"),
        (vec![placed(SYSTEM, 3), placed("raft", 1)], "raft/1"),
        (vec![placed(SYSTEM, 3), placed("raft", 2)], "raft/1"),
        (vec![placed(SYSTEM, 3), copying("ledger")], "ledger/1"),
    ] {
        let observed = first_outdated(groups);
        assert_eq!(rollout::next_evictions(&validated(json!({})), &observed), Vec::<String>::new(), "{awaited}");
        let status = status_after(&ClusterStatus::default(), json!({}), &observed, 0);
        assert!(message(&status, "Progressing").contains(awaited), "{awaited}");
    }
    assert_eq!(next(|it| *it = first_outdated(vec![placed(SYSTEM, 3), placed("raft", 3)])), ["orders-0"]);
}

#[test]
fn growth_delays_neither_a_client_that_becomes_a_member_nor_a_repair() {
    let mut observed = first_outdated(vec![placed(SYSTEM, 1)]);
    outdate(&mut observed, &[1]);
    assert_eq!(rollout::next_evictions(&validated(json!({})), &observed), ["orders-1"]);
    modify(&mut observed, 0, true);
    assert_eq!(rollout::next_evictions(&validated(json!({})), &observed), ["orders-0"]);
}

#[test]
fn a_rollout_waits_for_no_replica_that_is_unneeded_or_never_comes() {
    let mut with_unreplicated_set = Group { sets: 2, ..placed("data", 2) };
    with_unreplicated_set.states.insert(2, placed("data", 1).states[&1].clone());
    let mut without_hosts = placed("ledger", 1);
    without_hosts.spec.replicas = 3;

    for (spec, groups) in [
        (json!({"managementVoters": 1}), vec![placed(SYSTEM, 1), placed("raft", 1), without_hosts]),
        (json!({}), vec![placed(SYSTEM, 3), placed("ledger", 1)]),
        (json!({"profiles": ["DataGrid"]}), vec![placed(SYSTEM, 3), with_unreplicated_set]),
        (json!({"replicas": 5, "managementVoters": 5}), vec![placed(SYSTEM, 3)]),
    ] {
        assert_eq!(rollout::next_evictions(&validated(spec.clone()), &first_outdated(groups)), ["orders-0"], "{spec}");
    }
}
