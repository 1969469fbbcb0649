//! Producers and consumers of a task queue. A consumer acks, requeues or abandons a task, and may report its starts. A producer retries a
//! submission whose outcome is unknown. Any client may read a task's result.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::tasks_client::TasksClient;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::call::{TIMEOUT, pace, request, text, with_request_id};
use crate::checkers::tasks::TaskResult;
use crate::context::{Actor, ClientContext, Submitting};
use crate::progress::Activity;

/// The group that owns the queue.
pub(crate) const GROUP: &str = "team";
const QUEUE: &str = "jobs";
/// High enough that departing consumers never use up a task's attempts.
pub(crate) const ATTEMPTS: u32 = 1_000;

/// Starts the task clients for one sidecar.
pub fn start(context: &ClientContext) {
    let client = |what| {
        let (actor, channel) = (context.client(what), context.channel());
        Client { actor, tasks: TasksClient::new(channel.clone()), groups: GroupsClient::new(channel) }
    };
    tokio::spawn(client("producer").produce());
    tokio::spawn(client("consumer").consume());
    tokio::spawn(client("asker").read_results());
}

struct Client {
    actor: Arc<Actor>,
    tasks: TasksClient<Channel>,
    groups: GroupsClient<Channel>,
}

impl Client {
    /// Returns whether the run is over and every task has a result.
    fn is_over(&self) -> bool {
        let observations = self.actor.observations();
        observations.is_stopping && observations.are_tasks_done()
    }

    async fn produce(mut self) {
        loop {
            self.actor.rest(20, 400).await;
            let Some(_submitting) = Submitting::begin(&self.actor) else { return };
            let value = format!("job-{}", self.actor.context.history.next());
            let uuid = || self.actor.rng.uuid_v7(self.actor.context.clock.wall_ms());
            let ids = [uuid(), uuid()];
            let delay_ms = self.actor.rng.choose(&[0, 0, 0, 300, 2_000]);
            // Some consumers are paused for longer than this.
            let hold_ms = self.actor.rng.choose(&[0, 0, 1_000]);
            let is_keyed = self.actor.rng.below(3) == 0;
            // The producer retries until it knows that the task was accepted, or gives up.
            for _ in 0..8 {
                let submission = v1::SubmitRequest {
                    group: GROUP.to_owned(),
                    queue: QUEUE.to_owned(),
                    value: value.clone().into_bytes().into(),
                    max_attempts: ATTEMPTS,
                    detached: true,
                    delay_ms,
                    hold_ms,
                    key: if is_keyed { value.clone() } else { String::new() },
                    ..v1::SubmitRequest::default()
                };
                let call = self.tasks.submit(with_request_id(request(submission, TIMEOUT), ids));
                if let Some(taken) = self.actor.call(&format!("submit {value}"), TIMEOUT, call).await {
                    self.actor.note(&format!("{value} is task {}", taken.task));
                    self.actor.observations().tasks.0.entry(taken.task).or_default().value = Some(value);
                    break;
                }
                let message = v1::CreateGroupRequest { group: GROUP.to_owned(), ..v1::CreateGroupRequest::default() };
                let call = self.groups.create(request(message, TIMEOUT));
                self.actor.call("create", TIMEOUT, call).await;
                pace(self.actor.rng.millis(20, 300)).await;
            }
        }
    }

    async fn consume(mut self) {
        while !self.is_over() {
            self.actor.rest(5, 200).await;
            let end = Instant::now() + self.actor.rng.millis(100, 5_000);
            let credit = u32::try_from(1 + self.actor.rng.below(4)).expect("a small number");
            let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
            let tag = (self.actor.rng.below(2) == 0).then(|| format!("{:032x}", self.actor.rng.below(u64::MAX)));
            let message =
                v1::ConsumeRequest { group, queue, credit, tag: tag.clone().unwrap_or_default(), ..Default::default() };
            let call = self.tasks.consume(request(message, TIMEOUT));
            let Some(mut tasks) = self.actor.call("consume", TIMEOUT, call).await else { continue };
            while let Ok(Ok(Some(v1::ConsumeResponse { kind: Some(Kind::Task(task)) }))) =
                timeout_at(end, tasks.message()).await
            {
                // Older sidecars take no reports.
                if let Some(tag) = tag.as_ref().filter(|_| task.max_attempts > 0) {
                    self.report_start(tag, &task).await;
                }
                self.work(task).await;
            }
        }
    }

    /// Starts a task, and sends a heartbeat, which also keeps the abandoned tasks held.
    async fn report_start(&mut self, tag: &str, &v1::Task { task, attempt, .. }: &v1::Task) {
        let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
        let message = v1::StartRequest { group, queue, task, attempt, ..v1::StartRequest::default() };
        let call = self.tasks.start(request(message, TIMEOUT));
        self.actor.call(&format!("start {task}"), TIMEOUT, call).await;

        let call = self.tasks.heartbeat(request(v1::HeartbeatRequest { tag: tag.to_owned() }, TIMEOUT));
        self.actor.call("heartbeat", TIMEOUT, call).await;
    }

    async fn work(&mut self, v1::Task { task, attempt, value, max_attempts, .. }: v1::Task) {
        let value = text(&value);
        self.actor.note(&format!("received task {task} {value} attempt {attempt}"));
        self.actor.observations().tasks.0.entry(task).or_default().delivered.push(value);
        self.actor.record_progress(Activity::TaskReceived);
        pace(self.actor.rng.millis(0, 100)).await;
        let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
        match self.actor.rng.below(8) {
            // The consumer never settles the task.
            0 => {}
            1 => {
                // The backoff of later attempts would outlast the run.
                let delay_ms = (attempt > 2).then_some(100);
                let reason = if max_attempts > 0 && attempt % 2 == 0 { "it failed".to_owned() } else { String::new() };
                let message =
                    v1::RequeueRequest { group, queue, task, attempt, delay_ms, reason, ..Default::default() };
                let call = self.tasks.requeue(request(message, TIMEOUT));
                self.actor.call(&format!("requeue {task}"), TIMEOUT, call).await;
            }
            _ => {
                let reply = format!("{} {attempt}", self.actor.name);
                self.actor.observations().tasks.0.entry(task).or_default().replies.push(reply.clone());
                let bytes = Some(reply.clone().into_bytes().into());
                let message = v1::AckRequest { group, queue, task, attempt, reply: bytes, ..v1::AckRequest::default() };
                let call = self.tasks.ack(request(message, TIMEOUT));
                if self.actor.call(&format!("ack {task}"), TIMEOUT, call).await.is_some() {
                    self.actor.note(&format!("acked task {task}"));
                    self.actor.observations().tasks.0.entry(task).or_default().done.push(reply);
                }
            }
        }
    }

    /// Reads the results of tasks of any producer.
    async fn read_results(mut self) {
        while !self.is_over() {
            self.actor.rest(20, 200).await;
            let open = self.actor.observations().tasks.open();
            if open.is_empty() {
                continue;
            }
            let task = self.actor.rng.choose(&open);
            let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
            let message = v1::WaitTaskRequest { group, queue, task, ..v1::WaitTaskRequest::default() };
            let call = self.tasks.wait(request(message, TIMEOUT));
            let Some(state) = self.actor.call(&format!("wait {task}"), TIMEOUT, call).await else { continue };
            let result = match state.status() {
                v1::TaskStatus::Done => TaskResult::Done(text(&state.reply.unwrap_or_default())),
                v1::TaskStatus::Failed => TaskResult::Failed(state.reason),
                v1::TaskStatus::Unspecified
                | v1::TaskStatus::Delayed
                | v1::TaskStatus::Ready
                | v1::TaskStatus::Held
                | v1::TaskStatus::Left => continue,
            };
            self.actor.note(&format!("task {task} {result:?}"));
            self.actor.observations().tasks.0.entry(task).or_default().result = Some(result);
        }
    }
}
