//! The peer service, which other sidecars call.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{self, Query, QueryResult};
use coterie_core::machine::PendingRelease;
use coterie_core::{ErrorCode, GroupName, MemberId, MemberName, NodeId, PartitionId, Rejection, SessionId, Term};
use coterie_env::Listener;
use coterie_env::spawn::BoxFuture;
use coterie_mutants::{Mutant, is_on};
use coterie_proto::admin::admin_server::AdminServer;
use coterie_proto::admin::backups_server::BackupsServer;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::peer_server::{Peer, PeerServer};
use coterie_proto::peer::{self, LaneOpened, Opening};
use coterie_replication::{Partition, ProposeError, Read, ReadKind};
use futures_util::stream::{BoxStream, StreamExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::applications::messages::{Messages, ReceiverAddress};
use crate::applications::rate_limiters::{LimiterAddress, PermitRequest, RateLimiters};
use crate::applications::sessions::ReleaseAck;
use crate::applications::sessions::tracker::{KeepAlive, KeepAliveResult};
use crate::base::limits;
use crate::base::rejections::invalid;
use crate::base::versions::WireVersions;
use crate::cluster;
use crate::cluster::context::ClusterContext;
use crate::cluster::topology::TopologyPublisher;
use crate::services::admin;
use crate::services::api::error::RpcResult;
use crate::transport::client::from_wire;
use crate::transport::client::tunnel;
use crate::transport::connection::{Caller, accept, caller};
use crate::transport::fork::Fork;
use crate::transport::link::failures::{failure, not_delivered, not_proposed, not_queried};
use crate::transport::link::server::{self, AppendHandler, LinkHandler, Responses};
use crate::transport::tls::{Roles, Tls};

pub(crate) mod reverse_links;
mod rights;
mod watches;

/// Serves peers and the operator on one listener until the process stops.
pub(crate) async fn serve(
    service: Service,
    admin: admin::Service,
    listener: Box<dyn Listener>,
    tls: Option<Arc<Tls>>,
) -> io::Result<()> {
    let context = service.context.clone();
    let (connections, accepted) = mpsc::channel(limits::HANDSHAKES_MAX);
    let stop = context.stopping();
    let env = context.env().clone();
    let plaintext = context.config().security == coterie_core::config::Security::PlaintextAnywhere;
    env.spawn.spawn("accept", Box::pin(accept(env.clone(), stop.clone(), listener, tls, plaintext, connections)));
    let peers = PeerServer::new(service)
        .max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::PEER_MESSAGE_BYTES_MAX);
    let admin = AdminServer::new(admin);
    let backups = BackupsServer::new(super::backups::Service::new(context.clone()))
        .max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX);
    tonic::transport::Server::builder()
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .http2_keepalive_interval(Some(Duration::from_millis(limits::ACCEPTED_KEEP_ALIVE_MS)))
        .http2_keepalive_timeout(Some(Duration::from_millis(limits::ACCEPTED_KEEP_ALIVE_MS)))
        .http2_max_pending_accept_reset_streams(Some(coterie_core::limits::WATCHES_MAX))
        .add_service(peers)
        .add_service(admin)
        .add_service(backups)
        .serve_with_incoming_shutdown(ReceiverStream::new(accepted), stop.cancelled())
        .await
        .map_err(io::Error::other)
}

fn require_own_name(caller: &Caller, member: &str) -> Result<(), Status> {
    if caller.may_be(member) {
        return Ok(());
    }
    Err(Status::permission_denied(format!("this certificate is not that of `{member}`")))
}

fn require_member<T>(request: &Request<T>) -> Result<(), Status> {
    allowed(caller(request).roles.member, "a member's")
}

fn require_sidecar<T>(request: &Request<T>) -> Result<(), Status> {
    allowed(caller(request).roles.client, "a member's or a client sidecar's")
}

fn allowed(allowed: bool, whose: &str) -> Result<(), Status> {
    if allowed { Ok(()) } else { Err(Status::permission_denied(format!("this call takes {whose} certificate"))) }
}

#[derive(Clone)]
pub(crate) struct Service {
    context: ClusterContext,
    messages: Messages,
    rate_limiters: RateLimiters,
    topology: TopologyPublisher,
}

impl Service {
    pub(crate) fn new(
        context: ClusterContext,
        messages: Messages,
        rate_limiters: RateLimiters,
        topology: TopologyPublisher,
    ) -> Self {
        Self { context, messages, rate_limiters, topology }
    }

    /// Returns the local replica of a partition. Without one, the error names the partition's leader.
    fn local(&self, partition: Option<peer::Partition>) -> Result<(PartitionId, Partition), ProposeError> {
        let id = from_wire(partition)?;
        self.context.serving()?;
        let leader = || self.context.cluster_view().leader(&id).map(|leading| leading.member);
        let local = self.context.partitions().get(&id).ok_or_else(|| ProposeError::NotLeader(leader()))?;
        Ok((id, local))
    }

    /// Returns the replica that a replication message addresses, after checking the identities of both ends.
    fn addressed_replica(
        &self,
        roles: Roles,
        opening: Option<&Opening>,
        partition: Option<peer::Partition>,
        to_node: u64,
    ) -> Result<Partition, String> {
        let opening = opening.ok_or_else(|| "a link begins with its opening".to_owned())?;
        if !roles.member {
            return Err("this takes a member's certificate".to_owned());
        }
        let own = self.context.peers().sender();
        own.wire.negotiate(WireVersions::advertised(opening.version, opening.newest), "the sender")?;
        if to_node != own.node {
            return Err(format!("this is identity {:016x}, not {to_node:016x}", own.node));
        }
        if !self.fork().accepts(opening.side) {
            return Err("the sender belongs to another fork of the management group".to_owned());
        }
        if !self.is_admitted(opening) {
            return Err(format!(
                "run {:016x} of identity {:016x} must send a hello first",
                opening.from_run, opening.from_node
            ));
        }
        let id = from_wire(partition).map_err(|rejection| rejection.message)?;
        self.context.partitions().get(&id).ok_or_else(|| format!("no replica of partition {id} here"))
    }

    async fn deliver_message(&self, mut message: peer::Message) -> peer::Messaged {
        let timeout = Duration::from_millis(message.timeout_ms.min(coterie_core::limits::DEADLINE_MS_MAX));
        let taken = async {
            if !message.sidecar.is_empty() {
                let sidecar = MemberName(std::mem::take(&mut message.sidecar));
                return Box::pin(self.messages.send_to_sidecar(&sidecar, message, timeout)).await;
            }
            let peer::Message { partition, group, member, connection, value, to_leader, .. } = message;
            let (partition, group, member) = (from_wire(partition)?, GroupName(group), MemberId(member));
            let address = ReceiverAddress { partition, group, member, connection };
            self.messages.deliver(address, to_leader, value, timeout).await
        };
        match taken.await {
            Ok(value) => peer::Messaged { result: Some(peer::messaged::Result::Reply(peer::Reply { value })) },
            Err(rejection) => not_delivered(&rejection),
        }
    }

    async fn propose_here(&self, request: peer::ProposeRequest) -> peer::ProposeResponse {
        use peer::proposed::Result as Answer;
        let answered = |result, revision| peer::Proposed { result: Some(result), revision };
        let failed = |error| match error {
            ProposeError::NotLeader(leader) => answered(Answer::NotLeader(not_leader(leader)), 0),
            ProposeError::Rejected(rejection) => answered(Answer::Failure(failure(&rejection)), 0),
        };
        let answers = match self.local(request.partition) {
            Err(error) => vec![failed(error); request.bodies.len()],
            Ok((id, local)) => {
                let tracer = self.context.router().tracer();
                let span = tracer.forwarded("propose", &request.span_contexts, &id, request.bodies.len());
                let timeout = Duration::from_millis(request.timeout_ms);
                let proposed = local.propose_all(request.bodies, timeout).await;
                span.finish(proposed.as_slice());
                let answers = proposed.into_iter().map(|proposed| match proposed {
                    Ok((revision, outcome)) => answered(Answer::Outcome(command::encode(&outcome).into()), revision.0),
                    Err(error) => failed(error),
                });
                answers.collect()
            }
        };
        peer::ProposeResponse { answers }
    }

    async fn take_permits_here(&self, request: peer::TakePermitsRequest) -> Result<bool, ProposeError> {
        let peer::TakePermitsRequest { partition, map, key, permits, limit, period_ms, waited_ms, fence, wait_ms } =
            request;
        let (partition, _) = self.local(partition)?;
        let address = LimiterAddress { partition, map: map.as_str().into(), key: key.into() };
        let fence = command::decode("fence", &fence).map_err(|error| invalid("fence", error))?;
        let request = PermitRequest::new(permits, limit, period_ms)?.fenced(fence).waiting(wait_ms);
        self.rate_limiters.take_here(&address, &request, waited_ms).await
    }

    async fn query_here(&self, request: peer::QueryRequest) -> peer::QueryResponse {
        use peer::query_response::Result as Answer;
        let (result, revision, stale_ms) = match self.read_queries(request).await {
            Ok(read) => {
                let answers = read.answer.iter().map(queried).collect();
                (Answer::Answers(peer::Answers { answers }), read.revision.0, read.stale_ms)
            }
            Err(ProposeError::NotLeader(leader)) => (Answer::NotLeader(not_leader(leader)), 0, 0),
            Err(ProposeError::Rejected(rejection)) => (Answer::Failure(failure(&rejection)), 0, 0),
        };
        peer::QueryResponse { result: Some(result), revision, stale_ms }
    }

    async fn read_queries(
        &self,
        request: peer::QueryRequest,
    ) -> Result<Read<Vec<Result<QueryResult, Rejection>>>, ProposeError> {
        let invalid = |message: String| Rejection::new(ErrorCode::InvalidArgument, message);
        let queries = request.queries.iter().map(|query| command::decode::<Query>("query", query));
        let queries = queries.collect::<Result<Vec<_>, _>>().map_err(|error| invalid(error.to_string()))?;
        let kind = match request.kind() {
            peer::ReadKind::Linearizable => ReadKind::Linearizable,
            peer::ReadKind::Leased => ReadKind::Leased,
            peer::ReadKind::Stale => ReadKind::Stale,
            peer::ReadKind::Unspecified => return Err(invalid("kind: is not known to this version".to_owned()).into()),
        };
        let (id, local) = self.local(request.partition)?;
        if kind == ReadKind::Stale && !local.has_caught_up() {
            return Err(ProposeError::NotLeader(local.leadership().borrow().leader.clone()));
        }
        let span = self.context.router().tracer().forwarded("read", &request.span_contexts, &id, queries.len());
        let read = local.read_all(&queries, kind, Duration::from_millis(request.timeout_ms)).await;
        span.finish(&read);
        read
    }

    /// Handles one keep-alive. Without a leader lease, it waits up to `quorum_timeout` for a majority to confirm the
    /// leadership.
    async fn keep_alive_here(
        &self,
        partition: Option<peer::Partition>,
        keep_alive: &KeepAlive,
        quorum_timeout: Option<Duration>,
    ) -> peer::SessionAlive {
        use peer::session_alive::Result as Answer;
        let (mut releases, mut claims) = (Vec::new(), None);
        let result = match self.local(partition) {
            Err(ProposeError::NotLeader(leader)) => Answer::NotLeader(not_leader(leader)),
            Err(ProposeError::Rejected(rejection)) => Answer::Failure(failure(&rejection)),
            Ok((name, local)) => {
                let result = match self.context.session_trackers().get(&name) {
                    Some(tracker) => {
                        let leader = || {
                            let leadership = local.leadership().borrow().clone();
                            KeepAliveResult::NotLeader(leadership.leader.filter(|_| leadership.has_quorum))
                        };
                        match quorum_timeout {
                            Some(quorum_timeout) => tracker.keep_alive(&local, keep_alive, quorum_timeout).await,
                            None => tracker.keep_alive_by_lease(&local, keep_alive).unwrap_or_else(leader),
                        }
                    }
                    None => KeepAliveResult::NotLeader(None),
                };
                match result {
                    KeepAliveResult::Alive(pending) => {
                        releases = pending.into_iter().map(release_to_wire).collect();
                        claims = Some(local.with_machine(|machine| peer::SessionClaims {
                            revision: machine.revision().0,
                            ids: machine.claim_ids(keep_alive.session),
                        }));
                        Answer::Alive(true)
                    }
                    KeepAliveResult::Lost => Answer::Lost(true),
                    KeepAliveResult::NotLeader(leader) => Answer::NotLeader(not_leader(leader)),
                }
            }
        };
        peer::SessionAlive { result: Some(result), releases, claims }
    }
}

impl LinkHandler for Service {
    /// Handles one call on a link. Returns `None` for a frame that is not a call.
    async fn handle_call(&self, by: &Caller, opening: Option<&Opening>, call: Body) -> Option<Body> {
        match call {
            Body::Raft(peer::Raft { partition, to_node, kind, payload }) => {
                if is_on(Mutant::HideDeadPartition)
                    && let Some(opening) = opening
                {
                    let all = self.context.partitions().all().into_iter();
                    all.for_each(|(_, partition)| partition.note_peer_alive(NodeId(opening.from_node)));
                }
                let answer = match self.addressed_replica(by.roles, opening, partition, to_node) {
                    Ok(partition) => Box::pin(partition.handle(kind, payload)).await,
                    Err(error) => Err(error),
                };
                Some(Body::RaftAnswer(raft_answer(answer)))
            }
            Body::Propose(request)
                if !by.roles.member && !rights::may_propose(self.context.partitions(), by, &request) =>
            {
                let rejection = Rejection::new(ErrorCode::Forbidden, "this sidecar's certificate does not allow that");
                Some(Body::Proposed(not_proposed(request.bodies.len(), &rejection)))
            }
            Body::Propose(request) if request.bodies.len() > limits::PARTITION_BATCH_MAX => {
                let message = format!("bodies: at most {} at once", limits::PARTITION_BATCH_MAX);
                let rejection = Rejection::new(ErrorCode::InvalidArgument, message);
                Some(Body::Proposed(not_proposed(request.bodies.len(), &rejection)))
            }
            Body::Propose(request) => {
                let count = request.bodies.len();
                let response = Body::Proposed(Box::pin(self.propose_here(request)).await);
                // The writes were applied, but their response is too large to send.
                let unknown = || Rejection::new(ErrorCode::Unknown, too_large().message);
                Some(if is_too_large(&response) { Body::Proposed(not_proposed(count, &unknown())) } else { response })
            }
            Body::Query(request) => {
                let response = Body::Queried(Box::pin(self.query_here(request)).await);
                Some(if is_too_large(&response) { Body::Queried(not_queried(&too_large())) } else { response })
            }
            Body::KeepAlive(peer::KeepAliveRequest { member, incarnation, sessions }) => {
                if sessions.len() > limits::KEEP_ALIVES_MAX || !(by.roles.member || by.may_be(&member)) {
                    return Some(Body::KeptAlive(peer::KeepAliveResponse::default()));
                }
                let quorum_timeout = (sessions.len() == 1).then_some(Duration::from_millis(limits::ATTEMPT_MS_MAX));
                let (session, member) = (SessionId(0), MemberName(member));
                let mut keep_alive = KeepAlive { session, member, incarnation, release_acks: Vec::new() };
                let mut answers = Vec::with_capacity(sessions.len());
                for peer::SessionRef { partition, session, heard } in sessions {
                    keep_alive.session = SessionId(session);
                    keep_alive.release_acks =
                        heard.into_iter().take(limits::RELEASES_MAX).map(release_ack_from_wire).collect();
                    answers.push(Box::pin(self.keep_alive_here(partition, &keep_alive, quorum_timeout)).await);
                }
                Some(Body::KeptAlive(peer::KeepAliveResponse { sessions: answers }))
            }
            Body::Message(_) if opening.is_some_and(|opening| !self.context.peers().order().admits(by, opening)) => {
                let why = "a later message overtook this one when the route changed, nothing was delivered";
                Some(Body::Messaged(not_delivered(&Rejection::new(ErrorCode::MemberUnreachable, why))))
            }
            Body::Message(message) => Some(Body::Messaged(self.deliver_message(message).await)),
            Body::LaneOpened(_)
            | Body::Lane(_)
            | Body::LaneClosed(_)
            | Body::RaftAnswer(_)
            | Body::Proposed(_)
            | Body::Queried(_)
            | Body::KeptAlive(_)
            | Body::Messaged(_)
            | Body::Reached(_) => None,
        }
    }

    fn replica(&self, by: &Caller, opening: Option<&Opening>, opened: &LaneOpened) -> Result<AppendHandler, String> {
        let partition = self.addressed_replica(by.roles, opening, opened.partition.clone(), opened.to_node)?;
        Ok(Box::new(move |messages| Box::pin(async move { partition.handle_append_stream(messages).await })))
    }

    /// Returns whether the link's other end is a member that passed the identity check.
    fn is_admitted(&self, opening: &Opening) -> bool {
        self.context.peer_monitor().is_mutually_accepted(opening.from_node, opening.from_run)
    }

    fn fork(&self) -> Fork {
        self.context.peers().fork().clone()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture) {
        self.context.env().spawn.spawn(name, task);
    }

    fn stopping(&self) -> CancellationToken {
        self.context.stopping()
    }
}

fn release_ack_from_wire(peer::Release { group, term, ms }: peer::Release) -> ReleaseAck {
    ReleaseAck { group: GroupName::from(&*group), term: Term(term), left_ms: ms }
}

fn release_to_wire(PendingRelease { group, term, timeout_ms, session: _ }: PendingRelease) -> peer::Release {
    peer::Release { group: group.to_string(), term: term.0, ms: timeout_ms }
}

fn queried(answer: &Result<QueryResult, Rejection>) -> peer::Queried {
    let result = match answer {
        Ok(answer) => peer::queried::Result::Answer(command::encode(answer).into()),
        Err(rejection) => peer::queried::Result::Failure(failure(rejection)),
    };
    peer::Queried { result: Some(result) }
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
impl Peer for Service {
    async fn hello(&self, request: Request<peer::HelloRequest>) -> RpcResult<peer::HelloResponse> {
        require_sidecar(&request)?;
        let caller = caller(&request);
        let mut hello = request.into_inner();
        require_own_name(&caller, hello.from.as_ref().map_or("", |from| &from.member))?;
        if let Some(from) = hello.from.as_mut().filter(|_| !caller.roles.member) {
            // A client sidecar never votes, whatever its hello claims.
            from.voter = false;
            from.node_id = 0;
        }
        let member = hello.from.as_ref().filter(|_| !hello.relayed).map(|from| MemberName(from.member.clone()));
        let answer = self.context.peer_monitor().handle_hello(hello, Some(caller.open));
        if let (Some(member), Some(at), true) = (member, caller.from, answer.refused.is_empty()) {
            self.context.peers().record_seen_address(&member, at);
        }
        Ok(Response::new(answer))
    }

    async fn propose_formation(&self, request: Request<peer::Formation>) -> RpcResult<peer::FormationResponse> {
        require_member(&request)?;
        let refused = match cluster::bootstrap::accept_formation(&self.context, request.into_inner()) {
            Ok(()) => String::new(),
            Err(rejection) => rejection.message,
        };
        Ok(Response::new(peer::FormationResponse { refused }))
    }

    async fn describe_replica(&self, request: Request<peer::DescribeReplicaRequest>) -> RpcResult<peer::StoredReplica> {
        require_member(&request)?;
        let peer::DescribeReplicaRequest { partition, generation } = request.into_inner();
        let id = from_wire(partition).map_err(|it| Status::invalid_argument(it.message))?;
        Ok(Response::new(cluster::copies::describe_replica(&self.context, &id, generation)?))
    }

    async fn take_permits(&self, request: Request<peer::TakePermitsRequest>) -> RpcResult<peer::TakePermitsResponse> {
        use peer::take_permits_response::Result as Answer;
        require_sidecar(&request)?;
        let result = match self.take_permits_here(request.into_inner()).await {
            Ok(is_taken) => Answer::Taken(is_taken),
            Err(ProposeError::NotLeader(leader)) => Answer::NotLeader(not_leader(leader)),
            Err(ProposeError::Rejected(rejection)) => Answer::Failure(failure(&rejection)),
        };
        Ok(Response::new(peer::TakePermitsResponse { result: Some(result) }))
    }

    async fn ping(&self, request: Request<peer::PingRequest>) -> RpcResult<peer::PingResponse> {
        require_sidecar(&request)?;
        let can_relay = self.context.peers().relay_address(&MemberName(request.into_inner().relay_to)).is_some();
        Ok(Response::new(peer::PingResponse { member: self.context.config().local.name.to_string(), can_relay }))
    }

    type TunnelStream = BoxStream<'static, Result<peer::TunnelChunk, Status>>;

    async fn tunnel(&self, call: Request<Streaming<peer::TunnelChunk>>) -> RpcResult<Self::TunnelStream> {
        require_sidecar(&call)?;
        Ok(Response::new(tunnel::serve(self.context.peers(), call.into_inner()).await?.map(Ok).boxed()))
    }

    type LinkStream = Responses;

    async fn link(&self, request: Request<Streaming<peer::Frames>>) -> RpcResult<Responses> {
        require_sidecar(&request)?;
        let by = caller(&request);
        Ok(Response::new(server::serve(self, by, request.into_inner())))
    }

    type ReachStream = BoxStream<'static, Result<peer::Frames, Status>>;

    async fn reach(&self, request: Request<Streaming<peer::Frames>>) -> RpcResult<Self::ReachStream> {
        require_sidecar(&request)?;
        let caller = caller(&request);
        let mut answers = request.into_inner();
        let first = answers.message().await?.and_then(|first| Some((first.opening?, first.frames.into_iter().next()?)));
        let Some((opening, peer::Frame { id: _, body: Some(Body::Reached(peer::Reached { member })) })) = first else {
            return Err(Status::invalid_argument(
                "a reverse link must start with an opening and the name of its sidecar",
            ));
        };
        let theirs = WireVersions::advertised(opening.version, opening.newest);
        self.context.peers().sender().wire.negotiate(theirs, "the caller").map_err(Status::failed_precondition)?;
        require_own_name(&caller, &member)?;
        let member = MemberName(member);
        if self.context.has_address(&member) {
            return Err(Status::permission_denied(format!("{member} is a member that others dial")));
        }
        caller.treat_as_client();
        let calls = self.context.peers().accept_reverse_link(member, opening.from_run, answers);
        Ok(Response::new(calls.map(Ok).boxed()))
    }

    type SnapshotStream = BoxStream<'static, Result<peer::RaftAnswer, Status>>;

    async fn snapshot(&self, request: Request<Streaming<peer::SnapshotMessage>>) -> RpcResult<Self::SnapshotStream> {
        require_member(&request)?;
        let roles = caller(&request).roles;
        let mut messages = request.into_inner();
        let first = messages
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("a snapshot transfer must start with its partition"))?;
        let peer::SnapshotMessage { opening, partition, to_node, payload: _ } = first;
        let partition = match self.addressed_replica(roles, opening.as_ref(), partition, to_node) {
            Ok(partition) => partition,
            Err(error) => return Ok(Response::new(futures_util::stream::iter([Ok(raft_answer(Err(error)))]).boxed())),
        };
        // Read only as fast as the disk writes. A broken stream ends the transfer.
        let messages = futures_util::stream::unfold(messages, |mut messages| async {
            let message = messages.message().await.ok().flatten()?;
            Some((message.payload, messages))
        });
        let service = self.clone();
        let answers = partition.handle_snapshot(messages.boxed()).map(move |answer| {
            // Check before every response: a data directory may be refused at any moment.
            let admitted = opening.is_some_and(|opening| service.is_admitted(&opening));
            let checked = |payload| if admitted { Ok(payload) } else { Err("the sender is not admitted".to_owned()) };
            Ok(raft_answer(answer.and_then(checked)))
        });
        Ok(Response::new(answers.boxed()))
    }

    type WatchStream = watches::WatchFrames;

    async fn watch(&self, request: Request<peer::WatchRequest>) -> RpcResult<Self::WatchStream> {
        require_sidecar(&request)?;
        let request = request.into_inner();
        let (_, local) = self
            .local(request.partition.clone())
            .map_err(|_| Status::unavailable("no replica of this partition answers here"))?;
        watches::serve(&self.context, local, request).map(Response::new)
    }

    async fn directory(&self, request: Request<peer::DirectoryRequest>) -> RpcResult<peer::DirectoryResponse> {
        require_sidecar(&request)?;
        cluster::directory::serve(&self.context, request.into_inner()).map(Response::new)
    }

    type SubscribeStream = BoxStream<'static, Result<peer::Topology, Status>>;

    async fn subscribe(&self, request: Request<peer::SubscribeRequest>) -> RpcResult<Self::SubscribeStream> {
        require_sidecar(&request)?;
        require_own_name(&caller(&request), &request.get_ref().member)?;
        let topologies = self.topology.subscribe(MemberName(request.into_inner().member))?;
        Ok(Response::new(topologies.take_until(self.context.stopping().cancelled_owned()).map(Ok).boxed()))
    }

    async fn list_clients(&self, request: Request<peer::ListClientsRequest>) -> RpcResult<peer::ListClientsResponse> {
        require_sidecar(&request)?;
        Ok(Response::new(peer::ListClientsResponse { clients: cluster::remote_status::clients(&self.context) }))
    }

    async fn list_replicas(
        &self,
        request: Request<peer::ListReplicasRequest>,
    ) -> RpcResult<peer::ListReplicasResponse> {
        require_sidecar(&request)?;
        Ok(Response::new(peer::ListReplicasResponse { replicas: cluster::remote_status::replicas(&self.context) }))
    }
}
