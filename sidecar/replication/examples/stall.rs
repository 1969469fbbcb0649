//! Measures how long a snapshot of a maximum-size partition delays reads and writes. It takes minutes and several
//! gigabytes: `cargo run --release -p coterie-replication --example stall`. `STALL_KEYS` and `STALL_VALUE_BYTES` reduce
//! the size, and `TMPDIR` selects the volume.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a measurement")]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_core::command::{self, Command, Condition, Envelope, MapOp, Query};
use coterie_core::{MemberName, NodeId, PartitionId, RequestId};
use coterie_env::Env;
use coterie_replication::{Options, Partition, ReadKind, Target, Ticker, Timing, Transport, transport};
use coterie_store::log::{self, Log};
use coterie_store::snapshots::Snapshots;

/// The number of writes in flight.
const WRITERS: u64 = 64;
const DEADLINE: Duration = Duration::from_secs(60);
/// How many of the longest waits are shown, and their least distance, because one stall causes many waits.
const SHOWN_MAX: usize = 5;
const APART: Duration = Duration::from_millis(500);

/// A transport without peers.
struct NoPeers;

#[async_trait::async_trait]
impl Transport for NoPeers {
    async fn send(
        &self,
        to: &Target,
        _: &PartitionId,
        _: u32,
        _: Bytes,
        _: Duration,
    ) -> Result<Bytes, transport::Error> {
        Err(no_peer(to))
    }

    fn open_append_stream(
        &self,
        to: &Target,
        _: &PartitionId,
    ) -> Result<Box<dyn transport::AppendStream>, transport::Error> {
        Err(no_peer(to))
    }

    async fn open_snapshot_stream(
        &self,
        to: &Target,
        _: &PartitionId,
    ) -> Result<Box<dyn transport::SnapshotStream>, transport::Error> {
        Err(no_peer(to))
    }
}

fn no_peer(to: &Target) -> transport::Error {
    transport::Error::Unreachable { member: to.member.clone(), reason: "there are no peers".to_owned() }
}

async fn open(env: &Env, dir: &Path) -> Partition {
    let log = Log::open(env, dir, log::Options::default()).unwrap();
    let ticker = Ticker::start(env, Timing::NORMAL);
    let options = Options {
        id: PartitionId { group: "data".into(), index: 1 },
        node: NodeId(1),
        member: MemberName("one".to_owned()),
        generation: 0,
        capacity: coterie_replication::Capacity::start(env, ticker.clone(), Some(log.clone())),
        log,
        snapshots: Arc::new(Snapshots::new(env, dir).unwrap()),
        transport: Arc::new(NoPeers),
        ticker,
        snapshot_entries: 10_000,
        machine_version: coterie_core::version::MACHINE_VERSION,
        env: env.clone(),
    };
    Partition::open(options).await.unwrap()
}

fn body(env: &Env, number: u64, keys: u64, value_bytes: usize) -> Bytes {
    let op = MapOp::Put {
        key: format!("key-{:09}", number.wrapping_mul(1_000_003) % keys).into(),
        value: vec![u8::try_from(number % 251).unwrap(); value_bytes].into(),
        condition: Condition::Always,
    };
    let command = Command::Map { name: "m".into(), op };
    // Ten thousand clients fill the deduplication table to its limit.
    let request = (u128::from(env.clock.wall_ms()) << 80) | u128::from(number);
    let request = Some(RequestId { client: u128::from(number % 10_000), request });
    command::encode(&Envelope { request, command }).into()
}

/// Latencies and their end times, without and with a snapshot being written.
#[derive(Default)]
struct Latencies([Vec<(Duration, Instant)>; 2]);

impl Latencies {
    fn note(&mut self, is_writing_snapshot: bool, started: Instant) {
        self.0[usize::from(is_writing_snapshot)].push((started.elapsed(), Instant::now()));
    }

    /// Prints the latencies. `snapshots` has the start and the end of each snapshot.
    fn print(&mut self, what: &str, snapshots: &[(Instant, Instant)]) {
        for (times, when) in self.0.iter_mut().zip(["without a snapshot", "while one is written"]) {
            times.sort();
            let at = |per_mille: usize| {
                times.get(times.len() * per_mille / 1_000).map(|(time, _)| *time).unwrap_or_default()
            };
            let max = times.last().map(|(time, _)| *time).unwrap_or_default();
            println!(
                "{what}, {when}: {} times, p50 {:?}, p99 {:?}, p99.9 {:?}, max {max:?}",
                times.len(),
                at(500),
                at(990),
                at(999)
            );
            let mut shown: Vec<Instant> = Vec::new();
            for (time, over) in times.iter().rev() {
                if shown.iter().any(|shown| shown.max(over).duration_since(*shown.min(over)) < APART) {
                    continue;
                }
                if shown.len() == SHOWN_MAX {
                    break;
                }
                shown.push(*over);
                let since = snapshots.iter().filter(|(_, done)| done <= over).map(|(_, done)| *over - *done).min();
                println!("    {time:?}, {since:?} after a snapshot was finished");
            }
        }
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let keys = setting("STALL_KEYS", 1_000_000);
    let value_bytes = usize::try_from(setting("STALL_VALUE_BYTES", 780)).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let env = coterie_env::real::real();
    let partition = open(&env, folder.path()).await;
    partition.form(vec![Target { node: NodeId(1), member: MemberName("one".to_owned()) }]).await.unwrap();
    partition.leadership().wait_for(|now| now.leading).await.unwrap();

    let started = Instant::now();
    let loads = (0..128).map(|first| {
        let (env, partition) = (env.clone(), partition.clone());
        tokio::spawn(async move {
            for number in (first..keys + keys / 4).step_by(128) {
                partition.propose(body(&env, number, keys, value_bytes), DEADLINE).await.unwrap().1.unwrap();
            }
        })
    });
    for load in loads.collect::<Vec<_>>() {
        load.await.unwrap();
    }
    println!("loaded {} writes of {value_bytes} bytes in {:?}", keys + keys / 4, started.elapsed());

    let mut copies = Vec::new();
    for _ in 0..20 {
        let started = Instant::now();
        let image = partition.with_machine(coterie_core::machine::Machine::image);
        copies.push(started.elapsed());
        tokio::task::spawn_blocking(move || drop(image)).await.unwrap();
    }
    copies.sort();
    println!("taking the copy under the lock: median {:?}, max {:?}", copies[10], copies[19]);

    // Write steadily until shortly after the second snapshot, and record the latencies of writers and readers.
    let done = Arc::new(AtomicBool::new(false));
    let writing_snapshot = Arc::new(AtomicBool::new(false));
    let writers = (0..WRITERS).map(|writer| {
        let (env, partition, done, writing_snapshot) =
            (env.clone(), partition.clone(), done.clone(), writing_snapshot.clone());
        tokio::spawn(async move {
            let mut latencies = Latencies::default();
            let mut number = 1_000_000_000 + writer;
            while !done.load(Ordering::Relaxed) {
                let body = body(&env, number, keys, value_bytes);
                let started = Instant::now();
                partition.propose(body, DEADLINE).await.unwrap().1.unwrap();
                latencies.note(writing_snapshot.load(Ordering::Relaxed), started);
                number += WRITERS;
            }
            latencies
        })
    });
    let writers: Vec<_> = writers.collect();
    let reader = {
        let (partition, done, writing_snapshot) = (partition.clone(), done.clone(), writing_snapshot.clone());
        tokio::spawn(async move {
            let mut latencies = Latencies::default();
            while !done.load(Ordering::Relaxed) {
                let started = Instant::now();
                partition.read(&Query::Revision, ReadKind::Stale, DEADLINE).await.unwrap();
                latencies.note(writing_snapshot.load(Ordering::Relaxed), started);
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            latencies
        })
    };
    let snap = folder.path().join("snap");
    let (mut snapshots, started) = (Vec::new(), Instant::now());
    let mut since = None;
    while snapshots.len() < 2 && started.elapsed() < Duration::from_secs(400) {
        tokio::time::sleep(Duration::from_millis(5)).await;
        let is_writing_snapshot =
            env.disk.list(&snap).unwrap().iter().any(|path| path.extension().is_some_and(|it| it == "tmp"));
        writing_snapshot.store(is_writing_snapshot, Ordering::Relaxed);
        match (is_writing_snapshot, since) {
            (true, None) => since = Some(Instant::now()),
            (false, Some(from)) => {
                snapshots.push((from, Instant::now()));
                since = None;
            }
            _ => {}
        }
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    done.store(true, Ordering::Relaxed);
    let bytes: u64 = env.disk.list(&snap).unwrap().iter().map(|path| env.disk.open(path).unwrap().len().unwrap()).sum();
    let took: Vec<_> = snapshots.iter().map(|(from, done)| *done - *from).collect();
    println!("snapshots of {} MiB took {took:?}, beside steady writes", bytes >> 20);
    let mut writes = Latencies::default();
    for writer in writers {
        let Latencies([without, with]) = writer.await.unwrap();
        writes.0[0].extend(without);
        writes.0[1].extend(with);
    }
    writes.print("writes", &snapshots);
    reader.await.unwrap().print("stale reads", &snapshots);
    partition.shutdown().await;

    let started = Instant::now();
    let again = open(&env, folder.path()).await;
    println!("opened again, with the snapshot and the log behind it, in {:?}", started.elapsed());
    again.shutdown().await;
}
