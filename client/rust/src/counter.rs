//! A counter in one entry of a map. Rate limiters and latches build on it.

use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::time::Duration;

use crate::error::Error;
use crate::map::Map;
use crate::map::types::Entry;

pub(crate) mod latch;
pub(crate) mod rate_limiter;

/// A handle to the number in one entry, returned by [`Map::counter`]. It is cheap to clone.
///
/// ```no_run
/// # async fn example(map: coterie_client::Map) -> Result<(), coterie_client::Error> {
/// let seats = map.counter("seats").within(0..=100);
/// println!("{} seats are taken", seats.add(2).await?);
/// for id in map.counter("ids").reserve(1_000).await? {
///     println!("no other process gets {id}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Counter {
    map: Map,
    key: String,
    range: (Bound<i64>, Bound<i64>),
}

impl Map {
    /// Returns a handle to the number in the entry `key`. Sends no request: a missing entry counts as 0.
    pub fn counter(&self, key: impl Into<String>) -> Counter {
        Counter { map: self.clone(), key: key.into(), range: (Bound::Unbounded, Bound::Unbounded) }
    }
}

impl Counter {
    /// Returns a handle whose adds fail with `out_of_range` unless the sum lies in `range`, such as `0..` or `..=100`.
    #[must_use]
    pub fn within(&self, range: impl RangeBounds<i64>) -> Self {
        Self { range: (range.start_bound().cloned(), range.end_bound().cloned()), ..self.clone() }
    }

    /// Returns a handle whose first add starts a time to live, after which the counter is 0 again. Later adds do not
    /// extend it.
    #[must_use]
    pub fn with_ttl(&self, ttl: Duration) -> Self {
        Self { map: self.map.with_ttl(ttl), ..self.clone() }
    }

    /// Adds `by`, which may be negative, and returns the sum.
    ///
    /// # Errors
    /// The same as [`Map::add_within`].
    pub async fn add(&self, by: i64) -> Result<i64, Error> {
        Ok(self.map.add_within(&self.key, by, self.range).await?.value)
    }

    /// Adds `count`, at least 1, and returns the numbers that this call took. The first block starts at 1.
    pub async fn reserve(&self, count: u32) -> Result<RangeInclusive<i64>, Error> {
        if count == 0 {
            return Err(Error::invalid("count", "is 0; reserve at least 1"));
        }
        let last = self.add(count.into()).await?;
        Ok(last - i64::from(count - 1)..=last)
    }

    /// Reads the number. The read is linearizable.
    ///
    /// # Errors
    /// `invalid_argument` if the entry's value is not a number.
    pub async fn get(&self) -> Result<i64, Error> {
        self.map.get(&self.key).await?.as_ref().map_or(Ok(0), Entry::number)
    }

    /// Deletes the entry, so that the counter is 0 again.
    pub async fn reset(&self) -> Result<(), Error> {
        self.map.delete(&self.key).await.map(drop)
    }

    /// Adds like [`Counter::add`], and returns `None` if the sum is out of range.
    async fn try_add(&self, by: i64) -> Result<Option<i64>, Error> {
        match self.add(by).await {
            Err(error) if error.code() == "out_of_range" => Ok(None),
            added => added.map(Some),
        }
    }
}
