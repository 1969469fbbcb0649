//! A policy of growing pauses, and the loop that retries an operation under it.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use coterie_proto::v1;
use tokio::time::Instant;

use crate::clock::{DURATION_MAX, milliseconds};
use crate::error::{Error, Retry};

const FIRST_PAUSE_DEFAULT: Duration = Duration::from_millis(100);
const LONGEST_PAUSE_DEFAULT: Duration = Duration::from_secs(10);

/// How often to try an operation, and how long to pause in between.
///
/// By default the pauses start at 100 ms and double up to 10 s, with a jitter of 0.2, for at most 10 attempts.
///
/// ```no_run
/// # async fn example(map: coterie_client::Map) -> Result<(), coterie_client::Error> {
/// use std::time::Duration;
///
/// let policy = coterie_client::RetryPolicy::default().attempts(None).total_time(Duration::from_secs(60));
/// policy.run(|| map.add("visits", 1)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetryPolicy {
    first_pause: Duration,
    factor: f64,
    /// `None`: the default, or the first pause if that is longer.
    longest_pause: Option<Duration>,
    jitter: f64,
    attempts: Option<u32>,
    total_time: Option<Duration>,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        let first_pause = FIRST_PAUSE_DEFAULT;
        Self { first_pause, factor: 2.0, longest_pause: None, jitter: 0.2, attempts: Some(10), total_time: None }
    }
}

impl RetryPolicy {
    /// Returns a policy without jitter and without an end.
    pub(crate) const fn doubling(first_pause: Duration, longest_pause: Duration) -> Self {
        let longest_pause = Some(longest_pause);
        Self { first_pause, factor: 2.0, longest_pause, jitter: 0.0, attempts: None, total_time: None }
    }

    /// Sets the pause after the first failure.
    #[must_use]
    pub fn first_pause(self, first_pause: Duration) -> Self {
        Self { first_pause, ..self }
    }

    /// Sets the factor by which each pause exceeds the one before. A factor below 1 counts as 1.
    #[must_use]
    pub fn factor(self, factor: f64) -> Self {
        Self { factor: factor.max(1.0), ..self }
    }

    /// Sets the limit of a pause. Default: 10 s, or the first pause if that is longer.
    #[must_use]
    pub fn longest_pause(self, longest_pause: Duration) -> Self {
        Self { longest_pause: Some(longest_pause), ..self }
    }

    /// Shortens each pause by a random part of up to `jitter`, 0 to 1, so that clients do not retry in step.
    #[must_use]
    pub fn jitter(self, jitter: f64) -> Self {
        Self { jitter: if jitter > 0.0 { jitter.min(1.0) } else { 0.0 }, ..self }
    }

    /// Limits the number of attempts, including the first, which is always made. `None`: no limit.
    #[must_use]
    pub fn attempts(self, attempts: impl Into<Option<u32>>) -> Self {
        Self { attempts: attempts.into(), ..self }
    }

    /// Limits the time from the start of the first attempt to the start of the last. `None`, the default: no limit.
    #[must_use]
    pub fn total_time(self, total_time: impl Into<Option<Duration>>) -> Self {
        Self { total_time: total_time.into(), ..self }
    }

    /// Returns the pause after this many failures, counted from 1.
    pub fn pause(&self, failures: u32) -> Duration {
        let growth = self.factor.powf(f64::from(failures.saturating_sub(1))).min(f64::MAX);
        let grown = Duration::try_from_secs_f64(self.first_pause.as_secs_f64() * growth).unwrap_or(Duration::MAX);
        let pause = grown.min(self.longest_pause.unwrap_or(LONGEST_PAUSE_DEFAULT.max(self.first_pause)));
        // Each `RandomState` has keys of its own.
        let chance = RandomState::new().hash_one(()) as f64 / u64::MAX as f64;
        pause.saturating_sub(Duration::try_from_secs_f64(pause.as_secs_f64() * self.jitter * chance).unwrap_or(pause))
    }

    /// Encodes the policy for a requeue, which has no total time.
    pub(crate) fn to_wire(self) -> v1::RetryPolicy {
        let pause_ms = |pause: Duration| milliseconds(pause.min(DURATION_MAX));
        // The cast saturates.
        let percent = |fraction: f64| (fraction * 100.0).round() as u32;
        v1::RetryPolicy {
            first_pause_ms: Some(pause_ms(self.first_pause)),
            factor_percent: percent(self.factor),
            longest_pause_ms: self.longest_pause.map(pause_ms),
            jitter_percent: Some(percent(self.jitter)),
            // On the wire, 0 means no limit.
            max_attempts: self.attempts.map_or(0, |attempts| attempts.max(1)),
        }
    }

    /// Returns whether another attempt may follow this many failures.
    fn has_attempts_after(&self, failures: u32) -> bool {
        self.attempts.is_none_or(|attempts| failures < attempts)
    }

    /// Runs `operation` until it succeeds, its error's advice is [`Retry::Never`], or the policy ends. Returns the last
    /// result.
    ///
    /// An `unknown` outcome is returned and not retried, because a second call would be a second write. Each attempt
    /// repeats all of `operation`, so give it one write at most. Do not give it a message that must not arrive twice: a
    /// message that timed out may have been delivered.
    pub async fn run<T, F>(&self, mut operation: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let (started, mut failures) = (Instant::now(), 0_u32);
        loop {
            let error = match operation().await {
                Err(error) if error.retry() != Retry::Never && error.code() != "unknown" => error,
                result => return result,
            };
            failures = failures.saturating_add(1);
            let pause = self.pause(failures);
            let is_in_time = self.total_time.is_none_or(|total| started.elapsed().saturating_add(pause) <= total);
            if !is_in_time || !self.has_attempts_after(failures) {
                return Err(error);
            }
            tokio::time::sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request_id::RequestId;

    #[test]
    fn pauses_grow_to_their_limit_and_jitter_only_shortens_them() {
        let policy = RetryPolicy::default().factor(3.0).longest_pause(Duration::from_secs(1));
        let exact = [1, 2, 3, 4, u32::MAX].map(|failures| policy.jitter(0.0).pause(failures).as_millis());
        assert_eq!(exact, [100, 300, 900, 1_000, 1_000]);
        let jittered: Vec<_> = (0..100).map(|_| policy.jitter(0.5).pause(9).as_millis()).collect();
        assert!(jittered.iter().all(|pause| (500..=1_000).contains(pause)), "{jittered:?}");
        assert!(jittered.iter().any(|pause| *pause != jittered[0]), "{jittered:?}");
    }

    #[test]
    fn only_an_explicit_limit_shortens_a_long_first_pause() {
        let policy = RetryPolicy::default().jitter(0.0).first_pause(Duration::from_secs(60));
        assert_eq!([1, 2].map(|failures| policy.pause(failures).as_secs()), [60, 60]);
        assert_eq!(policy.longest_pause(Duration::from_secs(10)).pause(1).as_secs(), 10);
    }

    #[test]
    fn extreme_settings_do_not_panic() {
        for number in [f64::NAN, f64::INFINITY, -1.0] {
            let policy = RetryPolicy::default().factor(number).jitter(number).longest_pause(Duration::MAX);
            assert_eq!(policy.first_pause(Duration::ZERO).pause(u32::MAX), Duration::ZERO);
            policy.first_pause(Duration::MAX).pause(u32::MAX);
        }
    }

    #[test]
    fn a_policy_keeps_its_meaning_on_the_wire() {
        let policy = RetryPolicy::default().first_pause(Duration::MAX).factor(1.499).jitter(0.0).attempts(0);
        let expected = v1::RetryPolicy {
            first_pause_ms: Some(milliseconds(DURATION_MAX)),
            factor_percent: 150,
            longest_pause_ms: None,
            jitter_percent: Some(0),
            max_attempts: 1,
        };
        assert_eq!(policy.to_wire(), expected);
        assert_eq!(policy.attempts(None).to_wire().max_attempts, 0);
    }

    async fn attempts(policy: RetryPolicy, error: Error) -> u32 {
        let mut count = 0;
        let failing = || {
            count += 1;
            std::future::ready(Err::<(), _>(error.clone()))
        };
        assert_eq!(policy.run(failing).await.expect_err("it always fails").code(), error.code());
        count
    }

    #[tokio::test]
    async fn only_a_transient_error_with_a_known_outcome_is_retried() {
        let policy = RetryPolicy::default().first_pause(Duration::ZERO).attempts(3);
        let transient = Error::Disconnected { message: String::new() };
        assert_eq!(attempts(policy, transient.clone()).await, 3);
        assert_eq!(attempts(policy, Error::invalid("key", "is empty")).await, 1);
        assert_eq!(attempts(policy, Error::Unknown { request: RequestId::mint(), message: String::new() }).await, 1);
        let brief = RetryPolicy::default().attempts(None).total_time(Duration::from_millis(10));
        assert_eq!(attempts(brief, transient).await, 1, "the first pause exceeds the total time");
    }
}
