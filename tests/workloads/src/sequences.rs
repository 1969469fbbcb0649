//! Producers and consumers of tasks in sequences. All producers share the sequences, and cancel some tasks. A consumer
//! acks, fails, requeues or abandons a task, and may write with its fence. It purges the dead letters before it starts.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::tasks_client::TasksClient;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::call::{TIMEOUT, pace, request, text};
use crate::checkers::sequences::STUCK;
use crate::context::{Actor, ClientContext, Submitting};
use crate::fences;
use crate::tasks::{ATTEMPTS, GROUP};

const QUEUE: &str = "ordered";
const SEQUENCES: [&str; 4] = ["ann", "bob", "eu/7", STUCK];
/// Producers pause at this backlog, so that it soon drains after the faults.
const OPEN_MAX: usize = 20;
/// No run reaches this delay, even with steps of the clocks.
const STUCK_MS: u64 = 24 * 3_600_000;

/// Starts a producer and a consumer for one sidecar.
pub fn start(context: &ClientContext) {
    let channel = context.channel();
    let (tasks, maps) = (TasksClient::new(channel.clone()), MapsClient::new(channel));
    let client = |what| Client { actor: context.client(what), tasks: tasks.clone(), maps: maps.clone() };
    tokio::spawn(client("sequencer").produce());
    tokio::spawn(client("in-order").consume());
}

struct Client {
    actor: Arc<Actor>,
    tasks: TasksClient<Channel>,
    maps: MapsClient<Channel>,
}

impl Client {
    async fn produce(mut self) {
        loop {
            self.actor.rest(20, 600).await;
            let Some(_submitting) = Submitting::begin(&self.actor) else { return };
            if self.actor.observations().sequences.open() < OPEN_MAX {
                self.submit(self.actor.rng.choose(&SEQUENCES)).await;
            }
        }
    }

    async fn submit(&mut self, sequence: &str) {
        let (rng, history) = (&self.actor.rng, &self.actor.context.history);
        let message = v1::SubmitRequest {
            group: GROUP.to_owned(),
            queue: QUEUE.to_owned(),
            sequence: sequence.to_owned(),
            value: sequence.as_bytes().to_vec().into(),
            max_attempts: ATTEMPTS,
            detached: true,
            priority: rng.choose(&[0, 0, 9]),
            delay_ms: rng.choose(&[0, 0, 0, if sequence == STUCK { STUCK_MS } else { 300 }]),
            hold_ms: rng.choose(&[0, 1_000]),
            ..Default::default()
        };

        let called = history.next();
        let call = self.tasks.submit_in_sequence(request(message, TIMEOUT));
        let Some(v1::TaskState { task, .. }) = self.actor.call(&format!("submit to {sequence}"), TIMEOUT, call).await
        else {
            return;
        };
        let accepted = called..history.next();
        self.actor.note(&format!("task {task} is in {sequence}"));
        self.actor.observations().sequences.task(sequence, task).accepted = Some(accepted);

        if rng.below(10) == 0 {
            self.record_ending(sequence, task);
            let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
            let message = v1::CancelTaskRequest { group, queue, task, ..Default::default() };
            self.actor
                .call(&format!("cancel {task}"), TIMEOUT, self.tasks.cancel_task(request(message, TIMEOUT)))
                .await;
        }
    }

    async fn consume(mut self) {
        loop {
            self.actor.rest(5, 200).await;
            if self.actor.observations().are_sequences_drained() {
                continue;
            }

            self.resume_halted_sequences().await;
            let end = Instant::now() + self.actor.rng.millis(300, 3_000);
            let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
            let message = v1::ConsumeRequest { group, queue, credit: 2, ..Default::default() };
            let call = self.tasks.consume(request(message, TIMEOUT));
            let Some(mut tasks) = self.actor.call("consume", TIMEOUT, call).await else { continue };
            while let Ok(Ok(Some(v1::ConsumeResponse { kind: Some(Kind::Task(task)) }))) =
                timeout_at(end, tasks.message()).await
            {
                self.record_delivery(&task);
                self.work(task).await;
            }
        }
    }

    async fn resume_halted_sequences(&mut self) {
        let message =
            v1::DeadRequest { group: GROUP.to_owned(), queue: QUEUE.to_owned(), all: true, ..Default::default() };
        self.actor.call("purge dead letters", TIMEOUT, self.tasks.purge(request(message, TIMEOUT))).await;
    }

    fn record_delivery(&self, v1::Task { task, attempt, value, sequence, sequence_token, .. }: &v1::Task) {
        let history = &self.actor.context.history;
        self.actor.note(&format!("received task {task} of {sequence} attempt {attempt} token={sequence_token}"));
        if text(value) != *sequence {
            let violation = format!("task {task} of sequence {} arrived with sequence {sequence:?}", text(value));
            history.record_violation(&self.actor.name, violation);
        }

        let now = history.next();
        let mut observations = self.actor.observations();
        let record = observations.sequences.task(sequence, *task);
        record.deliveries.insert((*sequence_token, *attempt));
        record.received.get_or_insert(now);
    }

    async fn work(&mut self, v1::Task { task, attempt, sequence, sequence_token: token, .. }: v1::Task) {
        let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
        if self.actor.rng.below(4) == 0 {
            let fence = v1::Fence {
                group: group.clone(),
                queue: queue.clone(),
                sequence: sequence.clone(),
                token,
                ..Default::default()
            };
            fences::write_later(&self.actor, self.maps.clone(), format!("sequence {sequence}"), fence);
        }
        pace(self.actor.rng.millis(0, 100)).await;

        let is_stopping = self.actor.observations().is_stopping;
        match self.actor.rng.below(16) {
            // The consumer never settles the task.
            0 if !is_stopping => {}
            1..=3 => {
                let delay_ms = Some(self.actor.rng.choose(&[0, 200]));
                let message = v1::RequeueRequest { group, queue, task, attempt, delay_ms, ..Default::default() };
                self.actor
                    .call(&format!("requeue {task}"), TIMEOUT, self.tasks.requeue(request(message, TIMEOUT)))
                    .await;
            }
            4 => {
                self.record_ending(&sequence, task);
                let message = v1::FailRequest { group, queue, task, attempt, ..Default::default() };
                self.actor.call(&format!("fail {task}"), TIMEOUT, self.tasks.fail(request(message, TIMEOUT))).await;
            }
            _ => {
                self.record_ending(&sequence, task);
                let message = v1::AckRequest { group, queue, task, attempt, ..Default::default() };
                self.actor.call(&format!("ack {task}"), TIMEOUT, self.tasks.ack(request(message, TIMEOUT))).await;
            }
        }
    }

    fn record_ending(&self, sequence: &str, task: u64) {
        let now = self.actor.context.history.next();
        self.actor.note(&format!("ends task {task} of {sequence}"));
        self.actor.observations().sequences.task(sequence, task).ending.get_or_insert(now);
    }
}
