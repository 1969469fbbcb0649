//! Shared code of the fuzz targets: seed inputs, checksum repair, and an environment without time, tasks or network.
//!
//! ```text
//!   seeds ──▶ libFuzzer ──bytes──▶ target: parses them as the product does ──▶ rejected, or must round-trip
//!               ▲   │                 │
//!               └───┴── coverage ◀────┘
//! ```
//!
//! A target panics, which ends the run, if the product panics, accepts bytes that its writer would not produce, or
//! fails to round-trip a value.

#![forbid(unsafe_code)]

use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_env::mem::{MemDisk, SeededRandom};
use coterie_env::spawn::BoxFuture;
use coterie_env::{Clock, Disk as _, Env, Listener, Network, Spawn, Stream};

pub mod checksums;
mod commands;

pub use commands::{apply_next, envelopes, registry_commands, shard_envelopes, version_7_envelopes};
#[cfg(fuzzing)]
pub use libfuzzer_sys::fuzz_target;

/// Without libFuzzer, a target is a program that replays the files in its arguments.
#[cfg(not(fuzzing))]
#[macro_export]
macro_rules! fuzz_target {
    (init: $init:expr, $run:expr) => {
        fn main() {
            $init;
            let run = $run;
            std::env::args_os().skip(1).for_each(|path| run(&std::fs::read(path).expect("read an input")));
        }
    };
}

/// The environment variable that names the folder for seed inputs.
const SEEDS: &str = "COTERIE_FUZZ_SEEDS";

/// Writes a target's seed inputs and exits, if `COTERIE_FUZZ_SEEDS` is set. The product's own writers produce them, so they always
/// have the current format.
///
/// # Panics
/// If a seed cannot be written.
pub fn seeds(make: impl FnOnce() -> Vec<Vec<u8>>) {
    let Some(folder) = std::env::var_os(SEEDS).map(PathBuf::from) else { return };
    for (number, seed) in make().into_iter().enumerate() {
        std::fs::write(folder.join(format!("seed-{number:02}")), seed).expect("write a seed");
    }
    std::process::exit(0);
}

/// Splits fields off the front of an input.
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    /// Returns the next byte, or 0 at the end.
    pub fn byte(&mut self) -> u8 {
        let Some((byte, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *byte
    }

    /// Returns the next part, which has a two-byte little-endian length and may be cut short; `None` at the end. See
    /// [`framed`].
    pub fn part(&mut self) -> Option<&'a [u8]> {
        let (len, rest) = self.0.split_first_chunk::<2>()?;
        let (part, rest) = rest.split_at(rest.len().min(usize::from(u16::from_le_bytes(*len))));
        self.0 = rest;
        Some(part)
    }
}

/// Encodes a part for [`Input::part`].
///
/// # Panics
/// If its length does not fit in two bytes.
pub fn framed(part: &[u8]) -> Vec<u8> {
    let len = u16::try_from(part.len()).expect("parts of seeds are short");
    [&len.to_le_bytes(), part].concat()
}

/// The data directory on every disk.
pub const DIR: &str = "/data";

/// Returns an environment with this disk, seeded randomness, a frozen clock and no network. Spawned tasks never run.
pub fn inert_env(disk: &MemDisk) -> Env {
    Env {
        clock: Arc::new(Inert),
        random: Arc::new(SeededRandom::new(1)),
        disk: Arc::new(disk.clone()),
        memory: Arc::new(coterie_env::FixedMemory(None)),
        network: Arc::new(Inert),
        spawn: Arc::new(Inert),
        latencies: Arc::default(),
        majority_clock: Arc::default(),
        budgets: Arc::default(),
        causes: Arc::default(),
    }
}

struct Inert;

impl Clock for Inert {
    fn monotonic_ms(&self) -> u64 {
        1_000
    }

    fn wall_ms(&self) -> u64 {
        1_700_000_000_000
    }
}

impl Spawn for Inert {
    fn spawn(&self, _name: &'static str, _task: BoxFuture) {}

    fn dedicated(&self, _name: &'static str, _task: BoxFuture) {}
}

#[async_trait::async_trait]
impl Network for Inert {
    async fn connect(&self, _address: &str) -> std::io::Result<Box<dyn Stream>> {
        Err(std::io::ErrorKind::ConnectionRefused.into())
    }

    async fn listen(&self, _address: &str) -> std::io::Result<Box<dyn Listener>> {
        Ok(Box::new(Inert))
    }
}

#[async_trait::async_trait]
impl Listener for Inert {
    async fn accept(&mut self) -> std::io::Result<(Box<dyn Stream>, std::net::SocketAddr)> {
        std::future::pending().await
    }

    fn local_addr(&self) -> std::io::Result<std::net::SocketAddr> {
        Ok(([127, 0, 0, 1], 1).into())
    }
}

/// Returns a disk that holds these files durably.
///
/// # Panics
/// Never: the disk is in memory.
pub fn disk_with_files(files: &[(&str, &[u8])]) -> MemDisk {
    let disk = MemDisk::new();
    for (name, content) in files {
        let path = Path::new(DIR).join(name);
        let folder = path.parent().expect("it is in the directory");
        disk.create_dir_all(folder).expect("make a folder in memory");
        let file = disk.open(&path).expect("make a file in memory");
        file.write_at(0, content).expect("write in memory");
        file.sync_data().expect("sync in memory");
        disk.sync_dir(folder).expect("sync in memory");
    }
    disk
}

/// Runs a future on a new runtime. It must not wait for a task of [`inert_env`].
///
/// # Panics
/// If the runtime cannot be built.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().expect("build a runtime").block_on(future)
}
