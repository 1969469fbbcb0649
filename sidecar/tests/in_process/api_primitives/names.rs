//! The rule for new names, and stored names that break it.

use coterie_core::command::{
    Addressee, AwaitMode, MissedPolicy, QueueOp, Recurrence, ScheduleOp, ScheduleSpec, Submission, TaskTimes,
};
use coterie_core::registry::{PrimitiveAddress, ReplicationOptions};
use coterie_core::{Primitive, PrimitiveKind, QueueId};
use coterie_proto::v1::cluster_info_client::ClusterInfoClient;
use coterie_sidecar::Deadline;
use coterie_sidecar::applications::locks::LockRequest;
use serde_json::json;

use super::*;
use crate::common::begin_client;

const DECOMPOSED: &str = "u\u{308}";

fn partition_of(sidecar: &Sidecar, kind: PrimitiveKind, name: &str) -> PartitionId {
    sidecar.node.router().locate(None, &Primitive { kind, name: name.into() }).unwrap().partition
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_request_that_creates_a_name_applies_the_rule() {
    let sidecar = start().await;
    succeed(&sidecar, "PUT", "/v1/groups/g").await;
    for (method, path) in [
        ("PUT", "groups/*"),
        ("POST", "groups/*/members"),
        ("PUT", "maps/*"),
        ("PUT", "maps/*/entries/k"),
        ("PUT", "locks/*"),
        ("POST", "locks/*/acquire"),
        ("PUT", "groups/g/queues/q/schedules/*?interval-ms=3600000"),
        ("POST", "groups/g/queues/*/tasks?detached=true"),
        ("GET", "groups/g/queues/*/tasks"),
    ] {
        for name in ["u%CC%88", "%C3%BC%E2%80%8B"] {
            let detail = rejection(&sidecar, method, &format!("/v1/{}", path.replace('*', name))).await;
            assert!(detail.ends_with("use `\u{fc}`"), "{path}: {detail}");
        }
    }
    let mut operations = Operations::open(&sidecar).await;
    let rejected = operations.call(1, Request::Put(put(DECOMPOSED, "k", "v"))).await;
    assert!(matches!(rejected, Response::Failure(failure) if failure.code == "invalid_argument"));
    acquired(operations.call(2, Request::Acquire(acquire("\u{fc}", 0, 0))).await);
    assert_eq!(failed(operations.call(3, Request::Acquire(acquire(DECOMPOSED, 0, 0))).await), "invalid_argument");
    succeed(&sidecar, "PUT", "/v1/maps/%C3%BC/entries/u%CC%88").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_names_stay_reachable_and_the_status_lists_them() {
    let sidecar = start().await;
    succeed(&sidecar, "PUT", "/v1/groups/%C3%BC").await;
    // Stores the names as an older sidecar does.
    let partition = partition_of(&sidecar, PrimitiveKind::Group, "\u{fc}");
    for kind in ["group", "map"] {
        let address =
            PrimitiveAddress { partition_group: partition.group.clone(), kind: kind.into(), name: DECOMPOSED.into() };
        change_registry(
            &sidecar,
            RegistryOp::RecordPrimitive { address, options: ReplicationOptions::default(), new_partitions: Vec::new() },
        )
        .await;
    }
    let (router, deadline) = (sidecar.node.router(), Deadline::after_ms(&sidecar.node.sidecar().env, 20_000));
    let task = Submission {
        to: Addressee::Anyone,
        value: "".into(),
        priority: 0,
        attempts_max: 1,
        awaits: AwaitMode::Nothing,
        times: TaskTimes::default(),
        key: "".into(),
    };
    let id = QueueId { group: "\u{fc}".into(), queue: DECOMPOSED.into() };
    router.write(router.mint(), &partition, Command::Queue { id, op: QueueOp::Submit(task) }, deadline).await.unwrap();
    let queue = QueueId { group: "\u{fc}".into(), queue: "q".into() };
    let spec = Box::new(ScheduleSpec {
        recurrence: Recurrence::Interval(3_600_000),
        missed: MissedPolicy::One,
        grace_ms: 60_000,
        value: "".into(),
        priority: 0,
        attempts_max: 1,
        times: TaskTimes::default(),
        forbids_overlap: false,
    });
    for name in ["u1", DECOMPOSED] {
        let command = Command::Schedule { queue: queue.clone(), name: name.into(), op: ScheduleOp::Set(spec.clone()) };
        router.write(router.mint(), &partition, command, deadline).await.unwrap();
    }
    let partition = partition_of(&sidecar, PrimitiveKind::Lock, DECOMPOSED);
    let request =
        LockRequest { partition, lock: DECOMPOSED.into(), share: None, wait_ms: 0, request: router.mint(), deadline };
    let _held = sidecar.node.locks().acquire(request).await.unwrap();

    for name in ["u%CC%88", "%C3%BC"] {
        succeed(&sidecar, "POST", &format!("/v1/groups/{name}/members")).await;
        succeed(&sidecar, "POST", &format!("/v1/groups/%C3%BC/queues/{name}/tasks?detached=true")).await;
    }
    succeed(&sidecar, "PUT", "/v1/maps/u%CC%88/entries/k").await;
    succeed(&sidecar, "PUT", "/v1/groups/%C3%BC/queues/q/schedules/u%CC%88?interval-ms=3600000").await;
    assert!(rejection(&sidecar, "POST", "/v1/locks/u%CC%88/acquire").await.contains("held"));
    let status = succeed(&sidecar, "GET", "/v1/status").await;
    let sets = status["look_alike_names"].as_array().unwrap().iter().map(|set| json!([set["kind"], set["escaped"]]));
    let (one, both) = (["u%CC%88"], ["u%CC%88", "%C3%BC"]);
    assert_eq!(sets.collect::<Value>(), json!([["group", both], ["map", one], ["lock", one], ["queue", both]]));

    // A client sidecar has no replica in which it could find the held lock.
    let (_client, port) = begin_client(coterie_env::real(), "pod", &sidecar.node, 5_000).await;
    let mut info = ClusterInfoClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
    let has_lock = |status: v1::StatusResponse| status.look_alike_names.iter().any(|set| set.kind == "lock");
    let is_listed = async { while !has_lock(info.status(v1::StatusRequest::default()).await.unwrap().into_inner()) {} };
    tokio::time::timeout(Duration::from_secs(30), is_listed).await.unwrap();

    assert!(rejection(&sidecar, "PUT", "/v1/maps/%C3%BC").await.contains("looks like the existing `u%CC%88`"));
    succeed(&sidecar, "DELETE", "/v1/maps/u%CC%88?confirm=u%CC%88").await;
    succeed(&sidecar, "PUT", "/v1/maps/%C3%BC").await;
}
