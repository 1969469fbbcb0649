//! Tests what the operator does for client pods and for the platform around them.

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::watcher::Event;

use super::*;
use crate::webhook;

fn client_pod(name: &str) -> Value {
    let labels = json!({"coterie.dev/inject": "orders", "coterie.dev/cluster": "orders"});
    json!({
        "apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "app"}]},
        "metadata": {"name": name, "namespace": "shop", "uid": name, "labels": labels},
    })
}

async fn inject(server: &Server) -> Result<Vec<Value>, String> {
    let request = json!({"namespace": "shop", "object": client_pod("web")});
    Box::pin(webhook::inject::patch(&server.client(), &dependencies(server).settings, &request)).await
}

#[tokio::test]
async fn an_invalid_spec_stops_no_client_of_a_cluster_that_was_valid() {
    for mistake in [
        json!({"maintenanceWindows": [{"schedule": "0 2 * * SAT", "durationMinutes": 60, "timeZone": "Europe/Munich"}]}),
        json!({"template": {"spec": {"hostNetwork": true}}}),
        json!({"storage": {"size": "1Mi"}}),
    ] {
        let server = Server::default();
        run(&server, mistake.clone()).await;
        assert!(inject(&server).await.is_err_and(|cause| cause.contains("its spec is invalid")));

        run(&server, json!({})).await;
        let before = inject(&server).await.expect("the pod is admitted");
        assert_eq!(reconcile(&server, mistake).await.0, "InvalidSpec");
        assert_eq!(inject(&server).await, Ok(before));
    }
}

#[tokio::test]
async fn a_sidecar_beyond_a_limit_range_is_refused_with_a_fix_that_works() {
    let server = Server::default();
    let limits = json!([{"type": "Container", "max": {"memory": "256Mi"}}]);
    server.put(
        "/api/v1/namespaces/shop/limitranges/team",
        json!({"metadata": {"name": "team"}, "spec": {"limits": limits}}),
    );
    run(&server, json!({})).await;
    let cause = inject(&server).await.expect_err("the default limit is higher");
    assert!(cause.contains("`team`") && cause.contains("spec.clients.resources.limits.memory"), "{cause}");

    run(&server, json!({"clients": {"resources": {"limits": {"memory": "256Mi"}}}})).await;
    inject(&server).await.expect("the pod is admitted");
}

#[tokio::test]
async fn a_sidecar_beyond_the_ratio_of_a_limit_range_is_refused_with_a_fix_that_works() {
    let server = Server::default();
    let limits = json!([{"type": "Container", "maxLimitRequestRatio": {"memory": "2"}}]);
    server.put(
        "/api/v1/namespaces/shop/limitranges/team",
        json!({"metadata": {"name": "team"}, "spec": {"limits": limits}}),
    );
    run(&server, json!({})).await;
    let cause = inject(&server).await.expect_err("the default limit is eight times the request");
    assert!(cause.contains("`team`") && cause.contains("spec.clients.resources.requests.memory"), "{cause}");

    run(&server, json!({"clients": {"resources": {"requests": {"memory": "256Mi"}}}})).await;
    inject(&server).await.expect("the pod is admitted");
}

#[tokio::test]
async fn pods_leave_to_the_platform_only_the_ids_that_it_refuses() {
    for (forbidden, has_user, has_group) in [
        ("nothing of a pod", true, true),
        ("containers", true, true),
        (r#""runAsUser":65532"#, false, true),
        (":65532", false, false),
    ] {
        let server = Server::default();
        server.forbid(forbidden);
        for _ in 0..3 {
            run(&server, json!({})).await;
        }
        let set = server.get(SET).expect("the StatefulSet exists").to_string();
        assert_eq!((set.contains("runAsUser"), set.contains("fsGroup")), (has_user, has_group), "{forbidden}");
    }
}

#[tokio::test]
async fn a_quota_that_has_room_for_a_moment_assigns_no_ids() {
    let server = Server::default();
    server.forbid("containers");
    server.admit_dry_run(2);
    for _ in 0..3 {
        run(&server, json!({})).await;
    }
    assert!(server.get(SET).expect("the StatefulSet exists").to_string().contains("runAsUser"));
}

#[tokio::test]
async fn a_member_pod_gets_the_autoscalers_annotation_in_place_and_loses_an_unused_exemption() {
    let server = Server::default();
    let labels = json!({"coterie.dev/cluster": "orders", "coterie.dev/role": "member", "coterie.dev/evictable": "1"});
    server.put(POD, json!({"metadata": {"name": "orders-0", "labels": labels}}));
    run(&server, json!({})).await;

    let pod = &server.get(POD).expect("the pod exists")["metadata"];
    assert_eq!(pod["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"], "coterie-run");
    assert_eq!(pod["labels"].get("coterie.dev/evictable"), None);
    assert!(!server.get(SET).expect("the StatefulSet exists").to_string().contains("safe-to-evict"));
}

#[test]
fn a_client_pod_is_forgotten_even_if_the_watch_misses_its_deletion() {
    let pod = |name| serde_json::from_value::<Pod>(client_pod(name)).expect("a pod");
    let owner = Owner { name: "orders".to_owned(), namespace: "shop".to_owned(), uid: "u-1".to_owned() };
    let pods = ClientPods::default();
    let after = |events: Vec<Event<Pod>>| {
        events.into_iter().for_each(|event| pods.apply(event, &Default::default()));
        let mut observed = ObservedState::default();
        pods.add_to(&mut observed, &owner, &[]);
        (!observed.are_clients_unknown).then(|| observed.uninjected_pods.join(" "))
    };

    assert_eq!(after(vec![Event::Init, Event::InitApply(pod("a")), Event::InitApply(pod("b"))]), None);
    assert_eq!(after(vec![Event::InitDone, Event::Apply(pod("c")), Event::Delete(pod("a"))]).as_deref(), Some("b c"));
    assert_eq!(after(vec![Event::Init, Event::InitApply(pod("c"))]).as_deref(), Some("b c"));
    assert_eq!(after(vec![Event::InitDone]).as_deref(), Some("c"));
}

#[tokio::test]
async fn a_burst_of_clients_shares_readings_of_the_ca_and_the_surplus_is_told_to_retry() {
    const CLIENTS: usize = 10_000;
    let server = Server::default();
    run(&server, json!({})).await;
    server.put("/api/v1/namespaces/shop/pods/web", client_pod("web"));
    let request = IssueRequest {
        namespace: "shop".to_owned(),
        cluster: "orders".to_owned(),
        token: "shop/web/web".to_owned(),
        public_key: rcgen::KeyPair::generate().expect("a key").subject_public_key_info().into(),
        held_until_s: 0,
    };

    let issuer = IssuerService::new(server.client());
    let results = join_all((0..CLIENTS).map(|_| issuer.issue(tonic::Request::new(request.clone())))).await;
    let served = results.iter().flatten().count();
    assert!((1..CLIENTS).contains(&served) && server.requests(AUTHORITY) < served / 10, "{served}");
    assert!(results.iter().filter_map(|it| it.as_ref().err()).all(|it| it.code() == tonic::Code::Unavailable));
    issuer.issue(tonic::Request::new(request)).await.expect("a retry is served");
}

#[tokio::test]
async fn clients_of_an_earlier_operator_get_the_new_ca_although_one_refuses_it() {
    let (server, pods) = (Server::default(), ClientPods::default());
    let issuer = dependencies(&server).settings.issuer.clone();
    let path = |name: &str| format!("/api/v1/namespaces/shop/pods/{name}");
    for (name, authority) in [("broken", "earlier"), ("current", issuer.authority.as_str()), ("stale", "earlier")] {
        let mut pod = client_pod(name);
        pod["metadata"]["annotations"] = json!({"coterie.dev/operator-authority": authority});
        pod["spec"]["volumes"] = json!([{"name": "coterie-configuration", "downwardAPI": {}}]);
        server.put(&path(name), pod.clone());
        pods.apply(Event::Apply(serde_json::from_value(pod).expect("a pod")), &issuer);
    }

    server.break_path(Some(&path("broken")));
    pods.update_authority(&server.client(), &issuer.authority).await.expect_err("one pod refuses");
    let updated = server.get(&path("stale")).expect("the pod exists");
    assert_eq!(updated["metadata"]["annotations"]["coterie.dev/operator-authority"], issuer.authority);
    assert_eq!(server.requests(&path("current")), 0);
}
