//! The versions that a binary supports: of the state machine, and of the frames between sidecars.

use coterie_core::version::MACHINE_VERSION;

/// The versions that a binary supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The newest version of the state machine.
    pub machine: u32,
    /// The versions of the frames between sidecars.
    pub wire: WireVersions,
}

impl Default for Versions {
    fn default() -> Self {
        Self { machine: MACHINE_VERSION, wire: WireVersions { oldest: 4, newest: 4 } }
    }
}

impl Versions {
    /// Returns the versions of a binary that supports no machine version above `cap`. Such a member keeps its cluster
    /// from raising the version, so that an earlier release can still take its place.
    #[must_use]
    pub fn capped(self, cap: u32) -> Self {
        Self { machine: self.machine.min(cap), ..self }
    }
}

/// A range of versions of the frames between sidecars.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WireVersions {
    /// The oldest supported version.
    pub oldest: u32,
    /// The newest supported version.
    pub newest: u32,
}

impl WireVersions {
    /// Builds the range that a peer advertises. A `newest` of 0 means `oldest` only.
    pub fn advertised(oldest: u32, newest: u32) -> Self {
        Self { oldest, newest: newest.max(oldest) }
    }

    /// Returns the newest version in both ranges.
    ///
    /// # Errors
    ///
    /// A sentence that names `whose` range and this one, if they do not overlap.
    pub fn negotiate(self, theirs: Self, whose: &str) -> Result<u32, String> {
        let newest = self.newest.min(theirs.newest);
        if newest >= self.oldest.max(theirs.oldest) {
            return Ok(newest);
        }
        Err(format!(
            "{whose} speaks versions {} to {} between sidecars, this member {} to {}: run programs that have one in common",
            theirs.oldest, theirs.newest, self.oldest, self.newest
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cap_never_raises_the_supported_machine_version() {
        assert_eq!(Versions::default().capped(13).machine, 13);
        assert_eq!(Versions::default().capped(MACHINE_VERSION + 1), Versions::default());
    }

    #[test]
    fn two_releases_use_the_newest_wire_version_that_both_support() {
        let wire = WireVersions::advertised;
        assert_eq!(wire(4, 6).negotiate(wire(5, 9), "b"), Ok(6));
        assert_eq!(wire(5, 9).negotiate(wire(4, 6), "b"), Ok(6));
        assert_eq!(wire(4, 0).negotiate(wire(4, 5), "b"), Ok(4), "a release that advertises only one version");
        assert_eq!(
            wire(3, 4).negotiate(wire(5, 6), "b"),
            Err("b speaks versions 5 to 6 between sidecars, this member 3 to 4: run programs that have one in common"
                .to_owned())
        );
        assert!(wire(5, 6).negotiate(wire(4, 0), "b").is_err());
    }
}
