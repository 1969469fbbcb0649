//! Clients of schedules. Every sidecar's client sets the same two again and again, as pods do when they start, and
//! consumes their tasks. When the run stops, they delete the schedules.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind;
use coterie_proto::v1::tasks_client::TasksClient;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::call::{TIMEOUT, request};
use crate::checkers::schedules::{GRACE_MS, SCHEDULES};
use crate::context::{Actor, ClientContext, Submitting};
use crate::tasks::{ATTEMPTS, GROUP};

const QUEUE: &str = "scheduled";

/// Starts the clients for one sidecar.
pub fn start(context: &ClientContext) {
    let client = |what| Client { actor: context.client(what), tasks: TasksClient::new(context.channel()) };
    tokio::spawn(client("scheduler").set_and_delete());
    tokio::spawn(client("due").consume());
}

struct Client {
    actor: Arc<Actor>,
    tasks: TasksClient<Channel>,
}

impl Client {
    async fn set_and_delete(mut self) {
        loop {
            self.actor.rest(100, 1_500).await;
            if let Some(_submitting) = Submitting::begin(&self.actor) {
                self.set().await;
            } else if self.actor.observations().submitting == 0 && self.delete().await.is_some() {
                self.actor.observations().schedules.is_set = false;
                return;
            }
        }
    }

    async fn set(&mut self) {
        let (name, period_ms) = self.actor.rng.choose(&SCHEDULES);
        let (cron, time_zone, interval_ms) =
            if name == "cron" { ("* * * * * *", "Europe/Berlin", 0) } else { ("", "", period_ms) };
        let message = v1::SetScheduleRequest {
            group: GROUP.to_owned(),
            queue: QUEUE.to_owned(),
            schedule: name.to_owned(),
            cron: cron.to_owned(),
            time_zone: time_zone.to_owned(),
            interval_ms,
            missed: if name == "cron" { v1::Missed::One } else { v1::Missed::None }.into(),
            grace_ms: GRACE_MS,
            max_attempts: ATTEMPTS,
            ..Default::default()
        };
        let call = self.tasks.set_schedule(request(message, TIMEOUT));
        if self.actor.call(&format!("set schedule {name}"), TIMEOUT, call).await.is_some() {
            self.actor.observations().schedules.is_set = true;
        }
    }

    async fn delete(&mut self) -> Option<()> {
        for (name, _) in SCHEDULES {
            let (group, queue, schedule) = (GROUP.to_owned(), QUEUE.to_owned(), name.to_owned());
            let message = v1::DeleteScheduleRequest { group, queue, schedule, ..Default::default() };
            let call = self.tasks.delete_schedule(request(message, TIMEOUT));
            self.actor.call(&format!("delete schedule {name}"), TIMEOUT, call).await?;
        }
        Some(())
    }

    async fn consume(mut self) {
        loop {
            self.actor.rest(5, 200).await;
            if self.actor.observations().schedules.is_drained() {
                continue;
            }
            let end = Instant::now() + self.actor.rng.millis(500, 3_000);
            let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
            let message = v1::ConsumeRequest { group, queue, credit: 4, ..Default::default() };
            let call = self.tasks.consume(request(message, TIMEOUT));
            let Some(mut tasks) = self.actor.call("consume", TIMEOUT, call).await else { continue };
            while let Ok(Ok(Some(v1::ConsumeResponse { kind: Some(Kind::Task(task)) }))) =
                timeout_at(end, tasks.message()).await
            {
                self.work(task).await;
            }
        }
    }

    async fn work(&mut self, v1::Task { task, attempt, schedule, due_ms, .. }: v1::Task) {
        self.actor.note(&format!("received task {task} of {schedule}, due at {due_ms}"));
        self.actor.observations().schedules.tasks.entry((schedule, due_ms)).or_default().insert(task);
        let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
        let call =
            self.tasks.ack(request(v1::AckRequest { group, queue, task, attempt, ..Default::default() }, TIMEOUT));
        self.actor.call(&format!("ack {task}"), TIMEOUT, call).await;
    }
}
