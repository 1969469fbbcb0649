//! What a member sends to the sidecars that watch a task queue.

use coterie_core::routing::partition_of;
use coterie_proto::peer::peer_client::PeerClient;
use coterie_proto::v1::consume_response::Kind;
use coterie_proto::v1::tasks_client::TasksClient;
use coterie_proto::{peer, v1};

use super::start;

#[tokio::test]
async fn a_sidecar_without_a_replica_is_sent_only_the_tasks_of_its_own_consumers() {
    let sidecar = start().await;
    let (group, queue) = (|| "crew".to_owned(), || "mail".to_owned());
    sidecar.groups().await.create(v1::CreateGroupRequest { group: group(), ..Default::default() }).await.unwrap();
    let address = sidecar.node.sidecar().config.local.address.clone().unwrap();
    let mut member = PeerClient::connect(format!("http://{address}")).await.unwrap();
    let mut watches = Vec::new();
    for (watcher, gets_task) in [("one", true), ("another", false)] {
        let partition = Some(peer::Partition { group: "raft".into(), index: partition_of("group", "crew", 3) });
        let (key, watcher) = ("queue/crew/mail".to_owned(), watcher.to_owned());
        let request = peer::WatchRequest { partition, key, watcher, ..Default::default() };
        watches.push((member.watch(request).await.unwrap().into_inner(), gets_task));
    }

    let mut tasks = TasksClient::new(sidecar.channel().await);
    let consume = v1::ConsumeRequest { group: group(), queue: queue(), ..Default::default() };
    let mut consumer = tasks.consume(consume).await.unwrap().into_inner();
    let value = "the task".into();
    let submit = v1::SubmitRequest { group: group(), queue: queue(), value, detached: true, ..Default::default() };
    tasks.submit(submit).await.unwrap();
    let v1::Task { task, attempt, .. } = loop {
        if let Some(Kind::Task(task)) = consumer.message().await.unwrap().unwrap().kind {
            break task;
        }
    };
    let reason = "the result".to_owned();
    let fail = v1::FailRequest { group: group(), queue: queue(), task, attempt, reason, ..Default::default() };
    tasks.fail(fail).await.unwrap();

    for (mut frames, gets_task) in watches {
        let mut seen = String::new();
        while !seen.contains("the result") {
            seen += &String::from_utf8_lossy(&frames.message().await.unwrap().unwrap().frame);
        }
        assert_eq!(seen.contains("the task"), gets_task);
    }
}
