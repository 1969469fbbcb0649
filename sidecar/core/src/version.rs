//! Machine versions.
//!
//! Two releases replicate one state while a cluster is upgraded. So the *active machine version*, which is part of the
//! state, decides how a machine behaves, and replicas agree on it at every revision.
//!
//! | partition | the version is raised | safe because |
//! |---|---|---|
//! | the management group | if every recorded member supports it, except retired ones without replicas and those that [do not count](counts_for_raise); older members are rejected from then on | its log orders registrations and the raise, and the first rejects the other |
//! | any other | by its leader, to the version of the management group | that version never falls |
//!
//! A machine at an earlier version must keep the earlier behavior, down to the bytes of its snapshot. New commands and
//! snapshot parts are the last variants of their types, and are written only once their version is active.
//!
//! The version is never lowered. A member that was rolled back after it advertised a version may meet one that it does
//! not support. Its replica must stop there, because it would otherwise diverge.

use crate::code::{ErrorCode, Rejection};

/// The newest machine version that this binary supports.
pub const MACHINE_VERSION: u32 = 14;

/// The oldest machine version at which applications are served, and the oldest that a peer must support. Earlier ones are
/// only replayed, so their features are private to this crate.
pub const OLDEST_SERVED: u32 = 13;

/// The step that a cluster below [`OLDEST_SERVED`] must take.
pub const STEP_FROM_OLDER: &str = "first upgrade all members and client sidecars to the release 77f2ad53, or stop them all \
                                   and start them with this release";

/// The version that every machine starts with.
pub(crate) const FIRST: u32 = 1;

// Each feature has the machine version that introduced it.

/// Only begun tasks use attempts and hold time, and requeued tasks back off.
pub(crate) const BEGUN_TASKS: u32 = 2;
/// Unread results are kept.
pub(crate) const UNREAD_RESULTS: u32 = 2;
/// Waiting tasks can be cancelled.
pub(crate) const CANCELLED_TASKS: u32 = 2;
/// The names of locks are not recorded. A lock with a replication of its own is reserved in its default partition.
pub(crate) const UNRECORDED_LOCKS: u32 = 2;
/// The reply to a join can omit the other members.
pub(crate) const BRIEF_JOINS: u32 = 2;

/// The unread result of a task that asks for a reply is protected at any size.
pub(crate) const PROTECTED_REPLIES: u32 = 3;
/// The registry records the default partition group.
pub(crate) const DEFAULT_PARTITION_GROUP: u32 = 3;

/// A task that keeps going to consumers that stop is parked instead of charged.
pub(crate) const PARKED_TASKS: u32 = 4;

/// The management group takes the steps of a restore, and its revisions carry a [timeline](crate::timeline).
pub(crate) const TIMELINES: u32 = 6;

/// Locks have shares.
pub(crate) const SHARES: u32 = 7;
/// Maps have transactions, and with them additions and entries that end.
pub(crate) const TRANSACTIONS: u32 = 7;
/// Queues have schedules.
pub(crate) const SCHEDULES: u32 = 7;

/// Unused names count against no limit, and are evicted.
pub(crate) const UNUSED_NAMES: u32 = 8;
/// Idle partitions drop old results, and active client IDs have a higher limit.
pub(crate) const RESULT_EXPIRY: u32 = 8;
/// A group's `max_members` can exceed its default.
pub(crate) const LARGE_GROUPS: u32 = 8;
/// Client sidecars have a limit of their own, and members publish the topology to them.
pub(crate) const CLIENT_FLEETS: u32 = 8;
/// A lock's tokens cannot be raised into a later timeline.
pub(crate) const BOUNDED_TOKEN_FLOORS: u32 = 8;

/// Consumers report the tasks that they start, deliveries count attempts, and a requeue has a reason and a retry policy.
pub(crate) const DELIVERY_DETAILS: u32 = 9;

/// A partition records the last terms of its groups, and a sidecar says why it makes a member leave.
pub(crate) const TERM_HISTORY: u32 = 10;
/// Deduplication stores a [`crate::command::Refusal`] in place of its text.
pub(crate) const REFUSALS: u32 = 10;

/// Partition groups have rules and quotas, which every member enforces, and the registry records who a client sidecar is.
pub(crate) const TENANTS: u32 = 11;

/// Groups have shards, whose tokens fence maps.
pub(crate) const SHARDS: u32 = 12;
/// Tasks can name a sequence, whose tokens fence entries.
pub(crate) const SEQUENCES: u32 = 12;

/// A sidecar can suspend the candidacy of a member that cannot work.
pub(crate) const SUSPENSIONS: u32 = 13;
/// An owner can give up a shard whose work keeps failing.
pub(crate) const FAILING_SHARDS: u32 = 13;
/// An owner releases the shards that it has gained last.
pub(crate) const STICKY_SHARDS: u32 = 13;
/// A sequence can halt at its dead letter.
pub(crate) const HALTED_SEQUENCES: u32 = 13;
/// A schedule can forbid overlapping runs.
pub(crate) const EXCLUSIVE_SCHEDULES: u32 = 13;
/// A token is recorded without a write, and also in a map that does not exist yet.
pub(crate) const FENCED_READS: u32 = 13;
/// A snapshot stores the value of a broadcast task once, and every member counts it once.
pub(crate) const SHARED_VALUES: u32 = 13;
/// Deduplication stores no payload of a schedule, and a quota bounds the outcomes that it remembers.
pub(crate) const BOUNDED_OUTCOMES: u32 = 13;
/// A namespace keeps its default partition group until it is moved, and a move raises terms and tokens.
pub(crate) const NAMESPACE_MOVES: u32 = 13;
/// A move of replicas can be cancelled.
pub(crate) const CANCELLED_MOVES: u32 = 13;
/// A retired member without replicas does not count against the limit of members.
pub(crate) const UNCOUNTED_RETIRED_MEMBERS: u32 = 13;

/// A sequence halts at its dead letter unless its queue says otherwise. A schedule never halts.
pub const HALTING_BY_DEFAULT: u32 = 14;
/// A key stays while its task exists, and for a stated time afterwards.
pub const LASTING_KEYS: u32 = 14;
/// The result of a task is protected once a producer has waited for it.
pub const AWAITED_RESULTS: u32 = 14;
/// A large result that nobody has asked for is dropped where it would cause a refusal.
pub const UNREQUESTED_RESULTS: u32 = 14;
/// The fences of a dropped map stay in its partition.
pub const DROPPED_FENCES: u32 = 14;
/// A file that names no `min-in-sync` accepts the number of an existing partition group, so a new one can need two copies.
pub const TWO_COPIES: u32 = 14;
/// Members know the role that can only take backups.
pub const BACKUP_ROLE: u32 = 14;
/// Members enforce the namespaces that a cluster admits, and share no partition group among tenants unasked.
pub const ADMISSION: u32 = 14;
/// An addition, or a write on the condition of absence, first ends its entry if that is due. A refused addition says when
/// its window ends.
pub const PUNCTUAL_WINDOWS: u32 = 14;
/// A read checks whether a map has recorded a token, and so writes only if it has not.
pub const FENCE_CHECKS: u32 = 14;
/// A replica pins the view of a map from which it serves the pages of a listing.
pub const PINNED_VIEWS: u32 = 14;
/// A group is read in pages, and replies and watches leave out the members of one that exceeds a page.
pub const GROUP_PAGES: u32 = 14;
/// A session has subsessions, with which the ephemeral entries of one application end.
pub const SUBSESSIONS: u32 = 14;
/// New [generations](crate::generation) follow the clock. Restores and copied volumes need them.
pub const DATED_GENERATIONS: u32 = 14;
/// A partition keeps the newest tokens of tasks and sequences, and reads record them.
pub const TASK_FENCES: u32 = 14;
/// A share is granted only within the total of each holder too.
pub const SMALLEST_TOTAL: u32 = 14;
/// An entry can start with a part of its time to live.
pub const RESUMED_ENTRIES: u32 = 14;
/// The [ID of a share](crate::share_id) differs from its token.
pub const MARKED_SHARES: u32 = 14;
/// Results age by partition time, and no clock judges a [numbered](crate::RequestId::is_numbered) request.
pub const NUMBERED_REQUESTS: u32 = 14;
/// Dates and schedules follow a wall clock that is set back.
pub const CORRECTED_CLOCKS: u32 = 14;

/// The oldest version of a client sidecar that members accept, up to [`OLDEST_CLIENT_ACCEPTED_UNTIL`]. It has no replica,
/// and those versions send it nothing that it cannot read.
pub(crate) const OLDEST_CLIENT: u32 = 7;
/// See [`OLDEST_CLIENT`].
const OLDEST_CLIENT_ACCEPTED_UNTIL: u32 = 13;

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

/// Returns the version that a client sidecar must support while `active` is active.
pub(crate) fn required_of_client(active: u32) -> u32 {
    if active <= OLDEST_CLIENT_ACCEPTED_UNTIL { active.min(OLDEST_CLIENT) } else { active }
}

/// Returns whether a raise to version `to` must wait for a sidecar that has registered with version `supported`.
///
/// A sidecar below [`OLDEST_SERVED`] is refused, and so can only return with a newer release. If it counted, a member that
/// stays down would keep old data from being served.
pub fn counts_for_raise(supported: u32, to: u32) -> bool {
    supported >= OLDEST_SERVED || to <= OLDEST_SERVED
}

/// Returns the rejection of a member whose binary does not support the active `version`.
pub fn member_too_old(member: &str, supported: u32, version: u32) -> Rejection {
    let message = format!(
        "member `{member}` knows machine version {supported}, the cluster needs {version}: run a newer version"
    );
    Rejection::new(ErrorCode::NotInThisVersion, message)
}
