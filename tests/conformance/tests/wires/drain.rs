//! The graceful stop of consumers.

use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Wire, all_wires};
use coterie_proto::v1;
use uuid::Uuid;

use crate::tasks::{create_queue, wait_for_queue};

/// Submits a task with one attempt, and returns its ID.
async fn submit_once<W: Wire>(wire: &W, queue: &Queue) -> u64 {
    let complete_when = v1::CompleteWhen::Accepted.into();
    wire.submit(v1::SubmitRequest { complete_when, max_attempts: 1, ..queue.task("x") }).await.expect("submit").task
}

all_wires! {
    async fn s159_a_drained_consumer_gets_no_further_task_and_settles_those_that_it_holds<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let tag = Uuid::now_v7().to_string();
        let mut stopping = a.consume_tagged(&queue, 0, 8, &tag).await.expect("consume");
        submit_once(&b, &queue).await;
        let held = stopping.task().await;
        assert_eq!(b.drain(&tag).await.expect("drain"), 0, "each sidecar drains its own consumers");
        assert_eq!(a.drain(&format!(" {} ", tag.to_uppercase())).await.expect("drain"), 1);
        let _late = a.consume_tagged(&queue, 0, 8, &tag).await.expect("consume");

        let waiting = submit_once(&b, &queue).await;
        a.ack(&queue, &held, None).await.expect("ack");
        let counts = a.queue(&queue).await.expect("the queue");
        assert_eq!((counts.ready, counts.held, counts.consumers), (1, 0, 2));
        let mut other = a.consume_tagged(&queue, 0, 1, &Uuid::now_v7().to_string()).await.expect("consume");
        let task = other.task().await;
        assert_eq!((task.task, task.attempt), (waiting, 1));
    }

    async fn s160_the_tasks_of_a_drained_consumer_use_no_attempt_when_its_stream_ends<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let submitted = submit_once(&b, &queue).await;
        for (attempt, is_drained) in [(1, true), (2, true), (3, false)] {
            let tag = Uuid::now_v7().to_string();
            let mut tasks = a.consume_tagged(&queue, 0, 1, &tag).await.expect("consume");
            let task = tasks.task().await;
            assert_eq!((task.task, task.attempt), (submitted, attempt));
            a.extend(&queue, &task, 0).await.expect("extend");
            if is_drained {
                a.drain(&tag).await.expect("drain");
            }
        }
        wait_for_queue(&a, &queue, "a stop without a drain uses the attempt", |counts| counts.dead == 1).await;
    }

    async fn s159_a_tag_is_a_uuid<W: Wire>() {
        let ([a, _, _], queue) = create_queue::<W>().await;
        for failure in [a.drain("worker-1").await.err(), a.consume_tagged(&queue, 0, 1, "worker-1").await.err()] {
            let failure = failure.expect("a rejection");
            assert_eq!((&*failure.code, &*failure.message), ("invalid_argument", "tag: `worker-1` is not a UUID"));
        }
    }
}
