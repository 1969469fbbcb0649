//! Sequences through a failover and an upgrade.

use coterie_conformance::harness::{grpc, partition_leader};
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Grpc, Queues as _, Wire as _, eventually};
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
