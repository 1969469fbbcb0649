//! Makes the clocks of `std::time` follow simulated time while a host runs.
//!
//! h2 forgets a reset stream after a second by `Instant`, and answers its late frames differently from then on. hyper sends a
//! `date` header by `SystemTime`, which takes more bytes whenever it changes. With the real clocks, a seed would depend on the
//! speed of the machine.

#![allow(unsafe_code, reason = "the standard library's clock can be replaced only by its C symbol")]

use std::cell::Cell;
use std::time::Duration;

/// The wall clock at the start of a run. The simulation's certificates are valid then.
const STARTED: Duration = Duration::from_secs(1_700_000_000);

thread_local! {
    static SIMULATED: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Runs `hosts` with this thread's clocks stopped at `now`.
pub(crate) fn stopped_at<T>(now: Duration, hosts: impl FnOnce() -> T) -> T {
    SIMULATED.set(Some(now));
    let result = hosts();
    SIMULATED.set(None);
    result
}

/// Replaces the C library's function in this program.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    let simulated = match clock {
        libc::CLOCK_MONOTONIC => SIMULATED.get(),
        libc::CLOCK_REALTIME => SIMULATED.get().map(|now| STARTED + now),
        _ => None,
    };
    match simulated {
        Some(now) => {
            let now = libc::timespec { tv_sec: now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() };
            // SAFETY: the caller passes a pointer that is valid for this write.
            unsafe { time.write(now) };
            0
        }
        // SAFETY: the system call has the same parameters.
        None => unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as libc::c_int },
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Instant, SystemTime};

    use super::*;

    #[test]
    fn instants_differ_by_the_simulated_time_between_them() {
        let [first, second] = [3, 3_603].map(|seconds| stopped_at(Duration::from_secs(seconds), Instant::now));
        assert_eq!(second - first, Duration::from_secs(3_600));
    }

    #[test]
    fn the_wall_clock_follows_simulated_time() {
        let now = Duration::from_secs(3);
        assert_eq!(stopped_at(now, SystemTime::now), SystemTime::UNIX_EPOCH + STARTED + now);
    }
}
