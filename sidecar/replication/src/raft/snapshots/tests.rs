//! Tests the timeouts and the resumption of snapshot transfers, on one thread with simulated time.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{Command, Condition, Envelope, MapOp};
use coterie_core::machine::Machine;
use coterie_core::version::MACHINE_VERSION;
use coterie_core::{MemberName, NodeId, PartitionId, Revision};
use coterie_env::mem::MemDisk;
use coterie_env::spawn::BoxFuture;
use coterie_env::{Disk as _, Env, Spawn};
use futures_util::StreamExt as _;
use openraft::raft::SnapshotResponse;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::message::{ReceiverMessage, encode_chunk};
use super::receive::ReceiveError;
use super::send::{SendError, SnapshotSender};
use super::*;
use crate::replica::{Replica, SnapshotPolicy, State};
use crate::timing::{PARTIAL_SNAPSHOT_TTL, SNAPSHOT_IDLE_TIMEOUT};
use crate::transport::{self, AppendStream, SnapshotStream, Target, Transport};
use crate::types::{LogId, StoredMembership, Vote};

struct TaskSpawn;

impl Spawn for TaskSpawn {
    fn spawn(&self, _name: &'static str, task: BoxFuture) {
        tokio::spawn(task);
    }

    fn dedicated(&self, _name: &'static str, task: BoxFuture) {
        tokio::spawn(task);
    }
}

struct World {
    env: Env,
    disk: MemDisk,
    file: SnapshotFile,
}

fn world() -> World {
    let disk = MemDisk::new();
    let env = Env { disk: Arc::new(disk.clone()), spawn: Arc::new(TaskSpawn), ..coterie_env::real::real() };
    env.disk.create_dir_all(Path::new("/data")).unwrap();
    let snapshots = Arc::new(Snapshots::new(&env, Path::new("/data")).unwrap());
    World { file: SnapshotFile::new(env.clone(), snapshots, "p", MACHINE_VERSION), env, disk }
}

/// Returns a replica that has applied this many entries in `term`, each about one chunk large.
fn replica(world: &World, term: u64, entries: u64) -> Arc<Replica> {
    let mut machine = Machine::new(0);
    for number in 1..=entries {
        let op =
            MapOp::Put { key: number.to_string().into(), value: vec![7; 200_000].into(), condition: Condition::Always };
        let command = Command::Map { name: "m".into(), op };
        machine.apply(Revision(number), 0, &Envelope { request: None, command }).unwrap().outcome.unwrap();
    }
    let leader = openraft::impls::leader_id_adv::LeaderId { term, node_id: 1 };
    let last = Some(LogId::new(leader, entries));
    let state = State { machine, last, membership: StoredMembership::default() };
    Replica::new(
        world.env.clone(),
        "data".into(),
        1,
        state,
        SnapshotPolicy { entries: 1, bytes: 1 },
        Default::default(),
    )
}

#[tokio::test]
async fn a_log_that_has_aged_is_compacted_sooner_but_only_once() {
    let state = State { machine: Machine::new(0), last: None, membership: StoredMembership::default() };
    let policy = SnapshotPolicy { entries: 100_000, bytes: u64::MAX };
    let replica = Replica::new(coterie_env::real(), "data".into(), 1, state, policy, Default::default());
    replica.count_applied(4_000, 0);
    assert!(!replica.is_snapshot_due());

    replica.age();
    assert!(replica.is_snapshot_due());

    replica.note_snapshot_written(replica.snapshot_source().counted, 0);
    replica.count_applied(4_000, 0);
    assert!(!replica.is_snapshot_due());
}

/// Writes a snapshot of about this many chunks.
async fn create_snapshot(world: &World, chunks: u64) -> (Offer, StoredSnapshot) {
    world.file.create(replica(world, 1, chunks).snapshot_source()).await.unwrap();
    let (meta, stored) = world.file.current().unwrap();
    (Offer::new(Vote::new_committed(1, 1), meta, &stored), stored)
}

/// A receiver with scripted responses.
struct Scripted {
    /// The delay before each response. `None` never responds.
    pause: Option<Duration>,
    /// The number of `Busy` responses at the start.
    busy: u64,
}

struct ScriptedTransfer {
    pause: Option<Duration>,
    busy: u64,
    started: bool,
    sent: u64,
    written: u64,
    chunks: u64,
}

#[async_trait::async_trait]
impl Transport for Scripted {
    async fn send(
        &self,
        _: &Target,
        _: &PartitionId,
        _: u32,
        _: Bytes,
        _: Duration,
    ) -> Result<Bytes, transport::Error> {
        unreachable!("a snapshot only")
    }

    fn open_append_stream(&self, _: &Target, _: &PartitionId) -> Result<Box<dyn AppendStream>, transport::Error> {
        unreachable!("a snapshot only")
    }

    async fn open_snapshot_stream(
        &self,
        _: &Target,
        _: &PartitionId,
    ) -> Result<Box<dyn SnapshotStream>, transport::Error> {
        let Self { pause, busy } = *self;
        Ok(Box::new(ScriptedTransfer { pause, busy, started: false, sent: 0, written: 0, chunks: 0 }))
    }
}

#[async_trait::async_trait]
impl SnapshotStream for ScriptedTransfer {
    async fn send(&mut self, payload: Bytes) -> Result<(), transport::Error> {
        if self.chunks == 0 {
            self.chunks = codec::decode_message::<Offer>(0, &payload).unwrap().label().chunks;
        } else {
            self.sent += 1;
            assert!(
                self.sent - self.written <= crate::timing::SNAPSHOT_CHUNKS_IN_FLIGHT,
                "sent {} of {} taken",
                self.sent,
                self.written
            );
        }
        Ok(())
    }

    async fn next_response(&mut self) -> Result<Bytes, transport::Error> {
        match self.pause {
            Some(pause) => tokio::time::sleep(pause).await, // plays a receiver that takes its time
            None => std::future::pending().await,
        }
        let response = if self.busy > 0 {
            self.busy -= 1;
            ReceiverMessage::Busy
        } else if !self.started {
            self.started = true;
            ReceiverMessage::Resume { chunks: 0, bytes: 0 }
        } else if self.written == self.chunks {
            ReceiverMessage::Done(SnapshotResponse::new(Vote::new_committed(1, 1)))
        } else if self.written < self.sent {
            self.written += 1;
            ReceiverMessage::Written(self.written)
        } else {
            ReceiverMessage::Busy
        };
        Ok(codec::encode_message(0, &response))
    }
}

async fn send(world: &World, transport: &Scripted, chunks: u64) -> Result<(), SendError> {
    let (offer, stored) = create_snapshot(world, chunks).await;
    let to = Target { node: NodeId(2), member: MemberName("two".to_owned()) };
    let partition = PartitionId { group: "data".into(), index: 1 };
    let World { env, file, .. } = world;
    let sender = SnapshotSender { env, file, transport, to: &to, partition: &partition, generation: 0 };
    sender.run(&offer, stored).await.map(|_| ())
}

#[tokio::test(start_paused = true)]
async fn a_slow_receiver_is_waited_for_with_only_a_few_chunks_in_flight() {
    let (world, started) = (world(), Instant::now());
    let pause = SNAPSHOT_IDLE_TIMEOUT - Duration::from_secs(1);
    send(&world, &Scripted { pause: Some(pause), busy: 5 }, 40).await.unwrap();
    assert!(started.elapsed() > 40 * pause);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_to_a_silent_receiver_times_out() {
    let (world, started) = (world(), Instant::now());
    let error = send(&world, &Scripted { pause: None, busy: 0 }, 2).await.unwrap_err();
    assert!(error.to_string().contains("two made no progress with the snapshot for 10s"), "{error}");
    assert!(started.elapsed() < SNAPSHOT_IDLE_TIMEOUT * 2);
}

/// Accepts a transfer, and returns it with the channels of its messages and responses.
fn accept_transfer(world: &World) -> (mpsc::Sender<Bytes>, mpsc::Receiver<Result<Bytes, String>>, SnapshotReceiver) {
    let (messages, mut sent) = mpsc::channel(1_000);
    let (sender, responses) = mpsc::channel(1_000);
    let sent = futures_util::stream::poll_fn(move |context| sent.poll_recv(context));
    (messages, responses, world.file.accept_transfer(sent.boxed(), ResponseSender { generation: 0, sender }))
}

fn files(world: &World) -> usize {
    world.disk.list(Path::new("/data/snap")).unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn a_transfer_from_a_silent_sender_times_out_and_can_be_resumed() {
    let (theirs, ours) = (world(), world());
    let (offer, stored) = create_snapshot(&theirs, 10).await;
    let chunks: Vec<_> = stored.chunks(ChunkOffset::default()).map(Result::unwrap).collect();
    let started = Instant::now();
    let (messages, mut responses, mut from) = accept_transfer(&ours);
    for chunk in &chunks[..4] {
        messages.send(encode_chunk(chunk)).await.unwrap();
    }
    let error = ours.file.receive(&mut from, &offer).await.err().unwrap();
    assert!(matches!(error, ReceiveError::Timeout), "{error}");
    assert!(started.elapsed() >= SNAPSHOT_IDLE_TIMEOUT && started.elapsed() < SNAPSHOT_IDLE_TIMEOUT * 2);
    let mut count = 0;
    while responses.try_recv().is_ok() {
        count += 1;
    }
    assert_eq!(count, 5, "one response for the offset, and one for each chunk");

    // The next transfer resumes there. So does the one after another interruption, which completes the snapshot.
    let forgets = ours.file.clone();
    let forgets = tokio::spawn(async move { forgets.expire_partial().await });
    for (from_chunk, upto) in [(4, 7), (7, 10)] {
        let (messages, mut responses, mut from) = accept_transfer(&ours);
        for chunk in &chunks[from_chunk..upto] {
            messages.send(encode_chunk(chunk)).await.unwrap();
        }
        drop(messages);
        let received = ours.file.receive(&mut from, &offer).await;
        let first = codec::decode_message::<ReceiverMessage>(0, &responses.recv().await.unwrap().unwrap()).unwrap();
        let ReceiverMessage::Resume { chunks: resumed_at, .. } = first else { panic!("{first:?}") };
        assert_eq!(resumed_at, from_chunk as u64);
        match received {
            Err(error) => assert!(matches!(error, ReceiveError::Ended) && upto == 7, "{error}"),
            Ok(received) => {
                let (machine, _) = received.publish().await.unwrap();
                assert_eq!(machine.revision(), Revision(10));
            }
        }
    }
    forgets.await.unwrap();
    assert_eq!(ours.file.current().unwrap().1.label(), stored.label(), "the same bytes");
    assert_eq!(files(&ours), 1);
}

#[tokio::test(start_paused = true)]
async fn a_partial_snapshot_is_removed_when_it_expires_or_another_is_offered() {
    let (theirs, ours) = (world(), world());
    let (offer, stored) = create_snapshot(&theirs, 10).await;
    let first = stored.chunks(ChunkOffset::default()).next().unwrap().unwrap();
    let begin = async |offer: &Offer, chunk: &Chunk| {
        let (messages, mut responses, mut from) = accept_transfer(&ours);
        messages.send(encode_chunk(chunk)).await.unwrap();
        drop(messages);
        assert!(matches!(ours.file.receive(&mut from, offer).await, Err(ReceiveError::Ended)));
        let response = codec::decode_message::<ReceiverMessage>(0, &responses.recv().await.unwrap().unwrap()).unwrap();
        let ReceiverMessage::Resume { chunks: resumed_at, .. } = response else { panic!("{response:?}") };
        resumed_at
    };
    assert_eq!(begin(&offer, &first).await, 0);
    assert_eq!(files(&ours), 1);
    let (other, others) = create_snapshot(&theirs, 11).await;
    assert_eq!(begin(&other, &others.chunks(ChunkOffset::default()).next().unwrap().unwrap()).await, 0, "another one");

    let before = Instant::now();
    ours.file.expire_partial().await;
    assert!(before.elapsed() >= PARTIAL_SNAPSHOT_TTL);
    assert_eq!(files(&ours), 0);
}

#[tokio::test(start_paused = true)]
async fn a_newer_transfer_aborts_an_older_one_and_an_unneeded_snapshot_is_removed() {
    let (theirs, ours) = (world(), world());
    let (offer, stored) = create_snapshot(&theirs, 5).await;
    let (_messages, _responses, mut first) = accept_transfer(&ours);
    let (file, offered) = (ours.file.clone(), offer.clone());
    let stopped = tokio::spawn(async move { file.receive(&mut first, &offered).await.err() });
    tokio::task::yield_now().await;
    let (messages, _responses, mut second) = accept_transfer(&ours);
    for chunk in stored.chunks(ChunkOffset::default()) {
        messages.send(encode_chunk(&chunk.unwrap())).await.unwrap();
    }
    let received = ours.file.receive(&mut second, &offer).await.unwrap();
    assert!(matches!(stopped.await.unwrap(), Some(ReceiveError::Superseded)));
    assert_eq!(files(&ours), 1);
    drop(received);
    // The slot is released once the file is removed.
    drop(ours.file.0.slot.lock().await);
    assert_eq!(files(&ours), 0);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_does_not_fit_leaves_only_the_current_one() {
    let world = world();
    let (_, stored) = create_snapshot(&world, 5).await;
    world.disk.set_capacity(stored.len() + 500_000);
    world.file.create(replica(&world, 1, 4).snapshot_source()).await.expect("an older one is not needed");
    let replica = replica(&world, 2, 10);
    let error = world.file.create(replica.snapshot_source()).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert_eq!(files(&world), 1);
    assert_eq!(world.file.current().unwrap().1.label(), stored.label());
    world.disk.set_capacity(u64::MAX);
    world.file.create(replica.snapshot_source()).await.unwrap();
    assert_eq!(files(&world), 1);
}

proptest::proptest! {
    #[test]
    fn decoding_arbitrary_bytes_as_an_offer_never_panics(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..120)) {
        let with_header = [&codec::message(4), &bytes[..]].concat();
        for bytes in [bytes.clone(), [&[codec::VERSION], &bytes[..]].concat(), with_header].map(Bytes::from) {
            let _ = codec::decode_message::<Offer>(4, &bytes);
        }
    }
}
