//! Client rules and quotas: the order in which they reach the members, and what the resources report.

use coterie_core::version;
use coterie_crds::reason::Reason;
use coterie_crds::{ClusterStatus, PartitionGroup, PartitionGroupStatus};
use coterie_operator_core::cluster::{ObservedState, default_group, restore, validate};
use coterie_operator_core::group::rules::{self, RulesObstacle};
use coterie_operator_core::group::status::{self, Rollout};
use coterie_operator_core::group::{Decision, decide, moves, tenant_status};
use coterie_operator_core::issue::{self, IssuePolicy};
use coterie_operator_core::members::{AdminOutcome, HeldDefault, MemberReport, MembersView, SYSTEM};
use coterie_operator_core::tenancy::{Access, ClientIdentity, Tenancy};
use serde_json::{Value, json};

use crate::fixtures::{self, cluster, observed, partition, pods, status_after, time, validated};

fn group(name: &str, mut spec: Value) -> PartitionGroup {
    (spec["clusterRef"], spec["type"]) = (json!({"name": "orders"}), json!("Raft"));
    serde_json::from_value(json!({"metadata": {"name": name, "namespace": "shop"}, "spec": spec})).unwrap()
}

fn web() -> PartitionGroup {
    group("web", json!({"clients": [{"namespace": "web", "default": true}], "quota": {"memory": "1M", "names": 10}}))
}

/// Returns a group that is the default of the Cluster's own namespace.
fn own() -> PartitionGroup {
    group("own", json!({"clients": [{"namespace": "shop", "default": true}]}))
}

fn with_application(mut spec: Value) -> Value {
    spec["template"] = json!({"spec": {"containers": [{"name": "a"}]}});
    spec
}

fn deleted(mut group: PartitionGroup) -> PartitionGroup {
    group.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    group
}

/// Returns the report of a member that has these groups, with their rules.
fn report(groups: &[PartitionGroup]) -> MemberReport {
    let running = |name| fixtures::group(name, vec![partition(Some("orders-1"), 2)]);
    let mut report = fixtures::member_report(vec![running(SYSTEM)]);
    report.machine_version = Some(version::OLDEST_SERVED);
    for group in groups {
        let tenancy = rules::change(group, &view(&report)).unwrap();
        report.tenancies.extend(tenancy.map(|tenancy| (group.group_name().to_owned(), tenancy)));
        report.groups.push(running(group.group_name()));
    }
    report
}

fn view(report: &MemberReport) -> MembersView {
    MembersView::new(pods(3).into_iter().map(|pod| (pod, Ok(report.clone()))).collect())
}

fn decision(group: &PartitionGroup, report: &MemberReport) -> Decision {
    let view = &view(report);
    decide(group, &[], Some(&cluster(json!({}))), view).or_wait_for_rules(rules::change(group, view).err())
}

fn status_at(group: &PartitionGroup, report: &MemberReport, second: i64) -> PartitionGroupStatus {
    let (decision, view, now) = (&decision(group, report), &view(report), time(second));
    let mut status = status::status(group, decision, &AdminOutcome::Done, view, &Rollout::default(), now);
    tenant_status::add_warning(&mut status, group, &cluster(json!({"clients": {"namespaces": ["web"]}})), view, now);
    status
}

#[track_caller]
fn assert_reports(status: &PartitionGroupStatus, kind: &str, reason: Reason, part: &str) {
    let found = status.conditions.iter().find(|condition| condition.type_ == kind).unwrap();
    assert!(found.reason == reason && found.message.contains(part), "{found:?}");
}

#[test]
fn rules_are_recorded_until_the_members_have_them() {
    let tenancy = rules::change(&web(), &view(&report(&[]))).unwrap().unwrap();
    let access = |namespace| tenancy.access(Some(&ClientIdentity::new(namespace, "default")));
    assert_eq!((access("web"), access("shop")), (Access::Use, Access::None));
    assert_eq!(rules::change(&web(), &view(&report(&[web()]))), Ok(None));
}

#[test]
fn a_group_without_rules_asks_nothing_of_the_members_and_reports_nothing_more() {
    let plain = [group("web", json!({}))];
    let running = report(&plain);
    assert_eq!(rules::change(&plain[0], &view(&running)), Ok(None));

    let status = status_at(&plain[0], &running, 0);
    assert!(status.conditions.iter().all(|condition| condition.type_ != "Warning"));
    assert_eq!((status.usage, status.default_for), (None, None));
}

#[test]
fn a_group_is_not_created_after_a_failure_to_record_its_rules() {
    for outcome in [AdminOutcome::Rejected(String::new()), AdminOutcome::RetryLater(String::new())] {
        let decided = decision(&web(), &report(&[])).or_wait_for_rules(RulesObstacle::from_outcome(&outcome));
        assert!(matches!(decided, Decision::WaitForRules(_)), "{decided:?}");
    }
}

#[test]
fn only_an_annotation_opens_a_group_that_has_rules() {
    let (closed, mut plain) = (report(&[web()]), group("web", json!({"clients": null})));
    assert_reports(&status_at(&plain, &closed, 0), "Ready", Reason::InvalidSpec, "coterie.dev/open");

    let emptied = rules::change(&group("web", json!({"clients": []})), &view(&closed));
    assert_eq!(emptied.unwrap().unwrap().clients, Some(Vec::new()));

    plain.metadata.annotations = Some([("coterie.dev/open".to_owned(), "True".to_owned())].into());
    assert_eq!(rules::change(&plain, &view(&closed)), Ok(Some(Tenancy::default())));
}

#[test]
fn a_right_is_withdrawn_although_another_field_is_invalid() {
    let (running, edited) = (report(&[web()]), group("web", json!({"clients": [], "replicas": 5})));
    let decided = decision(&edited, &running);
    assert!(matches!(decided, Decision::Invalid(_)) && decided.has_rules(), "{decided:?}");
    assert!(rules::change(&edited, &view(&running)).unwrap().is_some());
}

#[test]
fn every_spelling_of_a_memory_quota_gives_the_same_bytes() {
    for memory in [json!("4Gi"), json!("4096Mi"), json!("4.0Gi"), json!("4294967296"), json!(4_u64 << 30)] {
        let change = rules::change(&group("web", json!({"quota": {"memory": memory}})), &view(&report(&[])));
        assert_eq!(change.unwrap().unwrap().quota.memory_bytes, Some(4 << 30), "{memory}");
    }
}

#[test]
fn a_mistake_in_the_rules_names_its_field() {
    for (spec, field) in [
        (json!({"clients": [{"namespace": "web"}, {"namespace": "web", "access": "Read"}]}), "spec.clients[1]"),
        (
            json!({"clients": [{"namespace": "web", "serviceAccounts": ["system:serviceaccount:web:a"]}]}),
            "spec.clients[0]",
        ),
        (json!({"quota": {"memory": "100Ei"}}), "spec.quota.memory"),
    ] {
        assert_reports(&status_at(&group("web", spec), &report(&[]), 0), "Ready", Reason::InvalidSpec, field);
    }
}

#[test]
fn a_restore_waits_for_the_rules() {
    let mut awaiting = MemberReport { awaits_restore: Some(true), ..report(&[]) };
    let starts = |report: &MemberReport| {
        let mut observed = ObservedState { view: view(report), ..observed() };
        observed.restore.groups.push(web());
        let cluster = validated(json!({"bootstrap": {"backup": {"storage": {"url": "s3://b"}}}}));
        restore::decide(&cluster, &observed, &ClusterStatus::default(), time(0)).unwrap().job.is_some()
    };
    assert!(!starts(&awaiting));

    let tenancy = rules::change(&web(), &view(&awaiting)).unwrap().unwrap();
    awaiting.tenancies.insert("web".to_owned(), tenancy);
    assert!(starts(&awaiting));
}

#[test]
fn rules_are_deleted_although_their_group_was_never_created() {
    let only_rules = MemberReport { tenancies: report(&[web()]).tenancies, ..report(&[]) };
    assert!(matches!(decision(&deleted(web()), &only_rules), Decision::Delete { .. }));
}

#[test]
fn an_object_limits_the_group_of_a_profile_but_never_changes_or_deletes_it() {
    let running = report(&[group("raft", json!({}))]);
    let limits = group("raft", json!({"clients": [], "replicas": 1, "deletionPolicy": "Delete"}));
    assert!(matches!(decision(&limits, &running), Decision::Settled(_)));
    assert_eq!(decision(&deleted(limits), &running), Decision::RemoveFinalizer);

    let dedicated = group("raft", json!({"clients": [], "dedicated": {}}));
    assert_reports(&status_at(&dedicated, &running, 0), "Ready", Reason::InvalidSpec, "profile Consensus");
}

#[test]
fn a_new_pod_waits_until_this_cluster_has_the_default_of_its_namespace() {
    let owner = validated(json!({})).owner();
    let check = |id, groups: &[PartitionGroup], namespace| issue::check_default(&owner, Some(id), groups, namespace);
    assert!(check("c1", &[web()], "web").unwrap_err().contains("-n shop partitiongroup web"));
    assert_eq!(check("c1", &[web()], "blog"), Ok(()));

    let recorded = PartitionGroup { status: Some(status_at(&web(), &report(&[web()]), 0)), ..web() };
    let groups = [group("copy", json!({"clients": web().spec.clients})), recorded];
    assert_eq!(check("c1", &groups, "web"), Ok(()));
    assert!(check("re-created", &groups, "web").is_err());
}

#[test]
fn every_new_pod_waits_until_this_cluster_has_closed_the_group_of_a_profile() {
    let owner = validated(json!({})).owner();
    let check = |id, group, profile: &str| {
        issue::check_profile_rules(&owner, Some(id), &[group], &json!({"profiles": [profile]}))
    };
    let closed = || group("raft", json!({"clients": [{"namespace": "web"}]}));
    let open = || group("raft", json!({"quota": {"names": 10}}));
    let while_members_have =
        |recorded| PartitionGroup { status: Some(status_at(&closed(), &report(&[recorded]), 0)), ..closed() };

    assert!(check("c1", closed(), "Consensus").unwrap_err().contains("-n shop partitiongroup raft"));
    assert!(check("c1", while_members_have(open()), "Consensus").is_err());
    assert!(check("re-created", while_members_have(closed()), "Consensus").is_err());

    for group in [while_members_have(closed()), open(), web()] {
        assert_eq!(check("c1", group, "Consensus"), Ok(()));
    }
    assert_eq!(check("c1", closed(), "DataGrid"), Ok(()));
}

#[test]
fn a_renewal_waits_only_if_the_cluster_was_created_again() {
    const CREATED: i64 = 1_800_000_000;
    let cluster = serde_json::from_value(json!({"creationTimestamp": time(CREATED).to_string()})).unwrap();
    let policy = IssuePolicy::from_spec(&json!({}));
    let held_until = [0, CREATED - 1 + policy.certificate_seconds, CREATED + policy.certificate_seconds];
    assert_eq!(held_until.map(|until| issue::is_first_certificate(&cluster, &policy, until)), [true, true, false]);
}

#[test]
fn a_group_is_not_ready_while_its_namespace_keeps_another_default() {
    let mut running = report(&[web()]);
    let [namespace, partition_group, next_partition_group] = ["web", "raft", "web"].map(str::to_owned);
    running.held_defaults.push(HeldDefault { namespace, partition_group, next_partition_group });
    assert_reports(&status_at(&web(), &running, 0), "Ready", Reason::DefaultHeld, "web keeps `raft`");
}

#[test]
fn a_full_group_warns_and_stays_ready_and_writes_do_not_rewrite_its_status_at_once() {
    let mut running = report(&[web()]);
    let empty = status_at(&web(), &running, 0);
    let web = PartitionGroup { status: Some(empty.clone()), ..web() };
    assert_eq!(status_at(&web, &running, 60), empty);

    running.groups[1].states.get_mut(&1).unwrap().memory_bytes = 950_000;
    assert_eq!(status_at(&web, &running, 1), empty);

    let full = status_at(&web, &running, 15);
    assert_reports(&full, "Warning", Reason::QuotaFillingUp, "95% of spec.quota.memory");
    assert_eq!((full.phase.as_str(), full.usage.unwrap().memory_bytes), ("Running", 950_000));
}

#[test]
fn a_rule_for_a_namespace_that_the_cluster_does_not_admit_is_reported() {
    let clients = ["shop", "web", "wbe"].map(|namespace| json!({"namespace": namespace}));
    let status = status_at(&group("web", json!({"clients": clients})), &report(&[]), 0);
    assert_reports(&status, "Warning", Reason::NamespaceNotAdmitted, "(wbe)");
}

#[test]
fn a_cluster_warns_of_quotas_that_do_not_protect_its_tenants() {
    for (quota, reason) in [
        (json!({"memory": "72Mi", "names": 10}), "NothingToSay"),
        (json!({"memory": "75Mi", "names": 10}), "QuotasExceedCapacity"),
        (json!({"memory": "1Mi", "names": 100_000}), "QuotasExceedCapacity"),
        (json!({"names": 10}), "QuotaMissing"),
    ] {
        let view = view(&report(&[web(), group("raft", json!({"clients": [], "quota": quota}))]));
        let status = status_after(&ClusterStatus::default(), json!({}), &ObservedState { view, ..observed() }, 0);
        assert_eq!(fixtures::condition(&status, "Warning").1, reason, "{quota}");
    }
}

fn cluster_status(spec: Value, report: &MemberReport) -> ClusterStatus {
    status_after(&ClusterStatus::default(), spec, &ObservedState { view: view(report), ..observed() }, 0)
}

#[test]
fn a_rule_that_separates_client_pods_from_the_members_application_is_refused() {
    for (spec, recorded, is_refused) in [
        (with_application(json!({})), Some("raft"), true),
        (with_application(json!({})), None, true),
        (with_application(json!({"defaultPartitionGroup": "own"})), Some("raft"), true),
        (with_application(json!({"defaultPartitionGroup": "own"})), None, false),
        (with_application(json!({"profiles": []})), None, false),
        (with_application(json!({})), Some("own"), false),
        (json!({"template": {"spec": {}}}), Some("raft"), false),
    ] {
        let running = view(&MemberReport { default_group: recorded.map(str::to_owned), ..report(&[]) });
        let split = rules::split_default(&own(), &validated(spec.clone()), &running);
        assert_eq!(split.map(|split| split.is_recorded), is_refused.then_some(false), "{spec} {recorded:?}");
        assert_eq!(rules::split_default(&web(), &validated(spec), &running), None);
    }
}

#[test]
fn a_separating_rule_that_the_members_already_have_stays_and_its_group_is_not_ready() {
    let running = view(&MemberReport { default_group: Some("raft".to_owned()), ..report(&[own()]) });
    let spec = with_application(json!({}));
    let split = rules::split_default(&own(), &validated(spec.clone()), &running).unwrap();
    assert!(split.is_recorded);

    let decision = decide(&own(), &[], Some(&cluster(spec.clone())), &running).or_wait_for_rules(Some(split.obstacle));
    let mut status = status::status(&own(), &decision, &AdminOutcome::Done, &running, &Rollout::default(), time(0));
    tenant_status::add_warning(&mut status, &own(), &cluster(spec), &running, time(0));
    assert_reports(&status, "Ready", Reason::InvalidSpec, "uses `raft`");
    assert_reports(&status, "Available", Reason::PartitionsServe, "");
    assert_reports(&status, "Warning", Reason::MembersUseOtherDefault, "uses `raft`");
    assert_eq!(status.default_for.unwrap().namespaces, ["shop"], "new pods still get their certificates");
}

#[test]
fn a_change_of_the_cluster_that_separates_its_application_from_the_client_pods_is_invalid() {
    for (had_application, recorded, wanted, is_forced, refused) in [
        (false, "raft", None, false, Some("spec.template")),
        (true, "own", Some("raft"), false, Some("spec.defaultPartitionGroup")),
        (true, "own", Some("raft"), true, None),
        (false, "own", Some("own"), false, None),
        (true, "raft", Some("raft"), false, None),
        (true, "raft", Some("own"), false, None),
    ] {
        let running = MemberReport { default_group: Some(recorded.to_owned()), ..report(&[own()]) };
        let mut observed = ObservedState { view: view(&running), ..observed() };
        observed.stateful_set.as_mut().unwrap().has_application = had_application;
        let mut object = cluster(with_application(json!({"defaultPartitionGroup": wanted})));
        let forced = is_forced.then(|| ("coterie.dev/force-default-partition-group".to_owned(), "raft".to_owned()));
        object.metadata.annotations = Some(forced.into_iter().collect());

        let checked = default_group::check_shared(&validate(&object, &fixtures::settings()).unwrap(), &observed);
        let message = checked.err().map(|error| error.to_string());
        assert_eq!(message.as_ref().and_then(|it| it.split(' ').next()), refused, "{recorded} {wanted:?}");
    }
}

#[test]
fn the_annotation_alone_shares_a_group_without_rules_once_the_members_know_that() {
    let annotated = |mut group: PartitionGroup| {
        group.metadata.annotations = Some([("coterie.dev/open".to_owned(), "true".to_owned())].into());
        group
    };
    let plain = || group("web", json!({}));
    let closed = MemberReport { machine_version: Some(version::ADMISSION), ..report(&[]) };
    let open = MemberReport { open_groups: vec!["web".to_owned()], ..closed.clone() };

    for (row, (group, report, expected)) in [
        (annotated(plain()), &closed, Some(true)),
        (annotated(plain()), &open, None),
        (annotated(plain()), &report(&[]), None),
        (annotated(web()), &closed, None),
        (plain(), &closed, None),
        (plain(), &open, Some(false)),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(rules::open_change(&group, &view(report)), expected, "row {row}");
    }
}

#[test]
fn the_admitted_namespaces_are_recorded_until_the_members_have_them() {
    let owner = validated(json!({})).owner();
    let change = |names: &[&str], report: &MemberReport| {
        issue::namespaces_change(&owner, &Vec::from_iter(names.iter().map(|it| (*it).to_owned())), &view(report))
    };
    assert_eq!(change(&["web"], &report(&[])), None, "earlier members do not know the call");

    let mut members = MemberReport { machine_version: Some(version::ADMISSION), ..report(&[]) };
    members.client_namespaces = change(&["web", "blog"], &members);
    assert_eq!(change(&["blog", "web", "web"], &members), None);

    let shorter = change(&["web"], &members).unwrap();
    assert_eq!(["shop", "web", "blog"].map(|namespace| shorter.admits(namespace)), [true, true, false]);
}

#[test]
fn a_published_leader_needs_a_partition_group_that_exists_and_is_not_in_doubt() {
    for (named, default, is_wrong) in
        [(Some("web"), "raft", false), (Some("wbe"), "raft", true), (None, "raft", true), (None, "web", false)]
    {
        let running = MemberReport { default_group: Some(default.to_owned()), ..report(&[web()]) };
        let leader = json!({"service": "boss", "group": "workers", "partitionGroup": named, "ports": [{"port": 80}]});
        let status = cluster_status(json!({"leaders": [leader], "clients": {"namespaces": ["web"]}}), &running);
        let message = fixtures::message(&status, "Warning");
        assert_eq!(message.contains("spec.leaders[0].partitionGroup"), is_wrong, "{named:?} {default}: {message}");
    }
}

#[test]
fn an_invalid_cluster_holds_back_new_groups_and_dedicated_pods_but_no_rules() {
    let dedicated = || group("own", json!({"dedicated": {}}));
    let running = report(&[web(), dedicated()]);
    let decided = |group: PartitionGroup| decision(&group, &running).with_invalid_cluster(&group);

    assert!(matches!(decided(group("web", json!({"clients": []}))), Decision::Settled(_)));
    assert!(matches!(decided(group("new", json!({}))), Decision::ClusterNotReady(_)));
    assert!(matches!(decided(deleted(dedicated())), Decision::DeleteLater(_)));
    assert!(decide::has_rules_without_cluster(&web(), &[]) && !decide::has_rules_without_cluster(&dedicated(), &[]));

    let has_rules = |name| decide::has_rules_in_invalid_cluster(&group(name, json!({"clients": []})), &view(&running));
    assert_eq!((has_rules("web"), has_rules("new")), (true, false));
}

/// Returns a report in which `web` waits for its move, and the Cluster's default is `raft`.
fn report_with_holds() -> MemberReport {
    let held = [["web", "raft", "web"]].map(|names| {
        let [namespace, partition_group, next_partition_group] = names.map(str::to_owned);
        HeldDefault { namespace, partition_group, next_partition_group }
    });
    MemberReport {
        machine_version: Some(version::OLDEST_SERVED),
        default_group: Some("raft".to_owned()),
        held_defaults: held.into(),
        ..report(&[web(), group("raft", json!({}))])
    }
}

#[test]
fn a_namespace_moves_only_by_an_annotation_of_its_next_default_which_then_ends() {
    let annotated = |mut group: PartitionGroup| {
        group.metadata.annotations = Some([("coterie.dev/move-namespaces".to_owned(), "web, gone".to_owned())].into());
        group
    };
    let mut running = report_with_holds();
    assert_reports(&status_at(&web(), &running, 0), "Ready", Reason::DefaultHeld, "`coterie.dev/move-namespaces: web`");
    assert!(moves::due(&web(), &view(&running)).is_empty());
    assert_eq!(moves::due(&annotated(web()), &view(&running)), ["web"]);
    assert_eq!(moves::due(&annotated(group("raft", json!({}))), &view(&running)), ["gone"]);
    assert_eq!(moves::remaining(&annotated(web()), &view(&running), &[]), None);
    let unmoved = annotated(group("raft", json!({})));
    assert_eq!(moves::remaining(&unmoved, &view(&running), &[]), Some(vec!["gone"]), "its hold is not reported");

    running.held_defaults.remove(0);
    assert_eq!(moves::remaining(&annotated(web()), &view(&running), &["web"]), Some(vec!["gone"]));
}

#[test]
fn a_published_leader_is_in_doubt_only_once_a_namespace_has_moved() {
    let spec = json!({"leaders": [{"service": "boss", "group": "workers", "ports": [{"port": 80}]}]});
    let warns = |report: &MemberReport| {
        fixtures::message(&cluster_status(spec.clone(), report), "Warning").contains("spec.leaders[0]")
    };
    assert!(!warns(&report_with_holds()));
    assert!(warns(&MemberReport { held_defaults: Vec::new(), ..report_with_holds() }));
}

#[test]
fn a_published_leader_needs_a_partition_group_that_serves_some_pod() {
    let granting = |name, namespace: &str, access: &str| {
        group(name, json!({"clients": [{"namespace": namespace, "access": access}]}))
    };
    let groups = [
        web(),
        group("raft", json!({})),
        group("open", json!({})),
        granting("shared", "web", "Use"),
        granting("read-only", "web", "Read"),
        granting("foreign", "blog", "Use"),
    ];
    let moved = MemberReport { default_group: Some("raft".to_owned()), ..report(&groups) };
    let held = report_with_holds();
    let (alone, application) = (json!({"spec": {}}), json!({"spec": {"containers": [{"name": "a", "image": "a"}]}}));

    for (named, running, template, client_pod, is_wrong) in [
        ("web", &held, &alone, "web/a", true),
        ("web", &held, &application, "web/a", true),
        ("raft", &held, &alone, "web/a", false),
        ("web", &moved, &alone, "web/a", false),
        ("raft", &moved, &alone, "web/a", true),
        ("raft", &moved, &alone, "in-own-namespace", false),
        ("raft", &moved, &application, "web/a", false),
        ("open", &moved, &alone, "web/a", false),
        ("shared", &moved, &alone, "web/a", false),
        ("read-only", &moved, &alone, "web/a", true),
        ("read-only", &moved, &application, "web/a", false),
        ("foreign", &moved, &alone, "web/a", true),
    ] {
        let leader = json!({"service": "boss", "group": "workers", "partitionGroup": named, "ports": [{"port": 80}]});
        let spec = json!({"leaders": [leader], "clients": {"namespaces": ["web"]}, "template": template});
        let clients = [(client_pod.to_owned(), "coterie:test".to_owned())].into();
        let state = ObservedState { view: view(running), clients, ..observed() };

        let status = status_after(&ClusterStatus::default(), spec, &state, 0);
        let message = fixtures::message(&status, "Warning");
        assert_eq!(message.contains("misses their leader"), is_wrong, "{named} {template} {client_pod}: {message}");
    }
}
