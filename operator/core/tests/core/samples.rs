//! The manifests in examples/manifests are valid.

use coterie_crds::{Cluster, PartitionGroup};
use coterie_operator_core::cluster::{inject, validate};
use coterie_operator_core::group::{Decision, decide};
use serde_json::Value;

use crate::fixtures::{healthy, settings};

const CLUSTER: &str = include_str!("../../../../examples/manifests/cluster.yaml");
const ALONE: &str = include_str!("../../../../examples/manifests/cluster-sidecars-alone.yaml");
const TENANTS: &str = include_str!("../../../../examples/manifests/tenants.yaml");
const JOB: &str = include_str!("../../../../examples/manifests/job-injected.yaml");
const CLIENT: &str = include_str!("../../../../examples/manifests/deployment-client-sidecar.yaml");

fn documents(text: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[test]
fn every_cluster_and_partition_group_is_valid() {
    for text in [CLUSTER, ALONE, TENANTS] {
        let documents = documents(text);
        let cluster: Cluster = serde_json::from_value(documents[0].clone()).unwrap();
        assert_eq!(validate(&cluster, &settings()).map(|cluster| cluster.voters), Ok(3), "{text}");
        for document in &documents[1..] {
            let group: PartitionGroup = serde_json::from_value(document.clone()).unwrap();
            assert!(matches!(decide(&group, &[], Some(&cluster), &healthy()), Decision::Apply(_)), "{text}");
        }
    }
}

#[test]
fn the_sample_workloads_get_a_client_sidecar_of_the_sample_cluster() {
    let cluster: Cluster = serde_json::from_value(documents(CLUSTER).remove(0)).unwrap();
    let cluster = validate(&cluster, &settings()).unwrap();
    for text in [JOB, CLIENT] {
        let workload: Value = documents(text).remove(0);
        let pod = &workload["spec"]["template"];
        assert_eq!(inject::requested_cluster("shop", pod), Some((cluster.name.as_str(), "shop")));
        assert_eq!(inject::patch(&cluster, &cluster.namespace, pod, &[]).map(|changes| changes.len()), Ok(3));
    }
}
