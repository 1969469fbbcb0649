//! Polling for conditions. Scenarios sleep only to let a fault last.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

thread_local! {
    /// The interval between two checks.
    static INTERVAL: Cell<Duration> = const { Cell::new(Duration::from_millis(200)) };
}

/// Sets the interval between two checks of this thread.
pub(crate) fn set_interval(interval: Duration) {
    INTERVAL.set(interval);
}

/// Calls `check` until it succeeds. After `timeout`, fails with `what` and the last error.
pub(crate) fn until<T>(what: &str, timeout: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        let reason = match check() {
            Ok(value) => return Ok(value),
            Err(reason) => reason,
        };
        if started.elapsed() >= timeout {
            bail!("timed out after {:.0} s waiting for {what}; last error: {reason:#}", timeout.as_secs_f64());
        }
        std::thread::sleep(INTERVAL.get()); // waits for a condition
    }
}

/// Sleeps while a fault lasts.
pub(crate) fn hold_fault(time: Duration) {
    std::thread::sleep(time); // plays a fault that lasts
}

/// Returns a [`Duration`] of whole seconds.
pub(crate) const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
