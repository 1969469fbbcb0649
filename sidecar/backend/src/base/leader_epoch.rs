//! Identifies one leader's tenure in an in-memory management group.

/// One leader's tenure in an in-memory management group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderEpoch {
    /// A random ID.
    pub id: u64,
    /// The count of epochs since the cluster was formed, including this one.
    pub number: u64,
    /// The ID of the epoch whose state this one started from, or 0.
    pub predecessor: u64,
    /// The last index of that epoch's log that this leader had.
    pub predecessor_index: u64,
}
