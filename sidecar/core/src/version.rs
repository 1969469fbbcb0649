//! Machine versions.
//!
//! Two releases replicate one state while a cluster is upgraded. So the *active machine version*, which is part of the
//! state, decides how a machine behaves, and replicas agree on it at every revision.
//!
//! | partition | the version is raised | safe because |
//! |---|---|---|
//! | the management group | if every recorded member supports it, except retired ones without replicas; older members are rejected from then on | its log orders registrations and the raise, and the first rejects the other |
//! | any other | by its leader, to the version of the management group | that version never falls |
//!
//! A machine at an earlier version must keep the earlier behavior, down to the bytes of its snapshot. New commands and
//! snapshot parts are the last variants of their types, and are written only once their version is active.
//!
//! The version is never lowered. A member that was rolled back after it advertised a version may meet one that it does
//! not support. Its replica must stop there, because it would otherwise diverge.

use crate::code::{ErrorCode, Rejection};

/// The newest machine version that this binary supports.
pub const MACHINE_VERSION: u32 = 9;

/// The version that every machine starts with.
pub const V1: u32 = 1;

/// Only begun tasks use attempts and hold time, requeued tasks back off, unread results are kept, and waiting tasks can
/// be cancelled. Lock names are not recorded, joins can be brief, and replicas report shortages by write class.
pub const V2: u32 = 2;

/// The unread result of a task that asks for a reply is protected at any size, and the registry records the default
/// partition group.
pub const V3: u32 = 3;

/// A task that keeps going to consumers that stop is parked instead of charged.
pub const V4: u32 = 4;

/// A partition group that names no number of partitions is created with one, and an existing one may have any number.
/// Raft replicas answer the messages that let followers serve linearizable reads.
pub const V5: u32 = 5;

/// A backup can be restored, and revisions carry a [timeline](crate::timeline).
pub const V6: u32 = 6;

/// Locks have shares, entries can end, maps have additions and transactions, and queues have schedules.
pub const V7: u32 = 7;

/// Client sidecars have a limit of their own, and those of version 7 are still accepted.
pub const V8: u32 = 8;

/// Consumers report the tasks that they start, deliveries count attempts, and a requeue has a reason and a retry policy.
/// Partition leaders queue the waiters of rate limiters.
pub const V9: u32 = 9;

/// The state has an active machine version that this binary does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("has machine version {version}; this binary supports up to {supported}")]
pub struct UnknownMachineVersion {
    /// The active version.
    pub version: u32,
    /// The newest version that the binary supports.
    pub supported: u32,
}

/// Checks that `feature`, which version `needed` introduced, is available at version `current`.
///
/// # Errors
/// `not_in_this_version`.
pub fn require(feature: &str, needed: u32, current: u32) -> Result<(), Rejection> {
    if needed <= current {
        return Ok(());
    }
    let message = format!(
        "{feature} needs machine version {needed}, and the cluster acts by {current}: finish upgrading all members"
    );
    Err(Rejection::new(ErrorCode::NotInThisVersion, message))
}

/// Returns the version that a client sidecar must support while `active` is active. It has no replica, and versions 8
/// and 9 send it nothing that version 7 cannot read.
pub fn required_of_client(active: u32) -> u32 {
    if (V8..=V9).contains(&active) { V7 } else { active }
}

/// Returns the rejection of a member whose binary does not support the active `version`.
pub fn member_too_old(member: &str, supported: u32, version: u32) -> Rejection {
    let message = format!(
        "member `{member}` knows machine version {supported}, the cluster needs {version}: run a newer version"
    );
    Rejection::new(ErrorCode::NotInThisVersion, message)
}
