//! What is particular to `Group::own_shards` in Rust: futures that are dropped. `tests/sdks` has the shared scenarios.

use std::time::Duration;

use coterie_client::{Group, GroupConfig, ScheduleOptions, Shard, ShardWorker};
use coterie_conformance::harness::{start, start_cluster};
use coterie_conformance::{run, unique_name};
use tokio::sync::{mpsc, oneshot};

use crate::connect::{becomes, client, code, connect_patiently, in_time};

/// The runs of a worker as they start. Each one's receiver fails when its future is dropped.
type Runs = mpsc::UnboundedReceiver<(Shard, oneshot::Receiver<()>)>;

/// Returns a worker whose work ignores its cancellation.
fn endless_worker(group: &Group, count: u32) -> (ShardWorker, Runs) {
    let (started, runs) = mpsc::unbounded_channel();
    let worker = group.own_shards(count, move |shard| {
        let (running, dropped) = oneshot::channel();
        let _ = started.send((shard, dropped));
        async move {
            let _running = running;
            std::future::pending().await
        }
    });
    (worker, runs)
}

async fn next<T>(what: &str, receiver: &mut mpsc::UnboundedReceiver<T>) -> T {
    in_time(what, receiver.recv()).await.expect(what)
}

fn is_dropped(mut run: oneshot::Receiver<()>) -> bool {
    run.try_recv() == Err(oneshot::error::TryRecvError::Closed)
}

#[test]
fn dropping_a_worker_drops_the_work_on_the_most_shards_before_its_member_leaves() {
    run(async {
        let (group, count) = (client(0).await.group(unique_name("sdk-shards")), 4_096);
        let (worker, mut runs) = endless_worker(&group, count);
        let worker = tokio::spawn(worker.run());
        let mut started = std::collections::BTreeMap::new();
        while started.len() < count as usize {
            let (shard, dropped) = next("work starts", &mut runs).await;
            started.insert(shard.index(), (shard, dropped));
        }

        worker.abort();
        becomes("the member has left", Vec::new(), || group.members()).await;
        assert!(started.into_values().all(|(shard, run)| !shard.is_held() && is_dropped(run)));
    });
}

#[test]
fn work_that_ignores_a_stop_is_dropped_after_the_release_timeout() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-shards"));
        let config = GroupConfig { release_timeout: Some(Duration::from_secs(1)), ..GroupConfig::default() };
        group.create(Some(config)).await.expect("create");
        let (worker, mut runs) = endless_worker(&group, 1);

        let mut started = None;
        let stop = async { started = runs.recv().await };
        in_time("the worker stops", worker.run_until(stop)).await.expect("a graceful stop");
        let (shard, run) = started.expect("work has started");
        assert!(!shard.is_held() && is_dropped(run));
    });
}

#[test]
fn work_is_dropped_with_its_connection_and_starts_again_with_a_higher_token() {
    run(async {
        let cluster = start_cluster().await;
        let (worker, mut runs) = endless_worker(&connect_patiently(&cluster.endpoint(2)).group("shards"), 1);
        let worker = tokio::spawn(worker.run());
        let (first, run) = next("work starts", &mut runs).await;

        cluster.kill(2).expect("kill");
        start(&cluster, [2]).await;
        let (second, _) = next("work starts again", &mut runs).await;
        assert!(is_dropped(run) && !first.is_held());
        assert!(second.token() > first.token());
        worker.abort();
    });
}

#[test]
fn the_sdk_refuses_an_impossible_count_and_a_schedule_in_a_sequence() {
    run(async {
        let group = client(0).await.group(unique_name("sdk-shards"));
        for count in [0, 4_097, u32::MAX] {
            assert_eq!(code(endless_worker(&group, count).0.run().await), "invalid_argument");
        }
        assert_eq!(code(group.shards().await), "group_unknown", "no join has created the group");

        let hourly = ScheduleOptions::every(Duration::from_secs(3_600));
        assert_eq!(code(group.queue("q").in_sequence("a").set_schedule("s", hourly, "").await), "invalid_argument");
    });
}
