//! Sequences through a failover and an upgrade.

use coterie_cli::local::{READY_TIMEOUT, sharded_groups};
use coterie_conformance::harness::{grpc, member_names, partition_leader, prepare_cluster, start};
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Grpc, Queues as _, Wire as _, eventually, run};
use coterie_core::version;
use coterie_proto::v1;

use crate::failover::{Protocol, both_protocols, served};

const GROUP: &str = "crew";

both_protocols!(s181_s184_a_sequence_keeps_its_order_when_its_holder_dies_with_the_partitions_leader);

async fn create_queue(wire: &Grpc) -> Queue {
    served("a creation", || wire.create(GROUP, None)).await;
    Queue { group: GROUP.to_owned(), name: "mail".to_owned() }
}

/// Submits a task once the cluster has raised its machine version.
async fn submit(wire: &Grpc, queue: &Queue, value: &'static str) {
    let request = v1::SubmitRequest { key: value.to_owned(), ..queue.task_in("anna", value) };
    eventually("a sequence is accepted", || async { wire.submit(request.clone()).await.map_err(|it| it.to_string()) })
        .await;
}

async fn s181_s184_a_sequence_keeps_its_order_when_its_holder_dies_with_the_partitions_leader(protocol: Protocol) {
    let cluster = protocol.start_cluster().await;
    let queue = create_queue(&grpc(&cluster, 0)).await;
    let leader = partition_leader(&cluster, "group", GROUP, None).await;
    let (doomed, survivor) = (grpc(&cluster, leader), grpc(&cluster, (leader + 1) % 3));
    for value in ["first", "second"] {
        submit(&doomed, &queue, value).await;
    }
    let mut held = doomed.consume(&queue, 9).await.expect("consume");
    let mut last = held.task().await;

    cluster.kill(leader).expect("kill");
    submit(&survivor, &queue, "third").await;
    let mut tasks = served("a consumer", || survivor.consume(&queue, 9)).await;
    for value in ["first", "second", "third"] {
        let task = tasks.task().await;
        assert!(task.value == value && task.sequence_token > last.sequence_token, "{task:?} after {last:?}");
        survivor.ack(&queue, &task, None).await.expect("ack");
        last = task;
    }
}

#[test]
fn d23_sequences_are_refused_until_the_upgrade_ends_and_then_reach_a_consumer_from_before_it() {
    run(async {
        let mut cluster = prepare_cluster(|_, builder| sharded_groups(&member_names(), builder));
        cluster.set_variable("COTERIE_MAX_MACHINE_VERSION", &(version::SEQUENCES - 1).to_string());
        cluster.spawn(2).expect("start the capped member");
        cluster.set_variable("COTERIE_MAX_MACHINE_VERSION", "");
        start(&cluster, [0, 1]).await;
        cluster.wait_ready(READY_TIMEOUT).await.expect("the capped member becomes ready");

        let wire = grpc(&cluster, 0);
        let queue = create_queue(&wire).await;
        let mut tasks = wire.consume(&queue, 9).await.expect("consume");
        let failure = wire.submit(queue.task_in("anna", "early")).await.expect_err("a member is too old");
        assert!(failure.code == "not_in_this_version" && failure.message.starts_with("sequence: "), "{failure}");

        cluster.stop(2).await.expect("stop");
        start(&cluster, [2]).await;
        submit(&wire, &queue, "first").await;
        let task = tasks.task().await;
        assert!(task.value == "first" && task.sequence == "anna" && task.sequence_token > 0, "{task:?}");
    });
}
