//! The other tenant. It uses the Rust SDK on a thread of its own, so the neighbour's work does not delay it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use coterie_client::{Client, JoinOptions, LockGuard, Map, MapEventKind, MapWatch, Member, Term};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const CLAIM_INTERVAL: Duration = Duration::from_millis(20);
/// Lock cycles start on a schedule. A closed loop would count a stall of any length as one slow cycle.
const CYCLE_INTERVAL: Duration = Duration::from_millis(40);
/// The number of lock names that the cycles use in turn.
const LOCKS: usize = 50;
const PATIENCE: Duration = Duration::from_secs(30);

/// What the tenant has seen.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) cycles_ns: Vec<u64>,
    pub(crate) writes: usize,
    pub(crate) losses: Vec<String>,
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Observations>>);

impl Log {
    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, outcome: Result<()>) {
        self.lock().losses.extend(outcome.err().map(|error| format!("the other tenant {error:#}")));
    }
}

/// The running tenant. Dropping it ends its thread.
pub(crate) struct Tenant {
    log: Log,
    finishes: watch::Sender<bool>,
    finished: oneshot::Receiver<()>,
}

impl Tenant {
    /// Returns once the tenant holds its claims.
    pub(crate) async fn start(endpoint: String) -> Result<Self> {
        let log = Log::default();
        let (finishes, finish) = watch::channel(false);
        let ((starts, started), (ends, finished)) = (oneshot::channel(), oneshot::channel());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;

        let own_log = log.clone();
        std::thread::spawn(move || {
            let mut dropped = finish.clone();
            runtime.block_on(async {
                tokio::select! {
                    outcome = Box::pin(run(&endpoint, &own_log, starts, finish)) => own_log.note(outcome),
                    _ = dropped.wait_for(|_| false) => {}
                }
            });
            let _ = ends.send(());
        });
        timeout(PATIENCE, started).await?.map_err(|_| anyhow!("{}", log.lock().losses.join("; ")))?;
        Ok(Self { log, finishes, finished })
    }

    /// Returns what the tenant has seen since the last call.
    pub(crate) fn observe(&self) -> Observations {
        std::mem::take(&mut self.log.lock())
    }

    /// Stops the writes, and checks that all of them were watched and can be read.
    pub(crate) async fn finish(&mut self) -> Observations {
        self.finishes.send_replace(true);
        let _ = (&mut self.finished).await;
        self.observe()
    }
}

async fn run(endpoint: &str, log: &Log, starts: oneshot::Sender<()>, finish: watch::Receiver<bool>) -> Result<()> {
    let client = Client::connect(endpoint)?;
    let lock = client.lock("held").acquire().await.context("cannot acquire its lock")?;
    let member = client.group("led").join(JoinOptions::default()).await.context("cannot join its group")?;
    let term = loop {
        match member.guard() {
            Some(term) => break term,
            None => sleep(CLAIM_INTERVAL).await,
        }
    };
    let map = client.map("numbers");
    map.put(&key(0), key(0)).await.context("cannot write")?;
    let mut events = map.watch("");
    events.next().await.context("has no watch")??;
    let _ = starts.send(());

    // Each duty reports its first loss, and the others go on.
    let (counts, mut watched) = watch::channel(0);
    let mut duties = JoinSet::new();
    let (claim_log, watch_log) = (log.clone(), log.clone());
    duties.spawn(async move { claim_log.note(keep_claims(lock, member, term).await) });
    duties.spawn(async move { watch_log.note(follow(events, counts).await) });
    duties.spawn(cycle_locks(client, log.clone()));

    let mut last = 0;
    while !*finish.borrow() {
        map.put(&key(last + 1), key(last + 1)).await.context("lost a write")?;
        last += 1;
        log.lock().writes += 1;
        sleep(WRITE_INTERVAL).await;
    }

    let caught_up = timeout(PATIENCE, watched.wait_for(|number| *number == last)).await;
    ensure!(caught_up.is_ok_and(|seen| seen.is_ok()), "never got the event of write {last}");
    read_back(&map, last).await
}

fn key(number: usize) -> String {
    format!("{number:08}")
}

async fn keep_claims(lock: LockGuard, member: Member, term: Term) -> Result<()> {
    loop {
        ensure!(lock.is_held(), "lost its lock");
        ensure!(member.guard() == Some(term), "lost its leadership");
        sleep(CLAIM_INTERVAL).await;
    }
}

/// Demands one event for each write, in order.
async fn follow(mut events: MapWatch, counts: watch::Sender<usize>) -> Result<()> {
    loop {
        let next = *counts.borrow() + 1;
        match events.next().await.context("lost its watch")?.context("lost its watch")?.kind {
            MapEventKind::Put(entry) if entry.key == key(next) => drop(counts.send_replace(next)),
            MapEventKind::Connection(_) => {}
            MapEventKind::Resync(_) => bail!("got a resync in place of the event of write {next}"),
            other => bail!("got {other:?} in place of the event of write {next}"),
        }
    }
}

async fn cycle_locks(client: Client, log: Log) {
    let (mut ticks, mut cycles) = (interval(CYCLE_INTERVAL), JoinSet::new());
    for number in 0.. {
        let due: Instant = ticks.tick().await.into_std();
        let lock = client.lock(format!("cycled-{}", number % LOCKS));
        cycles.spawn({
            let log = log.clone();
            async move {
                lock.acquire_within(PATIENCE).await?.context("the lock stays held")?.release().await?;
                log.lock().cycles_ns.push(u64::try_from(due.elapsed().as_nanos())?);
                anyhow::Ok(())
            }
        });

        while let Some(cycle) = cycles.try_join_next() {
            if let Ok(Err(error)) = cycle {
                return log.note(Err(error.context("failed a lock cycle")));
            }
        }
    }
}

async fn read_back(map: &Map, last: usize) -> Result<()> {
    let entries = map.list("").all().await.context("cannot read its entries")?;
    ensure!(entries.len() == last + 1, "wrote {} entries, and reads {}", last + 1, entries.len());
    for (number, entry) in entries.iter().enumerate() {
        ensure!(entry.key == key(number) && entry.value == key(number), "lost write {number}");
    }
    Ok(())
}
