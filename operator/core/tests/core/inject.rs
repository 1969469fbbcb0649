//! Client sidecars in the pods of other workloads.

use coterie_core::config::{Config, Overrides};
use coterie_core::registry::MemberKind;
use coterie_operator_core::cluster::{configuration, inject, plan};
use coterie_operator_core::names;
use serde_json::{Value, json};

use crate::fixtures::{nothing, validated};

fn pod(spec: Value) -> Value {
    let labels = json!({"app": "report", "coterie.dev/inject": "orders"});
    json!({"metadata": {"generateName": "report-", "labels": labels}, "spec": spec})
}

fn injected(spec: Value) -> Result<Value, String> {
    injected_in("shop", spec)
}

/// Injects a sidecar of the Cluster `orders` in the namespace `shop`, which allows the namespace `web`.
fn injected_in(namespace: &str, spec: Value) -> Result<Value, String> {
    admitted(namespace, pod(spec))
}

pub fn admitted(namespace: &str, pod: Value) -> Result<Value, String> {
    let patch = inject::patch(&validated(json!({"clients": {"namespaces": ["web"]}})), namespace, &pod, &[])?;
    Ok(patched(pod, patch))
}

pub fn patched(mut pod: Value, patch: Vec<Value>) -> Value {
    for change in patch {
        let path: Vec<&str> = change["path"].as_str().unwrap().split('/').skip(1).collect();
        let (last, parents) = path.split_last().unwrap();
        let at = parents.iter().fold(&mut pod, |at, key| &mut at[*key]);
        at[*last] = change["value"].clone();
    }
    pod
}

#[test]
fn a_pod_gets_a_native_sidecar_and_keeps_its_settings() {
    let spec = json!({
        "containers": [{"name": "report", "image": "report:1"}], "serviceAccountName": "reports",
        "restartPolicy": "Never", "securityContext": {"runAsUser": 7},
    });
    let pod = injected(spec.clone()).unwrap();
    let sidecar = &pod["spec"]["initContainers"][0];
    assert_eq!((&sidecar["name"], &sidecar["restartPolicy"]), (&json!("coterie"), &json!("Always")));
    for field in ["serviceAccountName", "restartPolicy", "securityContext"] {
        assert_eq!(pod["spec"][field], spec[field], "{field}");
    }
    assert_eq!(pod["spec"].get("topologySpreadConstraints"), None);
    assert_eq!(pod["spec"]["containers"][0]["env"][1]["name"], json!("COTERIE_SOCKET"));
    let labels = json!({
        "app": "report", "coterie.dev/inject": "orders", "coterie.dev/cluster": "orders", "coterie.dev/role": "client",
    });
    assert_eq!(
        pod["metadata"]["labels"], labels,
        "the NetworkPolicy admits the pod, and no Cluster selects it as a member"
    );
    let volumes = pod["spec"]["volumes"].as_array().unwrap();
    let mounted = sidecar["volumeMounts"].as_array().unwrap();
    assert!(mounted.iter().all(|mount| volumes.iter().any(|volume| volume["name"] == mount["name"])), "{volumes:?}");
    assert_eq!(volumes[1]["configMap"]["name"], json!("orders-configuration-client"));
}

#[test]
fn a_pod_of_an_allowed_namespace_carries_its_configuration_in_annotations() {
    let spec = json!({"containers": [{"name": "report"}]});
    let pod = injected_in("web", spec.clone()).unwrap();
    let annotations = &pod["metadata"]["annotations"];
    let file = annotations["coterie.dev/configuration"].as_str().unwrap();
    let overrides = Overrides { local_member: Some("report-x.web".to_owned()), ..Overrides::default() };
    let config = Config::from_yaml(file, &overrides).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!((config.local.kind, config.cluster.as_str()), (MemberKind::Ephemeral, "orders"));
    assert_eq!(annotations["coterie.dev/operator-authority"], json!("the operator's"));
    let sidecar = &pod["spec"]["initContainers"][0];
    assert_eq!(sidecar["args"][4], json!("$(POD_NAME).web"));
    let items = pod["spec"]["volumes"][1]["downwardAPI"]["items"].as_array().unwrap();
    assert_eq!(items.len(), 2);
    let cause = injected_in("other", spec).unwrap_err();
    assert!(cause.contains("allows no clients of the namespace `other`"), "{cause}");
}

#[test]
fn a_label_names_a_cluster_and_its_namespace_if_that_is_another_one() {
    let labelled = |label: &str| json!({"metadata": {"labels": {"coterie.dev/inject": label}}});
    assert_eq!(inject::requested_cluster("web", &labelled("orders")), Some(("orders", "web")));
    assert_eq!(inject::requested_cluster("web", &labelled("orders.shop")), Some(("orders", "shop")));
    assert_eq!(inject::requested_cluster("web", &json!({})), None);
}

#[test]
fn a_pod_that_has_a_sidecar_is_not_patched() {
    let pod = injected(json!({"containers": [{"name": "report"}]})).unwrap();
    assert!(inject::is_injected(&pod));
    assert_eq!(inject::patch(&validated(json!({})), "shop", &pod, &[]), Ok(Vec::new()));
}

#[test]
fn a_pod_that_cannot_get_a_sidecar_is_rejected_with_the_fix() {
    for (spec, expected_message) in [
        (json!({"containers": [{"name": "a"}], "hostNetwork": true}), "localhost would be the node's"),
        (json!({"containers": [{"name": "coterie"}]}), "give the container another name"),
        (json!({"containers": [{"name": "a"}], "volumes": [{"name": "coterie-run"}]}), "give it another name"),
        (json!({"containers": [{"name": "a", "ports": [{"containerPort": 7302}]}]}), "choose another port"),
        (
            json!({"containers": [{"name": "a", "volumeMounts": [{"mountPath": "/run/coterie/"}]}]}),
            "choose another path",
        ),
        (json!({"containers": [{"name": "a"}], "os": {"name": "windows"}}), "needs Linux"),
    ] {
        let cause = injected(spec).unwrap_err();
        assert!(cause.contains(expected_message), "{cause}");
    }
}

#[test]
fn s127_the_client_configuration_declares_an_ephemeral_member_with_seeds() {
    let cluster = validated(json!({}));
    let config = configuration::client(&cluster).local_member("report-x").build().unwrap();
    assert_eq!((config.local.kind, config.management, config.members.len()), (MemberKind::Ephemeral, None, 3));
    assert!(config.partition_groups.is_empty());
    let config_map = plan(&cluster, &nothing()).client_configuration;
    assert_eq!(config_map.metadata.name, Some(names::client_configuration("orders")));
}

/// Returns the patch for a pod with this metadata and one pull secret.
fn patch_with(spec: Value, metadata: Value) -> Result<Vec<Value>, String> {
    let pod =
        json!({"metadata": metadata, "spec": {"containers": [{"name": "a"}], "imagePullSecrets": [{"name": "own"}]}});
    inject::patch(&validated(spec), "shop", &pod, &[])
}

#[test]
fn a_pod_whose_name_fits_no_certificate_is_rejected() {
    for metadata in [json!({"generateName": "v1.2-"}), json!({"name": "a".repeat(64)}), json!({"name": "orders-0"})] {
        assert!(patch_with(json!({}), metadata).unwrap_err().contains("rename the pod"));
    }
    assert!(patch_with(json!({}), json!({"generateName": "a".repeat(100)})).is_ok());
}

#[test]
fn the_pod_then_the_clients_then_the_members_decide_the_sidecars_resources() {
    let memory = |clients: &Value, request: &str, limit: &str| {
        let spec = json!({"sidecar": {"resources": {"limits": {"memory": "1Gi"}}}, "clients": clients});
        let annotations =
            json!({"coterie.dev/sidecar-memory-request": request, "coterie.dev/sidecar-memory-limit": limit});
        let patch = patch_with(spec, json!({"annotations": annotations}))?;
        let resources = &patch[1]["value"]["initContainers"][0]["resources"];
        Ok::<_, String>(json!([resources["requests"]["memory"], resources["limits"]["memory"]]))
    };
    let sized = json!({"resources": {"limits": {"memory": "128Mi"}}});

    assert_eq!(memory(&json!({}), "", ""), Ok(json!(["64Mi", "1Gi"])));
    assert_eq!(memory(&sized, "", ""), Ok(json!(["64Mi", "128Mi"])));
    assert_eq!(memory(&sized, "", " 48Mi"), Ok(json!(["48Mi", "48Mi"])));
    assert_eq!(memory(&sized, "200Mi", ""), Ok(json!(["200Mi", "200Mi"])));
    for (request, limit) in [("2Gi", "1Gi"), ("", "128MB"), ("", "128m")] {
        assert!(memory(&sized, request, limit).unwrap_err().contains("coterie.dev/sidecar-memory-limit"), "{limit}");
    }
}

#[test]
fn settings_for_clients_replace_no_member() {
    let clients = json!({"resources": {"limits": {"memory": "128Mi"}}, "imagePullSecrets": [{"name": "registry"}]});
    assert_eq!(plan(&validated(json!({"clients": clients})), &nothing()), plan(&validated(json!({})), &nothing()));
}

#[test]
fn pull_secrets_and_disposable_volumes_are_added_to_the_pods_own() {
    let key = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
    let spec = json!({"clients": {"imagePullSecrets": [{"name": "registry"}, {"name": "own"}]}});
    let patch = patch_with(spec, json!({"annotations": {key: "cache"}})).unwrap();
    assert_eq!(patch[1]["value"]["imagePullSecrets"], json!([{"name": "own"}, {"name": "registry"}]));
    assert_eq!(patch[2]["value"][key], "cache,coterie-run,coterie-data");
}

#[test]
fn a_client_sidecar_runs_as_the_applications_user_but_never_as_root() {
    for (of_pod, of_container, expected) in
        [(None, None, None), (Some(7), None, Some(7)), (None, Some(8), Some(8)), (Some(0), None, Some(65532))]
    {
        let container = json!({"name": "a", "securityContext": {"runAsUser": of_container}});
        let pod = injected(json!({"containers": [container], "securityContext": {"runAsUser": of_pod}})).unwrap();
        assert_eq!(pod["spec"]["initContainers"][0]["securityContext"]["runAsUser"].as_i64(), expected);
    }
}

#[test]
fn the_session_timeout_of_clients_leaves_the_members_as_they_are() {
    let cluster = validated(json!({"clients": {"sessionTimeoutSeconds": 30}}));
    assert_eq!(configuration::client(&cluster).local_member("pod").build().unwrap().session_timeout_ms, 30_000);
    assert_eq!(configuration::file(&cluster), configuration::file(&validated(json!({}))));
}

#[test]
fn a_copy_gets_the_sidecars_labels_and_annotations_again() {
    for (namespace, label) in [("shop", "orders"), ("web", "orders.shop")] {
        let pod =
            json!({"metadata": {"labels": {"coterie.dev/inject": label}}, "spec": {"containers": [{"name": "a"}]}});
        let original = admitted(namespace, pod).unwrap();

        let copy = json!({"metadata": {}, "spec": original["spec"]});
        assert_eq!(inject::requested_cluster(namespace, &copy), Some(("orders", "shop")));
        assert!(inject::warnings(&copy, &[]).is_empty());
        assert!(admitted("other", copy.clone()).is_err());
        assert_eq!(admitted(namespace, copy).unwrap(), original);

        let labelled = json!({"metadata": {"labels": original["metadata"]["labels"]}, "spec": original["spec"]});
        let file = |pod: &Value| pod["metadata"]["annotations"]["coterie.dev/configuration"].clone();
        assert_eq!(file(&admitted(namespace, labelled).unwrap()), file(&original));
    }
}

#[test]
fn a_copy_of_a_member_is_told_that_its_sidecar_cannot_start() {
    let set = plan(&validated(json!({})), &nothing()).set.stateful_set;
    assert!(inject::warnings(&json!({"spec": set["spec"]["template"]["spec"]}), &[])[0].contains("without --copy-to"));
}

#[test]
fn admission_warns_only_if_the_sidecar_makes_a_guaranteed_pod_burstable() {
    let equal = json!({"requests": {"cpu": "1000m", "memory": "1Gi"}, "limits": {"cpu": 1, "memory": "1024Mi"}});
    let none = Value::Null;
    for (of_application, of_pod, of_sidecar, expected) in
        [(&equal, &none, &none, 1), (&equal, &none, &equal, 0), (&equal, &equal, &none, 0), (&none, &none, &none, 0)]
    {
        let pod = pod(json!({"containers": [{"name": "a", "resources": of_application}], "resources": of_pod}));
        let patch =
            inject::patch(&validated(json!({"clients": {"resources": of_sidecar}})), "shop", &pod, &[]).unwrap();
        assert_eq!(inject::warnings(&pod, &patch).len(), expected, "{pod} {of_sidecar}");
    }
}
