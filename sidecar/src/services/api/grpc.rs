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

mod first_frame;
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

/// Adds the gRPC services to the routes of the HTTP API.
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
        .layer(axum::middleware::map_response(first_frame::prepend))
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

/// Calls a unary operation with the request's metadata and message.
macro_rules! unary {
    ($ops:expr, $request:ident, $op:ident) => {{
        let (call, message) = split($request);
        $ops.$op(call, message).await.map(Response::new).map_err(to_status)
    }};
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

#[tonic::async_trait]
impl Groups for Services {
    async fn create(&self, request: Request<v1::CreateGroupRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, create)
    }

    async fn get(&self, request: Request<v1::GetGroupRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, get)
    }

    async fn list(&self, request: Request<v1::ListGroupsRequest>) -> RpcResult<v1::ListGroupsResponse> {
        unary!(self.ops, request, list)
    }

    async fn configure(&self, request: Request<v1::ConfigureGroupRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, configure)
    }

    async fn delete(&self, request: Request<v1::DeleteGroupRequest>) -> RpcResult<v1::DeleteGroupResponse> {
        unary!(self.ops, request, delete)
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> RpcResult<v1::JoinResponse> {
        unary!(self.ops, request, join)
    }

    type JoinStreamStream = BoxStream<'static, Result<v1::JoinStreamResponse, Status>>;

    async fn join_stream(&self, request: Request<v1::JoinRequest>) -> RpcResult<Self::JoinStreamStream> {
        let (call, message) = split(request);
        self.ops.join_stream(call, message).await.map(first_frame::respond).map_err(to_status)
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> RpcResult<v1::RenewResponse> {
        unary!(self.ops, request, renew)
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> RpcResult<v1::LeaveResponse> {
        unary!(self.ops, request, leave)
    }

    async fn set_metadata(&self, request: Request<v1::SetMetadataRequest>) -> RpcResult<v1::Member> {
        unary!(self.ops, request, set_metadata)
    }

    async fn step_down(&self, request: Request<v1::StepDownRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, step_down)
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, release)
    }

    async fn promote(&self, request: Request<v1::PromoteRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, promote)
    }

    async fn evict(&self, request: Request<v1::EvictRequest>) -> RpcResult<v1::Group> {
        unary!(self.ops, request, evict)
    }

    async fn set_candidate(&self, request: Request<v1::SetCandidateRequest>) -> RpcResult<v1::Member> {
        unary!(self.ops, request, set_candidate)
    }

    type WatchStream = BoxStream<'static, Result<v1::GroupEvent, Status>>;

    async fn watch(&self, request: Request<v1::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let (call, message) = split(request);
        self.ops.watch(call, message).await.map(first_frame::respond).map_err(to_status)
    }

    async fn self_(&self, request: Request<v1::SelfRequest>) -> RpcResult<v1::SelfResponse> {
        unary!(self.ops, request, self_state)
    }
}

#[tonic::async_trait]
impl Maps for Services {
    async fn create(&self, request: Request<v1::CreateMapRequest>) -> RpcResult<v1::CreateMapResponse> {
        unary!(self.ops, request, create_map)
    }

    async fn put(&self, request: Request<v1::PutRequest>) -> RpcResult<v1::PutResponse> {
        unary!(self.ops, request, put_entry)
    }

    async fn get(&self, request: Request<v1::GetEntryRequest>) -> RpcResult<v1::GetEntryResponse> {
        unary!(self.ops, request, get_entry)
    }

    async fn delete(&self, request: Request<v1::DeleteEntryRequest>) -> RpcResult<v1::DeleteEntryResponse> {
        unary!(self.ops, request, write_entry)
    }

    async fn list(&self, request: Request<v1::ListEntriesRequest>) -> RpcResult<v1::ListEntriesResponse> {
        unary!(self.ops, request, list_entries)
    }

    type WatchStream = BoxStream<'static, Result<v1::MapEvent, Status>>;

    async fn watch(&self, request: Request<v1::WatchMapRequest>) -> RpcResult<Self::WatchStream> {
        let (call, message) = split(request);
        self.ops.watch_map(call, message).await.map(respond_with_stream).map_err(to_status)
    }

    async fn drop(&self, request: Request<v1::DropMapRequest>) -> RpcResult<v1::DropMapResponse> {
        unary!(self.ops, request, drop_map)
    }

    async fn list_maps(&self, request: Request<v1::ListMapsRequest>) -> RpcResult<v1::ListMapsResponse> {
        unary!(self.ops, request, list_maps)
    }

    async fn touch(&self, request: Request<v1::TouchRequest>) -> RpcResult<v1::TouchResponse> {
        unary!(self.ops, request, touch)
    }

    async fn add(&self, request: Request<v1::AddRequest>) -> RpcResult<v1::AddResponse> {
        unary!(self.ops, request, add)
    }

    async fn transact(&self, request: Request<v1::TransactRequest>) -> RpcResult<v1::TransactResponse> {
        unary!(self.ops, request, transact)
    }
}

#[tonic::async_trait]
impl Locks for Services {
    async fn create(&self, request: Request<v1::CreateLockRequest>) -> RpcResult<v1::CreateLockResponse> {
        unary!(self.ops, request, create_lock)
    }

    async fn acquire(&self, request: Request<v1::AcquireRequest>) -> RpcResult<v1::AcquireResponse> {
        unary!(self.ops, request, acquire)
    }

    async fn renew(&self, request: Request<v1::RenewLockRequest>) -> RpcResult<v1::RenewLockResponse> {
        unary!(self.ops, request, renew_lock)
    }

    async fn release(&self, request: Request<v1::ReleaseLockRequest>) -> RpcResult<v1::ReleaseLockResponse> {
        unary!(self.ops, request, release_lock)
    }

    async fn get(&self, request: Request<v1::GetLockRequest>) -> RpcResult<v1::Lock> {
        unary!(self.ops, request, get_lock)
    }

    async fn list_locks(&self, request: Request<v1::ListLocksRequest>) -> RpcResult<v1::ListLocksResponse> {
        unary!(self.ops, request, list_locks)
    }
}

#[tonic::async_trait]
impl Tasks for Services {
    async fn submit(&self, request: Request<v1::SubmitRequest>) -> RpcResult<v1::TaskState> {
        unary!(self.ops.clone(), request, submit)
    }

    async fn wait(&self, request: Request<v1::WaitTaskRequest>) -> RpcResult<v1::TaskState> {
        unary!(self.ops.clone(), request, wait_task)
    }

    type ConsumeStream = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

    async fn consume(&self, request: Request<v1::ConsumeRequest>) -> RpcResult<Self::ConsumeStream> {
        let (call, message) = split(request);
        self.ops.consume(call, message).await.map(respond_with_stream).map_err(to_status)
    }

    async fn ack(&self, request: Request<v1::AckRequest>) -> RpcResult<v1::SettleResponse> {
        unary!(self.ops, request, ack)
    }

    async fn fail(&self, request: Request<v1::FailRequest>) -> RpcResult<v1::SettleResponse> {
        unary!(self.ops, request, fail)
    }

    async fn requeue(&self, request: Request<v1::RequeueRequest>) -> RpcResult<v1::SettleResponse> {
        unary!(self.ops, request, requeue)
    }

    async fn extend(&self, request: Request<v1::ExtendRequest>) -> RpcResult<v1::SettleResponse> {
        unary!(self.ops, request, extend)
    }

    async fn get(&self, request: Request<v1::GetQueueRequest>) -> RpcResult<v1::Queue> {
        unary!(self.ops, request, get_queue)
    }

    async fn list_queues(&self, request: Request<v1::ListQueuesRequest>) -> RpcResult<v1::ListQueuesResponse> {
        unary!(self.ops, request, list_queues)
    }

    async fn list_dead(&self, request: Request<v1::ListDeadRequest>) -> RpcResult<v1::ListDeadResponse> {
        unary!(self.ops, request, list_dead)
    }

    async fn redrive(&self, request: Request<v1::DeadRequest>) -> RpcResult<v1::DeadResponse> {
        unary!(self.ops, request, redrive)
    }

    async fn purge(&self, request: Request<v1::DeadRequest>) -> RpcResult<v1::DeadResponse> {
        unary!(self.ops, request, purge)
    }

    async fn list_waiting(&self, request: Request<v1::ListWaitingRequest>) -> RpcResult<v1::ListWaitingResponse> {
        unary!(self.ops, request, list_waiting)
    }

    async fn cancel_task(&self, request: Request<v1::CancelTaskRequest>) -> RpcResult<v1::CancelTasksResponse> {
        unary!(self.ops, request, cancel_task)
    }

    async fn purge_waiting(&self, request: Request<v1::PurgeWaitingRequest>) -> RpcResult<v1::CancelTasksResponse> {
        unary!(self.ops, request, purge_waiting)
    }

    async fn drain(&self, request: Request<v1::DrainRequest>) -> RpcResult<v1::DrainResponse> {
        unary!(self.ops, request, drain_consumers)
    }

    async fn set_schedule(&self, request: Request<v1::SetScheduleRequest>) -> RpcResult<v1::Schedule> {
        unary!(self.ops, request, set_schedule)
    }

    async fn delete_schedule(
        &self,
        request: Request<v1::DeleteScheduleRequest>,
    ) -> RpcResult<v1::DeleteScheduleResponse> {
        unary!(self.ops, request, delete_schedule)
    }

    async fn list_schedules(&self, request: Request<v1::ListSchedulesRequest>) -> RpcResult<v1::ListSchedulesResponse> {
        unary!(self.ops, request, list_schedules)
    }
}

#[tonic::async_trait]
impl Messages for Services {
    async fn send(&self, request: Request<v1::SendRequest>) -> RpcResult<v1::SendResponse> {
        unary!(self.ops, request, send)
    }

    type ReceiveStream = BoxStream<'static, Result<v1::ReceiveResponse, Status>>;

    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> RpcResult<Self::ReceiveStream> {
        let (call, message) = split(request);
        self.ops.receive(call, message).await.map(respond_with_stream).map_err(to_status)
    }

    async fn reply(&self, request: Request<v1::ReplyRequest>) -> RpcResult<v1::ReplyResponse> {
        unary!(self.ops, request, reply)
    }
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
        Ok(Response::new(self.ops.status()))
    }
}
