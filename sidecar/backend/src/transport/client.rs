//! Calls peers by name, and carries replication for the local replicas.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{ErrorCode, MemberName, PartitionId, Rejection};
use coterie_env::Env;
use coterie_env::spawn::BoxFuture;
use coterie_proto::peer;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::peer_client::PeerClient;
use coterie_replication::transport::{self, Target, Transport};
use futures_util::Stream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

use self::dial::Http2Pings;
use crate::base::grpc_streams::Messages;
use crate::base::limits;
use crate::base::versions::WireVersions;
use crate::transport::address::PeerAddress;
use crate::transport::fork::Fork;
use crate::transport::link::client::{AppendStream, CallError, Link};
use crate::transport::liveness::{Liveness, RouteTimers};
use crate::transport::order::RouteOrder;
use crate::transport::route::{Destination, Route};
use crate::transport::shared_name;
use crate::transport::spread::Spread;
use crate::transport::tls::Tls;

mod calls;
mod dial;
mod failover;
mod quiet;
pub(crate) mod tunnel;

/// This process's identity, which opens every link and snapshot transfer.
#[derive(Clone, Copy, Debug)]
pub struct Sender {
    /// The node ID of its data directory, or 0 without one.
    pub node: u64,
    /// Its run.
    pub run: u64,
    /// The wire versions that it supports.
    pub wire: WireVersions,
}

impl Sender {
    /// Builds the first frame of a link.
    pub(crate) fn opening(self) -> peer::Opening {
        let Self { node, run, wire: WireVersions { oldest, newest } } = self;
        peer::Opening { version: oldest, newest, from_node: node, from_run: run, fork_id: 0, route: 0, dialled: 0 }
    }
}

/// The client for calls to all peers. Cheap to clone.
#[derive(Clone)]
pub struct Peers(Arc<Inner>);

struct Inner {
    env: Env,
    tls: Option<Arc<Tls>>,
    plaintext: bool,
    sender: Sender,
    timers: RouteTimers,
    spread: Spread,
    fork: Fork,
    known: Mutex<BTreeMap<MemberName, DialledPeer>>,
    /// The reverse links that sidecars have opened, each with its process's run, the newest last. Several processes may
    /// share a name.
    reverse_links: Mutex<BTreeMap<MemberName, Vec<(u64, Link)>>>,
    /// The number of routes opened so far, which orders them.
    routes: AtomicU64,
    order: RouteOrder,
    write_order: RouteOrder,
    /// Bounds the tunnels that this member relays.
    tunnels: Arc<Semaphore>,
    stopping: CancellationToken,
}

struct DialledPeer {
    address: PeerAddress,
    /// The peer has answered a hello at its address, under its name.
    is_verified: bool,
    /// The last hello has failed without waiting for a timeout, as it does when the process has died.
    has_failed: bool,
    route: Arc<Route>,
    liveness: Arc<Liveness>,
}

impl DialledPeer {
    fn answers_directly(&self) -> bool {
        self.is_verified && !self.has_failed && self.route.is_direct() && self.route.is_alive()
    }
}

impl Drop for DialledPeer {
    fn drop(&mut self) {
        self.route.close();
    }
}

impl Peers {
    /// Creates the client. Without `tls` it connects to loopback addresses only, unless `plaintext` is set.
    pub fn new(
        env: &Env,
        tls: Option<Arc<Tls>>,
        plaintext: bool,
        sender: Sender,
        timers: RouteTimers,
        stopping: &CancellationToken,
    ) -> Self {
        Self(Arc::new(Inner {
            env: env.clone(),
            tls,
            plaintext,
            sender,
            timers,
            spread: Spread::new(sender.run, timers.spread_max_ms),
            fork: Fork::default(),
            known: Mutex::default(),
            reverse_links: Mutex::default(),
            routes: AtomicU64::default(),
            order: RouteOrder::default(),
            write_order: RouteOrder::default(),
            tunnels: Arc::new(Semaphore::new(limits::TUNNELS_MAX)),
            stopping: stopping.clone(),
        }))
    }

    /// Returns this process's identity.
    pub fn sender(&self) -> Sender {
        self.0.sender
    }

    /// Returns the management group that this process follows.
    pub fn fork(&self) -> &Fork {
        &self.0.fork
    }

    /// Returns the spread of this cluster's client sidecars.
    pub(crate) fn spread(&self) -> &Spread {
        &self.0.spread
    }

    /// Sets a member's address. An empty address removes the member.
    pub fn set_address(&self, member: &MemberName, address: &str) {
        let mut known = self.known();
        if address.is_empty() {
            known.remove(member);
        } else if known.get(member).is_none_or(|known| known.route.destination.address != address) {
            let route =
                self.open_route(Destination { member: member.clone(), address: address.to_owned(), relay: None });
            let liveness = Arc::<Liveness>::default();
            self.spawn_until_stop("failover", Box::pin(failover::run(self.clone(), route.clone(), liveness.clone())));
            known.insert(
                member.clone(),
                DialledPeer {
                    address: PeerAddress::new(address),
                    is_verified: false,
                    has_failed: false,
                    route,
                    liveness,
                },
            );
        }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<MemberName, DialledPeer>> {
        self.0.known.lock().expect("no panic while the lock is held")
    }

    pub(crate) fn spawn_until_stop(&self, name: &'static str, task: BoxFuture) {
        let stopping = self.0.stopping.clone();
        self.0.env.spawn.spawn(name, Box::pin(async move { stopping.run_until_cancelled(task).await.unwrap_or(()) }));
    }

    pub(crate) fn order(&self) -> &RouteOrder {
        &self.0.order
    }

    pub(crate) fn write_order(&self) -> &RouteOrder {
        &self.0.write_order
    }

    /// Frees what departed senders have left in both orders.
    pub(crate) async fn forget_silent_senders(self) {
        loop {
            tokio::time::sleep(Duration::from_millis(limits::SENDER_KEPT_MS)).await;
            self.0.order.forget_silent();
            self.0.write_order.forget_silent();
        }
    }

    fn route(&self, member: &MemberName) -> Option<Arc<Route>> {
        self.known().get(member).map(|known| known.route.clone())
    }

    /// Sends all later calls over `next`. Returns false if `former` is not the peer's route because its address has
    /// changed.
    pub(super) fn replace_route(&self, former: &Arc<Route>, next: &Arc<Route>) -> bool {
        let mut known = self.known();
        let peer = known.get_mut(&former.destination.member).filter(|known| Arc::ptr_eq(&known.route, former));
        peer.map(|peer| peer.route = next.clone()).is_some()
    }

    /// Returns the routes to the members that could serve as relays.
    pub(super) fn live_direct_routes(&self) -> Vec<Arc<Route>> {
        let may_answer = |known: &&DialledPeer| match self.0.timers.is_quiet {
            true => known.route.is_direct() && known.route.main.monitor.last_read().is_some(),
            false => known.answers_directly(),
        };
        self.known().values().filter(may_answer).map(|known| known.route.clone()).collect()
    }

    /// Returns the peers that this process reaches through a relay.
    pub fn relayed(&self) -> Vec<MemberName> {
        let is_relayed = |route: &Route| !route.is_direct() && route.is_alive();
        self.known().iter().filter(|(_, known)| is_relayed(&known.route)).map(|(member, _)| member.clone()).collect()
    }

    /// Returns the address of `target` if this member can relay to it.
    pub(crate) fn relay_address(&self, target: &MemberName) -> Option<String> {
        let known = self.known();
        known.get(target).filter(|known| known.answers_directly()).map(|known| known.route.destination.address.clone())
    }

    /// Dials `target` for another sidecar. The permit counts the tunnel.
    pub(super) async fn dial_for_tunnel(
        &self,
        target: &MemberName,
    ) -> Result<(Box<dyn coterie_env::Stream>, OwnedSemaphorePermit), Status> {
        let unavailable =
            |why: &str| Status::unavailable(format!("no tunnel to `{target}`: {why}; ask another member"));
        self.relay_address(target).ok_or_else(|| unavailable("it is not a member that answers here"))?;
        let permit =
            self.0.tunnels.clone().try_acquire_owned().map_err(|_| unavailable("too many tunnels are open"))?;
        Ok((self.connect_direct(target).await.map_err(|error| unavailable(&error.to_string()))?.stream, permit))
    }

    /// Sends a hello to a member.
    pub(crate) async fn hello(
        &self,
        member: &MemberName,
        hello: peer::HelloRequest,
    ) -> Result<peer::HelloResponse, Status> {
        let route = self.route(member).ok_or_else(|| Status::unavailable(no_address(member)))?;
        let hello = peer::HelloRequest { relayed: !route.is_direct(), ..hello };
        let (mut client, sent) = (route.for_urgent_request().client.clone(), Instant::now());
        let response = self.unless_silent(member, client.hello(hello)).await.map(Response::into_inner);
        // A client sidecar's hellos are rare, and usually include a dial.
        if response.is_ok() && !self.0.timers.is_quiet {
            route.main.monitor.set_round_trip(sent.elapsed());
        }

        if let Some(known) = self.known().get_mut(member).filter(|known| Arc::ptr_eq(&known.route, &route)) {
            known.has_failed =
                response.as_ref().is_err_and(|status| known.has_failed || status.code() != Code::DeadlineExceeded);
            known.address.recheck(&self.0.env);
            if let Ok(response) = &response {
                known.is_verified = response.from.as_ref().is_some_and(|from| from.member == member.0);
            }
        }
        response
    }

    /// Returns whether the last hello to a member has failed. That shows the death of its process sooner than its silence.
    pub(crate) fn has_failed(&self, member: &MemberName) -> bool {
        self.known().get(member).is_some_and(|known| known.has_failed)
    }

    /// Returns whether a member has sent anything recently.
    pub(crate) fn is_alive(&self, member: &MemberName) -> bool {
        self.route(member).is_some_and(|route| route.is_alive())
    }

    /// Forgets a member's last seen address because another member answers there. The next call resolves its name.
    pub(crate) fn forget_seen_address(&self, member: &MemberName) {
        let mut known = self.known();
        let mistaken = known
            .get(member)
            .filter(|known| known.address.is_remembered())
            .map(|known| known.route.destination.address.clone());
        if let Some(address) = mistaken {
            known.remove(member);
            drop(known);
            self.set_address(member, &address);
        }
    }

    /// Returns the members that this process dials.
    pub fn members(&self) -> Vec<MemberName> {
        self.known().keys().cloned().collect()
    }

    /// Returns a gRPC client for one peer.
    pub fn client(&self, member: &MemberName) -> Result<PeerClient<Channel>, Rejection> {
        let client = self.known().get(member).map(|known| known.route.main.client.clone());
        client.ok_or_else(|| Rejection::new(ErrorCode::NoQuorum, no_address(member)))
    }

    fn link(&self, member: &MemberName) -> Result<Link, CallError> {
        let dialled = self.known().get(member).map(|known| known.route.main.link.clone());
        let link = dialled.or_else(|| self.reverse_links().get(member)?.last().map(|(_, link)| link.clone()));
        link.ok_or_else(|| CallError::NeverSent(no_address(member)))
    }

    fn reverse_links(&self) -> MutexGuard<'_, BTreeMap<MemberName, Vec<(u64, Link)>>> {
        self.0.reverse_links.lock().expect("no panic while the lock is held")
    }

    /// Returns the members that this process dials: connected ones first, among them `preferred`, then in order from
    /// index `first`.
    pub fn members_by_connection(&self, preferred: Option<&MemberName>, first: usize) -> Vec<MemberName> {
        let known = self.known();
        let mut members: Vec<_> = known.iter().collect();
        members.rotate_left(first % known.len().max(1));
        members.sort_by_key(|(member, known)| (!known.route.main.link.is_connected(), Some(*member) != preferred));
        members.into_iter().map(|(member, _)| member.clone()).collect()
    }

    /// Returns whether a member has an address or has opened a reverse link.
    pub fn can_call(&self, member: &MemberName) -> bool {
        self.link(member).is_ok()
    }

    /// Returns whether a sidecar has an open reverse link to this one.
    pub(crate) fn has_reverse_link(&self, member: &MemberName) -> bool {
        self.reverse_links().contains_key(member)
    }

    /// Returns the number of sidecars that have an open reverse link to this one.
    pub(crate) fn reverse_link_count(&self) -> usize {
        self.reverse_links().len()
    }

    /// Registers a reverse link for as long as it is open, and returns the stream of calls to send on it.
    pub(crate) fn accept_reverse_link(
        &self,
        member: MemberName,
        run: u64,
        answers: Messages<peer::Frames>,
    ) -> impl Stream<Item = peer::Frames> + Send + use<> {
        let link = self.new_link();
        let calls = link.outbound();
        self.reverse_links().entry(member.clone()).or_default().push((run, link.clone()));
        let peers = self.clone();
        let answered = async move {
            link.clone().answered_by(answers).await;
            let mut reverse_links = peers.reverse_links();
            if let Some(links) = reverse_links.get_mut(&member) {
                links.retain(|(_, other)| !other.is(&link));
            }
            if reverse_links.get(&member).is_some_and(Vec::is_empty) {
                reverse_links.remove(&member);
            }
        };
        self.0.env.spawn.spawn("reverse-link", Box::pin(answered));
        calls
    }

    /// Sends an application's message to every process that runs as `member`, and waits for the response of the one
    /// that has the receiver.
    pub async fn call_with_message(
        &self,
        member: &MemberName,
        message: peer::Message,
        timeout: Duration,
    ) -> Result<Body, CallError> {
        // Use only the newest link of each process, so that none receives the message twice.
        let links: BTreeMap<u64, Link> = self.reverse_links().get(member).into_iter().flatten().cloned().collect();
        if links.len() < 2 || self.route(member).is_some() {
            return self.call(member, Body::Message(message), timeout).await;
        }
        let calls = links.values().map(|link| link.call(Body::Message(message.clone()), timeout)).collect();
        Box::pin(shared_name::answer_of_holder(calls)).await
    }

    /// Records the source address of a member's hello.
    pub(crate) fn record_seen_address(&self, member: &MemberName, from: IpAddr) {
        if let Some(known) = self.known().get_mut(member).filter(|_| !from.is_loopback()) {
            known.address.remember(from);
        }
    }

    /// Returns how long the slowest recent DNS lookup of a member's name took, or has been taking.
    pub fn lookup_time(&self) -> Duration {
        self.known().values().map(|known| known.address.lookup_time()).max().unwrap_or_default()
    }
}

fn no_address(member: &MemberName) -> String {
    format!("no address of member {member} is known")
}

/// Encodes a partition ID.
pub fn to_wire(partition: &PartitionId) -> peer::Partition {
    peer::Partition { group: partition.group.0.clone(), index: partition.index }
}

/// Decodes a partition ID.
pub fn from_wire(partition: Option<peer::Partition>) -> Result<PartitionId, Rejection> {
    let peer::Partition { group, index } = partition
        .ok_or_else(|| Rejection::new(ErrorCode::InvalidArgument, "`partition` is missing: name the partition"))?;
    Ok(PartitionId { group: coterie_core::PartitionGroupName(group), index })
}

/// Decodes a peer's rejection.
pub fn rejection_of(peer::Failure { code, message }: peer::Failure) -> Rejection {
    Rejection::new(ErrorCode::from_label(&code).unwrap_or(ErrorCode::Internal), message)
}

/// Returns the leader that a peer names, if it knows one.
pub(crate) fn leader_of(peer::NotLeader { leader }: peer::NotLeader) -> Option<MemberName> {
    (!leader.is_empty()).then_some(MemberName(leader))
}

#[async_trait::async_trait]
impl Transport for Peers {
    async fn send(
        &self,
        to: &Target,
        partition: &PartitionId,
        kind: u32,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, transport::Error> {
        let request = peer::Raft { partition: Some(to_wire(partition)), to_node: to.node.0, kind, payload };
        let answer = self.call(&to.member, Body::Raft(request), timeout).await;
        match answer.map_err(|error| unreachable(&to.member, error))? {
            Body::RaftAnswer(peer::RaftAnswer { payload, error }) if error.is_empty() => Ok(payload),
            Body::RaftAnswer(peer::RaftAnswer { payload: _, error }) => Err(refused(&to.member, error)),
            _ => Err(refused(&to.member, "unexpected kind of response")),
        }
    }

    fn round_trip(&self) -> Duration {
        let known = self.known();
        let answering = known.values().filter(|known| self.0.timers.is_quiet || known.route.is_alive());
        answering.map(|known| known.route.main.monitor.round_trip()).max().unwrap_or_default()
    }

    fn open_append_stream(
        &self,
        to: &Target,
        partition: &PartitionId,
    ) -> Result<Box<dyn transport::AppendStream>, transport::Error> {
        let opened = peer::AppendStreamOpened { partition: Some(to_wire(partition)), to_node: to.node.0 };
        let stream = self.link(&to.member).and_then(|link| link.open_append_stream(opened));
        let stream = stream.map_err(|error| unreachable(&to.member, error))?;
        Ok(Box::new(PeerAppendStream { member: to.member.clone(), stream }))
    }

    async fn open_snapshot_stream(
        &self,
        to: &Target,
        partition: &PartitionId,
    ) -> Result<Box<dyn transport::SnapshotStream>, transport::Error> {
        let route = self.route(&to.member).ok_or_else(|| unreachable(&to.member, no_address(&to.member)))?;
        let (messages, queued) = mpsc::channel(limits::SNAPSHOT_QUEUE_MAX);
        let first = peer::SnapshotMessage {
            opening: Some(peer::Opening { fork_id: self.0.fork.wire_id(), ..self.0.sender.opening() }),
            partition: Some(to_wire(partition)),
            to_node: to.node.0,
            payload: Bytes::new(),
        };
        messages.try_send(first).expect("the queue has capacity for the first message");
        // A snapshot gets its own connection, so that heartbeats do not wait behind it.
        let mut client = self.grpc_client(route.destination.clone(), route.main.monitor.secondary(), Http2Pings::Off);
        let opened = client.snapshot(ReceiverStream::new(queued)).await;
        let answers = opened.map_err(|status| unreachable(&to.member, status.message()))?.into_inner();
        Ok(Box::new(PeerTransfer { member: to.member.clone(), messages, answers, _client: client }))
    }
}

/// A snapshot transfer to one peer.
struct PeerTransfer {
    member: MemberName,
    messages: mpsc::Sender<peer::SnapshotMessage>,
    answers: Streaming<peer::RaftAnswer>,
    /// Keeps the connection open.
    _client: PeerClient<Channel>,
}

#[async_trait::async_trait]
impl transport::SnapshotStream for PeerTransfer {
    async fn send(&mut self, payload: Bytes) -> Result<(), transport::Error> {
        let message = peer::SnapshotMessage { payload, ..peer::SnapshotMessage::default() };
        let gone = |_| unreachable(&self.member, "the connection for the snapshot is gone");
        self.messages.send(message).await.map_err(gone)
    }

    async fn next_response(&mut self) -> Result<Bytes, transport::Error> {
        match self.answers.message().await {
            Ok(Some(peer::RaftAnswer { payload, error })) if error.is_empty() => Ok(payload),
            Ok(Some(peer::RaftAnswer { payload: _, error })) => Err(refused(&self.member, error)),
            Ok(None) => Err(unreachable(&self.member, "the snapshot transfer ended without a final response")),
            Err(status) => Err(unreachable(&self.member, status.message())),
        }
    }
}

/// An append stream to one peer.
struct PeerAppendStream {
    member: MemberName,
    stream: AppendStream,
}

#[async_trait::async_trait]
impl transport::AppendStream for PeerAppendStream {
    fn send(&mut self, payload: Bytes) -> Result<(), transport::Error> {
        self.stream.send(payload).map_err(|error| unreachable(&self.member, error))
    }

    async fn next_response(&mut self) -> Result<Bytes, transport::Error> {
        self.stream.answer().await.map_err(|error| unreachable(&self.member, error))
    }
}

fn refused(member: &MemberName, reason: impl ToString) -> transport::Error {
    transport::Error::Rejected { member: member.clone(), reason: reason.to_string() }
}

fn unreachable(member: &MemberName, reason: impl ToString) -> transport::Error {
    transport::Error::Unreachable { member: member.clone(), reason: reason.to_string() }
}
