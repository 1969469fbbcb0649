//! The user of a Cluster's pods.

use coterie_crds::cluster::{AssignedIds, ClusterStatus};
use coterie_operator_core::cluster::{ValidatedCluster, plan, pod, upgrade};
use serde_json::json;

use crate::fixtures::{nothing, validated};

fn with_user(assigned_ids: Option<AssignedIds>) -> ValidatedCluster {
    let spec = json!({"template": {"spec": {"securityContext": {"runAsUser": 5000, "fsGroup": 5000}}}});
    ValidatedCluster { assigned_ids, ..validated(spec) }
}

#[test]
fn a_member_keeps_the_user_that_owns_its_files_whatever_user_the_application_has() {
    let sidecar = &pod::template(&with_user(None))["spec"]["containers"][0]["securityContext"];
    assert_eq!([&sidecar["runAsUser"], &sidecar["runAsGroup"]], [65532, 65532]);
}

#[test]
fn with_assigned_ids_members_and_dedicated_pods_take_the_templates() {
    let cluster = with_user(Some(AssignedIds::User));
    let dedicated = cluster.dedicated_to("data", &serde_json::from_value(json!({"members": 3})).unwrap());
    for template in [&cluster, &dedicated].map(pod::template) {
        assert_eq!(template["spec"]["securityContext"], json!({"runAsUser": 5000, "fsGroup": 5000}));
        assert!(!template.to_string().contains("65532"), "{template}");
    }
}

#[test]
fn a_cluster_that_has_lost_its_status_keeps_the_ids_of_its_stateful_set() {
    for assigned_ids in [None, Some(AssignedIds::User), Some(AssignedIds::UserAndFsGroup)] {
        let set = plan(&ValidatedCluster { assigned_ids, ..validated(json!({})) }, &nothing()).set.stateful_set;
        let set = serde_json::from_value(set).unwrap();
        let cluster = upgrade::hold_image(validated(json!({})), &ClusterStatus::default(), Some(&set));
        assert_eq!(cluster.assigned_ids, assigned_ids);
    }
}

#[test]
fn ids_that_a_webhook_has_changed_in_the_stateful_set_do_not_count_as_assigned() {
    let context = "/spec/template/spec/securityContext";
    let user = "/spec/template/spec/containers/0/securityContext/runAsUser";
    for (field, value) in [(context, json!({})), (user, json!(5000))] {
        let mut set = plan(&validated(json!({})), &nothing()).set.stateful_set;
        *set.pointer_mut(field).unwrap() = value;
        let set = serde_json::from_value(set).unwrap();
        let cluster = upgrade::hold_image(validated(json!({})), &ClusterStatus::default(), Some(&set));
        assert_eq!(cluster.assigned_ids, None, "{field}");
    }
}
