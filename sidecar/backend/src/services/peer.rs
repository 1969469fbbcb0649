//! The peer service, which other sidecars call.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command;
use coterie_core::rights::Action;
use coterie_core::{ErrorCode, GroupName, MemberId, MemberName, NodeId, PartitionGroupName, PartitionId, Rejection};
use coterie_env::Listener;
use coterie_env::spawn::BoxFuture;
use coterie_mutants::{Mutant, is_on};
use coterie_proto::admin::admin_server::AdminServer;
use coterie_proto::admin::backups_server::BackupsServer;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::peer_server::{Peer, PeerServer};
use coterie_proto::peer::{self, AppendStreamOpened, Opening};
use coterie_replication::{Partition, ProposeError};
use futures_util::stream::{BoxStream, StreamExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::codegen::http;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use tower::util::MapResponseLayer;

use crate::applications::messages::{Messages, ReceiverAddress, RequiredRole};
use crate::applications::rate_limiters::{LimiterAddress, PermitRequest, RateLimiters};
use crate::base::grpc_status::{RpcResult, to_status};
use crate::base::limits;
use crate::base::rejections::invalid;
use crate::base::versions::WireVersions;
use crate::cluster;
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::cluster::registry_changes::SentViews;
use crate::cluster::tenancy::{RulesLease, Viewer};
use crate::cluster::topology::TopologyPublisher;
use crate::routing::router::Router;
use crate::services::rights::{Authorizer, Rights};
use crate::services::{admin, backups};
use crate::transport::client::from_wire;
use crate::transport::client::tunnel;
use crate::transport::connection::{Caller, accept};
use crate::transport::fork::Fork;
use crate::transport::link::failures::{failure, not_delivered, not_proposed};
use crate::transport::link::server::{AppendHandler, LinkHandler};
use crate::transport::tls::Tls;

mod gate;
mod keep_alives;
mod proposals;
mod queries;
pub(crate) mod reverse_links;
mod streams;
mod watches;
mod withdrawals;

use gate::PeerGate;
use proposals::{CommandResult, ProposalCheck};
use withdrawals::Withdrawals;

/// Serves peers and the operator on one listener until the process stops.
pub(crate) async fn serve(
    service: Service,
    admin: admin::Service,
    backups: backups::Service,
    listener: Box<dyn Listener>,
    tls: Option<Arc<Tls>>,
) -> io::Result<()> {
    let (connections, accepted) = mpsc::channel(limits::HANDSHAKES_MAX);
    let stop = service.sidecar.stopping();
    let env = service.sidecar.env.clone();
    let plaintext = service.sidecar.config.security == coterie_core::config::Security::PlaintextAnywhere;
    env.spawn.spawn("accept", Box::pin(accept(env.clone(), stop.clone(), listener, tls, plaintext, connections)));
    let withdrawals =
        service.withdrawals.clone().run(service.router.cluster_view().clone(), service.rules_lease.clone());
    service.network.peers.spawn_until_stop("withdrawals", Box::pin(withdrawals));
    let gate = Arc::new(PeerGate::new(service));
    let peers = PeerServer::from_arc(Arc::clone(&gate))
        .max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::PEER_MESSAGE_BYTES_MAX);
    let admin = AdminServer::new(admin);
    let backups = BackupsServer::new(backups).max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX);
    tonic::transport::Server::builder()
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .http2_keepalive_interval(Some(Duration::from_millis(limits::ACCEPTED_KEEP_ALIVE_MS)))
        .http2_keepalive_timeout(Some(Duration::from_millis(limits::ACCEPTED_KEEP_ALIVE_MS)))
        .http2_max_pending_accept_reset_streams(Some(coterie_core::limits::WATCHES_MAX))
        .layer(MapResponseLayer::new(with_fixed_date))
        .add_routes(streams::add(Routes::new(peers).add_service(admin).add_service(backups), &gate))
        .serve_with_incoming_shutdown(ReceiverStream::new(accepted), stop.cancelled())
        .await
        .map_err(io::Error::other)
}

/// Keeps hyper from adding the current date, which tonic cannot switch off. HTTP/2 stores each second's date in the header tables
/// of both ends. Those small blocks outlive a burst of pods, and would keep its pages of memory resident.
fn with_fixed_date(mut response: http::Response<tonic::body::Body>) -> http::Response<tonic::body::Body> {
    response.headers_mut().insert(http::header::DATE, http::HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT"));
    response
}

fn viewer(caller: &Caller) -> Viewer {
    if caller.roles.member { Viewer::Member } else { Viewer::Client(caller.identity().cloned()) }
}

#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) router: Router,
    pub(crate) rules_lease: Arc<RulesLease>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) diagnosis: Arc<Diagnosis>,
    pub(crate) sent_views: Arc<SentViews>,
    pub(crate) messages: Messages,
    pub(crate) rate_limiters: RateLimiters,
    pub(crate) topology: TopologyPublisher,
    pub(crate) withdrawals: Withdrawals,
}

impl Service {
    fn rights<'a>(&'a self, caller: &'a Caller) -> Rights<'a> {
        Rights::new(&self.authorizer, caller)
    }

    /// Authorizes an action in the partition that a request names.
    fn authorize_in(
        &self,
        caller: &Caller,
        action: Action,
        partition: Option<&peer::Partition>,
        target: impl FnOnce() -> String,
    ) -> Result<(), Rejection> {
        let partition = partition.ok_or_else(|| invalid("partition", "is missing; name the partition"))?;
        self.rights(caller).in_group(&PartitionGroupName(partition.group.clone())).authorize(action, target)
    }

    fn require_own_name(&self, caller: &Caller, member: &str) -> Result<(), Status> {
        if caller.may_be(member) {
            return Ok(());
        }
        let checked = self.rights(caller).authorize(Action::Impersonate, String::new);
        checked.map_err(|rejection| {
            Status::permission_denied(format!("this certificate is not that of `{member}`; {}", rejection.message))
        })
    }

    /// Returns the local replica of a partition, in the generation that the request names. Without one, the error names the
    /// partition's leader.
    fn local(
        &self,
        partition: Option<peer::Partition>,
        generation: Option<u64>,
    ) -> Result<(PartitionId, Partition), ProposeError> {
        let id = from_wire(partition)?;
        self.sidecar.serving()?;
        let leader = || self.router.cluster_view().leader(&id).map(|leading| leading.member);
        let local = self.router.replica_of(&id, generation);
        let local = local.ok_or_else(|| ProposeError::NotLeader(leader()))?;
        Ok((id, local))
    }

    /// Returns whether a sidecar of this name has an address that peers dial.
    fn has_address(&self, member: &MemberName) -> bool {
        let declared = self.sidecar.config.members.get(member).is_some_and(|member| member.address.is_some());
        let view = self.router.cluster_view().view();
        declared || view.is_ok_and(|view| view.registry.members.get(member).is_some_and(|it| !it.address.is_empty()))
    }

    /// Returns the replica that a replication message addresses, after checking the identities of both ends.
    fn addressed_replica(
        &self,
        opening: Option<&Opening>,
        partition: Option<peer::Partition>,
        to_node: u64,
    ) -> Result<Partition, String> {
        let opening = opening.ok_or_else(|| "a link begins with its opening".to_owned())?;
        let own = self.network.peers.sender();
        own.wire.negotiate(WireVersions::advertised(opening.version, opening.newest), "the sender")?;
        if to_node != own.node {
            return Err(format!("this is identity {:016x}, not {to_node:016x}", own.node));
        }
        if !self.fork().accepts(opening.fork_id) {
            return Err("the sender belongs to another fork of the management group".to_owned());
        }
        if !self.is_admitted(opening) {
            return Err(format!(
                "run {:016x} of identity {:016x} must send a hello first",
                opening.from_run, opening.from_node
            ));
        }
        let id = from_wire(partition).map_err(|rejection| rejection.message)?;
        self.host.partitions.get(&id).ok_or_else(|| format!("no replica of partition {id} here"))
    }

    async fn deliver_message(&self, mut message: peer::Message) -> peer::Messaged {
        let timeout = Duration::from_millis(message.timeout_ms.min(coterie_core::limits::DEADLINE_MS_MAX));
        let taken = async {
            if !message.sidecar.is_empty() {
                let sidecar = MemberName(std::mem::take(&mut message.sidecar));
                return Box::pin(self.messages.send_to_sidecar(&sidecar, message, timeout)).await;
            }
            let role = RequiredRole::from(&message);
            let peer::Message { partition, group, member, connection, value, .. } = message;
            let (partition, group, member) = (from_wire(partition)?, GroupName(group), MemberId(member));
            let address = ReceiverAddress { partition, group, member, connection };
            self.messages.deliver(address, role, value, timeout).await
        };
        match taken.await {
            Ok(value) => peer::Messaged { result: Some(peer::messaged::Result::Reply(peer::Reply { value })) },
            Err(rejection) => not_delivered(&rejection),
        }
    }

    async fn propose_here(&self, by: &Caller, request: peer::ProposeRequest) -> peer::ProposeResponse {
        use peer::proposed::Result as Answer;
        let answered = |result, revision| peer::Proposed { result: Some(result), revision, omits_members: false };
        let failed = |error| match error {
            ProposeError::NotLeader(leader) => answered(Answer::NotLeader(not_leader(leader)), 0),
            ProposeError::Rejected(rejection) => answered(Answer::Failure(failure(&rejection)), 0),
        };

        let count = request.bodies.len();
        let results = self.propose_allowed(by, request).await.unwrap_or_else(|error| vec![Err(error); count]);
        let answers = results.into_iter().map(|result| match result {
            Ok((revision, mut outcome)) => peer::Proposed {
                omits_members: command::group_in(&mut outcome).is_some_and(|view| view.omits_members),
                ..answered(Answer::Outcome(command::encode(&outcome).into()), revision.0)
            },
            Err(error) => failed(error),
        });
        peer::ProposeResponse { answers: answers.collect() }
    }

    /// Proposes the commands that the caller may send. Returns one result for each command of the request.
    async fn propose_allowed(
        &self,
        by: &Caller,
        mut request: peer::ProposeRequest,
    ) -> Result<Vec<CommandResult>, ProposeError> {
        let (id, local) = self.local(request.partition.clone(), request.generation)?;
        let timeout = Duration::from_millis(request.timeout_ms);

        let check = ProposalCheck { caller: by, rights: self.rights(by).in_group(&id.group), local: &local };
        let refused = check.take_refused(&mut request.bodies, timeout).await?;
        if !by.roles.member {
            self.rules_lease.identify_registrations(by.identity(), &mut request)?;
        }

        let span = self.router.tracer().forwarded("propose", &request.span_contexts, &id, request.bodies.len());
        let proposed = local.propose_all(request.bodies, timeout).await;
        span.finish(proposed.as_slice());
        Ok(with_refused(proposed, refused))
    }

    async fn take_permits_here(&self, by: Caller, request: peer::TakePermitsRequest) -> Result<bool, ProposeError> {
        let peer::TakePermitsRequest {
            partition,
            map,
            key,
            permits,
            limit,
            period_ms,
            waited_ms,
            fence,
            wait_ms,
            fork_id,
            generation,
        } = request;
        if !self.fork().accepts(fork_id) {
            return Err(ProposeError::NotLeader(None));
        }

        let (partition, _) = self.local(partition, generation)?;
        let address = LimiterAddress { partition, map: map.as_str().into(), key: key.into() };
        let fence = command::decode("fence", &fence).map_err(|error| invalid("fence", error))?;
        let request = PermitRequest::new(permits, limit, period_ms)?.fenced(fence).waiting(wait_ms);

        let withdrawal =
            self.withdrawals.wait(&self.authorizer, by, Action::TakePermits, address.partition.group.clone());
        tokio::select! {
            biased;
            taken = self.rate_limiters.take_here(&address, generation, &request, waited_ms) => taken,
            rejection = withdrawal => Err(rejection.into()),
        }
    }
}

/// Puts the results of the refused requests of a batch back among those that were served.
fn with_refused<T>(served: Vec<T>, refused: Vec<(usize, T)>) -> Vec<T> {
    if refused.is_empty() {
        return served;
    }

    let (mut all, mut served) = (Vec::new(), served.into_iter());
    for (position, result) in refused {
        all.extend(served.by_ref().take(position - all.len()));
        all.push(result);
    }
    all.extend(served);
    all
}

impl LinkHandler for Service {
    /// Handles one call on a link. Returns `None` for a frame that is not a call.
    async fn handle_call(&self, by: &Caller, opening: Option<&Opening>, call: Body) -> Option<Body> {
        if let Some(refusal) = gate::refuse_frame(self, by, &call) {
            return Some(refusal);
        }

        match call {
            Body::Raft(peer::Raft { partition, to_node, kind, payload }) => {
                if is_on(Mutant::HideDeadPartition)
                    && let Some(opening) = opening
                {
                    let all = self.host.partitions.all().into_iter();
                    all.for_each(|(_, partition)| partition.note_peer_alive(NodeId(opening.from_node)));
                }
                let answer = match self.addressed_replica(opening, partition, to_node) {
                    Ok(partition) => Box::pin(partition.handle(kind, payload)).await,
                    Err(error) => Err(error),
                };
                Some(Body::RaftAnswer(raft_answer(answer)))
            }
            Body::Propose(request) if request.bodies.len() > limits::PARTITION_BATCH_MAX => {
                let message = format!("bodies: at most {} at once", limits::PARTITION_BATCH_MAX);
                let rejection = Rejection::new(ErrorCode::InvalidArgument, message);
                Some(Body::Proposed(not_proposed(request.bodies.len(), &rejection)))
            }
            // Its retry may have been answered with a rejection that is not stored, such as `lock_held`.
            Body::Propose(request)
                if opening.is_some_and(|it| it.dialled != 0 && !self.network.peers.write_order().admits(by, it)) =>
            {
                let send_again = peer::Proposed {
                    result: Some(peer::proposed::Result::NotLeader(not_leader(None))),
                    ..Default::default()
                };
                Some(Body::Proposed(peer::ProposeResponse { answers: vec![send_again; request.bodies.len()] }))
            }
            Body::Propose(request) => {
                let count = request.bodies.len();
                let response = Body::Proposed(Box::pin(self.propose_here(by, request)).await);
                // The writes were applied, but their response is too large to send.
                let unknown = || Rejection::new(ErrorCode::Unknown, too_large().message);
                Some(if is_too_large(&response) { Body::Proposed(not_proposed(count, &unknown())) } else { response })
            }
            Body::Query(request) => Some(Body::Queried(Box::pin(self.query_here(by, request)).await)),
            Body::KeepAlive(request) => Some(Body::KeptAlive(self.keep_alive_all(by, request).await)),
            Body::Message(_) if opening.is_some_and(|opening| !self.network.peers.order().admits(by, opening)) => {
                let why = "a later message overtook this one when the route changed, nothing was delivered";
                Some(Body::Messaged(not_delivered(&Rejection::new(ErrorCode::MemberUnreachable, why))))
            }
            Body::Message(message) => Some(Body::Messaged(self.deliver_message(message).await)),
            Body::AppendStreamOpened(_)
            | Body::Append(_)
            | Body::AppendStreamClosed(_)
            | Body::RaftAnswer(_)
            | Body::Proposed(_)
            | Body::Queried(_)
            | Body::KeptAlive(_)
            | Body::Messaged(_)
            | Body::Reached(_) => None,
        }
    }

    fn replica(
        &self,
        by: &Caller,
        opening: Option<&Opening>,
        opened: &AppendStreamOpened,
    ) -> Result<AppendHandler, String> {
        self.rights(by).authorize(Action::Replicate, String::new).map_err(|rejection| rejection.message)?;
        let partition = self.addressed_replica(opening, opened.partition.clone(), opened.to_node)?;
        Ok(Box::new(move |messages| Box::pin(async move { partition.handle_append_stream(messages).await })))
    }

    /// Returns whether the link's other end is a member that passed the identity check.
    fn is_admitted(&self, opening: &Opening) -> bool {
        self.network.peer_monitor.is_mutually_accepted(opening.from_node, opening.from_run)
    }

    fn fork(&self) -> Fork {
        self.network.peers.fork().clone()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture) {
        self.sidecar.env.spawn.spawn(name, task);
    }

    fn stopping(&self) -> CancellationToken {
        self.sidecar.stopping()
    }
}

/// Returns whether a response is so large that it would break the link.
fn is_too_large(answer: &Body) -> bool {
    answer.encoded_len() > limits::PEER_MESSAGE_BYTES_MAX / 2
}

fn too_large() -> Rejection {
    Rejection::new(ErrorCode::TooLarge, "the answer is larger than what one sidecar can send to another")
}

fn not_leader(leader: Option<MemberName>) -> peer::NotLeader {
    peer::NotLeader { leader: leader.map(|leader| leader.0).unwrap_or_default() }
}

fn raft_answer(result: Result<Bytes, String>) -> peer::RaftAnswer {
    match result {
        Ok(payload) => peer::RaftAnswer { payload, error: String::new() },
        Err(error) => peer::RaftAnswer { payload: Bytes::new(), error },
    }
}

#[tonic::async_trait]
impl Peer for PeerGate {
    async fn hello(&self, request: Request<peer::HelloRequest>) -> RpcResult<peer::HelloResponse> {
        let (service, caller) = self.admit(&request, Action::Connect)?;
        let mut hello = request.into_inner();
        service.require_own_name(&caller, hello.from.as_ref().map_or("", |from| &from.member))?;
        if let Some(from) = hello.from.as_mut().filter(|_| !caller.roles.member) {
            // A client sidecar never votes, whatever its hello claims.
            from.voter = false;
            from.node_id = 0;
        }
        let member = hello.from.as_ref().filter(|_| !hello.relayed).map(|from| MemberName(from.member.clone()));
        let answer = service.network.peer_monitor.handle_hello(hello, Some(caller.open)).await;
        if let (Some(member), Some(at), true) = (member, caller.from, answer.refused.is_empty()) {
            service.network.peers.record_seen_address(&member, at);
        }
        Ok(Response::new(answer))
    }

    async fn propose_formation(&self, request: Request<peer::Formation>) -> RpcResult<peer::FormationResponse> {
        let (service, _) = self.admit(&request, Action::Replicate)?;
        let refused =
            match cluster::bootstrap::accept_formation(&service.sidecar, &service.network, request.into_inner()) {
                Ok(()) => String::new(),
                Err(rejection) => rejection.message,
            };
        Ok(Response::new(peer::FormationResponse { refused }))
    }

    async fn describe_replica(&self, request: Request<peer::DescribeReplicaRequest>) -> RpcResult<peer::StoredReplica> {
        let (service, _) = self.admit(&request, Action::Replicate)?;
        let peer::DescribeReplicaRequest { partition, generation } = request.into_inner();
        let id = from_wire(partition).map_err(|it| Status::invalid_argument(it.message))?;
        Ok(Response::new(cluster::copies::describe_replica(&service.sidecar, &id, generation)?))
    }

    async fn take_permits(&self, request: Request<peer::TakePermitsRequest>) -> RpcResult<peer::TakePermitsResponse> {
        use peer::take_permits_response::Result as Answer;
        let peer::TakePermitsRequest { partition, map, .. } = request.get_ref();
        let taken = match self.admit_to(&request, Action::TakePermits, partition.as_ref(), || format!("map/{map}")) {
            Ok((service, caller)) => service.take_permits_here(caller, request.into_inner()).await,
            Err(rejection) => Err(rejection.into()),
        };

        let result = match taken {
            Ok(is_taken) => Answer::Taken(is_taken),
            Err(ProposeError::NotLeader(leader)) => Answer::NotLeader(not_leader(leader)),
            Err(ProposeError::Rejected(rejection)) => Answer::Failure(failure(&rejection)),
        };
        Ok(Response::new(peer::TakePermitsResponse { result: Some(result) }))
    }

    async fn report_predecessor(
        &self,
        request: Request<peer::ReportPredecessorRequest>,
    ) -> RpcResult<peer::ReportPredecessorResponse> {
        let (service, caller) = self.admit(&request, Action::ReportPredecessor)?;
        let known = request.into_inner().generation;
        cluster::predecessor::succeed(&service.sidecar, &service.network, &service.router, &viewer(&caller), known)
            .await
            .map_err(to_status)?;
        Ok(Response::new(peer::ReportPredecessorResponse {}))
    }

    async fn ping(&self, request: Request<peer::PingRequest>) -> RpcResult<peer::PingResponse> {
        let (service, _) = self.admit(&request, Action::Connect)?;
        let can_relay = service.network.peers.relay_address(&MemberName(request.into_inner().relay_to)).is_some();
        Ok(Response::new(peer::PingResponse { member: service.sidecar.config.local.name.to_string(), can_relay }))
    }

    type TunnelStream = BoxStream<'static, Result<peer::TunnelChunk, Status>>;

    async fn tunnel(&self, call: Request<Streaming<peer::TunnelChunk>>) -> RpcResult<Self::TunnelStream> {
        let (service, _) = self.admit(&call, Action::Connect)?;
        Ok(Response::new(tunnel::serve(&service.network.peers, call.into_inner()).await?.map(Ok).boxed()))
    }

    type SnapshotStream = BoxStream<'static, Result<peer::RaftAnswer, Status>>;

    async fn snapshot(&self, request: Request<Streaming<peer::SnapshotMessage>>) -> RpcResult<Self::SnapshotStream> {
        let (service, _) = self.admit(&request, Action::Replicate)?;
        let mut messages = request.into_inner();
        let first = messages
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("a snapshot transfer must start with its partition"))?;
        let peer::SnapshotMessage { opening, partition, to_node, payload: _ } = first;
        let partition = match service.addressed_replica(opening.as_ref(), partition, to_node) {
            Ok(partition) => partition,
            Err(error) => return Ok(Response::new(futures_util::stream::iter([Ok(raft_answer(Err(error)))]).boxed())),
        };
        // Read only as fast as the disk writes. A broken stream ends the transfer.
        let messages = futures_util::stream::unfold(messages, |mut messages| async {
            let message = messages.message().await.ok().flatten()?;
            Some((message.payload, messages))
        });
        let service = service.clone();
        let answers = partition.handle_snapshot(messages.boxed()).map(move |answer| {
            // Check before every response: a data directory may be refused at any moment.
            let admitted = opening.is_some_and(|opening| service.is_admitted(&opening));
            let checked = |payload| if admitted { Ok(payload) } else { Err("the sender is not admitted".to_owned()) };
            Ok(raft_answer(answer.and_then(checked)))
        });
        Ok(Response::new(answers.boxed()))
    }

    async fn directory(&self, request: Request<peer::RegistryRequest>) -> RpcResult<peer::RegistryResponse> {
        let (service, caller) = self.admit(&request, Action::ReadTopology)?;
        cluster::directory::serve(&service.rules_lease, &service.sent_views, &viewer(&caller), request.into_inner())
            .map(Response::new)
    }

    type SubscribeStream = BoxStream<'static, Result<peer::Topology, Status>>;

    async fn subscribe(&self, request: Request<peer::SubscribeRequest>) -> RpcResult<Self::SubscribeStream> {
        let (service, caller) = self.admit(&request, Action::ReadTopology)?;
        service.require_own_name(&caller, &request.get_ref().member)?;
        let topologies = service.topology.subscribe(&service.rules_lease, viewer(&caller), request.into_inner())?;
        Ok(Response::new(topologies.take_until(service.sidecar.stopping().cancelled_owned()).map(Ok).boxed()))
    }

    async fn list_clients(&self, request: Request<peer::ListClientsRequest>) -> RpcResult<peer::ListClientsResponse> {
        let (service, caller) = self.admit(&request, Action::ReadTopology)?;
        Ok(Response::new(peer::ListClientsResponse {
            clients: cluster::remote_status::clients(&service.network, &service.rules_lease, &viewer(&caller)),
        }))
    }

    async fn list_replicas(
        &self,
        request: Request<peer::ListReplicasRequest>,
    ) -> RpcResult<peer::ListReplicasResponse> {
        let (service, caller) = self.admit(&request, Action::ReadTopology)?;
        let replicas = cluster::remote_status::replicas(&service.rules_lease, &service.diagnosis, &viewer(&caller));
        Ok(Response::new(peer::ListReplicasResponse { replicas }))
    }
}
