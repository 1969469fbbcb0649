//! The load that every system receives: keys, values, concurrency and duration.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use tokio::task::JoinSet;

/// The number of keys.
pub const KEYS: u64 = 10_000;
/// The size of every value.
pub const VALUE_BYTES: usize = 256;
/// The maximum number of connections of a load. They are spread over the members.
pub const CONNECTIONS_MAX: usize = 8;
/// The number of members of each system.
pub const MEMBERS: usize = 3;
/// An operation that takes longer counts as failed. The server-side timeouts are 7 s in etcd and 5 s in Coterie.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff of a slot after a failed operation.
const RETRY: Duration = Duration::from_millis(5);

/// The operation that every slot of a load repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Puts one of [`KEYS`] keys. Completes when the value is durable on a majority.
    Write,
    /// Reads a key linearizably.
    Read,
    /// Reads a key from the leader, which asks no quorum.
    LeasedRead,
    /// Acquires and releases an uncontended lock, held by a lease or a stream.
    Lock,
    /// Submits a task, and waits for its ack.
    Task,
    /// Sends a message, and waits for the reply.
    Message,
}

/// The period in which a load is measured. The load starts earlier, and stops at the end.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    begin: Instant,
    end: Instant,
}

impl Window {
    /// Creates a window that starts after `warm_up`.
    pub fn after(warm_up: Duration, length: Duration) -> Self {
        let begin = Instant::now() + warm_up;
        Self { begin, end: begin + length }
    }

    /// Returns the start of the window.
    pub fn begin(&self) -> Instant {
        self.begin
    }

    /// Returns the length of the window.
    pub fn length(&self) -> Duration {
        self.end - self.begin
    }

    /// Returns whether the window has ended.
    pub fn is_over(&self, now: Instant) -> bool {
        now >= self.end
    }
}

/// One operation in flight, for a system whose client has a call for each operation.
pub trait Slot: Send + 'static {
    /// Performs one operation.
    fn operate(&mut self, work: Workload, values: &Values, rng: &mut Rng) -> impl Future<Output = Result<()>> + Send;
}

/// One connection's share of a load. Slot numbers are unique across connections.
#[derive(Clone, Debug)]
pub struct LoadShare {
    /// The operation.
    pub work: Workload,
    /// The slots. Each has one operation in flight.
    pub slots: Range<usize>,
    /// The index of the member to connect to.
    pub index: usize,
    /// The measured period.
    pub window: Window,
    /// The seed for keys and values.
    pub seed: u64,
    /// The values.
    pub values: Values,
}

impl LoadShare {
    /// Divides `in_flight` slots among at most [`CONNECTIONS_MAX`] connections, and assigns members in turn, starting
    /// at `first`.
    pub fn split(part: &Self, in_flight: usize, first: usize) -> Vec<Self> {
        let connections = in_flight.min(CONNECTIONS_MAX);
        let at = |connection: usize| connection * in_flight / connections;
        let share = |connection: usize| Self {
            slots: at(connection)..at(connection + 1),
            index: (first + connection) % MEMBERS,
            ..part.clone()
        };
        (0..connections).map(share).collect()
    }

    /// Keeps each of `slots` busy in a task of its own, until the window is over.
    pub async fn run(&self, slots: Vec<impl Slot>) -> Result<Samples> {
        let mut tasks = JoinSet::new();
        for (number, slot) in self.slots.clone().zip(slots) {
            tasks.spawn(self.clone().run_slot(number, slot));
        }
        let mut samples = Samples::default();
        while let Some(slot) = tasks.join_next().await {
            samples.merge(slot.context("a slot panicked")?);
        }
        Ok(samples)
    }

    async fn run_slot(self, number: usize, mut slot: impl Slot) -> Samples {
        let (mut samples, mut rng) = (Samples::default(), self.rng(number));
        loop {
            let started = Instant::now();
            if self.window.is_over(started) {
                return samples;
            }
            match slot.operate(self.work, &self.values, &mut rng).await {
                Ok(()) => samples.done(&self.window, started, Instant::now()),
                Err(error) => {
                    samples.fail(format_args!("{error:#}"));
                    // plays a client that does not retry at once
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    /// Returns the random number generator of a slot.
    pub fn rng(&self, slot: usize) -> Rng {
        Rng::new(self.seed ^ (slot as u64 + 1).wrapping_mul(0xd6e8_feb8_6659_fd93))
    }
}

/// The latencies and failures of some slots.
#[derive(Debug, Default)]
pub struct Samples {
    nanos: Vec<u64>,
    /// The number of operations that were rejected or exceeded [`TIMEOUT`].
    pub failed: u64,
    /// The error of the first failed operation.
    pub failure: Option<String>,
}

impl Samples {
    /// Creates the samples of operations that completed with these latencies.
    pub fn from_nanos(nanos: Vec<u64>) -> Self {
        Self { nanos, ..Self::default() }
    }

    /// Records a completed operation, if it completed within the window.
    pub fn done(&mut self, window: &Window, started: Instant, now: Instant) {
        if now >= window.begin && now < window.end {
            self.nanos.push(u64::try_from((now - started).as_nanos()).unwrap_or(u64::MAX));
        }
    }

    /// Records a failed operation.
    pub fn fail(&mut self, why: impl ToString) {
        self.failed += 1;
        self.failure.get_or_insert_with(|| why.to_string());
    }

    /// Adds the samples of other slots.
    pub fn merge(&mut self, other: Self) {
        self.nanos.extend(other.nanos);
        self.failed += other.failed;
        self.failure = self.failure.take().or(other.failure);
    }

    /// Returns the number of completed operations.
    pub fn count(&self) -> usize {
        self.nanos.len()
    }

    /// Returns latency percentiles, in microseconds.
    pub fn percentiles_us<const N: usize>(&mut self, percents: [f64; N]) -> [f64; N] {
        self.nanos.sort_unstable();
        percents.map(|percent| nearest_rank(&self.nanos, percent).map_or(0.0, |nanos| *nanos as f64 / 1_000.0))
    }
}

/// Returns the smallest element of `sorted` that `percent` of the elements do not exceed.
pub fn nearest_rank<T>(sorted: &[T], percent: f64) -> Option<&T> {
    let rank = (percent / 100.0 * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.max(1) - 1)
}

/// Precomputed values of [`VALUE_BYTES`] each.
#[derive(Clone, Debug)]
pub struct Values(Arc<[Bytes]>);

impl Values {
    /// Generates incompressible values from a seed.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let value = |rng: &mut Rng| (0..VALUE_BYTES / 8).flat_map(|_| rng.draw().to_le_bytes()).collect();
        Self((0..64).map(|_| value(&mut rng)).collect())
    }

    /// Returns a random value.
    pub fn choose(&self, rng: &mut Rng) -> Bytes {
        self.0[rng.below(self.0.len() as u64) as usize].clone()
    }
}

/// SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a generator. The same seed yields the same numbers.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`. The bias is below 2^-50 for the bounds in use.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.draw() % bound
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_slots_of_a_load_are_spread_over_connections_and_members() {
        let window = Window::after(Duration::ZERO, Duration::ZERO);
        let part = LoadShare { work: Workload::Write, slots: 0..0, index: 0, window, seed: 1, values: Values::new(1) };
        let parts = LoadShare::split(&part, 64, 0);
        assert_eq!(parts.len(), CONNECTIONS_MAX);
        assert_eq!(parts.iter().map(|part| part.slots.len()).collect::<Vec<_>>(), [8; 8]);
        assert_eq!(parts.iter().map(|part| part.index).collect::<Vec<_>>(), [0, 1, 2, 0, 1, 2, 0, 1]);
        assert_eq!(parts[7].slots, 56..64);
        let single = LoadShare::split(&part, 1, 2);
        assert_eq!((single.len(), single[0].index, single[0].slots.clone()), (1, 2, 0..1));
    }

    #[test]
    fn only_operations_that_end_within_the_window_count() {
        let window = Window::after(Duration::from_secs(1), Duration::from_secs(1));
        let mut samples = Samples::default();
        let at = |ms: u64| window.begin() + Duration::from_millis(ms);
        samples.done(&window, window.begin(), window.begin() - Duration::from_millis(1));
        samples.done(&window, at(0), at(500));
        samples.done(&window, at(0), at(1_000));
        assert_eq!(samples.count(), 1);
        assert_eq!(samples.percentiles_us([50.0, 99.0]), [500_000.0; 2]);
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let sorted: Vec<u32> = (1..=20).collect();
        assert_eq!((nearest_rank(&sorted, 50.0), nearest_rank(&sorted, 99.0)), (Some(&10), Some(&20)));
        assert_eq!(nearest_rank(&sorted[..0], 50.0), None);
    }

    #[test]
    fn the_same_seed_chooses_the_same_keys_and_values() {
        let choose = |seed| {
            let mut rng = Rng::new(seed);
            let keys: Vec<u64> = (0..100).map(|_| rng.below(KEYS)).collect();
            (keys, Values::new(seed).choose(&mut rng))
        };
        assert_eq!(choose(7), choose(7));
        assert_ne!(choose(7), choose(8));
    }
}
