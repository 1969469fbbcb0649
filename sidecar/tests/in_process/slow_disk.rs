//! Sidecars whose disks are slow or hang.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use coterie_env::disk::{Disk, File, Lock};
use coterie_env::{Env, mem::MemDisk};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_sidecar::applications::sessions::tracker::KeepAliveResult;
use coterie_sidecar::node::Node;

use crate::broken_link::until;
use crate::common::crowd::Crowd;

const TIMEOUT: Duration = Duration::from_secs(120);

/// A disk or a file whose flushes take so many milliseconds.
struct SlowFlushes<T>(T, Arc<AtomicU64>);

macro_rules! delegate {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> io::Result<$result> { self.0.$name($($argument),*) })*
    };
}

impl Disk for SlowFlushes<MemDisk> {
    delegate! {
        create_dir_all(path: &Path) -> ();
        read(path: &Path) -> Vec<u8>;
        rename(from: &Path, to: &Path) -> ();
        remove(path: &Path) -> ();
        remove_dir_all(path: &Path) -> ();
        list(path: &Path) -> Vec<PathBuf>;
        sync_dir(path: &Path) -> ();
        lock(path: &Path) -> Box<dyn Lock>;
        free_bytes(path: &Path) -> u64;
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.0.open(path)?;
        let is_log = path.iter().any(|folder| folder == "wal");
        Ok(if is_log { Arc::new(SlowFlushes(file, self.1.clone())) } else { file })
    }
}

impl File for SlowFlushes<Arc<dyn File>> {
    delegate! {
        write_at(offset: u64, bytes: &[u8]) -> ();
        read_at(offset: u64, buffer: &mut [u8]) -> ();
        len() -> u64;
        set_len(len: u64) -> ();
    }

    fn sync_data(&self) -> io::Result<()> {
        let started = Instant::now();
        while started.elapsed() < Duration::from_millis(self.1.load(Ordering::Relaxed)) {
            std::thread::sleep(Duration::from_millis(10)); // plays a slow disk
        }
        self.0.sync_data()
    }
}

/// Starts three members and a client sidecar that keeps writing. Also returns the flush time of each member.
async fn start() -> (Vec<Node>, [Arc<AtomicU64>; 3]) {
    let flush_ms: [Arc<AtomicU64>; 3] = Default::default();
    let envs =
        flush_ms.clone().map(|ms| Env { disk: Arc::new(SlowFlushes(MemDisk::new(), ms)), ..coterie_env::real() });
    let members = crate::common::begin_three_in("/data".as_ref(), envs).await;
    until(|| members.iter().all(|(node, _)| node.ready().is_ok())).await;

    let (client, port) = crate::common::begin_client(coterie_env::real(), "pod", &members[0].0, 5_000).await;
    let mut maps = MapsClient::connect(format!("http://127.0.0.1:{port}")).await.unwrap();
    let put = v1::PutRequest { map: "m".into(), key: "k".into(), ..Default::default() };
    while maps.put(put.clone()).await.is_err() {}
    tokio::spawn(async move {
        loop {
            let _ = maps.put(put.clone()).await;
            tokio::time::sleep(Duration::from_millis(100)).await; // plays a steady load
        }
    });
    (members.into_iter().map(|(node, _)| node).chain([client]).collect(), flush_ms)
}

fn partitions(node: &Node) -> impl Iterator<Item = v1::PartitionStatus> {
    node.status().partition_groups.into_iter().flat_map(|group| group.partitions)
}

fn slow_disks(node: &Node) -> Vec<String> {
    node.status().slow_parts.into_iter().filter(|slow| slow.part == "disk").map(|slow| slow.member).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_sidecar_names_a_slow_disk_and_its_member_stops_leading() {
    let scenario = async {
        let (nodes, flush_ms) = start().await;
        let leads = |node: &Node| partitions(node).any(|it| it.leader == node.status().member);
        let slow = nodes.iter().position(leads).unwrap();
        let name = nodes[slow].status().member;

        flush_ms[slow].store(300, Ordering::Relaxed);
        until(|| nodes.iter().all(|node| slow_disks(node) == [name.as_str()])).await;
        until(|| nodes.iter().flat_map(partitions).all(|it| it.has_quorum && it.leader != name)).await;
    };
    tokio::time::timeout(TIMEOUT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_sidecar_reports_health_while_all_disks_hang() {
    let scenario = async {
        let (nodes, flush_ms) = start().await;
        let is_healthy = |node: &Node| partitions(node).all(|it| it.has_quorum && it.read_only.is_empty());

        flush_ms.iter().for_each(|ms| ms.store(u64::MAX, Ordering::Relaxed));
        until(|| nodes.iter().all(|node| !is_healthy(node) && slow_disks(node).len() == 3)).await;

        flush_ms.iter().for_each(|ms| ms.store(0, Ordering::Relaxed));
        until(|| nodes.iter().all(is_healthy)).await;
    };
    tokio::time::timeout(TIMEOUT, Box::pin(scenario)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_is_reported_lost_only_once_its_expiry_is_applied() {
    const TTL_MS: u64 = 2_000;
    let scenario = async {
        let flush_ms = Arc::<AtomicU64>::default();
        let env = Env { disk: Arc::new(SlowFlushes(MemDisk::new(), flush_ms.clone())), ..coterie_env::real() };
        let (node, _) = crate::common::begin(env, "/data".into()).await;
        until(|| node.ready().is_ok()).await;
        let crowd = Crowd::open(&[node], 1, TTL_MS).await;
        let tracker = crowd.node.host().session_trackers.get(&crowd.id).unwrap();
        let keep_alive = || tracker.keep_alive_by_lease(&crowd.partition, &crowd.holders[0]);

        flush_ms.store(u64::MAX, Ordering::Relaxed);
        let unconfirmed = loop {
            tokio::time::sleep(Duration::from_millis(TTL_MS * 3 / 2)).await; // plays a sidecar that is late
            match keep_alive() {
                Some(KeepAliveResult::Alive(_)) => {}
                other => break other,
            }
        };
        flush_ms.store(0, Ordering::Relaxed);

        assert_eq!(unconfirmed, Some(KeepAliveResult::NotLeader(None)));
        until(|| keep_alive() == Some(KeepAliveResult::Lost)).await;
    };
    tokio::time::timeout(TIMEOUT, Box::pin(scenario)).await.unwrap();
}
