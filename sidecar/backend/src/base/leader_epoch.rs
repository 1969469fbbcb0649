//! Identifies one leader's tenure in an in-memory management group.

/// One leader's tenure in an in-memory management group. The default stands for a management group on disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpoch {
    /// A random ID.
    pub id: u64,
    /// The count of epochs since the cluster was formed, including this one.
    pub number: u64,
    /// The ID of the epoch whose state this one started from, or 0.
    pub predecessor: u64,
    /// The last index of that epoch's log that this leader had.
    pub predecessor_index: u64,
    /// The majority of the listed members. 0 if claims need none: by configuration, or under a leader of the previous release.
    pub quorum: u32,
    /// Whether the epoch serves no claims, because another fork may serve them or may have promised some.
    pub lacks_majority: bool,
    /// The generation that a partition must reach before it serves claims. It is above the tokens of all other forks.
    pub generation: u64,
}
