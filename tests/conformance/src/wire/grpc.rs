//! The gRPC client of the tests. It adds nothing to the generated client.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::cluster_info_client::ClusterInfoClient;
use coterie_proto::v1::groups_client::GroupsClient;
use tonic::transport::Endpoint;
use tonic::{Request, Status, Streaming};
use uuid::Uuid;

use super::groups::{Conditions, JoinEvent, JoinParams, StreamMembership, Wire};
use super::operation_stream::Transport;
use super::response::{CallResult, Events, Failure};

mod messages;
mod primitives;
mod queues;
mod shards;

/// A gRPC client that makes unary calls or, if `STREAMED`, sends each call through the operation stream.
#[derive(Clone, Debug)]
pub struct Grpc<const STREAMED: bool = false> {
    channel: Transport,
    identity: Option<(Uuid, Uuid)>,
    deadline: Duration,
    traceparent: Option<String>,
    partition_group: String,
}

impl<const STREAMED: bool> Grpc<STREAMED> {
    fn groups(&self) -> GroupsClient<Transport> {
        GroupsClient::new(self.channel.clone()).max_decoding_message_size(64 << 20).max_encoding_message_size(256 << 20)
    }

    fn stream_request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(traceparent) = &self.traceparent {
            request.metadata_mut().insert("traceparent", traceparent.parse().expect("test headers are ASCII"));
        }
        if let Some((client, id)) = self.identity {
            let mut put = |key: &'static str, id: Uuid| {
                request.metadata_mut().insert(key, id.to_string().parse().expect("a UUID is ASCII"));
            };
            put("coterie-client-id", client);
            put("coterie-request-id", id);
        }
        request
    }

    fn unary_request<T>(&self, message: T) -> Request<T> {
        let mut request = self.stream_request(message);
        let deadline = self.deadline.as_millis().to_string().parse().expect("digits are ASCII");
        request.metadata_mut().insert("coterie-timeout-ms", deadline);
        request
    }
}

fn failure(status: Status) -> Failure {
    let word =
        |key: &str| status.metadata().get(key).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let mut message = status.message().to_owned();
    let mut source = std::error::Error::source(&status);
    while let Some(cause) = source {
        message = format!("{message}: {cause}");
        source = cause.source();
    }
    Failure {
        code: word("coterie-code"),
        message,
        retry: word("coterie-retry"),
        status: format!("{:?}", status.code()),
    }
}

fn pump<T, R>(mut stream: Streaming<T>, mut take: impl FnMut(T) -> R + Send + 'static) -> Events<R>
where
    T: Send + 'static,
    R: Send + std::fmt::Debug + 'static,
{
    Events::start(|sender| async move {
        loop {
            let item = match stream.message().await {
                Ok(Some(item)) => Ok(take(item)),
                Ok(None) => return,
                Err(status) => Err(failure(status)),
            };
            let ends = item.is_err();
            if sender.send(item).is_err() || ends {
                return;
            }
        }
    })
}

impl<const STREAMED: bool> Wire for Grpc<STREAMED> {
    fn connect(endpoint: &str) -> Self {
        let endpoint = Endpoint::from_shared(endpoint.to_owned()).expect("tests give valid endpoints");
        Self {
            channel: if STREAMED { Transport::Streamed } else { Transport::Unary }(endpoint.connect_lazy()),
            identity: None,
            traceparent: None,
            deadline: Duration::from_secs(10),
            partition_group: String::new(),
        }
    }

    fn with_request_id(&self, client: Uuid, request: Uuid) -> Self {
        Self { identity: Some((client, request)), ..self.clone() }
    }

    fn with_traceparent(&self, traceparent: &str) -> Self {
        Self { traceparent: Some(traceparent.to_owned()), ..self.clone() }
    }

    fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline, ..self.clone() }
    }

    fn in_partition_group(&self, name: &str) -> Self {
        Self { partition_group: name.to_owned(), ..self.clone() }
    }

    async fn create(&self, group: &str, config: Option<v1::GroupConfig>) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::CreateGroupRequest { group, partition_group, config, replication: None };
        Ok(self.groups().create(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn read(&self, group: &str, consistency: v1::Consistency) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message =
            v1::GetGroupRequest { group, partition_group, consistency: consistency.into(), page: String::new() };
        Ok(self.groups().get(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn list(&self) -> CallResult<Vec<v1::Group>> {
        let message = v1::ListGroupsRequest { partition_group: self.partition_group.clone(), ..Default::default() };
        Ok(self.groups().list(self.unary_request(message)).await.map_err(failure)?.into_inner().groups)
    }

    async fn configure(&self, group: &str, config: v1::GroupConfig, conditions: Conditions) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let (if_config_revision, if_term) = (unless_zero(conditions.config_revision), unless_zero(conditions.term));
        let config = Some(config);
        let message = v1::ConfigureGroupRequest { group, partition_group, config, if_config_revision, if_term };
        Ok(self.groups().configure(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn delete(&self, group: &str) -> CallResult<()> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::DeleteGroupRequest { group, partition_group };
        self.groups().delete(self.unary_request(message)).await.map_err(failure).map(|_| ())
    }

    async fn join(&self, group: &str, params: JoinParams) -> CallResult<v1::JoinResponse> {
        Ok(self
            .groups()
            .join(self.unary_request(self.join_request(group, params)))
            .await
            .map_err(failure)?
            .into_inner())
    }

    async fn join_stream(&self, group: &str, params: JoinParams) -> CallResult<StreamMembership> {
        // The deadline bounds the join, and not its stream.
        let request = self.unary_request(self.join_request(group, params));
        let mut stream = self.groups().join_stream(request).await.map_err(failure)?.into_inner();
        let first = stream.message().await.map_err(failure)?.and_then(|first| first.kind);
        let Some(JoinEvent::Joined(joined)) = first else {
            panic!("a join stream must start with `joined`, not with {first:?}")
        };
        let events = pump(stream, |event: v1::JoinStreamResponse| event.kind.expect("the event has a kind"));
        Ok(StreamMembership { joined, events })
    }

    async fn renew(&self, group: &str, member: u64) -> CallResult<v1::RenewResponse> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::RenewRequest { group, partition_group, member };
        Ok(self.groups().renew(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn leave(&self, group: &str, member: u64) -> CallResult<()> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::LeaveRequest { group, partition_group, member };
        self.groups().leave(self.unary_request(message)).await.map_err(failure).map(|_| ())
    }

    async fn set_metadata(
        &self,
        group: &str,
        member: u64,
        metadata: BTreeMap<String, String>,
        if_term: u64,
    ) -> CallResult<v1::Member> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let metadata = metadata.into_iter().collect();
        let message =
            v1::SetMetadataRequest { group, partition_group, member, metadata, if_term: unless_zero(if_term) };
        Ok(self.groups().set_metadata(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn step_down(&self, group: &str, if_term: u64) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message =
            v1::StepDownRequest { group, partition_group, if_term: unless_zero(if_term), reason: String::new() };
        Ok(self.groups().step_down(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn promote(&self, group: &str, member: u64, reason: &str) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::PromoteRequest { group, partition_group, member, reason: reason.to_owned() };
        Ok(self.groups().promote(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn evict(&self, group: &str, member: u64, reason: &str) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::EvictRequest { group, partition_group, member, reason: reason.to_owned() };
        Ok(self.groups().evict(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn set_candidate(&self, group: &str, member: u64, candidate: bool) -> CallResult<v1::Member> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::SetCandidateRequest { group, partition_group, member, candidate };
        Ok(self.groups().set_candidate(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn release(&self, group: &str, term: u64) -> CallResult<v1::Group> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::ReleaseRequest { group, partition_group, term };
        Ok(self.groups().release(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn watch(&self, group: &str, after: &str) -> CallResult<Events<v1::GroupEvent>> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::WatchRequest { group, partition_group, after: after.to_owned(), ..Default::default() };
        let stream = self.groups().watch(self.stream_request(message)).await.map_err(failure)?.into_inner();
        Ok(pump(stream, |event| event))
    }

    async fn confirm(&self, group: &str, member: u64, unfinished_term: u64) -> CallResult<v1::SelfState> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::SelfRequest { group, partition_group, member, confirms: true, unfinished_term };
        Ok(self.groups().self_(self.unary_request(message)).await.map_err(failure)?.into_inner().members.remove(0))
    }

    async fn get_self(&self, group: &str) -> CallResult<v1::SelfResponse> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::SelfRequest { group, partition_group, ..Default::default() };
        Ok(self.groups().self_(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn status(&self) -> CallResult<v1::StatusResponse> {
        let mut client = ClusterInfoClient::new(self.channel.clone());
        Ok(client.status(self.unary_request(v1::StatusRequest {})).await.map_err(failure)?.into_inner())
    }
}

impl<const STREAMED: bool> Grpc<STREAMED> {
    fn join_request(&self, group: &str, params: JoinParams) -> v1::JoinRequest {
        let JoinParams { metadata, zone, ttl_ms, shards, confirm_timeout_ms, outlasts_drain } = params;
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let metadata = metadata.into_iter().collect();
        let shards = shards.unwrap_or_default();
        v1::JoinRequest {
            group,
            partition_group,
            metadata,
            zone,
            ttl_ms,
            candidate: None,
            brief: false,
            shards: shards.count,
            max_shards: shards.max,
            rebalance_delay_ms: shards.delay_ms,
            confirm_timeout_ms,
            outlasts_drain,
        }
    }
}

/// Leaves out a number for which the tests write 0.
fn unless_zero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}
