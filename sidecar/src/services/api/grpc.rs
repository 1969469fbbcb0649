//! The gRPC services of the application API. Each method calls one operation of [`Ops`].

use coterie_core::limits::{REQUEST_BYTES_MAX, VALUE_BYTES_MAX};
use coterie_proto::shared::operations_server::{Operations, OperationsServer};
use coterie_proto::v1;
use coterie_proto::v1::cluster_info_server::{ClusterInfo, ClusterInfoServer};
use coterie_proto::v1::groups_server::{Groups, GroupsServer};
use coterie_proto::v1::locks_server::{Locks, LocksServer};
use coterie_proto::v1::maps_server::{Maps, MapsServer};
use coterie_proto::v1::messages_server::{Messages, MessagesServer};
use coterie_proto::v1::tasks_server::{Tasks, TasksServer};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt as _};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tonic_health::server::HealthReporter;

use super::call::{ParsedMetadata, RequestMetadata};
use super::error::{RpcResult, to_status};
use super::ops::Ops;
use super::stream::OperationStream;
use crate::base::limits::BATCH_BYTES_MAX;
use crate::base::state::SidecarState;

pub(super) mod first_frame;
mod reflection;

/// The services that health checks and reflection list.
const SERVICES: [&str; 7] = [
    v1::groups_server::SERVICE_NAME,
    v1::maps_server::SERVICE_NAME,
    v1::locks_server::SERVICE_NAME,
    v1::tasks_server::SERVICE_NAME,
    v1::messages_server::SERVICE_NAME,
    v1::operations_server::SERVICE_NAME,
    v1::cluster_info_server::SERVICE_NAME,
];

/// The size limit of a message that carries a value: the largest value, plus its key and names.
const MESSAGE_BYTES_MAX: usize = VALUE_BYTES_MAX + 8 * 1024;

/// Adds the gRPC services to the routes of the HTTP API. Serve them through a [`Gate`](super::gate::Gate).
pub fn add(router: axum::Router, ops: &Ops) -> axum::Router {
    let (reporter, health) = tonic_health::server::health_reporter();
    report_health(ops, reporter);
    let services = Services { ops: ops.clone() };
    let groups = GroupsServer::new(services.clone()).max_decoding_message_size(REQUEST_BYTES_MAX);
    let maps = MapsServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let locks = LocksServer::new(services.clone()).max_decoding_message_size(REQUEST_BYTES_MAX);
    let tasks = TasksServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let messages = MessagesServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let operations = OperationsServer::new(services.clone())
        .max_decoding_message_size(BATCH_BYTES_MAX)
        .max_encoding_message_size(BATCH_BYTES_MAX);
    let cluster = ClusterInfoServer::new(services).max_decoding_message_size(REQUEST_BYTES_MAX);
    Routes::from(reflection::add(router))
        .add_service(groups)
        .add_service(maps)
        .add_service(locks)
        .add_service(tasks)
        .add_service(messages)
        .add_service(operations)
        .add_service(cluster)
        .add_service(health)
        .into_axum_router()
}

/// Keeps the gRPC health service up to date: it reports `SERVING` only in the state `Running`.
fn report_health(ops: &Ops, reporter: HealthReporter) {
    let mut state = ops.backend().state.clone();
    let stopping = ops.backend().stopping.clone();
    let task = async move {
        loop {
            let serving = *state.borrow_and_update() == SidecarState::Running;
            let status =
                if serving { tonic_health::ServingStatus::Serving } else { tonic_health::ServingStatus::NotServing };
            for service in [""].into_iter().chain(SERVICES) {
                reporter.set_service_status(service, status).await;
            }
            tokio::select! {
                () = stopping.cancelled() => return,
                changed = state.changed() => if changed.is_err() { return },
            }
        }
    };
    ops.backend().env.spawn.spawn("api-health", Box::pin(task));
}

#[derive(Clone)]
struct Services {
    ops: Ops,
}

/// Implements a unary or a streaming method by an operation of [`Ops`].
///
/// The future is built in a function of its own. Under the lifetime bounds of `async_trait`, rustc proves anew for each
/// method that the whole sidecar is `Send`, which takes longer than checking the rest of the crate.
macro_rules! method {
    ($name:ident($request:ident) -> $response:ident = $operation:ident) => {
        method!(@ $name, $request, v1::$response, $operation, Response::new);
    };
    ($name:ident($request:ident) -> $stream:ident<$item:ident> = $operation:ident, $respond:expr) => {
        type $stream = BoxStream<'static, Result<v1::$item, Status>>;
        method!(@ $name, $request, BoxStream<'static, Result<v1::$item, Status>>, $operation, $respond);
    };
    (@ $name:ident, $request:ident, $response:ty, $operation:ident, $respond:expr) => {
        fn $name<'s: 'f, 'f>(&'s self, request: Request<v1::$request>) -> BoxFuture<'f, RpcResult<$response>> {
            fn run(ops: Ops, request: Request<v1::$request>) -> BoxFuture<'static, RpcResult<$response>> {
                let (call, message) = split(request);
                Box::pin(async move { ops.$operation(call, message).await.map($respond).map_err(to_status) })
            }
            run(self.ops.clone(), request)
        }
    };
}

fn split<T>(request: Request<T>) -> (ParsedMetadata, T) {
    let (metadata, _, message) = request.into_parts();
    (RequestMetadata::from_headers(&metadata.into_headers()), message)
}

fn respond_with_stream<T: Send + 'static>(
    messages: BoxStream<'static, T>,
) -> Response<BoxStream<'static, Result<T, Status>>> {
    Response::new(messages.map(Ok).boxed())
}

impl Groups for Services {
    method!(create(CreateGroupRequest) -> Group = create);
    method!(get(GetGroupRequest) -> Group = get);
    method!(list(ListGroupsRequest) -> ListGroupsResponse = list);
    method!(configure(ConfigureGroupRequest) -> Group = configure);
    method!(delete(DeleteGroupRequest) -> DeleteGroupResponse = delete);
    method!(join(JoinRequest) -> JoinResponse = join);
    method!(join_stream(JoinRequest) -> JoinStreamStream<JoinStreamResponse> = join_stream, first_frame::respond);
    method!(renew(RenewRequest) -> RenewResponse = renew);
    method!(leave(LeaveRequest) -> LeaveResponse = leave);
    method!(set_metadata(SetMetadataRequest) -> Member = set_metadata);
    method!(step_down(StepDownRequest) -> Group = step_down);
    method!(release(ReleaseRequest) -> Group = release);
    method!(promote(PromoteRequest) -> Group = promote);
    method!(evict(EvictRequest) -> Group = evict);
    method!(set_candidate(SetCandidateRequest) -> Member = set_candidate);
    method!(watch(WatchRequest) -> WatchStream<GroupEvent> = watch, first_frame::respond);
    method!(self_(SelfRequest) -> SelfResponse = self_state);
    method!(wait_for_members(WaitForMembersRequest) -> WaitForMembersResponse = wait_for_members);
    method!(list_terms(ListTermsRequest) -> ListTermsResponse = list_terms);
    method!(take_shards(TakeShardsRequest) -> TakeShardsResponse = take_shards);
    method!(self_shards(SelfShardsRequest) -> OwnedShards = self_shards);
    method!(release_shards(ReleaseShardsRequest) -> ReleaseShardsResponse = release_shards);
    method!(get_shards(GetShardsRequest) -> Shards = get_shards);
    method!(watch_shards(WatchShardsRequest) -> WatchShardsStream<ShardsEvent> = watch_shards, respond_with_stream);
}

impl Maps for Services {
    method!(create(CreateMapRequest) -> CreateMapResponse = create_map);
    method!(put(PutRequest) -> PutResponse = put_entry);
    method!(get(GetEntryRequest) -> GetEntryResponse = get_entry);
    method!(delete(DeleteEntryRequest) -> DeleteEntryResponse = write_entry);
    method!(list(ListEntriesRequest) -> ListEntriesResponse = list_entries);
    method!(watch(WatchMapRequest) -> WatchStream<MapEvent> = watch_map, respond_with_stream);
    method!(drop(DropMapRequest) -> DropMapResponse = drop_map);
    method!(list_maps(ListMapsRequest) -> ListMapsResponse = list_maps);
    method!(touch(TouchRequest) -> TouchResponse = touch);
    method!(add(AddRequest) -> AddResponse = add);
    method!(transact(TransactRequest) -> TransactResponse = transact);
    method!(take_permits(TakePermitsRequest) -> TakePermitsResponse = take_permits);
    method!(wait_for_number(WaitForNumberRequest) -> WaitForNumberResponse = wait_for_number);
}

impl Locks for Services {
    method!(create(CreateLockRequest) -> CreateLockResponse = create_lock);
    method!(acquire(AcquireRequest) -> AcquireResponse = acquire);
    method!(renew(RenewLockRequest) -> RenewLockResponse = renew_lock);
    method!(release(ReleaseLockRequest) -> ReleaseLockResponse = release_lock);
    method!(get(GetLockRequest) -> Lock = get_lock);
    method!(list_locks(ListLocksRequest) -> ListLocksResponse = list_locks);
}

impl Tasks for Services {
    method!(submit(SubmitRequest) -> TaskState = submit);
    method!(submit_in_sequence(SubmitRequest) -> TaskState = submit);
    method!(wait(WaitTaskRequest) -> TaskState = wait_task);
    method!(consume(ConsumeRequest) -> ConsumeStream<ConsumeResponse> = consume, respond_with_stream);
    method!(start(StartRequest) -> StartResponse = start_task);
    method!(heartbeat(HeartbeatRequest) -> HeartbeatResponse = heartbeat);
    method!(ack(AckRequest) -> SettleResponse = ack);
    method!(fail(FailRequest) -> SettleResponse = fail);
    method!(requeue(RequeueRequest) -> SettleResponse = requeue);
    method!(extend(ExtendRequest) -> SettleResponse = extend);
    method!(get(GetQueueRequest) -> Queue = get_queue);
    method!(list_queues(ListQueuesRequest) -> ListQueuesResponse = list_queues);
    method!(list_dead(ListDeadRequest) -> ListDeadResponse = list_dead);
    method!(redrive(DeadRequest) -> DeadResponse = redrive);
    method!(purge(DeadRequest) -> DeadResponse = purge);
    method!(list_waiting(ListWaitingRequest) -> ListWaitingResponse = list_waiting);
    method!(cancel_task(CancelTaskRequest) -> CancelTasksResponse = cancel_task);
    method!(purge_waiting(PurgeWaitingRequest) -> CancelTasksResponse = purge_waiting);
    method!(drain(DrainRequest) -> DrainResponse = drain_consumers);
    method!(set_schedule(SetScheduleRequest) -> Schedule = set_schedule);
    method!(delete_schedule(DeleteScheduleRequest) -> DeleteScheduleResponse = delete_schedule);
    method!(list_schedules(ListSchedulesRequest) -> ListSchedulesResponse = list_schedules);
}

impl Messages for Services {
    method!(send(SendRequest) -> SendResponse = send);
    method!(send_to_owner(SendToOwnerRequest) -> SendResponse = send_to_owner);
    method!(receive(ReceiveRequest) -> ReceiveStream<ReceiveResponse> = receive, respond_with_stream);
    method!(reply(ReplyRequest) -> ReplyResponse = reply);
}

#[tonic::async_trait]
impl Operations for Services {
    type StreamStream = OperationStream;

    async fn stream(&self, request: Request<Streaming<v1::OperationBatch>>) -> RpcResult<Self::StreamStream> {
        Ok(Response::new(OperationStream::new(self.ops.clone(), request.into_inner())))
    }
}

#[tonic::async_trait]
impl ClusterInfo for Services {
    async fn status(&self, _: Request<v1::StatusRequest>) -> RpcResult<v1::StatusResponse> {
        Ok(Response::new(self.ops.status().await))
    }
}
