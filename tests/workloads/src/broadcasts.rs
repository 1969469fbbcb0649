//! Tasks for every member of a group. The receivers of [`messages`](crate::messages) consume them.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind;
use coterie_proto::v1::tasks_client::TasksClient;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::call::{TIMEOUT, request, text};
use crate::checkers::broadcasts::reply;
use crate::context::{Actor, ClientContext};

/// The group that the receivers of messages join.
pub(crate) const GROUP: &str = "club";
const QUEUE: &str = "errands";
/// High enough that departing members never use up a task's attempts.
const ATTEMPTS: u32 = 1_000;

/// Starts a producer for one sidecar.
pub fn start(context: &ClientContext) {
    tokio::spawn(produce(context.client("errands"), TasksClient::new(context.channel())));
}

async fn produce(actor: Arc<Actor>, mut tasks: TasksClient<Channel>) {
    while !actor.observations().is_stopping {
        actor.rest(100, 1_000).await;
        let value = format!("errand-{}", actor.context.history.next());
        let submission = v1::SubmitRequest {
            group: GROUP.to_owned(),
            queue: QUEUE.to_owned(),
            value: value.clone().into_bytes().into(),
            max_attempts: ATTEMPTS,
            detached: true,
            everyone: true,
            ..v1::SubmitRequest::default()
        };
        let call = tasks.submit(request(submission, TIMEOUT));
        let Some(v1::TaskState { task, .. }) = actor.call(&format!("submit {value}"), TIMEOUT, call).await else {
            continue;
        };
        actor.note(&format!("{value} is task {task}"));
        // The wait is bounded, because a failed member may be removed only much later.
        for _ in 0..4 {
            let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
            let message = v1::WaitTaskRequest { group, queue, task, ..v1::WaitTaskRequest::default() };
            let call = tasks.wait(request(message, TIMEOUT));
            let Some(state) = actor.call(&format!("wait {task}"), TIMEOUT, call).await else { continue };
            if !matches!(state.status(), v1::TaskStatus::Done | v1::TaskStatus::Failed) {
                continue;
            }
            let results = state.members.into_iter().map(|of| (of.member, of.reply.map(|reply| text(&reply)))).collect();
            actor.note(&format!("{value} has ended: {results:?}"));
            actor.observations().broadcasts.entry(value).or_default().results = Some(results);
            break;
        }
    }
}

/// Consumes the tasks of a member until `end`.
pub(crate) async fn work(actor: &Actor, mut tasks: TasksClient<Channel>, member: u64, end: Instant) {
    let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
    let message = v1::ConsumeRequest { group, queue, member, credit: 2, ..v1::ConsumeRequest::default() };
    let Some(mut deliveries) = actor.call("consume", TIMEOUT, tasks.consume(request(message, TIMEOUT))).await else {
        return;
    };
    while let Ok(Ok(Some(v1::ConsumeResponse { kind: Some(Kind::Task(v1::Task { task, attempt, value, .. })) }))) =
        timeout_at(end, deliveries.message()).await
    {
        let value = text(&value);
        actor.note(&format!("received {value} attempt {attempt} member={member}"));
        // Sometimes the consumer never settles the task.
        if actor.rng.below(8) == 0 {
            continue;
        }
        let (group, queue, reply) =
            (GROUP.to_owned(), QUEUE.to_owned(), Some(reply(&value, member).into_bytes().into()));
        let done = v1::AckRequest { group, queue, task, attempt, reply, ..v1::AckRequest::default() };
        if actor.call(&format!("ack {value}"), TIMEOUT, tasks.ack(request(done, TIMEOUT))).await.is_some() {
            actor.note(&format!("acked {value} member={member}"));
            *actor.observations().broadcasts.entry(value).or_default().done.entry(member).or_default() += 1;
        }
    }
}
