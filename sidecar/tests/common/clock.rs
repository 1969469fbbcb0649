//! A clock that skips time, as it seems to do for a process that was paused.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_env::Clock;

pub struct SkippingClock {
    real: Arc<dyn Clock>,
    skipped_ms: AtomicU64,
}

impl SkippingClock {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { real: coterie_env::real().clock, skipped_ms: AtomicU64::new(0) })
    }

    pub fn skip(&self, duration_ms: u64) {
        self.skipped_ms.fetch_add(duration_ms, Ordering::Relaxed);
    }
}

impl Clock for SkippingClock {
    fn monotonic_ms(&self) -> u64 {
        self.real.monotonic_ms() + self.skipped_ms.load(Ordering::Relaxed)
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms()
    }
}
