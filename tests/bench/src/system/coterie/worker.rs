//! The consumers of the load's tasks, and the receivers of its messages.

use anyhow::{Context as _, Result, bail};
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use coterie_proto::v1::{
    AckRequest, ConsumeRequest, CreateGroupRequest, JoinRequest, Operation, OperationBatch, ReceiveRequest,
    ReplyRequest, ResultBatch, SendRequest, SubmitRequest, consume_response, join_stream_response, receive_response,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Streaming;
use tonic::transport::Channel;

use super::operations::open_stream;
use crate::load::{MEMBERS, Workload};
use crate::system::SHARDS;

/// The maximum number of tasks that a consumer holds.
const CREDIT: u32 = 256;
const QUEUE: &str = "jobs";
const CONNECTION: &str = "talk";
/// Operation IDs. A consumer uses the number of its shard instead.
const JOIN: u64 = 1_000;
const RECEIVE: u64 = 1_001;
const RESPONSE: u64 = 1_002;

/// Builds a task for the queue of a shard. It completes with the consumer's ack.
pub(super) fn submit(shard: usize, value: bytes::Bytes) -> Request {
    let (group, queue) = (queue_group(shard), QUEUE.to_owned());
    Request::Submit(SubmitRequest { group, queue, value, ..SubmitRequest::default() })
}

/// Builds a message to the receiver on the next member.
pub(super) fn send(index: usize, value: bytes::Bytes) -> Request {
    let (group, connection) = (receiver_group((index + 1) % MEMBERS), CONNECTION.to_owned());
    Request::Send(SendRequest { group, connection, value, ..SendRequest::default() })
}

/// Returns the group of a shard's queue. The groups cover all partitions.
fn queue_group(shard: usize) -> String {
    format!("crew-{}", shard % SHARDS)
}

/// Returns the group of a member's receiver, which is its only member and so its leader.
fn receiver_group(index: usize) -> String {
    format!("club-{index}")
}

/// A running consumer or receiver. Dropping this stops it.
pub(super) struct Worker(JoinHandle<()>);

impl Drop for Worker {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The operation stream of a worker.
struct WorkerStream {
    send: mpsc::Sender<OperationBatch>,
    responses: Streaming<ResultBatch>,
}

impl WorkerStream {
    async fn send(&self, operations: Vec<(u64, Request)>) -> Result<()> {
        let operation = |(id, request)| Operation { id, request: Some(request), ..Operation::default() };
        let operations = operations.into_iter().map(operation).collect();
        self.send.send(OperationBatch { operations }).await.context("the stream of operations ended")
    }

    async fn next(&mut self) -> Result<Vec<(u64, Response)>> {
        let batch = self.responses.message().await?.context("the stream of operations ended")?;
        Ok(batch.results.into_iter().filter_map(|result| Some((result.id, result.response?))).collect())
    }

    /// Reads one batch, and acks or replies to all of it in one batch.
    async fn respond(&mut self) -> Result<()> {
        let mut done = Vec::new();
        for (id, response) in self.next().await? {
            match response {
                Response::Consume(event) => {
                    let Some(consume_response::Kind::Task(task)) = event.kind else {
                        bail!("a consumer ended: {event:?}")
                    };
                    let (group, queue) = (queue_group(usize::try_from(id)?), QUEUE.to_owned());
                    let (task, attempt) = (task.task, task.attempt);
                    done.push((
                        RESPONSE,
                        Request::Ack(AckRequest { group, queue, task, attempt, ..AckRequest::default() }),
                    ));
                }
                Response::Receive(event) => {
                    let Some(receive_response::Kind::Message(message)) = event.kind else {
                        bail!("a receiver ended: {event:?}")
                    };
                    done.push((
                        RESPONSE,
                        Request::Reply(ReplyRequest {
                            message: message.message,
                            value: Some(message.value),
                            not_owner: false,
                        }),
                    ));
                }
                Response::Begun(_) | Response::Ack(_) | Response::Reply(_) | Response::Join(_) => {}
                other => bail!("unexpected response to operation {id}: {other:?}"),
            }
        }
        if !done.is_empty() {
            self.send(done).await?;
        }
        Ok(())
    }
}

/// Starts a worker for the member at `index`, and returns when it is ready.
pub(super) async fn start(channel: &Channel, work: Workload, index: usize) -> Result<Worker> {
    let (send, responses) = open_stream(channel).await?;
    let mut stream = WorkerStream { send, responses };
    if work == Workload::Task {
        consume(&mut stream, index).await?
    } else {
        receive(&mut stream, index).await?
    }
    Ok(Worker(tokio::spawn(async move {
        loop {
            if let Err(error) = stream.respond().await {
                eprintln!("a worker of the benchmark ended: {error:#}");
                return;
            }
        }
    })))
}

/// Creates and consumes this member's share of the queues.
async fn consume(stream: &mut WorkerStream, index: usize) -> Result<()> {
    let shards: Vec<usize> = (index..SHARDS).step_by(MEMBERS).collect();
    let create =
        |shard: &usize| Request::CreateGroup(CreateGroupRequest { group: queue_group(*shard), ..Default::default() });
    stream.send(shards.iter().map(|shard| (*shard as u64, create(shard))).collect()).await?;
    let mut created = 0;
    while created < shards.len() {
        for (_, response) in stream.next().await? {
            let Response::CreateGroup(_) = response else { bail!("creating a group failed: {response:?}") };
            created += 1;
        }
    }
    let consume = |shard: usize| {
        let (group, queue) = (queue_group(shard), QUEUE.to_owned());
        Request::Consume(ConsumeRequest { group, queue, credit: CREDIT, ..ConsumeRequest::default() })
    };
    stream.send(shards.into_iter().map(|shard| (shard as u64, consume(shard))).collect()).await
}

/// Joins a group and opens a receiver. Returns when the sidecar confirms it.
async fn receive(stream: &mut WorkerStream, index: usize) -> Result<()> {
    let join = JoinRequest { group: receiver_group(index), ..JoinRequest::default() };
    stream.send(vec![(JOIN, Request::Join(join))]).await?;
    let member = loop {
        let joined = stream.next().await?.into_iter().find_map(|(_, response)| match response {
            Response::Join(event) => match event.kind {
                Some(join_stream_response::Kind::Joined(joined)) => Some(Ok(joined.member.unwrap_or_default().id)),
                _ => None,
            },
            Response::Begun(_) => None,
            other => Some(Err(other)),
        });
        match joined {
            Some(Ok(member)) => break member,
            Some(Err(why)) => bail!("joining the group failed: {why:?}"),
            None => {}
        }
    };
    let (group, connection) = (receiver_group(index), CONNECTION.to_owned());
    let receive = ReceiveRequest { group, connection, member, ..ReceiveRequest::default() };
    stream.send(vec![(RECEIVE, Request::Receive(receive))]).await?;
    loop {
        for (id, response) in stream.next().await? {
            match response {
                Response::Begun(_) if id == RECEIVE => return Ok(()),
                Response::Failure(failure) => bail!("opening the receiver failed: {failure:?}"),
                _ => {}
            }
        }
    }
}
