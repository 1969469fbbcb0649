//! Tests whole reconciliations against an in-memory API server.

mod fleet;
mod hibernation;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::LazyLock;

use coterie_operator_core::certificate::{CA_SINCE_ANNOTATION, OVERLAP_SECONDS};
use coterie_proto::issuer::issuer_server::Issuer as _;
use coterie_proto::issuer::{IssueRequest, IssueResponse};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use rcgen::PublicKeyData as _;
use serde_json::{Value, json};

use super::*;
use crate::authority::verify;
use crate::fake_api_server::Server;
use crate::issuer::IssuerService;

const CLUSTER: &str = "/apis/coterie.dev/v1alpha1/namespaces/shop/clusters/orders";
const AUTHORITY: &str = "/api/v1/namespaces/shop/secrets/orders-ca";
const AUTHORITIES: &str = "/api/v1/namespaces/shop/configmaps/orders-authorities";
const SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/orders";
const POD: &str = "/api/v1/namespaces/shop/pods/orders-0";
const CONFIGURATION: &str = "/api/v1/namespaces/shop/configmaps/orders-configuration";
const POLICY: &str = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/orders";
const BUDGET: &str = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/orders.coterie.dev";
/// Every object that the operator creates, with its kind and name.
const OBJECTS: [(&str, &str); 9] = [
    (AUTHORITY, "Secret orders-ca"),
    (AUTHORITIES, "ConfigMap orders-authorities"),
    ("/api/v1/namespaces/shop/serviceaccounts/orders-member", "ServiceAccount orders-member"),
    (CONFIGURATION, "ConfigMap orders-configuration"),
    ("/api/v1/namespaces/shop/services/orders-members", "Service orders-members"),
    ("/api/v1/namespaces/shop/configmaps/orders-configuration-client", "ConfigMap orders-configuration-client"),
    (POLICY, "NetworkPolicy orders"),
    (BUDGET, "PodDisruptionBudget orders.coterie.dev"),
    (SET, "StatefulSet orders"),
];

fn dependencies(server: &Server) -> Arc<Dependencies> {
    // Every start of the operator loads the same identity.
    static SECRET: LazyLock<Secret> =
        LazyLock::new(|| OperatorIdentity::generate_secret("system", "coterie").expect("a CA is generated"));
    let identity =
        Arc::new(OperatorIdentity::from_secret("system", "coterie", SECRET.clone()).expect("the identity is valid"));
    let settings = OperatorSettings {
        sidecar_image: "coterie:test".to_owned(),
        is_sidecar_pinned: false,
        concurrent_upgrades_max: NonZeroUsize::MIN,
        issuer: identity.issuer(),
        version: "0.1.0",
        namespace: None,
        has_webhooks: true,
    };
    let leaders = LeaderTasks::new(server.client(), Arc::clone(&identity));
    // The cache stays empty, which is as stale as it can be.
    let upgrades = UpgradeQueue::new(kube::runtime::reflector::store().0);
    Arc::new(Dependencies {
        client: server.client(),
        identity,
        settings,
        leaders,
        upgrades,
        client_pods: ClientPods::default(),
    })
}

/// Reconciles once, and returns the reason and message of the condition Ready.
async fn reconcile(server: &Server, spec: Value) -> (String, String) {
    run(server, spec).await;
    condition(server, "Ready")
}

async fn run(server: &Server, spec: Value) {
    let status = server.get(CLUSTER).unwrap_or_default()["status"].clone();
    let object = json!({
        "apiVersion": "coterie.dev/v1alpha1", "kind": "Cluster", "spec": spec, "status": status,
        "metadata": {"name": "orders", "namespace": "shop", "uid": "u-1", "generation": 1},
    });
    server.put(CLUSTER, object.clone());
    let object = serde_json::from_value(object).expect("a DeserializeGuard accepts any object");
    Box::pin(super::reconcile(Arc::new(object), dependencies(server))).await.expect("the reconciliation succeeds");
}

/// Returns the reason and message of a condition.
fn condition(server: &Server, kind: &str) -> (String, String) {
    let conditions = server.get(CLUSTER).unwrap_or_default()["status"]["conditions"].clone();
    let all = conditions.as_array().cloned().unwrap_or_default();
    let condition = all.into_iter().find(|condition| condition["type"] == kind).unwrap_or_default();
    let text = |key: &str| condition[key].as_str().unwrap_or_default().to_owned();
    (text("reason"), text("message"))
}

/// Returns the text under `key` in a Secret.
fn secret_value(server: &Server, path: &str, key: &str) -> String {
    let secret: Secret = serde_json::from_value(server.get(path).expect("the object exists")).expect("a Secret");
    let data = secret.data.unwrap_or_default().remove(key).expect("the Secret has the key");
    String::from_utf8(data.0).expect("the value is UTF-8")
}

/// Requests a certificate for a member whose current one expires at `held_until_s`. Returns the trust bundle and the
/// certificate.
async fn renew(server: &Server, held_until_s: i64) -> (String, String) {
    let response = request_certificate(server, "shop/orders-0/p-1", held_until_s.cast_unsigned())
        .await
        .expect("the pod is a member");
    (response.authorities, response.certificate)
}

async fn request_certificate(server: &Server, token: &str, held_until_s: u64) -> Result<IssueResponse, tonic::Status> {
    let set = server.get(SET).expect("the StatefulSet exists")["metadata"]["uid"].clone();
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {}, "metadata": {
        "name": "orders-0", "namespace": "shop", "uid": "p-1",
        "labels": {"coterie.dev/cluster": "orders", "coterie.dev/role": "member"},
        "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": set, "controller": true}],
    }});
    let existing = server.get(POD);
    server.put(POD, pod);
    let key = rcgen::KeyPair::generate().expect("a key");
    let request = IssueRequest {
        namespace: "shop".to_owned(),
        cluster: "orders".to_owned(),
        token: token.to_owned(),
        public_key: key.subject_public_key_info().into(),
        held_until_s,
    };
    let issued = IssuerService::new(server.client()).issue(tonic::Request::new(request)).await;
    match existing {
        Some(existing) => server.put(POD, existing),
        None => server.delete(POD),
    }
    issued.map(tonic::Response::into_inner)
}

/// Asserts that members with these trust bundles and certificates accept each other.
fn assert_peers(one: &(String, String), other: &(String, String)) {
    let now = Timestamp::now().as_second();
    for ((trusted, _), (_, certificate)) in [(one, other), (other, one)] {
        assert_eq!(verify(trusted, certificate, now), Ok(()));
    }
}

/// Stores a CA, as a user would.
fn put_authority(server: &Server, certificate: &str, key: &str) {
    let data = [("ca.crt", certificate), ("ca.key", key)];
    let data = data.map(|(key, text)| (key.to_owned(), ByteString(text.as_bytes().to_vec())));
    let mut secret = object("Secret orders-ca", None);
    secret["data"] = json!(BTreeMap::from(data));
    server.put(AUTHORITY, secret);
}

/// Returns the certificate and key of a CA with its own subject.
fn user_ca() -> (String, String) {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "The company");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    (params.self_signed(&key).expect("a certificate").pem(), key.serialize_pem())
}

/// Returns an object of this kind and name, controlled by the Cluster with this UID, if any.
fn object(kind: &str, uid: Option<&str>) -> Value {
    let (kind, name) = kind.split_once(' ').expect("kind and name");
    let api_version = match kind {
        "NetworkPolicy" => "networking.k8s.io/v1",
        "PodDisruptionBudget" => "policy/v1",
        "StatefulSet" => "apps/v1",
        _ => "v1",
    };
    let owner = |uid| json!([{"apiVersion": "coterie.dev/v1alpha1", "kind": "Cluster", "name": "orders", "uid": uid, "controller": true}]);
    json!({
        "apiVersion": api_version, "kind": kind,
        "metadata": {"name": name, "namespace": "shop", "ownerReferences": uid.map(owner)},
    })
}

fn all() -> Value {
    json!({"security": {"networkPolicy": true}})
}

#[tokio::test]
async fn every_object_is_created_and_applied_again() {
    let server = Server::default();
    for _ in 0..2 {
        let (reason, _) = reconcile(&server, all()).await;
        assert_eq!(reason, "PodsNotReady");
    }
    let mut expected: Vec<_> = OBJECTS.iter().map(|(path, _)| *path).chain([CLUSTER]).collect();
    expected.sort_unstable();
    assert_eq!(server.paths(), expected);
}

#[tokio::test]
async fn a_foreign_object_is_not_changed_and_is_reported_until_it_is_gone() {
    for (path, kind) in OBJECTS {
        let server = Server::default();
        let mut foreign = object(kind, None);
        if path == AUTHORITY {
            foreign["metadata"]["ownerReferences"] =
                json!([{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "u-9", "controller": true}]);
        }
        server.put(path, foreign);
        let before = server.get(path);
        let (reason, message) = reconcile(&server, all()).await;
        assert_eq!(server.get(path), before, "{kind}");
        assert!(reason == "NameTaken" && message.contains(&format!("{kind} exists")), "{reason}: {message}");
        assert!(message.contains("rename one or delete it"), "{message}");
        server.delete(path);
        assert_eq!(reconcile(&server, all()).await.0, "PodsNotReady", "{kind}");
    }
}

#[tokio::test]
async fn objects_of_an_earlier_cluster_are_waited_for() {
    for (path, kind) in OBJECTS {
        let server = Server::default();
        server.put(path, object(kind, Some("u-0")));
        let before = server.get(path);
        let (reason, message) = reconcile(&server, all()).await;
        assert_eq!(server.get(path), before, "{kind}");
        assert!(reason == "NameNotFreeYet" && message.contains(kind), "{reason}: {message}");
    }
}

#[tokio::test]
async fn an_object_created_between_the_read_and_the_write_is_left_alone() {
    let server = Server::default();
    server.put_after_read(CONFIGURATION, object("ConfigMap orders-configuration", None));
    let (reason, _) = reconcile(&server, all()).await;
    assert_eq!(reason, "NameTaken");
    assert_eq!(server.get(CONFIGURATION).unwrap_or_default().get("data"), None);
}

#[tokio::test]
async fn an_owned_object_that_changes_between_the_read_and_the_write_is_repaired() {
    let server = Server::default();
    reconcile(&server, all()).await;
    server.put_after_read(CONFIGURATION, object("ConfigMap orders-configuration", Some("u-1")));
    reconcile(&server, all()).await;
    assert!(server.get(CONFIGURATION).unwrap_or_default()["data"].is_object());
}

#[tokio::test]
async fn only_an_owned_network_policy_is_deleted() {
    let server = Server::default();
    reconcile(&server, all()).await;
    assert!(server.get(POLICY).is_some());
    reconcile(&server, json!({})).await;
    assert_eq!(server.get(POLICY), None);
    server.put(POLICY, object("NetworkPolicy orders", None));
    assert_eq!(reconcile(&server, json!({})).await.0, "PodsNotReady");
    assert!(server.get(POLICY).is_some());
}

#[tokio::test]
async fn a_policy_of_an_earlier_release_keeps_its_open_ports_until_the_user_chooses() {
    let server = Server::default();
    let rules = || server.get(POLICY).unwrap_or_default()["spec"]["ingress"].take();
    let open = json!({"ports": [{"port": 1, "endPort": 7300}, {"port": 7302, "endPort": 65535}, {"protocol": "UDP"}]});
    let mut policy = object("NetworkPolicy orders", Some("u-1"));
    policy["spec"] = json!({"ingress": [{"from": [{"namespaceSelector": {}}], "ports": [{"port": 7301}]}, open]});
    server.put(POLICY, policy);

    for _ in 0..2 {
        run(&server, all()).await;
        assert_eq!((&rules()[1], condition(&server, "PortsOpen").0.as_str()), (&open, "NetworkPolicyOpen"));
        assert_eq!(rules()[0]["from"][1]["namespaceSelector"]["matchLabels"]["kubernetes.io/metadata.name"], "system");
    }
    for spec in [json!({"security": {"networkPolicy": true, "strictNetworkPolicy": true}}), all()] {
        run(&server, spec).await;
        assert_eq!((rules().get(1), condition(&server, "PortsOpen").0.as_str()), (None, ""));
    }
}

#[tokio::test]
async fn certificates_are_issued_whatever_the_spec_says() {
    for spec in [json!({}), json!({"paused": true}), json!({"managementVoters": 2}), json!({"replicas": "three"})] {
        let server = Server::default();
        reconcile(&server, all()).await;
        let before = OBJECTS.map(|(path, _)| server.get(path));
        reconcile(&server, spec.clone()).await;
        let (first, second) = (renew(&server, 0).await, renew(&server, 0).await);
        assert_peers(&first, &second);
        assert_ne!(first.1, second.1, "{spec}");
        if spec != json!({}) {
            assert_eq!(before, OBJECTS.map(|(path, _)| server.get(path)), "{spec}");
        }
    }
}

#[tokio::test]
async fn a_cluster_that_starts_paused_or_invalid_gets_no_objects() {
    for spec in [json!({"paused": true}), json!({"managementVoters": 2}), json!({"replicas": "three"})] {
        let server = Server::default();
        reconcile(&server, spec).await;
        let created: Vec<_> = server.paths().into_iter().filter(|path| path != CLUSTER).collect();
        assert_eq!(created, Vec::<String>::new());
    }
}

#[tokio::test]
async fn a_user_provided_ca_is_used_unchanged() {
    let server = Server::default();
    let (certificate, key) = user_ca();
    put_authority(&server, &certificate, &key);
    let before = server.get(AUTHORITY);
    assert_eq!(reconcile(&server, all()).await.0, "PodsNotReady");
    assert_eq!(server.get(AUTHORITY), before);
    let files = renew(&server, 0).await;
    assert_eq!(files.0, certificate);
    assert_peers(&files, &files);
}

#[tokio::test]
async fn an_unusable_ca_is_a_condition_that_names_the_secret_and_the_fix() {
    let server = Server::default();
    let ((certificate, _), (_, other_key)) = (user_ca(), user_ca());
    put_authority(&server, &certificate, &other_key);
    let (reason, message) = reconcile(&server, all()).await;
    assert_eq!(reason, "AuthorityUnusable");
    let fix = "Secret orders-ca: ca.key is not the key of ca.crt; store the matching key";
    assert!(message.contains(fix), "{message}");
    assert_eq!(server.paths(), [AUTHORITY, CLUSTER]);
    assert_eq!(server.events(), ["AuthorityUnusable"]);
}

#[tokio::test]
async fn a_lost_ca_is_replaced_without_members_losing_each_other() {
    for spec in [all(), json!({"paused": true}), json!({"managementVoters": 2}), json!({"replicas": "three"})] {
        let server = Server::default();
        reconcile(&server, all()).await;
        let old = renew(&server, 0).await;
        server.delete(AUTHORITY);
        let mut files = vec![old.clone()];
        for seconds in [0, OVERLAP_SECONDS, 2 * OVERLAP_SECONDS] {
            if seconds > 0 {
                let mut trusted = server.get(AUTHORITIES).expect("the trust bundle exists");
                let since = Timestamp::now().as_second() - seconds;
                trusted["metadata"]["annotations"][CA_SINCE_ANNOTATION] =
                    json!(Timestamp::from_second(since).expect("a time").to_string());
                server.put(AUTHORITIES, trusted);
            }
            run(&server, spec.clone()).await;
            // Members renew at different times, and each keeps its certificate until all trust the new CA.
            let (trusted, certificate) = renew(&server, i64::MAX).await;
            let certificate = if certificate.is_empty() { old.1.clone() } else { certificate };
            let next = (trusted, certificate);
            assert_peers(files.last().expect("one"), &next);
            files.push(next);
        }
        let authority = secret_value(&server, AUTHORITY, "ca.crt");
        let both = format!("{authority}{}", old.0);
        assert_eq!(files[1], (both.clone(), old.1.clone()), "{spec}");
        assert!(files[2].0 == both && files[2].1 != old.1, "{spec}");
        assert_eq!(files[3].0, authority, "{spec}");
    }
}

#[tokio::test]
async fn a_lost_ca_is_a_condition_and_one_event() {
    let server = Server::default();
    for _ in 0..2 {
        reconcile(&server, all()).await;
    }
    put_set_observed(&server, "one");
    reconcile(&server, all()).await;
    let before = server.events();
    server.delete(AUTHORITY);
    for _ in 0..2 {
        reconcile(&server, all()).await;
        let (reason, message) = condition(&server, "Progressing");
        assert_eq!(reason, "AuthorityReplaced");
        assert!(message.contains("both are trusted until"), "{message}");
    }
    let events = server.events();
    assert_eq!(events.iter().filter(|reason| *reason == "AuthorityReplaced").count(), 1, "{events:?}");
    assert!(!before.contains(&"AuthorityReplaced".to_owned()));
}

#[tokio::test]
async fn a_sidecar_outside_the_clusters_pods_gets_no_certificate() {
    let server = Server::default();
    reconcile(&server, all()).await;
    for (token, code) in [
        ("", tonic::Code::Unauthenticated),
        ("shop/nobody/p-1", tonic::Code::NotFound),
        ("shop/orders-0/p-9", tonic::Code::PermissionDenied),
    ] {
        assert_eq!(
            request_certificate(&server, token, 0).await.map_err(|status| status.code()).err(),
            Some(code),
            "{token}"
        );
    }
}

/// Stores three ready pods of a template that the StatefulSet controller has seen.
fn put_set_observed(server: &Server, revision: &str) {
    let mut set = server.get(SET).expect("the StatefulSet exists");
    let generation = set["metadata"]["generation"].as_i64().unwrap_or(1);
    set["metadata"]["generation"] = json!(generation);
    set["status"] = json!({"replicas": 3, "observedGeneration": generation, "updateRevision": revision});
    server.put(SET, set);
    for index in 0..3 {
        let name = format!("orders-{index}");
        let mut labels = json!(coterie_operator_core::names::selector("orders"));
        labels["controller-revision-hash"] = json!(revision);
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "spec": {"containers": []},
            "metadata": {"name": name, "namespace": "shop", "labels": labels},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        server.put(&format!("/api/v1/namespaces/shop/pods/{name}"), pod);
    }
}

#[tokio::test]
async fn a_change_is_not_settled_before_the_stateful_set_controller_has_seen_it() {
    let server = Server::default();
    reconcile(&server, all()).await;
    assert_eq!(condition(&server, "Progressing").0, "Creating");
    put_set_observed(&server, "one");
    reconcile(&server, all()).await;
    assert_eq!(condition(&server, "Progressing").0, "Settled");
    reconcile(&server, json!({"sidecar": {"logLevel": "debug"}})).await;
    assert_eq!(condition(&server, "Progressing").0, "RollingOut");
}

#[tokio::test]
async fn an_unreadable_cluster_keeps_the_rest_of_its_status() {
    let server = Server::default();
    reconcile(&server, all()).await;
    let mut object = server.get(CLUSTER).expect("the object exists");
    object["status"]["clusterId"] = json!("c1");
    object["status"]["replicas"] = json!(3);
    for condition in object["status"]["conditions"].as_array_mut().expect("the status has conditions") {
        condition["lastTransitionTime"] = json!("2020-01-01T00:00:00Z");
    }
    server.put(CLUSTER, object.clone());
    let (reason, _) = reconcile(&server, json!({"replicas": "three"})).await;
    let status = server.get(CLUSTER).expect("the object exists")["status"].clone();
    assert_eq!((reason.as_str(), &status["phase"]), ("InvalidSpec", &json!("Invalid")));
    for kept in ["clusterId", "replicas", "selector", "members", "ready"] {
        assert_eq!(status[kept], object["status"][kept], "{kept}");
    }
    let conditions = status["conditions"].as_array().expect("the status has conditions");
    assert_eq!(conditions.len(), 11);
    assert!(conditions.iter().all(|condition| condition["lastTransitionTime"] == "2020-01-01T00:00:00Z"), "{status}");
}

#[tokio::test]
async fn a_users_budget_with_the_name_of_the_stateful_set_stays() {
    let path = BUDGET.trim_end_matches(".coterie.dev");
    let server = Server::default();
    reconcile(&server, all()).await;
    assert!(server.get(BUDGET).is_some());
    put_set_observed(&server, "one");
    for (cluster, reason) in [("other", "AsWanted"), ("orders", "DisruptionBudgetConflict")] {
        let mut budget = object("PodDisruptionBudget orders", None);
        budget["spec"] = json!({"selector": {"matchLabels": {"coterie.dev/cluster": cluster}}});
        server.put(path, budget);
        reconcile(&server, all()).await;
        assert_eq!(condition(&server, "Degraded").0, reason);
    }
    reconcile(&server, json!({"disruptionBudget": "External"})).await;
    assert!(server.get(path).is_some() && server.get(BUDGET).is_none());
}

fn stored(server: &Server) -> Arc<DeserializeGuard<Cluster>> {
    Arc::new(
        serde_json::from_value(server.get(CLUSTER).expect("the object exists"))
            .expect("a DeserializeGuard accepts any object"),
    )
}

#[tokio::test]
async fn a_failed_write_or_read_shows_in_the_status() {
    let server = Server::default();
    server.break_path(Some(BUDGET));
    for degraded in ["AsWanted", "ReconcileFailed"] {
        let (reason, message) = reconcile(&server, all()).await;
        assert!(reason == "ReconcileFailed" && message.contains("PodDisruptionBudget"), "{reason}: {message}");
        assert_eq!(condition(&server, "Degraded").0, degraded);
    }
    server.break_path(Some("/api/v1/namespaces/shop/pods"));
    let dependencies = dependencies(&server);
    let reconciliation = Box::pin(super::reconcile(stored(&server), Arc::clone(&dependencies)));
    assert!(crate::status::report_failures(server.client(), stored(&server), reconciliation).await.is_err());
    assert!(condition(&server, "Ready").1.contains("list the pods"));
    server.break_path(None);
    assert_eq!(reconcile(&server, all()).await.0, "PodsNotReady");
}

#[tokio::test]
async fn each_change_is_an_event_of_its_own_and_a_stale_cache_repeats_none() {
    let server = Server::default();
    let dependencies = dependencies(&server);
    reconcile(&server, all()).await;
    put_set_observed(&server, "one");
    for owner in [None, Some("u-1"), None] {
        server.put(CONFIGURATION, object("ConfigMap orders-configuration", owner));
        let cached = stored(&server);
        for _ in 0..2 {
            Box::pin(super::reconcile(Arc::clone(&cached), Arc::clone(&dependencies)))
                .await
                .expect("the reconciliation succeeds");
        }
    }
    assert_eq!(server.events(), ["NameTaken", "AsWanted", "NameTaken"]);
}

#[tokio::test]
async fn an_upgrade_waits_for_one_that_the_cache_lacks_and_is_recorded_before_it_is_applied() {
    const OTHER: &str = "/apis/coterie.dev/v1alpha1/clusters/billing";
    let server = Server::default();
    let image = || server.get(SET).unwrap_or_default()["spec"]["template"]["spec"]["containers"][0]["image"].clone();
    reconcile(&server, json!({"sidecar": {"image": "coterie:other"}})).await;
    // An earlier operator has recorded nothing, so the image is the StatefulSet's.
    server.delete(CLUSTER);
    run(&server, json!({})).await;
    assert_eq!((condition(&server, "Upgraded").0.as_str(), image()), ("UpgradePending", json!("coterie:other")));

    // No member responds here, and a Cluster that is not Ready starts only on its way back.
    let mut cluster = server.get(CLUSTER).unwrap_or_default();
    cluster["status"]["clusterId"] = json!("c1");
    cluster["status"]["sidecar"]["previousImage"] = json!("coterie:test");
    server.put(CLUSTER, cluster.clone());
    let mut other = cluster;
    other["metadata"]["name"] = json!("billing");
    other["spec"] = json!({"replicas": "unreadable"});
    other["status"]["conditions"] = json!([{
        "type": "Upgraded", "status": "False", "reason": "Upgrading", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]);
    server.put(OTHER, other);
    run(&server, json!({})).await;
    assert!(condition(&server, "Upgraded").1.ends_with("the Cluster shop/billing is upgrading"));

    server.delete(OTHER);
    for expected in ["coterie:other", "coterie:test"] {
        run(&server, json!({})).await;
        assert_eq!((condition(&server, "Upgraded").0.as_str(), image()), ("Upgrading", json!(expected)));
    }
}
