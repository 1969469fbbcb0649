//! The replicas of one partition in one process, each on its own disk, with links that can be cut.

#![allow(dead_code, unreachable_pub, reason = "each test file uses a part of this")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{self, Command, Envelope, GroupOp, GroupView, Outcome, Query, QueryResult, Reply};
use coterie_core::version::MACHINE_VERSION;
use coterie_core::{ErrorCode, GroupName, MemberName, NodeId, PartitionId, RequestId, Revision};
use coterie_env::mem::MemDisk;
use coterie_env::random::uuid_v7;
use coterie_env::{Disk, Env, FixedMemory};
use coterie_replication::{
    Capacity, Leadership, Options, Partition, ProposeError, Target, Ticker, Timing, Transport, storage_key, transport,
};
use coterie_store::log::{self, Log};
use coterie_store::snapshots::{Chunk, ChunkOffset, Snapshots};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub mod delays;
pub mod memory;
mod time;

/// Longer than any wait in these tests, even on a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The segment size of the replicas' logs.
pub const SEGMENT_BYTES: u64 = 256 * 1024;
/// A client's deadline.
pub const DEADLINE: Duration = Duration::from_secs(5);

/// The reachable replicas and the cut links.
#[derive(Default)]
struct Net {
    replicas: BTreeMap<u64, Partition>,
    cut: BTreeSet<(u64, u64)>,
    /// The replicas without a known address, and how often an append stream to each was requested.
    unknown: BTreeMap<u64, u32>,
    transfers: Transfers,
    responses: delays::ResponseGate,
    /// The delay of the responses outside of streams.
    round_trip: Duration,
}

type SharedNet = Arc<Mutex<Net>>;

/// The transport of one replica.
struct Links {
    own: u64,
    net: SharedNet,
}

impl Links {
    /// Returns the target replica if the link works in both directions. Otherwise fails after the timeout, like a lost
    /// packet.
    async fn reach(&self, to: &Target, timeout: Duration) -> Result<Partition, transport::Error> {
        let replica = {
            let net = self.net.lock().unwrap();
            let cut = net.cut.contains(&(self.own, to.node.0)) || net.cut.contains(&(to.node.0, self.own));
            net.replicas.get(&to.node.0).filter(|_| !cut).cloned()
        };
        match replica {
            Some(replica) => Ok(replica),
            None => {
                tokio::time::sleep(timeout).await; // plays a message that is lost
                Err(transport::Error::Unreachable { member: to.member.clone(), reason: "no response".to_owned() })
            }
        }
    }
}

fn rejected(to: &Target) -> impl Fn(String) -> transport::Error {
    move |reason| transport::Error::Rejected { member: to.member.clone(), reason }
}

#[async_trait::async_trait]
impl Transport for Links {
    async fn send(
        &self,
        to: &Target,
        _partition: &PartitionId,
        kind: u32,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, transport::Error> {
        let answer = self.reach(to, timeout).await?.handle(kind, payload).await.map_err(rejected(to))?;
        self.reach(to, timeout).await?;
        let round_trip = self.net.lock().unwrap().round_trip;
        if !round_trip.is_zero() {
            tokio::time::sleep(round_trip.min(timeout)).await; // plays a slow network
        }
        if round_trip > timeout || self.net.lock().unwrap().responses.are_held() {
            return Err(rejected(to)("the response is lost".to_owned()));
        }
        Ok(answer)
    }

    fn open_append_stream(
        &self,
        to: &Target,
        _partition: &PartitionId,
    ) -> Result<Box<dyn transport::AppendStream>, transport::Error> {
        if let Some(wanted) = self.net.lock().unwrap().unknown.get_mut(&to.node.0) {
            *wanted += 1;
            let reason = "its address is unknown".to_owned();
            return Err(transport::Error::Unreachable { member: to.member.clone(), reason });
        }
        let links = Links { own: self.own, net: self.net.clone() };
        let (messages, mut sent) = mpsc::channel::<Bytes>(1_000);
        let (answered, responses) = mpsc::unbounded_channel();
        let stream =
            TestAppendStream { links, to: to.clone(), messages, responses, sent: VecDeque::new(), arrived: None };
        let (links, to) = (Links { own: self.own, net: self.net.clone() }, to.clone());
        tokio::spawn(async move {
            let Some(first) = sent.recv().await else { return };
            // A cut link delivers no message and no response.
            let Ok(replica) = links.reach(&to, Duration::ZERO).await else { return };
            let (feed, fed) = mpsc::channel(1_000);
            let _ = feed.try_send(first);
            let mut responses = replica.handle_append_stream(fed).await;
            // As in a sidecar, the replica has a task of its own, which arriving messages do not wake while it yields.
            let serving = tokio::spawn(async move {
                while let Some(answer) = responses.next().await {
                    drop(answered.send(answer));
                }
            });
            while let Some(payload) = sent.recv().await
                && links.reach(&to, Duration::ZERO).await.is_ok()
            {
                let _ = feed.try_send(payload);
            }
            serving.abort();
        });
        Ok(Box::new(stream))
    }

    async fn open_snapshot_stream(
        &self,
        to: &Target,
        _partition: &PartitionId,
    ) -> Result<Box<dyn transport::SnapshotStream>, transport::Error> {
        let replica = self.reach(to, Duration::ZERO).await?;
        let (messages, sent) = mpsc::channel::<Bytes>(1);
        let sent = futures_util::stream::unfold(sent, |mut sent| async { Some((sent.recv().await?, sent)) });
        let links = Links { own: self.own, net: self.net.clone() };
        let responses = replica.handle_snapshot(sent.boxed());
        let transfers = self.net.lock().unwrap().transfers.clone();
        let number = transfers.begin();
        Ok(Box::new(TestSnapshotStream { links, to: to.clone(), messages, responses, transfers, number }))
    }
}

/// An append stream between two replicas. Sending while the link is cut closes it.
struct TestAppendStream {
    links: Links,
    to: Target,
    messages: mpsc::Sender<Bytes>,
    responses: mpsc::UnboundedReceiver<Result<Bytes, String>>,
    /// The send time of each message in flight.
    sent: VecDeque<Instant>,
    /// A response that is held back.
    arrived: Option<Result<Bytes, String>>,
}

#[async_trait::async_trait]
impl transport::AppendStream for TestAppendStream {
    fn send(&mut self, payload: Bytes) -> Result<(), transport::Error> {
        self.sent.push_back(Instant::now());
        self.messages.try_send(payload).map_err(|error| rejected(&self.to)(error.to_string()))
    }

    async fn next_response(&mut self) -> Result<Bytes, transport::Error> {
        if self.arrived.is_none() {
            self.arrived = self.responses.recv().await;
        }
        let gate = self.links.net.lock().unwrap().responses.clone();
        gate.pass(self.to.node.0, self.sent.front().copied()).await;
        self.sent.pop_front();
        let answer = self.arrived.take();
        self.links.reach(&self.to, Duration::ZERO).await?;
        answer.unwrap_or_else(|| Err("the append stream is closed".to_owned())).map_err(rejected(&self.to))
    }
}

/// A snapshot stream between two replicas. Sending while the link is cut closes it.
struct TestSnapshotStream {
    links: Links,
    to: Target,
    messages: mpsc::Sender<Bytes>,
    responses: BoxStream<'static, Result<Bytes, String>>,
    transfers: Transfers,
    number: usize,
}

#[async_trait::async_trait]
impl transport::SnapshotStream for TestSnapshotStream {
    async fn send(&mut self, payload: Bytes) -> Result<(), transport::Error> {
        self.links.reach(&self.to, Duration::ZERO).await?;
        self.transfers.sent(self.number, payload.len()).await.map_err(rejected(&self.to))?;
        self.messages.send(payload).await.map_err(|error| rejected(&self.to)(error.to_string()))
    }

    async fn next_response(&mut self) -> Result<Bytes, transport::Error> {
        let answer = self.responses.next().await;
        self.transfers.answered(self.number);
        self.links.reach(&self.to, Duration::ZERO).await?;
        answer.unwrap_or_else(|| Err("the transfer is over".to_owned())).map_err(rejected(&self.to))
    }
}

/// The statistics of all snapshot transfers, and the gate that controls their progress.
#[derive(Clone)]
pub struct Transfers(Arc<(Mutex<Vec<TransferStats>>, watch::Sender<Gate>)>);

/// The statistics of one snapshot transfer.
#[derive(Clone, Copy, Debug, Default)]
pub struct TransferStats {
    /// Includes the offer.
    pub messages: usize,
    pub bytes: usize,
    pub responses: usize,
    /// The most messages that were in flight at once.
    pub ahead: usize,
}

/// What happens to the messages of a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    Open,
    /// Messages wait from this number on.
    WaitsAt(usize),
    /// The message with this number breaks the connection, once.
    BreaksAt(usize),
}

impl Default for Transfers {
    fn default() -> Self {
        Self(Arc::new((Mutex::default(), watch::Sender::new(Gate::Open))))
    }
}

impl Transfers {
    pub fn set(&self, gate: Gate) {
        self.0.1.send_replace(gate);
    }

    pub fn all(&self) -> Vec<TransferStats> {
        self.0.0.lock().unwrap().clone()
    }

    /// Waits until the latest transfer has sent this many messages.
    pub async fn reached(&self, messages: usize) {
        within(async {
            while self.all().last().is_none_or(|sent| sent.messages < messages) {
                tokio::time::sleep(Duration::from_millis(5)).await; // waits for a condition
            }
        })
        .await;
    }

    fn begin(&self) -> usize {
        let mut all = self.0.0.lock().unwrap();
        all.push(TransferStats::default());
        all.len() - 1
    }

    async fn sent(&self, number: usize, bytes: usize) -> Result<(), String> {
        let messages = self.all()[number].messages;
        let mut gate = self.0.1.subscribe();
        let open = |gate: &Gate| !matches!(gate, Gate::WaitsAt(at) if messages >= *at);
        let gate = *gate.wait_for(open).await.unwrap();
        if gate == Gate::BreaksAt(messages) {
            self.set(Gate::Open);
            return Err("the connection broke".to_owned());
        }
        let sent = &mut self.0.0.lock().unwrap()[number];
        sent.messages += 1;
        sent.bytes += bytes;
        sent.ahead = sent.ahead.max(sent.messages.saturating_sub(sent.responses));
        Ok(())
    }

    fn answered(&self, number: usize) {
        self.0.0.lock().unwrap()[number].responses += 1;
    }
}

/// One machine: its disk outlives its process.
struct Machine {
    member: MemberName,
    disk: MemDisk,
    stall: delays::DiskStall,
    memory: FixedMemory,
    log: Option<Log>,
    running: Option<Partition>,
    /// The newest machine version that its release supports.
    machine_version: u32,
}

impl Machine {
    fn new(member: MemberName) -> Self {
        Self {
            member,
            disk: MemDisk::new(),
            stall: delays::DiskStall::default(),
            memory: FixedMemory(None),
            log: None,
            running: None,
            machine_version: MACHINE_VERSION,
        }
    }
}

/// Replicas 1 to n of one partition, and those that were added.
pub struct Cluster {
    id: PartitionId,
    generation: u64,
    machines: BTreeMap<u64, Machine>,
    net: SharedNet,
    timing: Timing,
    snapshot_entries: u64,
    client: Client,
}

/// A client with increasing request IDs.
pub struct Client {
    env: Env,
    id: u128,
}

impl Client {
    pub fn new() -> Self {
        let env = time::env();
        let id = uuid_v7(&*env.random, env.clock.wall_ms());
        Self { env, id }
    }

    pub fn request(&self) -> RequestId {
        RequestId { client: self.id, request: uuid_v7(&*self.env.random, self.env.clock.wall_ms()) }
    }

    pub fn body(&self, command: Command) -> Bytes {
        body(Some(self.request()), command)
    }
}

pub fn body(request: Option<RequestId>, command: Command) -> Bytes {
    command::encode(&Envelope { request, command }).into()
}

/// Returns the command that creates a group.
pub fn create(group: &str) -> Command {
    Command::Group { name: GroupName::from(group), op: GroupOp::Create { config: None } }
}

pub fn member(node: u64) -> MemberName {
    MemberName(format!("member-{node}"))
}

pub fn target(node: u64) -> Target {
    Target { node: NodeId(node), member: member(node) }
}

impl Cluster {
    /// Starts replicas that are not formed yet.
    pub async fn pristine(replicas: u64) -> Self {
        Self::with_snapshots_every(replicas, 1_000_000).await
    }

    pub async fn with_snapshots_every(replicas: u64, snapshot_entries: u64) -> Self {
        Self::with(replicas, snapshot_entries, Timing::NORMAL).await
    }

    /// Starts and forms a partition with these timers.
    pub async fn formed_with(replicas: u64, timing: Timing) -> Self {
        Self::with(replicas, 1_000_000, timing).await.form().await
    }

    async fn with(replicas: u64, snapshot_entries: u64, timing: Timing) -> Self {
        show_logs();
        let id = PartitionId { group: "data".into(), index: 1 };
        let machines = (1..=replicas).map(|node| (node, Machine::new(member(node)))).collect();
        let net = SharedNet::default();
        let mut cluster = Self { id, generation: 0, machines, net, timing, snapshot_entries, client: Client::new() };
        for node in cluster.nodes() {
            cluster.start(node).await;
        }
        cluster
    }

    /// Starts and forms a partition.
    pub async fn formed(replicas: u64) -> Self {
        Self::pristine(replicas).await.form().await
    }

    pub async fn form(self) -> Self {
        for node in self.nodes() {
            self.replica(node).form(self.nodes().into_iter().map(target).collect()).await.unwrap();
        }

        // Every founder campaigns. A slow one deposes the first leader, until it follows too.
        let leader_of = |node| self.replica(node).leadership().borrow().leader.clone();
        within(async {
            loop {
                let leader = Some(member(self.leader().await));
                if self.nodes().into_iter().all(|node| leader_of(node) == leader) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await; // waits for a condition
            }
        })
        .await;
        self
    }

    pub fn nodes(&self) -> Vec<u64> {
        self.machines.keys().copied().collect()
    }

    pub fn replica(&self, node: u64) -> Partition {
        self.machines[&node].running.clone().expect("the replica runs")
    }

    /// Starts a process on the machine's disk.
    pub async fn start(&mut self, node: u64) {
        self.try_start(node).await.unwrap();
    }

    /// Like [`Cluster::start`], for a disk whose content may be refused.
    pub async fn try_start(&mut self, node: u64) -> Result<(), coterie_replication::Error> {
        let machine = self.machines.get_mut(&node).unwrap();
        let env = Env {
            disk: Arc::new(machine.disk.clone()),
            spawn: Arc::new(machine.stall.clone()),
            memory: Arc::new(machine.memory),
            ..time::env()
        };
        let dir = Path::new("/data");
        env.disk.create_dir_all(dir).unwrap();
        let options = log::Options { segment_bytes: SEGMENT_BYTES, ..log::Options::default() };
        let log = Log::open(&env, dir, options).unwrap();
        machine.log = Some(log.clone());
        let ticker = Ticker::start(&env, self.timing);
        let options = Options {
            id: self.id.clone(),
            node: NodeId(node),
            member: machine.member.clone(),
            generation: self.generation,
            capacity: Capacity::start(&env, ticker.clone(), Some(log.clone())),
            log,
            snapshots: Arc::new(Snapshots::new(&env, dir).unwrap()),
            transport: Arc::new(Links { own: node, net: self.net.clone() }),
            ticker,
            snapshot_entries: self.snapshot_entries,
            machine_version: machine.machine_version,
            env,
        };
        let partition = Partition::open(options).await?;
        self.net.lock().unwrap().replicas.insert(node, partition.clone());
        machine.running = Some(partition);
        Ok(())
    }

    /// Modifies the metadata and the first chunk of a stopped machine's snapshot.
    pub fn change_snapshot(&self, node: u64, change: impl FnOnce(&mut Vec<u8>, &mut Vec<u8>)) {
        let env = Env { disk: Arc::new(self.machines[&node].disk.clone()), ..time::env() };
        let snapshots = Snapshots::new(&env, Path::new("/data")).unwrap();
        let key = storage_key(&self.id, self.generation);
        let stored = snapshots.open(&key).unwrap().expect("there is a snapshot");
        let mut meta = stored.label().meta.clone();
        let mut chunks: Vec<_> =
            stored.chunks(ChunkOffset::default()).map(|chunk| chunk.unwrap().bytes.to_vec()).collect();
        change(&mut meta, &mut chunks[0]);
        let mut draft = snapshots.create_draft(&key, &meta).unwrap();
        for (number, chunk) in (0..).zip(chunks) {
            draft.push(&Chunk::new(number, chunk)).unwrap();
        }
        draft.finish().unwrap().publish().unwrap();
    }

    /// Sets the newest machine version that a machine supports from its next start on.
    pub fn set_machine_version(&mut self, node: u64, machine_version: u32) {
        self.machines.get_mut(&node).unwrap().machine_version = machine_version;
    }

    /// Restarts a machine with this memory limit.
    pub async fn restart_with_memory(&mut self, node: u64, limit_bytes: u64) {
        self.crash(node).await;
        self.machines.get_mut(&node).unwrap().memory = FixedMemory(Some(limit_bytes));
        self.start(node).await;
    }

    /// Adds and starts a machine with an empty disk.
    pub async fn add(&mut self, node: u64, member: MemberName) {
        assert!(self.machines.insert(node, Machine::new(member)).is_none(), "an identity is used once");
        self.start(node).await;
    }

    /// Permanently removes a machine with its disk.
    pub async fn lose(&mut self, node: u64) {
        self.crash(node).await;
        self.machines.remove(&node);
    }

    /// Returns the address of a replica.
    pub fn target(&self, node: u64) -> Target {
        Target { node: NodeId(node), member: self.machines[&node].member.clone() }
    }

    pub fn targets(&self, nodes: &[u64]) -> Vec<Target> {
        nodes.iter().map(|node| self.target(*node)).collect()
    }

    /// Stops a process as a power failure does.
    pub async fn crash(&mut self, node: u64) {
        let machine = self.machines.get_mut(&node).unwrap();
        self.net.lock().unwrap().replicas.remove(&node);
        machine.disk.crash();
        machine.running.take().expect("the replica runs").shutdown().await;
        machine.disk.crash();
    }

    /// Stops a process gracefully.
    pub async fn stop(&mut self, node: u64) {
        let running = self.machines.get_mut(&node).unwrap().running.take().expect("the replica runs");
        running.shutdown().await;
        self.net.lock().unwrap().replicas.remove(&node);
    }

    /// Stops a replica, drops its log as after a move, and restarts it.
    pub async fn forget(&mut self, node: u64) {
        self.stop(node).await;
        let log = self.machines.get_mut(&node).unwrap().log.take().expect("its log is open");
        coterie_replication::drop_log(&log, &storage_key(&self.id, self.generation)).await.unwrap();
        log.close().await;
        self.start(node).await;
    }

    /// Sets the free space of a machine's volume, and waits until its log has measured it.
    pub async fn set_free_bytes(&self, node: u64, bytes: u64) {
        let disk = &self.machines[&node].disk;
        disk.set_free_bytes(bytes);
        let before = disk.free_bytes_calls();
        within(async {
            // The first measurement may not be recorded yet, so wait for a second one.
            while disk.free_bytes_calls() < before + 2 {
                tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
            }
        })
        .await;
    }

    /// Makes the address of a replica unknown to all others.
    pub fn forget_address(&self, node: u64) {
        self.net.lock().unwrap().unknown.insert(node, 0);
    }

    /// Returns how often an append stream to a replica was requested since its address became unknown.
    pub fn streams_requested(&self, node: u64) -> u32 {
        self.net.lock().unwrap().unknown[&node]
    }

    pub fn responses(&self) -> delays::ResponseGate {
        self.net.lock().unwrap().responses.clone()
    }

    /// Delays the responses to heartbeats and votes.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.net.lock().unwrap().round_trip = round_trip;
    }

    pub fn stall_disk(&self, node: u64, is_stalled: bool) {
        self.machines[&node].stall.set(is_stalled);
    }

    pub fn transfers(&self) -> Transfers {
        self.net.lock().unwrap().transfers.clone()
    }

    pub fn disk(&self, node: u64) -> &MemDisk {
        &self.machines[&node].disk
    }

    /// Returns the file names in a machine's snapshot folder.
    pub fn snapshot_files(&self, node: u64) -> Vec<String> {
        let files = self.machines[&node].disk.list(Path::new("/data/snap")).unwrap();
        files.iter().map(|path| path.file_name().unwrap().to_string_lossy().into_owned()).collect()
    }

    /// Returns whether a machine's disk holds a snapshot.
    pub fn has_snapshot(&self, node: u64) -> bool {
        let files = self.machines[&node].disk.list(Path::new("/data/snap")).unwrap();
        files.iter().any(|path| path.extension().is_some_and(|extension| extension == "snap"))
    }

    /// Returns why a running replica has failed, if it has.
    pub fn failure(&self, node: u64) -> Option<String> {
        self.machines[&node].running.as_ref().and_then(Partition::failure)
    }

    /// Makes every later write to a machine's disk fail.
    pub fn fail_disk(&self, node: u64) {
        self.machines[&node].disk.fail(Some(std::io::ErrorKind::Other));
    }

    /// Returns the index of the first entry in a running replica's log.
    pub fn first_in_log(&self, node: u64) -> Option<Revision> {
        let log = self.machines[&node].log.as_ref().expect("the replica runs");
        log.partition(&storage_key(&self.id, self.generation)).state().first.map(Revision)
    }

    /// Returns the index of the last entry in a running replica's log, flushed or not.
    pub fn last_in_log(&self, node: u64) -> Option<u64> {
        let log = self.machines[&node].log.as_ref().expect("the replica runs");
        log.partition(&storage_key(&self.id, self.generation)).state().last
    }

    /// Cuts all links of a replica.
    pub fn cut(&self, node: u64) {
        let mut net = self.net.lock().unwrap();
        net.cut.extend(self.nodes().into_iter().map(|other| (node, other)));
    }

    /// Cuts the link of two replicas.
    pub fn cut_between(&self, one: u64, other: u64) {
        self.net.lock().unwrap().cut.insert((one, other));
    }

    pub fn heal(&self) {
        self.net.lock().unwrap().cut.clear();
    }

    fn running(&self) -> impl Iterator<Item = (u64, &Partition)> {
        self.machines.iter().filter_map(|(node, machine)| Some((*node, machine.running.as_ref()?)))
    }

    /// Waits until one of these replicas leads, has applied the first entry of its term, and has a quorum.
    pub async fn leader_among(&self, nodes: &[u64]) -> u64 {
        let watches: Vec<_> = nodes.iter().map(|node| (*node, self.replica(*node).leadership())).collect();
        let waits = watches.into_iter().map(|(node, mut leadership)| {
            Box::pin(async move {
                let leads = |now: &Leadership| now.leading && now.has_quorum;
                if leadership.wait_for(leads).await.is_err() {
                    // The replica has failed or was stopped.
                    std::future::pending::<()>().await;
                }
                node
            })
        });
        let (leader, _, _) = within(futures_util::future::select_all(waits)).await;
        leader
    }

    pub async fn leader(&self) -> u64 {
        let running: Vec<_> = self.running().map(|(node, _)| node).collect();
        self.leader_among(&running).await
    }

    /// Proposes like a router: on the current leader, with retries under one request ID.
    pub async fn commit(&self, command: Command) -> (Revision, Reply) {
        let (revision, outcome) = self.commit_body(self.client.body(command)).await;
        (revision, outcome.expect("the command is accepted"))
    }

    /// Like [`Cluster::commit`], for bytes that the machine may reject.
    pub async fn commit_body(&self, body: Bytes) -> (Revision, Outcome) {
        within(async {
            loop {
                let leader = self.leader().await;
                match self.replica(leader).propose(body.clone(), DEADLINE).await {
                    Ok(answer) => return answer,
                    Err(ProposeError::NotLeader(_)) => {}
                    Err(ProposeError::Rejected(rejection)) => {
                        let again = [ErrorCode::Unknown, ErrorCode::NoQuorum, ErrorCode::DeadlineExceeded];
                        assert!(again.contains(&rejection.code), "{rejection:?}");
                    }
                }
            }
        })
        .await
    }

    /// Waits until a replica has applied a revision.
    pub async fn applied(&self, node: u64, revision: Revision) {
        let mut applied = self.replica(node).applied();
        within(applied.wait_for(|applied| applied.revision >= revision)).await.expect("the replica runs");
    }
}

/// Returns the names of the groups in a replica's applied state.
pub fn groups(replica: &Partition) -> Vec<String> {
    let answer = replica.with_machine(|machine| machine.query(&Query::Groups)).unwrap();
    let QueryResult::Groups(groups) = answer else { panic!("asked for groups, got {answer:?}") };
    groups.into_iter().map(|group| group.name.0).collect()
}

pub fn view(replica: &Partition, group: &str) -> Option<GroupView> {
    replica.with_machine(|machine| machine.group(&GroupName::from(group)))
}

/// Fails the test if `work` takes too long.
pub async fn within<F: Future>(work: F) -> F::Output {
    tokio::time::timeout(WAIT_TIMEOUT, work).await.expect("the condition was not met in time")
}

/// Enables logging if it is requested, for example with `COTERIE_LOG=openraft=debug,coterie_replication=debug`.
fn show_logs() {
    if let Ok(filter) = std::env::var("COTERIE_LOG") {
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).try_init();
    }
}
