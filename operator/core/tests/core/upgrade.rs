//! Upgrades of several Clusters to the operator's image, and outdated client sidecars.

use std::num::NonZeroUsize;

use coterie_crds::cluster::{Cluster, ClusterStatus};
use coterie_crds::partition_group::Dedicated;
use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::status_input::StatusInput;
use coterie_operator_core::cluster::{
    ObservedState, OperatorSettings, ValidatedCluster, events, inject, plan, pod, status, upgrade, upgrade_order,
    validate,
};
use coterie_operator_core::condition::Severity;
use coterie_operator_core::members::MembersView;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use crate::fixtures::{self, condition, nothing, time, validated};

/// An operator with its Clusters. It has no state besides their objects, like one that has just started.
struct Fleet {
    settings: OperatorSettings,
    clusters: Vec<Cluster>,
    second: i64,
}

/// Returns a healthy Cluster whose members run this image.
fn running(image: &str) -> ObservedState {
    let mut observed = fixtures::observed();
    observed.pods.values_mut().for_each(|pod| image.clone_into(&mut pod.sidecar_image));
    at_version(13, observed)
}

/// Returns a Cluster in the middle of a rollout.
fn rolling() -> ObservedState {
    let mut observed = running("old");
    observed.pods.values_mut().for_each(|pod| "earlier".clone_into(&mut pod.revision));
    observed
}

/// Returns a Cluster with a member that keeps crashing.
fn broken(image: &str) -> ObservedState {
    let mut observed = running(image);
    let pod = observed.pods.get_mut("orders-0").unwrap();
    (pod.is_ready, pod.has_restarted) = (false, true);
    observed
}

/// Returns the state with members that report this active machine version.
fn at_version(version: u32, observed: ObservedState) -> ObservedState {
    let mut report = fixtures::member_report(fixtures::healthy().groups().values().cloned().collect());
    report.machine_version = Some(version);
    let view = MembersView::new(fixtures::pods(3).into_iter().map(|pod| (pod, Ok(report.clone()))).collect());
    ObservedState { view, ..observed }
}

impl Fleet {
    /// Returns Ready Clusters with the image `old` in the namespaces `n0`, `n1` and so on, and an operator with `new`.
    fn new(count: usize, limit: usize) -> Self {
        let concurrent_upgrades_max = NonZeroUsize::new(limit).unwrap();
        let settings =
            OperatorSettings { sidecar_image: "old".to_owned(), concurrent_upgrades_max, ..fixtures::settings() };
        let mut fleet = Self { settings, clusters: Vec::new(), second: 100 };
        for index in 0..count {
            fleet.create(&format!("n{index}"));
            fleet.reconcile(index, &running("old"));
        }
        fleet.install("new");
        fleet
    }

    fn create(&mut self, namespace: &str) {
        let mut cluster = fixtures::cluster(json!({}));
        cluster.metadata.namespace = Some(namespace.to_owned());
        self.clusters.push(cluster);
    }

    /// Gives a Cluster a window from the second 3600 to the second 5400 of each day.
    fn add_window(&mut self, index: usize) {
        let window = json!({"schedule": "0 1 * * *", "durationMinutes": 30});
        self.clusters[index].spec.maintenance_windows.push(serde_json::from_value(window).unwrap());
    }

    fn install(&mut self, image: &str) {
        image.clone_into(&mut self.settings.sidecar_image);
    }

    fn status(&self, index: usize) -> ClusterStatus {
        self.clusters[index].status.clone().unwrap_or_default()
    }

    fn held(&self, index: usize) -> ValidatedCluster {
        upgrade::hold_image(validate(&self.clusters[index], &self.settings).unwrap(), &self.status(index), None)
    }

    /// Reconciles one Cluster as the shell does, and returns the reason of its condition Upgraded.
    fn reconcile(&mut self, index: usize, observed: &ObservedState) -> String {
        let (cluster, previous) = (&self.held(index), &self.status(index));
        let apply_result = if cluster.paused { &ApplyResult::Paused } else { &ApplyResult::Complete };
        let desired = &plan(cluster, observed);
        let input = StatusInput { cluster, generation: Some(7), observed, desired, apply_result, previous };
        let mut next = status::status(input, time(self.second));
        if condition(&next, "Upgraded").1 == "UpgradePending" {
            let wait = upgrade_order::wait_reason(
                &self.clusters[index],
                &next,
                self.clusters.iter(),
                &self.settings,
                time(self.second),
            );
            upgrade_order::record(&mut next, wait, &self.settings);
        }
        let reason = condition(&next, "Upgraded").1.to_owned();
        self.clusters[index].status = Some(next);
        reason
    }

    /// Asserts that a Ready Cluster keeps the image `old`, and names this cause.
    #[track_caller]
    fn assert_waits(&mut self, index: usize, cause: &str) {
        assert_eq!(self.reconcile(index, &running("old")), "UpgradePending");
        let status = self.status(index);
        let message = &status.conditions.iter().find(|it| it.type_ == "Upgraded").unwrap().message;
        assert!(message.ends_with(cause), "{message}");
        assert_eq!(condition(&status, "Ready").0, "True");
        assert_eq!(self.held(index).sidecar.image, "old");
    }

    /// Asserts that a Ready Cluster with the image `old` gets its turn.
    #[track_caller]
    fn assert_starts(&mut self, index: usize) {
        assert_eq!(self.reconcile(index, &running("old")), "Upgrading");
        assert_eq!(self.held(index).sidecar.image, self.settings.sidecar_image);
    }
}

fn leading() -> Value {
    let container = json!({"name": "app", "command": ["coterie", "lead"], "livenessProbe": {"tcpSocket": {"port": 1}}});
    json!({"template": {"spec": {"containers": [container]}}})
}

#[test]
fn clusters_are_upgraded_in_order_whichever_is_reconciled_first() {
    let mut fleet = Fleet::new(3, 1);
    fleet.assert_waits(2, "n0/orders comes first");
    fleet.assert_starts(0);
    // The StatefulSet controller has not seen the new template yet, so the pods look up to date.
    let mut unobserved = running("old");
    unobserved.stateful_set.as_mut().unwrap().is_observed = false;
    for observed in [unobserved, rolling()] {
        assert_eq!(fleet.reconcile(0, &observed), "Upgrading");
        fleet.assert_waits(1, "n0/orders is upgrading");
    }
    assert_eq!(fleet.reconcile(0, &running("new")), "UpToDate");
    assert_eq!(fleet.status(0).sidecar.unwrap().previous_image.as_deref(), Some("old"));
    fleet.assert_waits(2, "n1/orders comes first");
    fleet.assert_starts(1);
}

#[test]
fn a_batch_starts_together_and_the_next_when_all_of_it_is_ready() {
    let mut fleet = Fleet::new(4, 2);
    fleet.assert_starts(1);
    fleet.assert_starts(0);
    fleet.reconcile(0, &running("new"));
    fleet.assert_waits(2, "n1/orders is upgrading");
    fleet.reconcile(1, &running("new"));
    fleet.assert_starts(2);
    fleet.reconcile(2, &broken("new"));
    fleet.assert_waits(3, "n2/orders is Degraded in its upgrade");
}

#[test]
fn the_limit_holds_while_batches_shift() {
    let mut fleet = Fleet::new(4, 2);
    fleet.clusters[0].spec.paused = true;
    fleet.clusters[1].spec.paused = true;
    fleet.assert_starts(2);
    fleet.assert_starts(3);
    fleet.clusters[1].spec.paused = false;
    fleet.clusters[0].metadata.deletion_timestamp = Some(Time(time(1)));
    fleet.assert_waits(1, "n3/orders is upgrading");
}

#[test]
fn a_wrong_image_stops_at_the_first_cluster_which_goes_back_at_once() {
    let mut fleet = Fleet::new(2, 1);
    fleet.assert_starts(0);
    assert_eq!(fleet.reconcile(0, &broken("new")), "Upgrading");
    fleet.assert_waits(1, "n0/orders is Degraded in its upgrade");
    for image in ["corrected", "old"] {
        fleet.install(image);
        assert_eq!(fleet.held(0).sidecar.image, image);
        assert_eq!(fleet.held(1).sidecar.image, "old");
    }
    assert_eq!(fleet.reconcile(1, &running("old")), "UpToDate");
    assert_eq!(fleet.reconcile(0, &running("old")), "UpToDate");
    assert_eq!(fleet.status(0).sidecar.unwrap().previous_image, None);
}

#[test]
fn a_cluster_that_fails_after_its_upgrade_stops_the_others_and_may_go_back() {
    let mut fleet = Fleet::new(2, 1);
    fleet.assert_starts(0);
    fleet.reconcile(0, &running("new"));
    fleet.reconcile(0, &broken("new"));
    fleet.assert_waits(1, "n0/orders is not Ready after its upgrade");
    fleet.install("old");
    assert_eq!(fleet.reconcile(0, &broken("new")), "Upgrading");
    assert_eq!(fleet.held(0).sidecar.image, "old");
}

#[test]
fn a_cluster_whose_machine_version_has_risen_does_not_go_back_and_delays_no_other() {
    // It has finished its upgrade, or it has raised the version and is not Ready.
    for upgraded in [running("new"), broken("new")] {
        let mut fleet = Fleet::new(2, 2);
        for index in 0..2 {
            assert_eq!(fleet.reconcile(index, &at_version(14, running("old"))), "Upgrading");
        }
        fleet.reconcile(1, &at_version(14, running("new")));
        fleet.reconcile(0, &at_version(15, upgraded));
        fleet.settings.concurrent_upgrades_max = NonZeroUsize::MIN;
        fleet.install("old");
        assert_eq!(fleet.held(0).sidecar.image, "new");
        assert_eq!(fleet.reconcile(0, &at_version(15, running("new"))), "UpgradePending");
        assert!(json!(fleet.status(0).conditions).to_string().contains("the machine version has risen to 15"));
        assert_eq!(fleet.reconcile(1, &at_version(14, running("new"))), "Upgrading");
    }
}

#[test]
fn a_cluster_that_was_created_after_the_upgrade_does_not_go_back_and_delays_no_other() {
    let mut fleet = Fleet::new(1, 1);
    fleet.assert_starts(0);
    fleet.reconcile(0, &at_version(13, running("new")));
    fleet.create("a");
    fleet.reconcile(1, &at_version(15, running("new")));
    fleet.install("old");
    fleet.settings.is_sidecar_pinned = true;
    for (image, reason) in [("new", "Upgrading"), ("old", "UpToDate")] {
        assert_eq!(fleet.reconcile(0, &at_version(13, running(image))), reason);
        assert_eq!(fleet.reconcile(1, &at_version(15, running("new"))), "UpgradePending");
        assert!(json!(fleet.status(1).conditions).to_string().contains("that image at machine version 15"));
    }
}

#[test]
fn a_cluster_below_the_previous_release_keeps_its_image_and_delays_no_other() {
    let mut fleet = Fleet::new(2, 1);
    fleet.clusters[0].status.as_mut().unwrap().machine_version = None;
    assert_eq!(fleet.reconcile(0, &at_version(12, running("old"))), "UpgradePending");
    assert_eq!(fleet.held(0).sidecar.image, "old");
    assert!(json!(fleet.status(0).conditions).to_string().contains("below 13; first upgrade all members"));
    fleet.assert_starts(1);
}

#[test]
fn probes_stay_wrapped_when_the_chart_pins_the_previous_image() {
    let mut fleet = Fleet::new(3, 1);
    fleet.assert_starts(0);
    fleet.reconcile(0, &running("new"));
    fleet.assert_starts(1);
    fleet.install("old");
    fleet.settings.is_sidecar_pinned = true;
    for index in [2, 1, 0] {
        for _ in 0..2 {
            fleet.reconcile(index, &running("old"));
            let sidecar = fleet.held(index).sidecar;
            assert_eq!((sidecar.image.as_str(), sidecar.is_pinned), ("old", false), "Cluster {index}");
        }
    }
}

#[test]
fn a_cluster_that_is_unready_for_lack_of_wrapped_probes_gets_its_turn() {
    let mut waiting = running("old");
    waiting.pods.values_mut().skip(1).for_each(|pod| pod.is_ready = false);
    let mut without_a_pod = waiting.clone();
    let report = fixtures::member_report(fixtures::healthy().groups().values().cloned().collect());
    without_a_pod.view = MembersView::new(fixtures::pods(2).into_iter().map(|pod| (pod, Ok(report.clone()))).collect());
    for (spec, observed, reason) in [
        (leading(), &waiting, "Upgrading"),
        (leading(), &without_a_pod, "UpgradePending"),
        (json!({}), &waiting, "UpgradePending"),
    ] {
        let mut fleet = Fleet::new(1, 1);
        fleet.clusters[0].spec = fixtures::cluster(spec).spec;
        fleet.clusters[0].status.as_mut().unwrap().sidecar.as_mut().unwrap().wraps_probes = false;
        assert_eq!(fleet.reconcile(0, observed), reason);
        assert_eq!(condition(&fleet.status(0), "Ready").0, "False");
    }
}

#[test]
fn a_limit_below_the_active_machine_version_counts_as_that_version_and_is_reported() {
    let mut fleet = Fleet::new(1, 1);
    fleet.reconcile(0, &at_version(14, running("old")));
    for (limit, applied, warning) in
        [(13, 14, "MachineVersionAboveLimit"), (14, 14, "NothingToSay"), (15, 15, "NothingToSay")]
    {
        fleet.clusters[0].spec.sidecar.max_machine_version = Some(limit);
        assert_eq!(fleet.held(0).sidecar.max_machine_version, Some(applied));
        fleet.reconcile(0, &at_version(14, running("old")));
        assert_eq!(condition(&fleet.status(0), "Warning").1, warning);
    }
}

#[test]
fn unready_paused_pinned_and_deleted_clusters_delay_no_other() {
    let mut fleet = Fleet::new(5, 1);
    assert_eq!(fleet.reconcile(0, &broken("old")), "UpgradePending");
    fleet.clusters[1].spec.paused = true;
    fleet.assert_waits(1, "spec.paused is true");
    fleet.clusters[2].spec.sidecar.image = Some("mine".to_owned());
    assert_eq!(fleet.reconcile(2, &running("mine")), "ImagePinned");
    fleet.assert_starts(3);
    fleet.clusters[3].metadata.deletion_timestamp = Some(Time(time(1)));
    fleet.assert_starts(4);
    fleet.assert_waits(0, "n4/orders is upgrading");
}

#[test]
fn a_cluster_that_is_paused_in_its_upgrade_keeps_its_turn() {
    let mut fleet = Fleet::new(2, 1);
    fleet.assert_starts(0);
    fleet.clusters[0].spec.paused = true;
    assert_eq!(fleet.reconcile(0, &running("old")), "Upgrading");
    fleet.assert_waits(1, "n0/orders is upgrading");
}

#[test]
fn new_clusters_and_removed_pins_take_the_operators_image_at_once() {
    let mut fleet = Fleet::new(2, 1);
    fleet.assert_starts(0);
    fleet.clusters[1].spec.sidecar.image = Some("wrong".to_owned());
    fleet.reconcile(1, &broken("wrong"));
    fleet.clusters[1].spec.sidecar.image = None;
    assert_eq!(fleet.held(1).sidecar.image, "new");
    assert_eq!(fleet.reconcile(1, &broken("wrong")), "Upgrading");
    fleet.create("a");
    assert_eq!(fleet.reconcile(2, &nothing()), "UpToDate");
    fleet.install("corrected");
    assert_eq!(fleet.held(2).sidecar.image, "corrected");
}

#[test]
fn an_upgrade_ends_only_when_dedicated_pods_run_the_image() {
    let mut fleet = Fleet::new(1, 1);
    fleet.assert_starts(0);
    // An admission webhook has rewritten the pods' images.
    let mut observed = running("mirror/new");
    for (image, reason) in [("mirror/old", "Upgrading"), ("mirror/new", "UpToDate")] {
        observed.others.insert("orders-fast-0".to_owned(), running(image).pods["orders-0"].clone());
        assert_eq!(fleet.reconcile(0, &observed), reason);
    }
}

#[test]
fn a_waiting_cluster_applies_its_spec_with_the_old_image_in_all_pods() {
    let mut fleet = Fleet::new(1, 1);
    fleet.clusters[0].spec.sidecar.log_level = "debug".to_owned();
    let cluster = fleet.held(0);
    let options: Dedicated = serde_json::from_value(json!({"members": 3})).unwrap();
    let client = inject::patch(&cluster, "n0", &json!({"spec": {"containers": [{"name": "app"}]}}), &[]).unwrap();
    for sidecar in [
        &pod::template(&cluster)["spec"]["containers"][0],
        &pod::template(&cluster.dedicated_to("fast", &options))["spec"]["containers"][0],
        &client[1]["value"]["initContainers"][0],
    ] {
        assert_eq!(sidecar["image"], "old");
        assert!(sidecar["env"].to_string().contains("debug"), "{sidecar}");
    }
}

#[test]
fn a_cluster_of_an_earlier_operator_keeps_its_template_whether_its_probes_are_wrapped_or_not() {
    for is_sidecar_pinned in [false, true] {
        let earlier = OperatorSettings { sidecar_image: "old".to_owned(), is_sidecar_pinned, ..fixtures::settings() };
        let before = plan(&validate(&fixtures::cluster(leading()), &earlier).unwrap(), &nothing()).set.stateful_set;
        let set: StatefulSet = serde_json::from_value(before.clone()).unwrap();
        let cluster = upgrade::hold_image(validated(leading()), &ClusterStatus::default(), Some(&set));
        assert_eq!(plan(&cluster, &nothing()).set.stateful_set, before);

        let (observed, previous, apply_result) = (&running("old"), &ClusterStatus::default(), &ApplyResult::Complete);
        let desired = &plan(&cluster, observed);
        let input = StatusInput { cluster: &cluster, generation: Some(7), observed, desired, apply_result, previous };
        let recorded = status::status(input, time(100));
        assert_eq!(condition(&recorded, "Warning").0, "False");
        assert_eq!(upgrade::hold_image(validated(leading()), &recorded, None), cluster);
    }
}

#[test]
fn each_step_of_an_upgrade_is_one_normal_event() {
    let mut fleet = Fleet::new(1, 1);
    let mut steps = Vec::new();
    for (is_paused, observed) in [(true, running("old")), (false, running("old")), (false, running("new"))] {
        fleet.clusters[0].spec.paused = is_paused;
        let previous = fleet.status(0);
        fleet.reconcile(0, &observed);
        assert_eq!(events::events(&fleet.status(0), &fleet.status(0)), []);
        let all = events::events(&previous, &fleet.status(0)).into_iter();
        steps.extend(all.filter(|it| it.reason.starts_with("Up")).map(|it| (it.reason, it.severity)));
    }
    assert_eq!(steps, ["UpgradePending", "Upgrading", "UpToDate"].map(|reason| (reason.to_owned(), Severity::Normal)));
}

#[test]
fn clients_of_another_image_are_counted_and_the_first_are_listed() {
    let mut fleet = Fleet::new(1, 1);
    let clients = (10..40).map(|index| (format!("web-{index}"), if index == 10 { "new" } else { "old" }.to_owned()));
    fleet.assert_starts(0);
    fleet.reconcile(0, &ObservedState { clients: clients.collect(), ..running("new") });
    let outdated = fleet.status(0).outdated_clients.unwrap();
    assert_eq!((outdated.count, outdated.pods.len()), (29, 20));
    assert_eq!((outdated.pods[0].name.as_str(), outdated.pods[0].image.as_str()), ("web-11", "old"));
    fleet.reconcile(0, &running("new"));
    assert_eq!(fleet.status(0).outdated_clients, None);
}

#[test]
fn the_limit_of_the_machine_version_reaches_members_and_no_clients() {
    let spec = |version: i32| json!({"sidecar": {"maxMachineVersion": version}});
    let cluster = validated(spec(13));
    let env = pod::template(&cluster)["spec"]["containers"][0]["env"].clone();
    assert!(env.as_array().unwrap().contains(&json!({"name": "COTERIE_MAX_MACHINE_VERSION", "value": "13"})));
    let client = inject::patch(&cluster, "shop", &json!({"spec": {"containers": [{"name": "app"}]}}), &[]).unwrap();
    assert!(!json!(client).to_string().contains("COTERIE_MAX_MACHINE_VERSION"));
    let error = validate(&fixtures::cluster(spec(12)), &fixtures::settings()).unwrap_err();
    assert!(error.to_string().contains("spec.sidecar.maxMachineVersion is 12"), "{error}");
}

#[test]
fn the_status_keeps_the_last_machine_version_that_was_reported() {
    let mut fleet = Fleet::new(1, 1);
    assert_eq!(fleet.status(0).machine_version, Some(13));
    for observed in [at_version(14, running("old")), nothing()] {
        fleet.reconcile(0, &observed);
        assert_eq!(fleet.status(0).machine_version, Some(14));
    }
}

#[test]
fn a_hibernated_cluster_delays_others_only_in_the_middle_of_its_upgrade() {
    for steps in [&[][..], &["old"], &["old", "new"]] {
        let mut fleet = Fleet::new(2, 1);
        for image in steps {
            fleet.reconcile(0, &running(image));
        }
        fleet.clusters[0].spec.hibernated = true;
        fleet.reconcile(0, &nothing());
        match steps {
            ["old"] => fleet.assert_waits(1, "is hibernated in its upgrade"),
            _ => fleet.assert_starts(1),
        }
    }
}

#[test]
fn a_cluster_resumes_with_its_image_and_is_upgraded_once_it_is_ready() {
    let mut fleet = Fleet::new(1, 1);
    for hibernated in [true, false] {
        fleet.clusters[0].spec.hibernated = hibernated;
        assert_eq!(fleet.reconcile(0, &nothing()), "UpgradePending");
        assert_eq!(fleet.held(0).sidecar.image, "old");
    }
    fleet.assert_starts(0);
}

#[test]
fn an_upgrade_starts_only_in_a_window_and_continues_after_it() {
    let mut fleet = Fleet::new(3, 1);
    fleet.add_window(0);
    fleet.add_window(1);
    fleet.assert_waits(0, "the next maintenance window opens at 1970-01-01T01:00:00Z");
    assert_eq!(fleet.status(0).maintenance.unwrap().pending, ["upgrade to new"]);
    fleet.assert_starts(2);
    fleet.reconcile(2, &running("new"));
    fleet.second = 3600;
    fleet.assert_waits(1, "n0/orders comes first");
    fleet.assert_starts(0);
    fleet.second = 5400;
    assert_eq!(fleet.reconcile(0, &rolling()), "Upgrading");
    assert_eq!(fleet.reconcile(0, &running("new")), "UpToDate");
    fleet.assert_waits(1, "opens at 1970-01-02T01:00:00Z");
}

#[test]
fn only_a_cluster_that_is_not_ready_goes_back_outside_its_window() {
    let mut fleet = Fleet::new(1, 1);
    fleet.assert_starts(0);
    fleet.reconcile(0, &running("new"));
    fleet.add_window(0);
    fleet.install("old");
    assert_eq!(fleet.reconcile(0, &running("new")), "UpgradePending");
    assert_eq!(fleet.reconcile(0, &broken("new")), "Upgrading");
}

#[test]
fn a_cluster_whose_policy_stays_open_waits_for_the_choice_and_delays_no_other() {
    for choice in [json!({"networkPolicy": true, "strictNetworkPolicy": true}), json!({})] {
        let mut fleet = Fleet::new(2, 1);
        fleet.clusters[0].spec.security.network_policy = true;
        let mut policy = json!(plan(&fleet.held(0), &nothing()).network_policy);
        policy["spec"]["ingress"] = json!([{"ports": [{"port": 1, "endPort": 7300}]}]);
        let open = ObservedState { network_policy: serde_json::from_value(policy).unwrap(), ..running("old") };

        assert_eq!(fleet.reconcile(0, &open), "UpgradePending");
        assert!(fixtures::message(&fleet.status(0), "Upgraded").ends_with("set spec.security.networkPolicy to false"));
        assert_eq!(fleet.reconcile(1, &running("old")), "Upgrading");
        assert_eq!(fleet.reconcile(1, &running("new")), "UpToDate");

        fleet.clusters[0].spec.security = serde_json::from_value(choice).unwrap();
        assert_eq!(fleet.reconcile(0, &open), "Upgrading");
    }
}
