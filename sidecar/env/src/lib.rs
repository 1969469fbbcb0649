//! The outside world, as traits: clock, randomness, disk, memory, network and spawning.
//!
//! The crates above this one take an [`Env`]. They never read a clock, draw a random number, or open a file or a socket
//! directly. A real process uses [`real()`], and the simulator builds its own `Env` from a seed. Both use tokio's
//! timers, which the simulator runs on simulated time.

use std::sync::Arc;

pub mod budget;
pub mod causes;
pub mod clock;
pub mod disk;
pub mod latency;
pub mod mem;
pub mod memory;
pub mod network;
mod opaque;
#[cfg(feature = "sim")]
pub mod pause;
pub mod random;
pub mod real;
pub mod spawn;
pub mod thread;

pub use budget::{Budget, Budgets, Charge};
pub use causes::{CauseCounter, Causes};
pub use clock::{Clock, MajorityClock};
pub use disk::{Disk, File, Lock};
pub use latency::{Latencies, LatencyHistogram};
pub use memory::{FixedMemory, Memory};
pub use network::{Descriptors, Listener, Network, Stream};
pub use opaque::OpaqueArc;
pub use random::Random;
pub use real::real;
pub use spawn::Spawn;

/// A process's access to the outside world. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    /// The monotonic clock and the wall clock.
    pub clock: Arc<dyn Clock>,
    /// Seeds, identities and jitter.
    pub random: Arc<dyn Random>,
    /// Files.
    pub disk: Arc<dyn Disk>,
    /// The memory limit.
    pub memory: Arc<dyn Memory>,
    /// What uses that memory on its way through the process.
    pub budgets: Arc<Budgets>,
    /// Connections between processes.
    pub network: Arc<dyn Network>,
    /// Tasks and threads.
    pub spawn: Arc<dyn Spawn>,
    /// The latencies that the process reports.
    pub latencies: Arc<Latencies>,
    /// The losses and elections that the process reports.
    pub causes: Arc<Causes>,
    /// The wall clocks of the other members.
    pub majority_clock: Arc<MajorityClock>,
}

impl Env {
    /// Returns the wall clock, or the majority's time if that differs, in Unix milliseconds.
    pub fn majority_wall_ms(&self) -> u64 {
        self.majority_clock.wall_ms(&*self.clock)
    }
}
