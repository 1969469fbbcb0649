//! What an application brings into a Cluster: its budget, volumes, probes and scheduling rules.

use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::observed::UserBudget;
use coterie_operator_core::cluster::{ObservedState, configuration, inject, plan, pod, validate};
use coterie_operator_core::members::MembersView;
use serde_json::{Value, json};

use crate::fixtures::{self, condition, nothing, observed, validated};
use crate::status::{report, settled};
use crate::warnings::warning;

#[test]
fn a_users_budget_that_stays_exhausted_blocks_the_rollout() {
    for (second, is_ready, expected) in
        [(-9_000, true, "unready pods"), (-9_000, false, "AlwaysAllow"), (99, true, "nothing is known")]
    {
        let exhausted_since = Some(fixtures::time(second));
        let budget = UserBudget {
            name: "chart".to_owned(),
            pods: fixtures::pods(3),
            forbids_evictions: false,
            allows_unready: false,
            exhausted_since,
        };
        let mut observed = ObservedState { budgets: vec![budget], ..observed() };
        let mut outdated = fixtures::pod(2, "old");
        outdated.is_ready = is_ready;
        observed.pods.insert("orders-2".to_owned(), outdated);
        observed.pods.values_mut().for_each(|pod| pod.since = Some(fixtures::time(-9_000)));
        let status = report(json!({"disruptionBudget": "External"}), &observed, &ApplyResult::Complete, &settled());
        let message = &status.conditions.iter().find(|it| it.type_ == "Degraded").unwrap().message;
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_users_budget_is_a_conflict_until_it_is_the_only_one_and_allows_evictions() {
    for (mode, count, forbids_evictions, reason, evictions) in [
        ("Managed", 1, false, "DisruptionBudgetConflict", 0),
        ("External", 2, false, "DisruptionBudgetConflict", 0),
        ("External", 1, true, "RolloutBlocked", 1),
        ("External", 1, false, "AsWanted", 1),
    ] {
        let budget = UserBudget {
            name: "chart".to_owned(),
            pods: fixtures::pods(3),
            forbids_evictions,
            allows_unready: false,
            exhausted_since: None,
        };
        let mut observed = ObservedState { budgets: vec![budget; count], ..observed() };
        observed.pods.insert("orders-2".to_owned(), fixtures::pod(2, "old"));
        let spec = json!({"disruptionBudget": mode});
        let set = plan(&validated(spec.clone()), &observed).set;
        assert_eq!((set.disruption_budget.is_some(), set.evict.len()), (mode == "Managed", evictions));
        assert_eq!(condition(&report(spec, &observed, &ApplyResult::Complete, &settled()), "Degraded").1, reason);
    }
    assert_eq!(warning(json!({"disruptionBudget": "External"}), &observed()), "NoDisruptionBudget");
}

#[test]
fn a_template_without_containers_schedules_the_sidecars_and_their_dedicated_pods() {
    let spec = json!({
        "imagePullSecrets": [{"name": "registry"}], "tolerations": [{"operator": "Exists"}],
        "nodeSelector": {"ssd": "yes"}, "affinity": {"nodeAffinity": {}},
    });
    let cluster = validated(json!({"template": {"spec": spec}}));
    for pods in [cluster.dedicated_to("fast", &serde_json::from_value(json!({})).unwrap()), cluster] {
        let pod = &pod::template(&pods)["spec"];
        assert!(spec.as_object().unwrap().iter().all(|(key, value)| pod[key] == *value), "{pod}");
        assert_eq!(pod["containers"][0]["name"], "coterie");
    }
}

#[test]
fn claim_templates_go_to_the_clusters_own_pods_only() {
    let claim = json!({"metadata": {"name": "files"}, "spec": {"accessModes": ["ReadWriteOnce"]}});
    let cluster = validated(json!({"volumeClaimTemplates": [claim]}));
    let dedicated = cluster.dedicated_to("fast", &serde_json::from_value(json!({})).unwrap());
    let second = |pods| plan::pod_set(pods, &nothing()).stateful_set["spec"]["volumeClaimTemplates"][1].clone();
    assert_eq!((second(&cluster), second(&dedicated)), (claim, Value::Null));
}

#[test]
fn a_volume_size_is_lowered_as_far_as_kubernetes_allows() {
    let mut stuck = observed();
    stuck.claims.values_mut().for_each(|claim| claim.size = Some("9Ti".to_owned()));
    let resize = |size: &str, observed: &ObservedState| {
        plan(&validated(json!({"storage": {"size": size}})), observed).set.resize
    };
    assert_eq!(resize("2Gi", &stuck).unwrap().claims.len(), 3);
    assert_eq!(resize("1Gi", &stuck), None);
    assert_eq!(warning(json!({}), &stuck), "VolumeResizePending");
    assert_eq!(warning(json!({"storage": {"size": "512Mi"}}), &observed()), "VolumesCannotShrink");
    let claim = stuck.claims.get_mut("coterie-data-orders-1").unwrap();
    (claim.is_bound, claim.is_unprovisioned) = (false, true);
    assert_eq!(resize("1Gi", &stuck).unwrap().recreate, ["orders-1"]);
    stuck.stateful_set.as_mut().unwrap().claim_size = Some("9Ti".to_owned());
    let first = resize("1Gi", &stuck).unwrap();
    assert!(first.is_set_outdated && first.recreate.is_empty());
}

#[test]
fn the_default_partition_group_is_the_specs_or_else_the_oldest() {
    let recording = |default: Option<&str>| {
        let mut member_report = fixtures::member_report(fixtures::healthy().groups().values().cloned().collect());
        member_report.groups.push(fixtures::group("fast", Vec::new()));
        member_report.default_group = default.map(str::to_owned);
        ObservedState { view: MembersView::new([("orders-1".to_owned(), Ok(member_report))].into()), ..observed() }
    };
    let mut object = fixtures::cluster(json!({"defaultPartitionGroup": "fast"}));
    for (forced, force) in [("other", false), ("fast", true)] {
        object.metadata.annotations =
            Some([("coterie.dev/force-default-partition-group".to_owned(), forced.to_owned())].into());
        let cluster = validate(&object, &fixtures::settings()).unwrap();
        assert_eq!(plan(&cluster, &recording(Some("raft"))).default_group.unwrap().force, force);
        assert_eq!(plan(&cluster, &recording(Some("fast"))).default_group, None);
        for (file, member) in [(configuration::builder(&cluster), "orders-0"), (configuration::client(&cluster), "web")]
        {
            assert_eq!(file.local_member(member).build().unwrap().default_partition_group, Some("fast".into()));
        }
    }
    let upgraded = ObservedState { oldest_group: Some("raft".to_owned()), ..recording(None) };
    assert_eq!(plan(&validated(json!({"profiles": []})), &upgraded).default_group.unwrap().name, "raft");
    assert_eq!(warning(json!({"profiles": []}), &upgraded), "NoDefaultPartitionGroup");
    assert_eq!(warning(json!({}), &recording(Some("mistyped"))), "NoDefaultPartitionGroup");
}

#[test]
fn the_group_in_use_is_recorded_before_another_becomes_the_default() {
    let mut groups: Vec<_> = fixtures::healthy().groups().values().cloned().collect();
    groups.iter_mut().for_each(|group| group.primitives = 1);
    let observed = ObservedState { view: fixtures::view(groups), ..observed() };
    assert_eq!(
        plan(&validated(json!({"defaultPartitionGroup": "fast"})), &observed).default_group.unwrap().name,
        "raft"
    );
    assert_eq!(settled().default_partition_group.as_deref(), Some("raft"));
}

#[test]
fn allowed_hosts_reach_the_sidecar() {
    let template = pod::template(&validated(json!({"sidecar": {"allowedHosts": ["a", "b"]}})));
    let env = template["spec"]["containers"][0]["env"].as_array().unwrap();
    assert_eq!(env.last(), Some(&json!({"name": "COTERIE_API_ALLOWED_HOSTS", "value": "a,b"})));
}

fn leading(kind: &str, probe: &Value) -> Value {
    json!({"template": {"spec": {"containers": [{
        "name": "app", "command": ["sh", "-c"], "args": ["exec /run/coterie/bin/coterie lead x -- app"],
        "ports": [{"name": "http", "containerPort": 80}], kind: probe,
    }]}}})
}

/// Returns the arguments of the probe's command, or an empty text if it has none.
fn arguments(spec: &Value, kind: &str) -> String {
    let command = &pod::template(&validated(spec.clone()))["spec"]["containers"][0][kind]["exec"]["command"];
    command.as_array().into_iter().flatten().skip(1).filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
}

#[test]
fn every_kind_of_probe_beside_coterie_lead_is_wrapped() {
    let http = json!({"port": "http", "path": "/up", "scheme": "HTTPS", "httpHeaders": [{"name": "a", "value": "b"}]});
    for (probe, expected) in [
        (json!({"httpGet": http}), "probe --timeout=1 --http=80 --path=/up --tls --header=a: b"),
        (json!({"tcpSocket": {"port": 81}, "timeoutSeconds": 4}), "probe --timeout=4 --tcp=81"),
        (json!({"grpc": {"port": 82, "service": ""}}), "probe --timeout=1 --grpc=82"),
        (json!({"exec": {"command": ["cat", "/up"]}}), "probe --timeout=1 -- cat /up"),
        (json!({"exec": {"command": ["coterie", "probe", "--tcp=1"]}}), "probe --tcp=1"),
    ] {
        assert_eq!(arguments(&leading("readinessProbe", &probe), "readinessProbe"), expected);
    }
    let mut slow = leading("livenessProbe", &json!({"tcpSocket": {"port": 1}, "initialDelaySeconds": 5}));
    slow["template"]["spec"]["containers"][0]["startupProbe"] =
        json!({"tcpSocket": {"port": 1}, "failureThreshold": 30});
    assert_eq!(arguments(&slow, "livenessProbe"), "probe --timeout=1 --start-period=305 --tcp=1");
}

#[test]
fn probes_stay_where_wrapping_could_break_a_pod_that_works() {
    let probe = json!({"tcpSocket": {"port": 1}});
    for (kind, is_wrapped) in [("readinessProbe", false), ("livenessProbe", true)] {
        let patch = inject::patch(&validated(json!({})), "shop", &leading(kind, &probe)["template"], &[]).unwrap();
        assert_eq!(patch[1]["value"]["containers"][0][kind] != probe, is_wrapped);
    }
    for (port, is_wrapped) in [(1, true), (2, false)] {
        let mut spec = leading("livenessProbe", &json!({"tcpSocket": {"port": port}}));
        spec["template"]["spec"]["containers"][0]["readinessProbe"] = probe.clone();
        let patch = inject::patch(&validated(json!({})), "shop", &spec["template"], &[]).unwrap();
        assert_eq!(patch[1]["value"]["containers"][0]["readinessProbe"] != probe, is_wrapped);
    }
    let mut pinned = leading("livenessProbe", &probe);
    let mut by_chart = fixtures::settings();
    by_chart.is_sidecar_pinned = true;
    let cluster = validate(&fixtures::cluster(pinned.clone()), &by_chart).unwrap();
    assert_eq!(pod::template(&cluster)["spec"]["containers"][0]["livenessProbe"], probe);
    pinned["sidecar"] = json!({"image": "coterie:old"});
    assert_eq!(arguments(&pinned, "livenessProbe"), "");
    assert_eq!(warning(pinned.clone(), &observed()), "LeadProbesNotWrapped");
    pinned["template"]["metadata"] = json!({"annotations": {"coterie.dev/lead-probes": "true"}});
    assert_ne!(arguments(&pinned, "livenessProbe"), "");
}
