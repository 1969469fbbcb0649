//! A rate limiter: a bounded counter that expires.

use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;

use super::Counter;
use crate::clock::{DURATION_MAX, milliseconds};
use crate::error::Error;
use crate::map::Map;

/// A handle to a rate limit that all processes share, returned by [`Map::rate_limiter`]. It is cheap to clone.
///
/// The limit holds for a fixed window, which starts with its first use. So up to twice the limit can pass in a short
/// time, at the end of one window and the start of the next.
///
/// ```no_run
/// # async fn example(map: coterie_client::Map) -> Result<(), coterie_client::Error> {
/// let mails = map.rate_limiter("mails", 100, std::time::Duration::from_secs(60));
/// mails.acquire(1).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct RateLimiter {
    used: Counter,
    limit: u32,
    period: Duration,
}

impl Map {
    /// Returns a handle to a rate limit in the entry `key`: `limit` permits in each `period` of 100 ms to 366 days.
    /// Sends no request.
    pub fn rate_limiter(&self, key: impl Into<String>, limit: u32, period: Duration) -> RateLimiter {
        RateLimiter { used: self.counter(key).within(..=i64::from(limit)).with_ttl(period), limit, period }
    }
}

impl RateLimiter {
    /// Takes `permits` if the current window has that many left, and returns whether it did.
    ///
    /// # Errors
    /// `invalid_argument` unless `permits` is between 1 and the limit.
    pub async fn try_acquire(&self, permits: u32) -> Result<bool, Error> {
        self.check(permits)?;
        Ok(self.used.try_add(permits.into()).await?.is_some())
    }

    /// Takes `permits`, and waits without a time limit for a window that has that many left. Waiters are served in
    /// order. The wait survives broken connections, and dropping the future withdraws it. Both may waste permits, but
    /// never exceed the limit.
    ///
    /// # Errors
    /// The same as [`RateLimiter::try_acquire`], also when an outage lasts longer than a call's timeout.
    pub async fn acquire(&self, permits: u32) -> Result<(), Error> {
        self.check(permits)?;
        let Counter { map, key, .. } = &self.used;
        // Only an add is applied once for a request ID.
        if map.has_request() && self.try_acquire(permits).await? {
            return Ok(());
        }

        let (name, partition_group) = map.address();
        let entry = v1::GetEntryRequest {
            map: name.clone(),
            partition_group: partition_group.clone(),
            key: key.clone(),
            ..Default::default()
        };
        let request = v1::TakePermitsRequest {
            map: name,
            partition_group,
            key: key.clone(),
            permits: permits.into(),
            limit: self.limit.into(),
            period_ms: milliseconds(self.period),
            wait_ms: milliseconds(DURATION_MAX),
            fence: map.fence(),
        };

        map.client().operations().wait_while_readable(Request::TakePermits(request), Some(Request::Get(entry))).await
    }

    fn check(&self, permits: u32) -> Result<(), Error> {
        if !(1..=self.limit).contains(&permits) {
            return Err(Error::invalid("permits", format_args!("is {permits}; choose 1 to the limit, {}", self.limit)));
        }
        Ok(())
    }
}
