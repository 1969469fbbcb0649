//! The environment of a real process: the operating system.

use std::sync::{Arc, Mutex};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::ClockId;

use crate::Env;
use crate::clock::Clock;
use crate::random::Random;

mod disk;
mod memory;
mod network;
#[cfg(target_os = "linux")]
mod socket_owner;
mod spawn;

/// macOS names the user of Unix sockets only.
#[cfg(target_os = "macos")]
mod socket_owner {
    pub(super) fn user(_: std::net::SocketAddr, _: std::net::SocketAddr) -> std::io::Result<u32> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}

/// Returns the operating system's clock, randomness, file system, network and threads.
///
/// [`crate::Spawn::spawn`] and the network must be used inside a tokio runtime. Everything else works anywhere.
pub fn real() -> Env {
    Env {
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom::default()),
        disk: Arc::new(disk::SystemDisk),
        memory: Arc::new(memory::SystemMemory::default()),
        network: Arc::new(network::SystemNetwork::default()),
        spawn: Arc::new(spawn::SystemSpawn),
        latencies: Arc::default(),
        majority_clock: Arc::default(),
        budgets: Arc::default(),
        causes: Arc::default(),
    }
}

/// Like [`real`], with loopback ports that close the connections of other users. That works on Linux only.
pub fn with_private_ports(private_ports: Vec<u16>) -> Env {
    Env { network: Arc::new(network::SystemNetwork { private_ports }), ..real() }
}

/// Raises this process's limit of open files as far as it may. A member holds a connection of every client sidecar, and
/// the usual soft limit is 1,024 on Linux and 256 on macOS.
pub fn raise_open_files_limit() -> std::io::Result<()> {
    Ok(setrlimit(Resource::Nofile, raised(getrlimit(Resource::Nofile)))?)
}

/// The soft limit of open files where there is no hard limit, as on macOS. Its setrlimit(2) may reject a higher one.
const OPEN_MAX: u64 = 10_240;

fn raised(Rlimit { current, maximum }: Rlimit) -> Rlimit {
    Rlimit { current: maximum.or(current.map(|current| current.max(OPEN_MAX))), maximum }
}

/// The clock that counts while the machine is suspended. On macOS, `CLOCK_MONOTONIC` does, and `Instant` does not.
#[cfg(target_os = "linux")]
const SINCE_BOOT: ClockId = ClockId::Boottime;
#[cfg(target_os = "macos")]
const SINCE_BOOT: ClockId = ClockId::Monotonic;

/// The machine's clocks.
struct SystemClock;

impl Clock for SystemClock {
    fn monotonic_ms(&self) -> u64 {
        // With this clock, a session that was suspended with its machine has expired when the machine wakes.
        let now = rustix::time::clock_gettime(SINCE_BOOT);
        let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
        let nanoseconds = u64::try_from(now.tv_nsec).unwrap_or(0);
        seconds * 1000 + nanoseconds / 1_000_000
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ns() / 1_000_000
    }

    fn wall_ns(&self) -> u64 {
        match std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH) {
            Ok(since) => u64::try_from(since.as_nanos()).unwrap_or(u64::MAX),
            Err(_) => 0,
        }
    }
}

/// The kernel's random numbers, so that identities do not collide across machines. They are fetched in batches, because
/// every request without an ID is assigned one.
#[derive(Default)]
struct SystemRandom(Mutex<Vec<u64>>);

/// The numbers per batch: as many as one call of getrandom(2) returns without being interrupted.
const BATCH_LEN: usize = 256 / size_of::<u64>();

impl Random for SystemRandom {
    fn next_u64(&self) -> u64 {
        let mut ready = self.0.lock().expect("a failed fetch ends the process");
        if ready.is_empty() {
            ready.extend(fetch().as_chunks().0.iter().map(|bytes| u64::from_ne_bytes(*bytes)));
        }
        ready.pop().expect("fetched just now")
    }
}

fn fetch() -> [u8; BATCH_LEN * size_of::<u64>()] {
    let mut bytes = [0; BATCH_LEN * size_of::<u64>()];
    getrandom::fill(&mut bytes).expect("the kernel gives random numbers");
    bytes
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use super::*;

    /// `make test-programs` also runs this where the machine seems to have slept for a day.
    #[test]
    #[cfg(target_os = "linux")]
    fn the_clock_counts_suspends() {
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let seconds: u64 = uptime.split('.').next().unwrap().parse().unwrap();
        assert!(real().clock.monotonic_ms() >= seconds * 1_000);
    }

    #[test]
    fn clocks_advance_and_random_numbers_differ() {
        let env = real();
        let before = env.clock.monotonic_ms();
        assert!(before > 0);
        assert!(env.clock.monotonic_ms() >= before);
        assert!(env.clock.wall_ms() > 1_600_000_000_000);
        let drawn: std::collections::BTreeSet<u64> = (0..3 * BATCH_LEN).map(|_| env.random.next_u64()).collect();
        assert_eq!(drawn.len(), 3 * BATCH_LEN);
    }

    #[test]
    fn the_limit_of_open_files_rises_to_a_value_that_the_system_accepts() {
        let soft_limit = |current, maximum| raised(Rlimit { current, maximum }).current;
        assert_eq!(soft_limit(Some(1_024), Some(524_288)), Some(524_288));
        assert_eq!(soft_limit(Some(256), None), Some(OPEN_MAX));
        assert_eq!(soft_limit(Some(2 * OPEN_MAX), None), Some(2 * OPEN_MAX));
        assert_eq!(soft_limit(None, None), None);
    }
}
