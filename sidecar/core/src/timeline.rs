//! A timeline names a cluster among those that were restored from one another.
//!
//! The management group's revision holds it in the bits above [`TERM_BITS`]. Below machine version 14, it also gave each
//! restore its range of [counted generations](crate::generation).

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::{GENERATIONS_MAX, Revision, TERM_BITS};
use crate::version;

/// The counted generations of one timeline.
const GENERATIONS: u64 = 1 << 14;

const _: () = assert!((Timeline::MAX.0 as u64 + 1) * GENERATIONS == GENERATIONS_MAX);
const _: () = assert!(Revision::MAX.0 >> TERM_BITS == Timeline::MAX.0 as u64);

/// The number of a cluster's timeline. It is 0 unless the cluster was restored from a backup or from copied volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
pub struct Timeline(pub u32);

impl Timeline {
    /// The last timeline.
    pub const MAX: Self = Self(1_023);

    /// Returns the timeline of a revision of the management group.
    pub fn of(revision: Revision) -> Self {
        Self::saturating(revision.0 >> TERM_BITS)
    }

    /// Returns the timeline of a counted generation.
    pub(crate) fn of_generation(generation: u64) -> Self {
        Self::saturating(generation / GENERATIONS)
    }

    /// Returns the following timeline, which may exceed [`Timeline::MAX`].
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the generation that earlier restores may have reached, if a user puts data of this machine version into
    /// this timeline. Only a release that counts generations leaves the clock behind, and it reads no later data.
    pub fn generation_of_predecessor(self, data_version: u32) -> u64 {
        if data_version < version::DATED_GENERATIONS { Self(self.0.saturating_sub(1)).first_generation() } else { 0 }
    }

    pub(crate) fn first_revision(self) -> Revision {
        Revision(u64::from(self.0) << TERM_BITS)
    }

    /// Returns the counted generation with which a release below machine version 14 starts this timeline.
    pub fn first_generation(self) -> u64 {
        u64::from(self.min(Self::MAX).0) * GENERATIONS
    }

    fn saturating(number: u64) -> Self {
        Self(u32::try_from(number).unwrap_or(u32::MAX))
    }
}
