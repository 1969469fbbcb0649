//! Simulated time. A test with `start_paused` runs everything on one thread, and skips the time in which all tasks wait.
//! A test with several threads uses the real clock.

use std::sync::Arc;

use coterie_env::spawn::BoxFuture;
use coterie_env::{Clock, Env, Spawn};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

/// Returns the environment that suits the test's runtime.
pub(crate) fn env() -> Env {
    if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        return coterie_env::real();
    }
    Env { clock: Arc::new(Simulated), spawn: Arc::new(Simulated), ..coterie_env::real() }
}

struct Simulated;

/// The clocks' reading when a test starts.
const START_MS: u64 = 1_800_000_000_000;

impl Clock for Simulated {
    fn monotonic_ms(&self) -> u64 {
        thread_local!(static START: Instant = Instant::now());
        START_MS + u64::try_from(START.with(Instant::elapsed).as_millis()).unwrap()
    }

    fn wall_ms(&self) -> u64 {
        self.monotonic_ms()
    }
}

impl Spawn for Simulated {
    fn spawn(&self, _name: &'static str, task: BoxFuture) {
        tokio::spawn(task);
    }

    fn dedicated(&self, name: &'static str, task: BoxFuture) {
        self.spawn(name, task);
    }
}
