//! Decides which appends a filling volume still accepts. This module is pure: the writer measures.
//!
//! ```text
//!   free bytes of the volume
//!   ──────────────────────────┬──────────────────┬─────────────────────┤ 0
//!     everything is accepted  │ no growth        │ only prepared space
//!                             2 segments         1 segment
//! ```
//!
//! | demand | used for | accepted |
//! |---|---|---|
//! | [`Demand::Growth`] | applications' writes, on the partition's leader | above two segments |
//! | [`Demand::Reserve`] | entries from a leader; changes of membership and sessions | above one segment, or while the prepared files have space |
//! | not checked | votes, truncations, purges, a new leader's first entry | always |
//!
//! That is enough for a member to start. Its identity is overwritten in place, its registration and its sessions use
//! the reserve, and its first entry as leader is not checked.
//!
//! Only the writer measures the volume, after every 256 KiB and twice a second. So a measurement is at most half a second
//! old, or as old as the running flush. A volume that cannot report its free space counts as full. So does one that
//! reports free space but rejects the next segment, as under a user quota, until that segment is prepared.
//!
//! A filling volume therefore stops growing while the member can still start, elect leaders, purge its log and take
//! snapshots. If another process fills the volume completely, the log still has its prepared space. **Limit:** when
//! that is used up too, or a start finds less than a quarter of a segment, the member waits for free space or its log
//! fails.

use std::sync::Arc;

use crate::limits::{RESERVE_SEGMENTS, RESERVE_SEGMENTS_HARD};

/// The purpose of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// An append that grows the data, and may be rejected.
    Growth,
    /// An append that may use the reserve.
    Reserve,
}

/// The space that is available to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Space {
    /// The free bytes of the volume, or why they are unknown.
    pub(super) free: Result<u64, Arc<str>>,
    /// The unused bytes of files that are already allocated, which a full volume cannot take away.
    pub(super) prepared: u64,
    /// The size of a segment.
    pub(super) segment: u64,
}

/// Why an append is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Shortage {
    #[error(
        "the volume has {free} bytes left; writes resume at {wanted} free bytes: free some space, or enlarge the volume"
    )]
    Full {
        /// The free bytes.
        free: u64,
        /// The free bytes that the append needs.
        wanted: u64,
    },
    #[error("the volume does not report its free space: {0}")]
    Unknown(Arc<str>),
}

impl Space {
    /// Checks that this many bytes, which include the queued ones, may be appended.
    pub(super) fn check(&self, demand: Demand, bytes: u64) -> Result<(), Shortage> {
        let Space { free, prepared, segment } = self;
        let (prepared, segment) = (*prepared, *segment);
        let (reserve, fits_prepared) = match demand {
            Demand::Growth => (RESERVE_SEGMENTS * segment, false),
            // A quarter of a segment is left for the records that are never rejected.
            Demand::Reserve => (RESERVE_SEGMENTS_HARD * segment, prepared >= bytes.saturating_add(segment / 4)),
        };
        let wanted = reserve.saturating_add(bytes);
        match free {
            _ if fits_prepared => Ok(()),
            Ok(free) if *free >= wanted => Ok(()),
            Ok(free) => Err(Shortage::Full { free: *free, wanted }),
            Err(message) => Err(Shortage::Unknown(message.clone())),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use super::*;

    #[test]
    fn growth_is_rejected_first_then_the_reserve_then_the_prepared_space() {
        use Demand::{Growth, Reserve};
        const ALL: u64 = u64::MAX;
        // Free bytes, prepared bytes, demand, size, and whether the append is accepted.
        let cases = [
            (ALL, 0, Growth, ALL, true),
            (2100, 0, Growth, 100, true),
            (2099, 0, Growth, 100, false),
            (2099, ALL, Growth, 100, false),
            (2099, 0, Reserve, 100, true),
            (1100, 0, Reserve, 100, true),
            (1099, 0, Reserve, 100, false),
            (0, 350, Reserve, 100, true),
            (0, 349, Reserve, 100, false),
            (0, ALL, Reserve, 100, true),
            (0, ALL, Growth, 0, false),
        ];
        for (free, prepared, demand, bytes, taken) in cases {
            let space = Space { free: Ok(free), prepared, segment: 1000 };
            assert_eq!(space.check(demand, bytes).is_ok(), taken, "{space:?} {demand:?} {bytes}");
        }
    }

    #[test]
    fn a_rejection_states_the_free_and_the_needed_bytes() {
        let message = |free| {
            let space = Space { free, prepared: 0, segment: 1000 };
            space.check(Demand::Growth, 10).unwrap_err().to_string()
        };
        let unknown = message(Err("no such device".into()));
        assert!(unknown.contains("no such device"), "{unknown}");
        let message = message(Ok(7));
        assert!(message.contains("7 bytes left") && message.contains("2010"), "{message}");
    }
}
