//! A latch: a counter that processes wait for.

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;

use super::Counter;
use crate::clock::{DURATION_MAX, milliseconds};
use crate::error::Error;
use crate::map::Map;

/// A handle to a latch that opens after a number of [`Latch::count_down`] calls, returned by [`Map::latch`]. It is cheap
/// to clone.
///
/// The entry counts the calls upwards, so nobody has to initialise it. Delete the entry to close the latch again.
///
/// ```no_run
/// # async fn example(map: coterie_client::Map) -> Result<(), coterie_client::Error> {
/// let loaded = map.latch("shards-loaded", 3);
/// loaded.count_down().await?; // in each of three processes
/// loaded.wait().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Latch {
    calls: Counter,
    count: u32,
}

impl Map {
    /// Returns a handle to a latch in the entry `key` that opens after `count` calls. Sends no request.
    pub fn latch(&self, key: impl Into<String>, count: u32) -> Latch {
        Latch { calls: self.counter(key).within(..=i64::from(count)), count }
    }
}

impl Latch {
    /// Counts one call, and returns how many remain. Has no effect on an open latch.
    pub async fn count_down(&self) -> Result<u32, Error> {
        Ok(self.calls.try_add(1).await?.map_or(0, |calls| self.remaining_after(calls)))
    }

    /// Reads how many calls remain until the latch opens. The read is linearizable.
    pub async fn remaining(&self) -> Result<u32, Error> {
        Ok(self.remaining_after(self.calls.get().await?))
    }

    /// Waits until the latch is open, without a time limit. The wait survives broken connections.
    pub async fn wait(&self) -> Result<(), Error> {
        let (Counter { map, key, .. }, count) = (&self.calls, i64::from(self.count));
        if map.fence.is_some() {
            // A wait carries no fence, so this read records the token.
            self.calls.get().await?;
        }

        let (name, partition_group) = map.address();
        let request = v1::WaitForNumberRequest {
            map: name,
            partition_group,
            key: key.clone(),
            min: Some(count),
            max: None,
            wait_ms: milliseconds(DURATION_MAX),
        };

        map.client().operations().wait(Request::WaitForNumber(request)).await
    }

    fn remaining_after(&self, calls: i64) -> u32 {
        u32::try_from(i64::from(self.count).saturating_sub(calls).max(0)).unwrap_or(u32::MAX)
    }
}
