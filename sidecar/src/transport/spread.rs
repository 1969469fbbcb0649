//! The time over which the client sidecars of a cluster spread what they all must do, such as a reconnect.
//!
//! A member can serve each of them once in that time, so it is also how late a busy member may answer. On a member it
//! is zero.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_env::Env;

use crate::base::limits;
use crate::base::retry::random_between;

/// The spread of this sidecar's cluster. Clones share it.
#[derive(Clone)]
pub(crate) struct Spread {
    env: Env,
    ms: Arc<AtomicU64>,
}

impl Spread {
    pub(super) fn new(env: &Env) -> Self {
        Self { env: env.clone(), ms: Arc::default() }
    }

    pub(crate) fn set_ms(&self, ms: u64) {
        self.ms.store(ms.min(limits::SPREAD_MS_MAX), Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Duration {
        Duration::from_millis(self.ms.load(Ordering::Relaxed))
    }

    /// Returns a random delay within the spread.
    pub(crate) fn jitter(&self) -> Duration {
        self.jitter_within(Duration::MAX)
    }

    /// Returns a random delay within the spread, and within `max`.
    pub(crate) fn jitter_within(&self, max: Duration) -> Duration {
        random_between(&self.env, Duration::ZERO, self.get().min(max))
    }

    /// Returns a pause of about the spread, and at most `max`. With it, a fleet retries no faster than a member serves.
    pub(crate) fn backoff_within(&self, max: Duration) -> Duration {
        let longest = self.get().min(max);
        random_between(&self.env, longest / 2, longest)
    }

    /// Returns how long it may take to open a connection or a stream. A fleet that gave up sooner would have a busy member
    /// do the same work again, and keep it busy.
    pub(crate) fn open_timeout(&self) -> Duration {
        Duration::from_millis(limits::PEER_CONNECT_MS_MAX) + self.get()
    }
}
