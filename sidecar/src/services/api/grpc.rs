//! The gRPC services of the application API. Each method calls one operation of [`Ops`].

use coterie_core::ErrorCode;
use coterie_core::limits::{REQUEST_BYTES_MAX, VALUE_BYTES_MAX};
use coterie_proto::v1;
use coterie_proto::v1::cluster_info_server::{ClusterInfo, ClusterInfoServer};
use futures_util::TryStreamExt as _;
use tonic::service::Routes;
use tonic::{Request, Response};
use tonic_health::server::HealthReporter;

use self::service::{Method, Service, respond, respond_once, respond_with_stream};
use super::error::{RpcResult, to_status};
use super::ops::Ops;
use super::stream::OperationStream;
use crate::base::grpc_streams::{MessageReader, decode, frame};
use crate::base::limits::{BATCH_BYTES_MAX, OPEN_EIGHTHS_OF_CLAIMS, OPERATIONS_STREAM_BYTES};
use crate::base::metering::OnStall;
use crate::base::state::SidecarState;

mod reflection;
mod service;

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
    let streams = ops.clone();
    let operations = axum::routing::post(move |request| std::future::ready(operations(streams, request)));
    let router = router.route(&format!("/{}/Stream", v1::operations_server::SERVICE_NAME), operations);
    let cluster = ClusterInfoServer::new(ops.clone()).max_decoding_message_size(REQUEST_BYTES_MAX);
    let router = PRIMITIVE_SERVICES.iter().fold(router, |router, service| service.add_to(router, ops.clone()));
    Routes::from(reflection::add(router)).add_service(cluster).add_service(health).into_axum_router()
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

/// A unary or a streaming [`Method`], served by an operation of [`Ops`].
macro_rules! method {
    ($name:ident($request:ident) -> $response:ident = $operation:ident) => {
        method!(@ $name, $request, $response, false, $operation, respond_once::<v1::$response>)
    };
    ($name:ident($request:ident) -> stream $item:ident = $operation:ident, $on_stall:ident) => {
        method!(@ $name, $request, $item, true, $operation, |items| respond_with_stream::<v1::$item>(items, OnStall::$on_stall))
    };
    (@ $name:ident, $request:ident, $response:ident, $is_stream:literal, $operation:ident, $respond:expr) => {
        Method {
            name: stringify!($name),
            #[cfg(test)]
            signature: (stringify!($request), stringify!($response), $is_stream),
            start: |ops, call, message| {
                let request: v1::$request = decode(message)?;
                Ok(Box::pin(async move { ops.$operation(call, request).await.map($respond) }))
            },
        }
    };
}

static PRIMITIVE_SERVICES: [Service; 5] = [
    Service { name: v1::groups_server::SERVICE_NAME, request_bytes_max: REQUEST_BYTES_MAX, methods: GROUPS },
    Service { name: v1::maps_server::SERVICE_NAME, request_bytes_max: MESSAGE_BYTES_MAX, methods: MAPS },
    Service { name: v1::locks_server::SERVICE_NAME, request_bytes_max: REQUEST_BYTES_MAX, methods: LOCKS },
    Service { name: v1::tasks_server::SERVICE_NAME, request_bytes_max: MESSAGE_BYTES_MAX, methods: TASKS },
    Service { name: v1::messages_server::SERVICE_NAME, request_bytes_max: MESSAGE_BYTES_MAX, methods: MESSAGES },
];

static GROUPS: &[Method] = &[
    method!(Create(CreateGroupRequest) -> Group = create),
    method!(Get(GetGroupRequest) -> Group = get),
    method!(List(ListGroupsRequest) -> ListGroupsResponse = list),
    method!(Configure(ConfigureGroupRequest) -> Group = configure),
    method!(Delete(DeleteGroupRequest) -> DeleteGroupResponse = delete),
    method!(Join(JoinRequest) -> JoinResponse = join),
    method!(JoinStream(JoinRequest) -> stream JoinStreamResponse = join_stream, Keep),
    method!(Renew(RenewRequest) -> RenewResponse = renew),
    method!(Leave(LeaveRequest) -> LeaveResponse = leave),
    method!(SetMetadata(SetMetadataRequest) -> Member = set_metadata),
    method!(StepDown(StepDownRequest) -> Group = step_down),
    method!(Release(ReleaseRequest) -> Group = release),
    method!(Promote(PromoteRequest) -> Group = promote),
    method!(Evict(EvictRequest) -> Group = evict),
    method!(SetCandidate(SetCandidateRequest) -> Member = set_candidate),
    method!(Watch(WatchRequest) -> stream GroupEvent = watch, Evict),
    method!(Self(SelfRequest) -> SelfResponse = self_state),
    method!(WaitForMembers(WaitForMembersRequest) -> WaitForMembersResponse = wait_for_members),
    method!(ListTerms(ListTermsRequest) -> ListTermsResponse = list_terms),
    method!(TakeShards(TakeShardsRequest) -> TakeShardsResponse = take_shards),
    method!(SelfShards(SelfShardsRequest) -> OwnedShards = self_shards),
    method!(ReleaseShards(ReleaseShardsRequest) -> ReleaseShardsResponse = release_shards),
    method!(FailShard(FailShardRequest) -> FailShardResponse = fail_shard),
    method!(GetShards(GetShardsRequest) -> Shards = get_shards),
    method!(WatchShards(WatchShardsRequest) -> stream ShardsEvent = watch_shards, Evict),
];

static MAPS: &[Method] = &[
    method!(Create(CreateMapRequest) -> CreateMapResponse = create_map),
    method!(Put(PutRequest) -> PutResponse = put_entry),
    method!(Get(GetEntryRequest) -> GetEntryResponse = get_entry),
    method!(GetFenced(GetFencedRequest) -> GetEntryResponse = get_fenced),
    method!(Delete(DeleteEntryRequest) -> DeleteEntryResponse = write_entry),
    method!(List(ListEntriesRequest) -> ListEntriesResponse = list_entries),
    method!(Watch(WatchMapRequest) -> stream MapEvent = watch_map, Evict),
    method!(Drop(DropMapRequest) -> DropMapResponse = drop_map),
    method!(ListMaps(ListMapsRequest) -> ListMapsResponse = list_maps),
    method!(Touch(TouchRequest) -> TouchResponse = touch),
    method!(Add(AddRequest) -> AddResponse = add),
    method!(Transact(TransactRequest) -> TransactResponse = transact),
    method!(KeepEphemeral(EphemeralOwner) -> stream KeepEphemeralResponse = keep_ephemeral, Keep),
    method!(EndEphemeral(EphemeralOwner) -> EndEphemeralResponse = end_ephemeral),
    method!(TakePermits(TakePermitsRequest) -> TakePermitsResponse = take_permits),
    method!(WaitForNumber(WaitForNumberRequest) -> WaitForNumberResponse = wait_for_number),
];

static LOCKS: &[Method] = &[
    method!(Create(CreateLockRequest) -> CreateLockResponse = create_lock),
    method!(Acquire(AcquireRequest) -> AcquireResponse = acquire),
    method!(Renew(RenewLockRequest) -> RenewLockResponse = renew_lock),
    method!(Release(ReleaseLockRequest) -> ReleaseLockResponse = release_lock),
    method!(Get(GetLockRequest) -> Lock = get_lock),
    method!(ListLocks(ListLocksRequest) -> ListLocksResponse = list_locks),
];

static TASKS: &[Method] = &[
    method!(Submit(SubmitRequest) -> TaskState = submit),
    method!(SubmitInSequence(SubmitRequest) -> TaskState = submit),
    method!(Wait(WaitTaskRequest) -> TaskState = wait_task),
    method!(Consume(ConsumeRequest) -> stream ConsumeResponse = consume, KeepDelivering),
    method!(Start(StartRequest) -> StartResponse = start_task),
    method!(Heartbeat(HeartbeatRequest) -> HeartbeatResponse = heartbeat),
    method!(Ack(AckRequest) -> SettleResponse = ack),
    method!(Fail(FailRequest) -> SettleResponse = fail),
    method!(Requeue(RequeueRequest) -> SettleResponse = requeue),
    method!(Extend(ExtendRequest) -> SettleResponse = extend),
    method!(Get(GetQueueRequest) -> Queue = get_queue),
    method!(ConfigureQueue(ConfigureQueueRequest) -> Queue = configure_queue),
    method!(ListQueues(ListQueuesRequest) -> ListQueuesResponse = list_queues),
    method!(ListDead(ListDeadRequest) -> ListDeadResponse = list_dead),
    method!(Redrive(DeadRequest) -> DeadResponse = redrive),
    method!(Purge(DeadRequest) -> DeadResponse = purge),
    method!(ListWaiting(ListWaitingRequest) -> ListWaitingResponse = list_waiting),
    method!(CancelTask(CancelTaskRequest) -> CancelTasksResponse = cancel_task),
    method!(PurgeWaiting(PurgeWaitingRequest) -> CancelTasksResponse = purge_waiting),
    method!(Drain(DrainRequest) -> DrainResponse = drain_consumers),
    method!(SetSchedule(SetScheduleRequest) -> Schedule = set_schedule),
    method!(SetExclusiveSchedule(SetScheduleRequest) -> Schedule = set_exclusive_schedule),
    method!(DeleteSchedule(DeleteScheduleRequest) -> DeleteScheduleResponse = delete_schedule),
    method!(ListSchedules(ListSchedulesRequest) -> ListSchedulesResponse = list_schedules),
];

static MESSAGES: &[Method] = &[
    method!(Send(SendRequest) -> SendResponse = send),
    method!(SendToOwner(SendToOwnerRequest) -> SendResponse = send_to_owner),
    method!(Receive(ReceiveRequest) -> stream ReceiveResponse = receive, KeepDelivering),
    method!(Reply(ReplyRequest) -> ReplyResponse = reply),
];

/// Serves a stream of operations.
fn operations(ops: Ops, request: axum::extract::Request) -> axum::response::Response {
    let open = match ops.admit_open(OPERATIONS_STREAM_BYTES, OPEN_EIGHTHS_OF_CLAIMS, ErrorCode::Overloaded) {
        Ok(open) => open,
        Err(rejection) => return to_status(rejection).into_http(),
    };

    let incoming = MessageReader::new(tonic::body::Body::new(request.into_body()), BATCH_BYTES_MAX);
    respond(OperationStream::new(ops, incoming, open).map_ok(|results| frame(&results)), Some(OnStall::Keep))
}

#[tonic::async_trait]
impl ClusterInfo for Ops {
    async fn status(&self, _: Request<v1::StatusRequest>) -> RpcResult<v1::StatusResponse> {
        Ok(Response::new(Ops::status(self).await))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use prost::Message as _;

    use super::*;

    #[test]
    fn the_tables_have_the_methods_of_the_proto_file() {
        let files = prost_types::FileDescriptorSet::decode(coterie_proto::DESCRIPTORS).unwrap().file;
        let api = files.iter().find(|file| file.package() == "coterie.v1").unwrap();
        let short = |name| str::trim_start_matches(name, ".coterie.v1.");

        for service in &PRIMITIVE_SERVICES {
            let declared = api.service.iter().find(|it| format!("coterie.v1.{}", it.name()) == service.name).unwrap();
            assert!(declared.method.iter().all(|it| !it.client_streaming()), "{}", service.name);
            let declared = declared.method.iter();
            let declared = declared
                .map(|it| (it.name(), (short(it.input_type()), short(it.output_type()), it.server_streaming())));
            let served = service.methods.iter().map(|method| (method.name, method.signature));
            assert_eq!(BTreeMap::from_iter(served), BTreeMap::from_iter(declared), "{}", service.name);
        }
    }
}
