//! Receivers and senders of messages. A receiver joins a group, replies to messages, consumes tasks for everyone, and
//! leaves at a random moment. A sender sends several messages at once over one stream.

use std::sync::Arc;

use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::join_stream_response::Kind as JoinEvent;
use coterie_proto::v1::messages_client::MessagesClient;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::receive_response::Kind;
use coterie_proto::v1::result::Response;
use coterie_proto::v1::tasks_client::TasksClient;
use futures_util::stream;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

use crate::broadcasts::{self, GROUP};
use crate::call::{TIMEOUT, pace, request, text};
use crate::checkers::messages::{Message, SendOutcome};
use crate::context::{Actor, ClientContext};
use crate::progress::Activity;

const CONNECTION: &str = "talk";
/// A message goes to one of this many most recent members, some of which have left.
const RECENT: usize = 6;

/// Starts a receiver and a sender for one sidecar.
pub fn start(context: &ClientContext) {
    let channel = context.channel();
    let (groups, messages) = (GroupsClient::new(channel.clone()), MessagesClient::new(channel.clone()));
    let tasks = TasksClient::new(channel.clone());
    tokio::spawn(Receiver { actor: context.client("receiver"), groups, messages, tasks }.run());
    tokio::spawn(Sender { actor: context.client("sender"), operations: OperationsClient::new(channel) }.run());
}

struct Receiver {
    actor: Arc<Actor>,
    groups: GroupsClient<Channel>,
    messages: MessagesClient<Channel>,
    tasks: TasksClient<Channel>,
}

impl Receiver {
    async fn run(mut self) {
        while !self.actor.observations().is_stopping {
            self.actor.rest(5, 300).await;
            let message = v1::JoinRequest { group: GROUP.to_owned(), ..v1::JoinRequest::default() };
            let call = self.groups.join_stream(request(message, TIMEOUT));
            let Some(mut stream) = self.actor.call(&format!("join {GROUP}"), TIMEOUT, call).await else { continue };
            let first = tokio::time::timeout(TIMEOUT, stream.message()).await;
            let Ok(Ok(Some(v1::JoinStreamResponse { kind: Some(JoinEvent::Joined(joined)) }))) = first else {
                continue;
            };
            let member = joined.member.unwrap_or_default().id;
            self.actor.note(&format!("joined {GROUP} member={member}"));
            let reading = tokio::spawn(async move { while let Ok(Some(_)) = stream.message().await {} });
            let (actor, tasks) = (self.actor.clone(), self.tasks.clone());
            let end = Instant::now() + self.actor.rng.millis(200, 6_000);
            tokio::join!(self.receive(member, end), broadcasts::work(&actor, tasks, member, end));
            // Closing the stream ends the membership.
            reading.abort();
        }
    }

    async fn receive(&mut self, member: u64, end: Instant) {
        let (group, connection) = (GROUP.to_owned(), CONNECTION.to_owned());
        let message = v1::ReceiveRequest { group, member, connection, ..v1::ReceiveRequest::default() };
        let call = self.messages.receive(request(message, TIMEOUT));
        let Some(mut messages) = self.actor.call(&format!("receive {member}"), TIMEOUT, call).await else { return };
        self.actor.observations().messages.members.push(member);
        while let Ok(Ok(Some(v1::ReceiveResponse { kind: Some(Kind::Message(message)) }))) =
            timeout_at(end, messages.message()).await
        {
            self.respond(member, message).await;
        }
    }

    async fn respond(&mut self, member: u64, v1::DirectMessage { message, value, .. }: v1::DirectMessage) {
        let value = text(&value);
        let Ok(number) = value.parse::<u64>() else {
            return self
                .actor
                .context
                .history
                .record_violation(&self.actor.name, format!("received a message that was never sent: {value:?}"));
        };
        self.actor.note(&format!("received message {number} member={member}"));
        self.actor.observations().messages.sent.entry(number).or_default().delivered.push(member);
        self.actor.observations().messages.delivered.entry(member).or_default().push(number);
        if self.actor.observations().messages.sent[&number].sidecar != self.actor.context.member {
            self.actor.record_progress(Activity::MessageReceived);
        }
        // Some messages take time, so that others queue up.
        if self.actor.rng.below(4) == 0 {
            pace(self.actor.rng.millis(0, 100)).await;
        }
        let reply = match self.actor.rng.below(16) {
            0 => return,
            1 | 2 => None,
            _ => Some(format!("{number} {member}")),
        };
        self.actor.observations().messages.sent.entry(number).or_default().replies.push(reply.clone());
        let ack = v1::ReplyRequest { message, value: reply.map(|reply| reply.into_bytes().into()), not_owner: false };
        let call = self.messages.reply(request(ack, TIMEOUT));
        self.actor.call(&format!("reply {number}"), TIMEOUT, call).await;
    }
}

struct Sender {
    actor: Arc<Actor>,
    operations: OperationsClient<Channel>,
}

impl Sender {
    async fn run(mut self) {
        while !self.actor.observations().is_stopping {
            self.actor.rest(10, 200).await;
            let members = self.actor.observations().messages.members.clone();
            let recent = &members[members.len().saturating_sub(RECENT)..];
            let to = match self.actor.rng.below(4) {
                0 => 0,
                _ if recent.is_empty() => continue,
                _ => self.actor.rng.choose(recent),
            };
            let numbers: Vec<u64> = (0..=self.actor.rng.below(5)).map(|_| self.actor.context.history.next()).collect();
            for number in &numbers {
                let mut observations = self.actor.observations();
                // The history keeps the message even if the sender crashes.
                let sidecar = self.actor.context.member.clone();
                let message = Message { sidecar, to, batch: numbers[0], ..Message::default() };
                observations.messages.sent.insert(*number, message);
            }
            self.actor.note(&format!("sends {numbers:?} to={to}"));
            self.send(to, &numbers).await;
        }
    }

    /// Sends messages in one batch, and waits for all responses or a timeout.
    async fn send(&mut self, member: u64, numbers: &[u64]) {
        let operation = |number: &u64| {
            let (group, connection) = (GROUP.to_owned(), CONNECTION.to_owned());
            let value = number.to_string().into_bytes().into();
            let sent = v1::SendRequest {
                group,
                member: (member != 0).then_some(member),
                connection,
                value,
                ..v1::SendRequest::default()
            };
            let timeout_ms = u64::try_from(TIMEOUT.as_millis()).expect("short");
            v1::Operation { id: *number, timeout_ms, request: Some(Request::Send(sent)), ..v1::Operation::default() }
        };
        let batch = v1::OperationBatch { operations: numbers.iter().map(operation).collect() };
        let call = self.operations.stream(stream::iter([batch]));
        let Some(mut responses) = self.actor.call("stream", TIMEOUT, call).await else { return };
        let (mut open, until) = (numbers.len(), Instant::now() + TIMEOUT + TIMEOUT / 2);
        while open > 0
            && let Ok(Ok(Some(batch))) = timeout_at(until, responses.message()).await
        {
            open -= batch.results.len();
            batch.results.into_iter().for_each(|result| self.record_outcome(result));
        }
    }

    fn record_outcome(&self, v1::Result { id, response }: v1::Result) {
        let outcome = match response {
            Some(Response::Send(sent)) => SendOutcome::Replied(sent.member, sent.reply.map(|reply| text(&reply))),
            Some(Response::Failure(failure)) if failure.code == "unknown" => SendOutcome::Unknown,
            Some(Response::Failure(failure)) => SendOutcome::Rejected(failure.code),
            other => {
                return self
                    .actor
                    .context
                    .history
                    .record_violation(&self.actor.name, format!("message {id}: {other:?}"));
            }
        };
        self.actor.note(&format!("message {id}: {outcome:?}"));
        self.actor.observations().messages.sent.entry(id).or_default().outcome = outcome;
    }
}
