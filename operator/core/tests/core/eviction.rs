//! Evictions of pods whose application is not ready.

use coterie_crds::ClusterStatus;
use coterie_operator_core::cluster::ObservedState;
use coterie_operator_core::cluster::eviction::{Verdict, has_unused_exemption, judge, take_turn};
use coterie_operator_core::members::{MembersView, Partition};
use serde_json::json;

use crate::fixtures::{self, condition, message, observed, status_after, time};

fn crash_looping() -> ObservedState {
    let mut observed = observed();
    observed.pods.values_mut().for_each(|pod| pod.is_ready = false);
    observed
}

fn status(observed: &ObservedState) -> ClusterStatus {
    status_after(&ClusterStatus::default(), json!({}), observed, 0)
}

#[test]
fn any_one_pod_may_go_while_all_sidecars_are_in_sync() {
    for pod in fixtures::pods(3) {
        assert_eq!(judge(&crash_looping(), &pod), Verdict::SafeAlone);
    }
    assert_eq!(condition(&status(&crash_looping()), "EvictionsBlocked"), ("False", "EvictionsAllowed"));
}

#[test]
fn no_second_voter_goes_while_one_is_down_and_the_condition_names_them() {
    let outages: [fn(&mut ObservedState); 4] = [
        |observed| drop(observed.pods.remove("orders-2")),
        |observed| observed.pods.get_mut("orders-2").unwrap().is_terminating = true,
        |observed| observed.pods.get_mut("orders-2").unwrap().is_sidecar_ready = false,
        |observed| {
            let lagging =
                Partition { lagging: vec!["orders-2".to_owned()], ..fixtures::partition(Some("orders-1"), 2) };
            observed.view = fixtures::view(vec![fixtures::group("system", vec![lagging])]);
        },
    ];
    for outage in outages {
        let mut observed = crash_looping();
        outage(&mut observed);
        assert!(matches!(judge(&observed, "orders-0"), Verdict::Unsafe(_)));
        let expected = "orders-0, orders-1 cannot be evicted while replicas on orders-2 are down or behind";
        assert_eq!(message(&status(&observed), "EvictionsBlocked"), expected);
    }
}

#[test]
fn without_reports_only_a_pod_without_a_running_sidecar_may_go() {
    let mut observed = ObservedState { view: MembersView::default(), ..crash_looping() };
    observed.pods.get_mut("orders-2").unwrap().is_sidecar_running = false;
    assert!(matches!(judge(&observed, "orders-0"), Verdict::Unsafe(_)));
    assert_eq!(judge(&observed, "orders-2"), Verdict::Harmless);
}

#[test]
fn a_pod_without_replicas_may_go_while_a_voter_is_down() {
    let mut observed = crash_looping();
    let pod = observed.pods.remove("orders-2").unwrap();
    observed.pods.insert("orders-9".to_owned(), pod);
    assert_eq!(judge(&observed, "orders-9"), Verdict::Harmless);
}

#[test]
fn a_turn_ends_with_its_pod_or_after_a_while() {
    let mut observed = crash_looping();
    let turn = take_turn(&observed, "", &observed.pods["orders-0"], time(0)).unwrap();
    let next = |observed: &ObservedState, second| take_turn(observed, &turn, &observed.pods["orders-1"], time(second));
    assert_eq!(next(&observed, 1), Err("orders-0 is being evicted".to_owned()));
    assert!(next(&observed, 100).is_ok());
    observed.pods.get_mut("orders-0").unwrap().uid = "replaced".to_owned();
    assert!(next(&observed, 1).is_ok());
}

#[test]
fn an_exemption_that_no_eviction_follows_is_taken_back() {
    let mut pod = fixtures::pod(0, "new");
    pod.labels.insert("coterie.dev/evictable".to_owned(), "100".to_owned());
    assert_eq!([101, 110].map(|second| has_unused_exemption(&pod, time(second))), [false, true]);
}

#[test]
fn a_rollout_needs_a_verdict_for_a_member_that_catches_up_while_another_serves() {
    use coterie_operator_core::cluster::eviction::is_replaced_without_verdict;
    let mut observed = crash_looping();
    observed.pods.get_mut("orders-1").unwrap().is_sidecar_ready = false;
    assert!(!is_replaced_without_verdict(&observed, &observed.pods["orders-1"]));
    observed.pods.values_mut().for_each(|pod| pod.is_sidecar_ready = false);
    assert!(is_replaced_without_verdict(&observed, &observed.pods["orders-1"]));
}
