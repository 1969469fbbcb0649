//! Many tasks run while consumers disconnect and sidecars are killed. No task is lost, and none is acked twice.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use coterie_cli::local::LocalCluster;
use coterie_client::{Client, ClientOptions, Error, Group, Queue, Submitted};
use coterie_conformance::harness::{exclusive, start, start_cluster};

const TASKS: usize = 10_000;
const PRODUCERS: usize = 64;
const CONSUMERS: usize = 6;
const CREDIT: u32 = 16;
/// Decides when a consumer disconnects, and which member is killed when.
const SEED: u64 = 7;
/// The test takes a minute or two. A lost task runs into this timeout.
const TIMEOUT: Duration = Duration::from_secs(420);
const GROUP: &str = "crew";
const QUEUE: &str = "mail";

/// xorshift64 (Marsaglia, 2003).
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// Returns a handle of the group for each sidecar. They share one client ID, so a retry through another sidecar is the
/// same request (D11).
fn groups(cluster: &LocalCluster) -> [Group; 3] {
    let options = ClientOptions::default().timeout(Duration::from_secs(10));
    let client = |index| Client::connect_with(&cluster.endpoint(index), options.clone()).expect("a valid endpoint");
    [0, 1, 2].map(|index| client(index).group(GROUP))
}

/// Submits one task, retrying with the same request ID through the next sidecar until it is accepted.
async fn submit(groups: &[Group], first: usize, value: usize) -> Submitted {
    let (request, mut at) = (coterie_client::RequestId::mint(), first);
    loop {
        let queue = groups[at % groups.len()].with_request(request).queue(QUEUE);
        match queue.submit(value.to_string()).await {
            Ok(sent) => return sent,
            Err(error) => assert_ne!(error.retry(), coterie_client::Retry::Never, "{error}"),
        }
        at += 1;
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

/// The number of accepted acks of each task.
type AckCounts = Arc<Mutex<BTreeMap<u64, u32>>>;

async fn work(queue: Queue, seed: u64, done: AckCounts, stop: Arc<AtomicBool>) {
    let mut rng = Rng(seed);
    while !stop.load(Ordering::Relaxed) {
        // The consumer disconnects in the middle of its work, and reconnects.
        let (mut consumer, tasks) = (queue.consume(CREDIT), 50 + rng.below(300));
        for _ in 0..tasks {
            let Some(Ok(task)) = consumer.next().await else { panic!("the queue exists") };
            let id = task.id();
            match task.ack().await {
                Ok(()) => *done.lock().expect("no panic").entry(id).or_default() += 1,
                // Another consumer holds the task, or the outcome is unknown and the task may be redelivered.
                Err(error) => assert!(!matches!(error, Error::Protocol { .. }), "{error}"),
            }
        }
    }
}

#[test]
fn s46_s57_d8_d11_no_task_is_lost_or_acked_twice_while_members_are_killed() {
    let _alone = exclusive();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("build a runtime").block_on(async {
        let cluster = Arc::new(start_cluster().await);
        let groups = groups(&cluster);
        groups[0].create(None).await.expect("create");
        let (done, stop) = (AckCounts::default(), Arc::new(AtomicBool::new(false)));
        let consumers: Vec<_> = (0..CONSUMERS)
            .map(|number| {
                let queue = groups[number % 3].queue(QUEUE);
                tokio::spawn(work(queue, SEED + number as u64, done.clone(), stop.clone()))
            })
            .collect();
        let ended = Arc::new(AtomicUsize::new(0));
        let next = Arc::new(AtomicUsize::new(0));
        let producers = (0..PRODUCERS).map(|number| {
            let (groups, next, ended) = (self::groups(&cluster), next.clone(), ended.clone());
            tokio::spawn(async move {
                loop {
                    let value = next.fetch_add(1, Ordering::Relaxed);
                    if value >= TASKS {
                        return;
                    }
                    submit(&groups, number, value).await.end().await.expect("every task finishes");
                    ended.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        let producers: Vec<_> = producers.collect();
        // A member is killed after every few hundred finished tasks, so the work progresses on any machine.
        let (mut rng, started, mut kills, mut next_kill) = (Rng(SEED), Instant::now(), 0, 0);
        loop {
            let ended = ended.load(Ordering::Relaxed);
            if ended == TASKS {
                break;
            }
            assert!(started.elapsed() < TIMEOUT, "{ended} of {TASKS} tasks have finished");
            if ended < next_kill {
                tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
                continue;
            }
            let index = usize::try_from(rng.below(3)).expect("a small number");
            cluster.kill(index).expect("kill a member");
            kills += 1;
            next_kill = ended + 200 + usize::try_from(rng.below(400)).expect("a small number");
            start(&cluster, [index]).await;
        }
        for producer in producers {
            producer.await.expect("no producer panics");
        }
        stop.store(true, Ordering::Relaxed);
        consumers.iter().for_each(tokio::task::JoinHandle::abort);
        let done = done.lock().expect("no panic").clone();
        let twice: Vec<_> = done.iter().filter(|(_, times)| **times > 1).collect();
        assert!(twice.is_empty(), "done more than once: {twice:?}");
        assert!(kills >= 10 && done.len() <= TASKS, "{kills} members were killed, {} tasks were done", done.len());
        println!("{TASKS} tasks in {:?}; {kills} members were killed", started.elapsed());
    });
}
