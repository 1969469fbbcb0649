//! What the clients of each sidecar have achieved. A sidecar that forwards writes may still be deaf to what the cluster
//! sends it, so each of these must happen again after the faults.

use std::collections::BTreeSet;

/// Something that reaches a sidecar without being the response to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// A message from another sidecar arrived.
    MessageReceived,
    /// A task arrived.
    TaskReceived,
    /// An owner learned of a forced removal.
    RemovalNoticed,
}

impl Activity {
    /// All activities.
    pub const ALL: [Self; 3] = [Self::MessageReceived, Self::TaskReceived, Self::RemovalNoticed];
}

/// The activities that were seen, each with its sidecar.
pub type Progress = BTreeSet<(String, Activity)>;
