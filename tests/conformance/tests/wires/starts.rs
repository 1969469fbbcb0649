//! Starts, heartbeats and retry policies of tasks.

use std::time::{Duration, Instant};

use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Wire, all_wires, eventually};
use coterie_proto::v1;
use uuid::Uuid;

use crate::tasks::{create_queue, wait_for_queue};

const HOLD_MS: u64 = 2_000;

async fn submit<W: Wire>(wire: &W, queue: &Queue, max_attempts: u32, hold_ms: u64) {
    let complete_when = v1::CompleteWhen::Accepted.into();
    wire.submit(v1::SubmitRequest { complete_when, max_attempts, hold_ms, ..queue.task("x") }).await.expect("submit");
}

all_wires! {
    async fn a_consumer_that_crashes_right_after_a_start_uses_only_that_attempt<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        for _ in 0..3 {
            submit(&b, &queue, 1, 0).await;
        }
        let mut tasks = a.consume(&queue, 3).await.expect("consume");
        let [_, second, _] = [tasks.task().await, tasks.task().await, tasks.task().await];
        b.start(&queue, &second).await.expect_err("another sidecar").assert_rejects("task_unknown", "task", &["another sidecar"]);

        a.start(&queue, &second).await.expect("start");
        drop(tasks);
        wait_for_queue(&b, &queue, "the others return", |counts| (counts.dead, counts.ready) == (1, 2)).await;
        assert_eq!(b.dead(&queue).await.expect("list").letters[0].task, second.task);
    }

    async fn a_started_task_is_held_for_as_long_as_heartbeats_come<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let tag = Uuid::now_v7().to_string();
        let mut tasks = a.consume_tagged(&queue, 0, 1, &tag).await.expect("consume");
        submit(&b, &queue, 1, HOLD_MS).await;
        let task = tasks.task().await;
        assert_eq!((task.attempts_used, task.max_attempts, task.hold_ms), (1, 1, HOLD_MS));
        a.start(&queue, &task).await.expect("start");

        let started = Instant::now();
        eventually("the hold time has passed", || async {
            assert_eq!(a.heartbeat(&tag).await.expect("heartbeat"), v1::HeartbeatResponse { lost: Vec::new(), consumers: 1 });
            (started.elapsed() > Duration::from_millis(HOLD_MS * 3 / 2)).then_some(()).ok_or("not yet".to_owned())
        })
        .await;
        assert_eq!(b.queue(&queue).await.expect("the queue").held, 1);

        wait_for_queue(&b, &queue, "the hold ends without heartbeats", |counts| counts.dead == 1).await;
        let lost = v1::LostTask { group: queue.group.clone(), queue: queue.name.clone(), task: task.task, attempt: task.attempt };
        eventually("a heartbeat lists the lost task", || async {
            let listed = a.heartbeat(&tag).await.expect("heartbeat").lost;
            (listed == std::slice::from_ref(&lost)).then_some(()).ok_or(format!("{listed:?}"))
        })
        .await;
        assert_eq!(a.ack(&queue, &task, None).await.expect_err("too late").code, "task_unknown");
        assert_eq!(a.heartbeat(&tag).await.expect("heartbeat").lost, []);
    }

    async fn a_task_whose_hold_has_ended_cannot_be_started<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let mut tasks = a.consume(&queue, 1).await.expect("consume");
        submit(&b, &queue, 1, HOLD_MS).await;
        let task = tasks.task().await;
        wait_for_queue(&b, &queue, "the hold ends", |counts| counts.dead == 1).await;
        a.start(&queue, &task).await.expect_err("too late").assert_rejects("task_unknown", "task", &["hold time"]);
    }

    async fn a_retry_policy_ends_with_a_dead_letter_that_has_the_last_error<W: Wire>() {
        let ([a, b, _], queue) = create_queue::<W>().await;
        let policy = v1::RetryPolicy { first_pause_ms: Some(0), max_attempts: 2, ..v1::RetryPolicy::default() };
        let mut tasks = a.consume(&queue, 1).await.expect("consume");
        submit(&b, &queue, 5, 0).await;

        let first = tasks.task().await;
        let shrinking = v1::RetryPolicy { factor_percent: 2, ..policy };
        let failure = b.retry(&queue, &first, "", shrinking).await.expect_err("a factor, not a percentage");
        failure.assert_rejects("invalid_argument", "retry.factor_percent", &["100"]);
        b.retry(&queue, &first, "no connection", policy).await.expect("retry");
        let second = tasks.task().await;
        assert_eq!((second.attempts_used, second.max_attempts), (2, 5));

        b.retry(&queue, &second, &format!("\n mailbox\nis full: {}", "é".repeat(5_000)), policy).await.expect("retry");
        let reason = &b.dead(&queue).await.expect("list").letters[0].reason;
        assert_eq!(*reason, format!("mailbox is full: {}", "é".repeat(118)));
    }
}
