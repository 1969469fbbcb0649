//! A wait for a task while its partition fails.

use std::time::Duration;

use coterie_conformance::harness::{grpc, start_cluster};
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Queues as _, Wire as _, run};
use coterie_proto::v1;

use crate::metrics::sums_to;

#[test]
fn a_wait_whose_last_read_gets_no_answer_returns_the_status_from_its_start() {
    run(async {
        let cluster = start_cluster().await;
        let (wire, queue) = (grpc(&cluster, 0), Queue { group: "crew".to_owned(), name: "mail".to_owned() });
        wire.create(&queue.group, None).await.expect("create");
        let request = v1::SubmitRequest { complete_when: v1::CompleteWhen::Accepted.into(), ..queue.task("hello") };
        let task = wire.submit(request).await.expect("submit").task;

        let waiter = wire.with_deadline(Duration::from_secs(8));
        let (state, ()) = tokio::join!(waiter.wait_task(&queue, task), async {
            sums_to(&cluster, &[0], r#"request_duration_seconds_count{op="wait_task""#, 1.0..).await;
            (1..3).for_each(|index| cluster.kill(index).expect("kill"));
        });
        assert_eq!(state.expect("wait").status(), v1::TaskStatus::Ready);
    });
}
