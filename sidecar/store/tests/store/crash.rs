//! Crashes at any point of any sequence of calls. The recovered log must match a prefix of the calls that includes
//! every acknowledged one.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use coterie_env::mem::{MemDisk, SilentSync};
use coterie_store::{Log, PartitionLog};
use proptest::prelude::*;

use super::model::{Call, Model, PartitionModel};
use super::support::*;

const KEYS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Debug)]
enum Step {
    Call(&'static str, Call),
    /// Lets the writer make some progress.
    Yield(usize),
}

/// One run of the process, and how it ends.
#[derive(Clone, Debug)]
struct ProcessRun {
    steps: Vec<Step>,
    power: u64,
    /// The number of mutating calls that succeed during the start before the power fails.
    power_at_start: u64,
    torn: Option<u64>,
    /// A flush fails after this many flushes, with this seed. Only the process exits then, and the page cache survives.
    failed_flush: Option<(u64, u64)>,
}

fn call() -> impl Strategy<Value = Call> {
    prop_oneof![
        8 => (1_u64..4, prop_oneof![8 => 0_usize..900, 1 => 4000_usize..9000])
            .prop_map(|(count, len)| Call::Append { count, len }),
        2 => Just(Call::Vote),
        2 => Just(Call::Committed),
        2 => prop_oneof![4 => 0_u64..4, 1 => 4_u64..40].prop_map(Call::Truncate),
        3 => prop_oneof![0_u64..6, 10_u64..40].prop_map(Call::Purge),
        1 => Just(Call::Remove),
        1 => Just(Call::Forget),
    ]
}

fn process_run() -> impl Strategy<Value = ProcessRun> {
    let step = prop_oneof![
        // Uneven, so that one partition falls idle.
        6 => (prop_oneof![6 => Just(0_usize), 3 => Just(1), 1 => Just(2)], call())
            .prop_map(|(key, call)| Step::Call(KEYS[key], call)),
        4 => (1_usize..8).prop_map(Step::Yield),
    ];
    let steps = proptest::collection::vec(step, 1..120);
    let power = prop_oneof![1 => Just(u64::MAX), 4 => 0_u64..250];
    let failed_flush = proptest::option::weighted(0.3, (0_u64..40, any::<u64>()));
    (steps, power, prop_oneof![1 => Just(u64::MAX), 1 => 0_u64..30], proptest::option::of(any::<u64>()), failed_flush)
        .prop_map(|(steps, power, power_at_start, torn, failed_flush)| ProcessRun {
            steps,
            power,
            power_at_start,
            torn,
            failed_flush,
        })
}

type Pending = Pin<Box<dyn Future<Output = io::Result<()>>>>;

/// The calls of one run: the expected state after each, and how many were acknowledged.
struct History {
    /// The first state is the one at the start of the run.
    after: Vec<Model>,
    acknowledged: Arc<AtomicUsize>,
    pending: Vec<(usize, Pending)>,
}

impl History {
    fn new(start: Model) -> Self {
        History { after: vec![start], acknowledged: Arc::default(), pending: Vec::new() }
    }

    /// Starts a call without waiting for it.
    fn start_call(&mut self, log: &Log, key: &str, call: &Call) {
        let number = self.after.len();
        let mut model = self.after[number - 1].clone();
        let content = bytes(format!("{key} {number}"));
        let partition = log.partition(key);
        let partition_model = model.partition_model(key);
        let pending: Pending = match call {
            Call::Append { count, len } => {
                let mut content = content.to_vec();
                content.resize(content.len().max(*len), b'.');
                let next = partition_model.next();
                let entries: Vec<_> = (next..next + count).map(|index| (index, bytes(&content))).collect();
                partition_model.entries.extend(entries.clone());
                self.append(&partition, number, entries);
                self.after.push(model);
                return;
            }
            Call::Vote => {
                partition_model.vote = Some(content.clone());
                Box::pin(async move { partition.save_vote(content).await })
            }
            Call::Committed => {
                partition_model.committed = Some(content.clone());
                partition.save_committed(content);
                self.after.push(model);
                return;
            }
            Call::Truncate(newest) => {
                let keep = partition_model.next().saturating_sub(1 + newest);
                partition_model.entries.retain(|index, _| *index <= keep);
                Box::pin(async move { partition.truncate_after(Some(keep)).await })
            }
            Call::Purge(ahead) => {
                let first = partition_model.entries.keys().next().copied();
                let index = first.unwrap_or(partition_model.next()) + ahead;
                partition_model.purged = Some((index, content.clone()));
                partition_model.entries.retain(|entry, _| *entry > index);
                Box::pin(async move { partition.purge(index, content).await })
            }
            Call::Remove => {
                model.0.remove(key);
                let (log, key) = (log.clone(), key.to_owned());
                Box::pin(async move { log.remove_partition(&key).await })
            }
            Call::Forget => {
                *partition_model = PartitionModel { vote: partition_model.vote.clone(), ..PartitionModel::default() };
                let (log, key) = (log.clone(), key.to_owned());
                Box::pin(async move { log.forget_partition(&key).await })
            }
        };
        self.after.push(model);
        self.pending.push((number, pending));
        // The first poll queues the call.
        self.poll();
    }

    fn append(&self, partition: &PartitionLog, number: usize, entries: Vec<(u64, bytes::Bytes)>) {
        let acknowledged = self.acknowledged.clone();
        let done = move |result: io::Result<()>| {
            if result.is_ok() {
                acknowledged.fetch_max(number, Ordering::Relaxed);
            }
        };
        partition.append(entries, Box::new(done));
    }

    fn poll(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        let acknowledged = &self.acknowledged;
        self.pending.retain_mut(|(number, pending)| match pending.as_mut().poll(&mut context) {
            Poll::Ready(result) => {
                if result.is_ok() {
                    acknowledged.fetch_max(*number, Ordering::Relaxed);
                }
                false
            }
            Poll::Pending => true,
        });
    }

    /// Returns the expected state that the log matches. Fails if there is none, or if it lacks an acknowledged call.
    fn locate(&self, log: &Log) -> Result<Model, String> {
        let acknowledged = self.acknowledged.load(Ordering::Relaxed);
        // Some calls change nothing, so use the latest matching state.
        match self.after.iter().rposition(|model| model.is_in(log)) {
            Some(number) if number >= acknowledged => Ok(self.after[number].clone()),
            Some(number) => Err(format!("acknowledged {acknowledged} calls, found the state after {number}")),
            None => Err(format!("acknowledged {acknowledged} calls, found no state of {}", self.after.len())),
        }
    }
}

/// Executes runs on one disk, each ended by a crash or a failed flush, and checks the log after each.
fn check(disk: &MemDisk, process_runs: &[ProcessRun], lie: SilentSync) -> Result<(), String> {
    let mut history = History::new(Model::default());
    for process_run in process_runs {
        disk.power_off_after(process_run.power_at_start);
        let opened = run_process(async { open_as_member(disk).map(drop) });
        if opened.is_err() {
            // The power failed during the start, which must have no effect.
            crash(disk, process_run.torn);
        } else {
            disk.power_off_after(u64::MAX);
        }
        history = run_process(async {
            let log = open_as_member(disk).map_err(|error| error.to_string())?;
            let start = history.locate(&log)?;
            disk.fail_sync_silently(lie);
            match process_run.failed_flush {
                Some((syncs, seed)) => disk.fail_one_sync_after(syncs, seed),
                None => disk.power_off_after(process_run.power),
            }
            Ok::<_, String>(run(&log, start, &process_run.steps).await)
        })?;
        match process_run.failed_flush {
            Some(_) => disk.fail_one_sync_after(u64::MAX, 0),
            None => crash(disk, process_run.torn),
        }
    }
    run_process(async {
        let log = open_as_member(disk).map_err(|error| error.to_string())?;
        history.locate(&log).map(drop)
    })
}

async fn run(log: &Log, start: Model, steps: &[Step]) -> History {
    let mut history = History::new(start);
    for step in steps {
        match step {
            Step::Call(key, call) if log.failure().is_none() => history.start_call(log, key, call),
            Step::Call(..) => break,
            Step::Yield(times) => {
                for _ in 0..*times {
                    tokio::task::yield_now().await;
                }
                history.poll();
            }
        }
    }
    history.poll();
    history
}

fn crash(disk: &MemDisk, torn: Option<u64>) {
    match torn {
        Some(seed) => disk.crash_torn(seed),
        None => disk.crash(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn acknowledged_calls_survive_any_crash(process_runs in proptest::collection::vec(process_run(), 1..4)) {
        check(&disk(), &process_runs, SilentSync::Off).map_err(TestCaseError::fail)?;
    }
}

#[test]
fn entries_that_a_restart_finds_after_a_failed_flush_survive_a_power_cut() {
    for seed in 0..20 {
        let disk = disk();
        run_process(async {
            let log = open_as_member(&disk).unwrap();
            settle().await;
            disk.fail_one_sync_after(0, seed);
            append(&log.partition("a"), 0..40).await.unwrap_err();
        });
        let entries = || run_process(async { indexes(&open_as_member(&disk).unwrap().partition("a")).len() });
        assert_eq!(entries(), 40, "the page cache has them");
        disk.crash();
        assert_eq!(entries(), 40, "seed {seed}");
    }
}

#[test]
fn the_check_notices_when_the_flush_is_missing() {
    let append = Step::Call("a", Call::Append { count: 1, len: 10 });
    let process_run = |torn| ProcessRun {
        steps: vec![append.clone(), Step::Yield(20), append.clone(), Step::Yield(20)],
        power: u64::MAX,
        power_at_start: u64::MAX,
        torn,
        failed_flush: None,
    };
    check(&disk(), &[process_run(None), process_run(None)], SilentSync::Off).unwrap();
    let error = check(&disk(), &[process_run(None)], SilentSync::On).unwrap_err();
    assert_eq!(error, "acknowledged 2 calls, found the state after 0");
    let is_noticed = |seed| check(&disk(), &[process_run(Some(seed))], SilentSync::On).is_err();
    assert!((0..20).filter(|seed| is_noticed(*seed)).count() > 5);
}
