//! Workers and typed tasks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use coterie_client::{Error, Group, HandlerError, Queue, Raw, RetryPolicy, SubmitOptions, Task, Worker};
use coterie_conformance::{run, unique_name};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use crate::connect::{becomes, client, code, in_time};

async fn group() -> Group {
    let group = client(0).await.group(unique_name("sdk-worker"));
    group.create(None).await.expect("create");
    group
}

fn start(worker: Worker) -> AbortOnDropHandle<Result<(), Error>> {
    AbortOnDropHandle::new(tokio::spawn(worker.run()))
}

/// A running handler: its task, and the sender that lets it reply. The sender closes when the handler is cancelled.
type Running = (Task, oneshot::Sender<u32>);

/// Returns a worker whose handlers run until the test ends them.
fn held_worker(group: &Group, concurrency: u32) -> (Worker, mpsc::UnboundedReceiver<Running>) {
    let (started, running) = mpsc::unbounded_channel();
    let worker = group.worker().handle("work", concurrency, move |(): (), task| {
        let (reply, replied) = oneshot::channel();
        started.send((task, reply)).expect("the test listens");
        async { Ok(replied.await?) }
    });
    (worker, running)
}

async fn wait_for_backlog(queue: &Queue, ready_and_held: (u64, u64)) {
    becomes("the queue has its backlog", ready_and_held, || async {
        queue.get().await.map(|info| (info.ready, info.held))
    })
    .await;
}

#[test]
fn a_worker_replies_to_typed_and_raw_tasks_by_queue() {
    run(async {
        let group = group().await;
        let worker = group.worker().handle("sums", 2, async |numbers: Vec<u32>, _| Ok(numbers.iter().sum::<u32>()));
        let _running = start(worker.handle_with("tails", 1, Raw, async |bytes: Bytes, _| Ok(bytes.slice(1..))));
        let sums = group.queue("sums").typed::<Vec<u32>, u32>();
        assert_eq!(in_time("the sum", sums.call(&vec![1, 2, 3])).await.expect("call"), 6);
        let tails = group.queue("tails").typed::<Bytes, Bytes>().with_codec(Raw);
        assert_eq!(in_time("the tail", tails.call(&Bytes::from_static(&[1, 0xff]))).await.expect("call")[..], [0xff]);
        let mistyped = group.queue("sums").typed::<Vec<u32>, String>();
        assert_eq!(code(in_time("the reply", mistyped.call(&vec![1])).await), "invalid_argument");
    });
}

#[test]
fn an_error_or_a_panic_is_retried_and_a_permanent_one_makes_a_dead_letter() {
    run(async {
        let (group, reported) = (group().await, Arc::new(Mutex::new(Vec::new())));
        let handler = async |what: String, task: Task| match (what.as_str(), task.attempt()) {
            ("flaky", 1) | ("hopeless", _) => Err("busy".into()),
            ("flaky", 2) => panic!("expected by the test"),
            ("wrong", _) => Err(HandlerError::permanent(format!("two\nlines {}", "é".repeat(200)))),
            ("verbose", _) => Ok("a".repeat(1024 * 1024)),
            (_, attempt) => Ok(attempt.to_string()),
        };
        let log = reported.clone();
        let worker = group.worker().handle("work", 1, handler);
        let worker = worker.on_error(move |_, error| log.lock().expect("no panic").push(error.to_string()));
        let _running = start(worker.retry(RetryPolicy::default().first_pause(Duration::ZERO).attempts(3)));

        let queue = group.queue("work");
        let end = async |value: &'static str| in_time(value, queue.submit(value).await.expect("submit").end()).await;
        assert_eq!(end(r#""flaky""#).await.expect("done").expect("a reply"), r#""3""#);
        assert_eq!(*reported.lock().expect("no panic"), ["busy", "the handler panicked: expected by the test"]);
        let failures = [
            (r#""hopeless""#, 3, "busy"),
            (r#""wrong""#, 1, "two lines é"),
            (r#""verbose""#, 1, "the reply was rejected: too_large"),
            ("no JSON", 1, "cannot decode the value"),
        ];
        for (value, attempts, reason) in failures {
            assert_eq!(code(end(value).await), "task_failed");
            let letter = queue.dead_letters().next().await.expect("a dead letter").expect("list");
            assert!(letter.attempts == attempts && letter.reason.starts_with(reason), "{letter:?}");
            queue.purge_all().await.expect("purge");
        }
    });
}

#[test]
fn a_dead_letter_has_the_last_error_and_a_redrive_restores_its_attempts() {
    run(async {
        let group = group().await;
        let queue = group.queue("work").with_options(SubmitOptions { max_attempts: Some(2), ..Default::default() });
        let handler = async |(): (), task: Task| {
            Err::<(), HandlerError>(format!("attempt {} of {}", task.attempts_used(), task.max_attempts()).into())
        };
        let worker = start(group.worker().handle("work", 1, handler));
        let failed = in_time("the dead letter", queue.submit("").await.expect("submit").end()).await;
        assert!(matches!(&failed, Err(Error::TaskFailed { reason }) if reason == "attempt 2 of 2"), "{failed:?}");

        drop(worker);
        becomes("the worker is gone", 0, || async { queue.get().await.map(|info| info.consumers) }).await;
        queue.redrive_all().await.expect("redrive");
        let mut consumer = queue.consume(1);
        for used in [1, 2] {
            let task = in_time("a delivery", consumer.next()).await.expect("a task").expect("no error");
            assert_eq!((task.attempt(), task.attempts_used()), (2 + used, used));
            task.start().await.expect("start");
            task.requeue_because(format!("by hand {}", "é".repeat(5_000))).await.expect("requeue");
        }
        let letter = queue.dead_letters().next().await.expect("a dead letter").expect("list");
        assert!(letter.reason.starts_with("by hand é"), "{letter:?}");
    });
}

#[test]
fn a_stopping_worker_finishes_its_running_tasks_and_begins_no_other() {
    run(async {
        let group = group().await;
        let (queue, (worker, mut running)) = (group.queue("work"), held_worker(&group, 2));
        let mut tasks = Vec::new();
        for _ in 0..4 {
            tasks.push(queue.submit("").await.expect("submit"));
        }
        let (stop, stopped) = oneshot::channel::<()>();
        let worker = tokio::spawn(worker.grace(Duration::MAX).run_until(stopped));
        let begun = [in_time("a handler", running.recv()).await, in_time("a handler", running.recv()).await];
        wait_for_backlog(&queue, (2, 2)).await;

        drop(stop);
        for (task, reply) in begun.into_iter().flatten() {
            reply.send(7).expect("the handler still runs");
            assert_eq!(queue.typed::<(), u32>().reply(&queue.submitted(task.id())).await.expect("done"), 7);
        }
        in_time("the worker stops", worker).await.expect("no panic").expect("no error");
        assert!(running.recv().await.is_none(), "no third handler has started");
        wait_for_backlog(&queue, (2, 0)).await;
    });
}

#[test]
fn a_handler_that_outlasts_the_grace_is_dropped_before_its_worker_returns() {
    run(async {
        let group = group().await;
        group.queue("work").submit("").await.expect("submit");
        let (worker, mut running) = held_worker(&group, 1);
        let mut first = None;
        let stop = async { first = running.recv().await };
        in_time("the worker stops", worker.grace(Duration::from_millis(10)).run_until(stop)).await.expect("no error");
        assert!(first.expect("a handler").1.is_closed());
    });
}

#[test]
fn a_worker_without_a_handler_is_refused() {
    run(async {
        assert_eq!(code(group().await.worker().run().await), "invalid_argument");
    });
}

#[test]
fn a_handler_may_return_its_put() {
    run(async {
        let group = group().await;
        let map = group.client().map(group.name());
        let written = map.clone();
        let _running = start(group.worker().handle("work", 1, move |key: String, _| {
            let written = written.clone();
            async move { Ok(written.put(&key, "done").await?) }
        }));

        let queue = group.queue("work").typed::<&str, serde_json::Value>();
        let reply = in_time("the reply", queue.call(&"key")).await.expect("call");

        let entry = map.get("key").await.expect("get").expect("the entry exists");
        assert_eq!(reply["revision"], entry.revision.0);
    });
}
