//! Timelines keep a restored cluster from issuing a term, token or revision twice (D4).
//!
//! A backup cannot know what its cluster issued afterwards. So each timeline has a range of its own of every counter,
//! and a restore starts a later timeline:
//!
//! ```text
//!   revision     | timeline: 10 bits | commands and recoveries: 40 |
//!   generation   | timeline: 10 bits | ended generations: 14 |       the high bits of terms and tokens
//! ```

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{GENERATIONS_MAX, Revision, TERM_BITS};

/// The generations of one timeline.
const GENERATIONS: u64 = 1 << 14;
/// How many generations may end between a backup and the end of its cluster.
const GENERATIONS_MARGIN: u64 = GENERATIONS / 2;

const _: () = assert!((Timeline::MAX.0 as u64 + 1) * GENERATIONS == GENERATIONS_MAX);
const _: () = assert!(Revision::MAX.0 >> TERM_BITS == Timeline::MAX.0 as u64);

/// The number of a cluster's timeline. It is 0 unless the cluster was restored from a backup or from copied volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timeline(pub u32);

impl Timeline {
    /// The last timeline.
    pub const MAX: Self = Self(1_023);

    /// Returns the timeline of a revision. That of the management group is the cluster's.
    pub fn of(revision: Revision) -> Self {
        Self::saturating(revision.0 >> TERM_BITS)
    }

    /// Returns the timeline of a generation.
    pub fn of_generation(generation: u64) -> Self {
        Self::saturating(generation / GENERATIONS)
    }

    /// Returns the first timeline that a cluster with so many ended generations does not reach.
    pub fn after(ended_generations: u64) -> Self {
        Self::of_generation(ended_generations.saturating_add(GENERATIONS_MARGIN)).next()
    }

    /// Returns the following timeline, which may exceed [`Timeline::MAX`].
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    pub(crate) fn first_revision(self) -> Revision {
        Revision(u64::from(self.0) << TERM_BITS)
    }

    pub(crate) fn first_generation(self) -> u64 {
        u64::from(self.0) * GENERATIONS
    }

    fn saturating(number: u64) -> Self {
        Self(u32::try_from(number).unwrap_or(u32::MAX))
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
