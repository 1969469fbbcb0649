//! A clock that keeps running while the machine is suspended, so that a leader's lease expires during a suspend.

use std::time::{Duration, SystemTime};

/// The longest wait, delay or pause that a sidecar accepts.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// A point in time on a monotonic clock. On Linux and macOS, the clock keeps running while the machine is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Duration);

impl Deadline {
    /// Returns the current time.
    pub fn now() -> Self {
        Self(since_boot())
    }

    /// Returns the time `duration` after this one.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }

    /// Returns the time left until the deadline; zero if it has passed.
    pub fn remaining(self) -> Duration {
        self.0.saturating_sub(since_boot())
    }

    /// Returns whether the deadline has passed.
    pub fn is_past(self) -> bool {
        self.remaining().is_zero()
    }

    pub(crate) fn elapsed(self) -> Duration {
        since_boot().saturating_sub(self.0)
    }
}

/// Converts to milliseconds, rounding up so that a short duration does not become zero.
pub(crate) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
}

/// Returns the sidecar's timeout for a call that has the time `left`. It is shorter, so that the sidecar's error, which
/// names the cause, arrives first. It is coarse, because only operations with equal timeouts share a batch there.
pub(crate) fn sidecar_timeout_ms(left: Duration) -> u64 {
    let exact = u64::try_from((left - left / 10).as_millis()).unwrap_or(u64::MAX);
    let step = match exact {
        ..100 => 1,
        100..1_000 => 10,
        1_000.. => 100,
    };
    (exact - exact % step).max(1)
}

/// Encodes an optional time limit. On the wire, 0 means no limit, so a limit is at least 1 ms.
pub(crate) fn limit_ms(time: Option<Duration>) -> u64 {
    time.map_or(0, |time| milliseconds(time).max(1))
}

/// Decodes an optional time limit.
pub(crate) fn limit_from_ms(time_ms: u64) -> Option<Duration> {
    (time_ms != 0).then(|| Duration::from_millis(time_ms))
}

/// Decodes an optional time in Unix milliseconds. On the wire, 0 means none.
pub(crate) fn time_from_ms(unix_ms: u64) -> Option<SystemTime> {
    limit_from_ms(unix_ms).map(|since| SystemTime::UNIX_EPOCH + since)
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    // On macOS this clock counts during sleep, and `Instant` does not.
    #[cfg(target_os = "macos")]
    let clock = rustix::time::ClockId::Monotonic;

    let now = rustix::time::clock_gettime(clock);
    Duration::new(u64::try_from(now.tv_sec).unwrap_or(0), u32::try_from(now.tv_nsec).unwrap_or(0))
}

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn since_boot() -> Duration {
    use std::sync::LazyLock;
    use std::time::Instant;
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_counts_down_and_ends() {
        let now = Deadline::now();
        assert!(now.is_past());
        let later = now.after(Duration::from_secs(60));
        assert!(!later.is_past() && later.remaining() <= Duration::from_secs(60) && later > now);
    }

    /// `make test-programs` also runs this where the machine seems to have slept for a day.
    #[test]
    #[cfg(target_os = "linux")]
    fn the_clock_counts_suspends() {
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        assert!(Deadline(Duration::from_secs_f64(uptime.split(' ').next().unwrap().parse().unwrap())).is_past());
    }

    #[test]
    fn calls_of_about_the_same_time_get_the_same_shorter_timeout() {
        let timeouts = [4_999, 4_900, 505, 50, 0].map(|left_ms| sidecar_timeout_ms(Duration::from_millis(left_ms)));
        assert_eq!(timeouts, [4_400, 4_400, 450, 45, 1]);
    }
}
