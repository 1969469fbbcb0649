//! The error codes. Each has a stable label for clients and metrics, a gRPC code, an HTTP status and retry advice.
//!
//! `tests/reference.rs` generates docs/reference/errors.md from the table below and its doc comments.

use serde::{Deserialize, Serialize};

/// What precedes the wait in a message.
const RETRY_AFTER: &str = "; the window ends in ";
/// What precedes the number of a request in a message.
const NEXT_NUMBER: &str = "; number new requests from ";

/// A rejected or failed request.
///
/// If the machine returns a rejection whose code is [`Retry::Never`], deduplication stores it, so its message is
/// replicated state. Rewording such a message needs a new machine version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The stable code.
    pub code: ErrorCode,
    /// The cause and the fix, for people.
    pub message: String,
}

impl Rejection {
    /// Creates a rejection.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Adds to `out_of_range` how long the caller must wait for the next window.
    ///
    /// The wait is the end of the message, which the deduplication table, peers of every release and streams all keep.
    #[must_use]
    pub fn with_retry_after(self, wait_ms: u64) -> Self {
        Self::new(self.code, format!("{}{RETRY_AFTER}{wait_ms} ms", self.message))
    }

    /// Returns the wait of [`Rejection::with_retry_after`].
    pub fn retry_after_ms(&self) -> Option<u64> {
        let message = (self.code == ErrorCode::OutOfRange).then_some(&self.message)?;
        message.strip_suffix(" ms")?.rsplit_once(RETRY_AFTER)?.1.parse().ok()
    }

    /// Adds to `expired` the number from which the partition accepts [numbered](crate::RequestId::is_numbered) requests.
    #[must_use]
    pub fn with_next_number(self, number: u64) -> Self {
        Self::new(self.code, format!("{}{NEXT_NUMBER}{number}", self.message))
    }

    /// Returns the number of [`Rejection::with_next_number`].
    pub fn next_number(&self) -> Option<u64> {
        let message = (self.code == ErrorCode::Expired).then_some(&self.message)?;
        message.rsplit_once(NEXT_NUMBER)?.1.parse().ok()
    }

    /// Removes the number of [`Rejection::with_next_number`].
    pub fn remove_next_number(&mut self) {
        if self.next_number().is_some() {
            self.message.truncate(self.message.rfind(NEXT_NUMBER).expect("the message has a number"));
        }
    }
}

/// Returns `limit_reached`.
pub(crate) fn limit_reached(message: String) -> Rejection {
    Rejection::new(ErrorCode::LimitReached, message)
}

/// Whether a retry can succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The same request may succeed when it is retried with the same request ID.
    Later,
    /// A retry gets the same rejection.
    Never,
}

macro_rules! codes {
    ($($(#[$meta:meta])* $name:ident = $label:literal, $grpc:literal, $http:literal, $retry:ident;)*) => {
        /// A stable error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum ErrorCode { $($(#[$meta])* $name,)* }

        impl ErrorCode {
            /// All codes, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
            /// Returns the stable label.
            pub fn label(self) -> &'static str { match self { $(Self::$name => $label,)* } }
            /// Returns the gRPC status code.
            pub fn grpc(self) -> i32 { match self { $(Self::$name => $grpc,)* } }
            /// Returns the HTTP status.
            pub fn http(self) -> u16 { match self { $(Self::$name => $http,)* } }
            /// Returns the retry advice.
            pub fn retry(self) -> Retry { match self { $(Self::$name => Retry::$retry,)* } }
            /// Returns the code with this label.
            pub fn from_label(label: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|code| code.label() == label)
            }
        }
    };
}

// Label, gRPC code (google.rpc.Code), HTTP status, retry. New codes go last, because snapshots store their indexes.
codes! {
    /// A field of the request, or a key of the configuration, is invalid. The message names it and the fix.
    ///
    /// **What to do:** correct the field. `coterie-sidecar check --config FILE` checks a [configuration
    /// file](configuration.md).
    InvalidArgument = "invalid_argument", 3, 400, Never;
    /// The request, a value or a group member's metadata exceeds its [size limit](limits.md).
    ///
    /// **What to do:** send less. Put large values in a data store, and their address in Coterie.
    TooLarge = "too_large", 11, 413, Never;
    /// The path or method does not exist. The address is mistyped, or the caller was written for another version.
    ///
    /// **What to do:** compare it with `GET /openapi.json`, or with the sidecar's gRPC reflection.
    NotFound = "not_found", 5, 404, Never;
    /// The partition group has no group of this name. It was never created, or it was deleted.
    ///
    /// **What to do:** check the name and the partition group (`GET /v1/groups`). Joining a group creates it.
    GroupUnknown = "group_unknown", 5, 404, Never;
    /// The member is not in the group: it left, its lease expired, or its session ended.
    ///
    /// **What to do:** stop acting as this member, above all as the leader, and join again. The new member has a new ID
    /// and is the last candidate in line.
    MemberUnknown = "member_unknown", 5, 404, Never;
    /// The sidecar's session has ended. Its group members have left and its locks are released.
    ///
    /// **What to do:** nothing by hand. The sidecar opens a new session and notifies its applications of the loss. They
    /// then join again.
    SessionUnknown = "session_unknown", 5, 404, Never;
    /// There is no partition group of this name. The message lists the existing ones.
    ///
    /// **What to do:** use one of those, or create it with a `PartitionGroup` resource or `partition-groups` in the
    /// configuration file.
    PartitionGroupUnknown = "partition_group_unknown", 5, 404, Never;
    /// The request names no partition group, there are several, and none is the default.
    ///
    /// **What to do:** name one in the request, or set [the default](configuration.md#the-default-partition-group).
    PartitionGroupAmbiguous = "partition_group_ambiguous", 3, 400, Never;
    /// Something of this name exists with other options. Creation is idempotent only with the same options.
    ///
    /// **What to do:** use the existing one (create it without options), change its configuration, or choose another
    /// name.
    ExistsDifferently = "exists_differently", 6, 409, Never;
    /// The partition group to delete still has primitives or a held lock.
    ///
    /// **What to do:** delete those first, or force the deletion, which deletes the data.
    NotEmpty = "not_empty", 9, 409, Never;
    /// The entry or configuration has changed since the revision in the request. Another writer came first. A
    /// listing fails with this code if its map has changed, and no replica has the view of its first page any more.
    ///
    /// **What to do:** read it again, decide again, and send a new request with the new revision. Start a listing
    /// again from its first page.
    RevisionMismatch = "revision_mismatch", 10, 409, Never;
    /// The request carries an older term than the group's, or an older fence than the map has seen. The sender has lost
    /// its leadership, lock or task.
    ///
    /// **What to do:** stop acting as the leader or holder. Do not read the new term just to resend the request: the
    /// new leader decides.
    StaleTerm = "stale_term", 9, 409, Never;
    /// A [limit](limits.md) is reached, such as the number of members of a group. The message names it.
    ///
    /// **What to do:** remove what is not needed. If the limit is part of the group's configuration, raise it there.
    LimitReached = "limit_reached", 8, 429, Later;
    /// The partition's replicas are short of memory or disk space, or have used up a disk quota. Nothing was applied.
    /// The message names the members and what they lack. Reads, watches, deletions, sessions and elections continue.
    /// [Capacity](../operations/capacity.md) says which writes stop when. A partition group at its
    /// [memory quota](../operations/tenants.md#set-quotas) returns this code too, with what takes the space.
    ///
    /// **What to do:** delete data, drain queues, or give those members a higher memory limit or a larger volume.
    /// Writes resume by themselves once there is space.
    StorageFull = "storage_full", 8, 507, Later;
    /// The sidecar or the partition has more requests than it can accept at the moment, large requests or answers fill the sidecar's
    /// [memory for traffic](../operations/capacity.md#memory-for-traffic), or writes in flight may fill a
    /// [memory quota](rights-and-quotas.md#the-memory-quota). Nothing was applied.
    ///
    /// **What to do:** retry with backoff. If it persists, spread the work over more partitions or give the sidecars
    /// more CPU, or more memory if the message names that.
    Overloaded = "overloaded", 8, 429, Later;
    /// The partition has no leader that a quorum follows, or an in-memory partition has fewer in-sync replicas than
    /// `min-in-sync`. A request also fails with this code if its partition group has just been deleted or created
    /// again. So does a claim in memory while its side of the cluster lacks a majority, or waits until the claims of a lost
    /// state have expired. Nothing was applied.
    ///
    /// **What to do:** wait for the election, which takes under a second. If it persists, a majority of the partition's
    /// members is down or unreachable, and `coterie status` says which. Reads with `consistency=stale` still succeed
    /// and report their age.
    NoQuorum = "no_quorum", 14, 503, Later;
    /// The sidecar has not found or formed a management group yet. A new cluster is starting, or the sidecar cannot
    /// reach the other members.
    ///
    /// **What to do:** wait. If it persists, check that the members of `management-group` run and are reachable.
    /// Forming the group needs all of them; after that a majority is enough.
    WaitingForManagementGroup = "waiting_for_management_group", 14, 503, Later;
    /// The sidecar is stopping. Nothing was applied.
    ///
    /// **What to do:** retry, on another sidecar if this pod is being deleted. An application in the same pod should be
    /// stopping too.
    ShuttingDown = "shutting_down", 14, 503, Later;
    /// The request did not complete before its deadline, and it is certain that nothing was applied.
    ///
    /// **What to do:** retry, perhaps with a longer deadline.
    DeadlineExceeded = "deadline_exceeded", 4, 504, Later;
    /// The write was proposed, and its outcome is unknown. It may have been applied, or may still be.
    ///
    /// **What to do:** retry with the **same** request ID. The retry returns the outcome of the first attempt, and the
    /// write is applied once. With a new request ID it could be applied twice.
    Unknown = "unknown", 2, 504, Later;
    /// The retry is so late that the partition cannot tell whether the request was applied. The retry itself was not
    /// applied. Outcomes are kept for 10 minutes, and for the last 128 requests of a client. A partition group far above
    /// its [memory quota](rights-and-quotas.md#the-allowance-for-bookkeeping) forgets them sooner.
    ///
    /// **What to do:** read the state, check whether the change is there, and if not, send it as a new request.
    Expired = "expired", 9, 409, Never;
    /// The request is valid, but needs a newer sidecar or a machine version that the cluster has not activated. Or a
    /// sidecar is too old for its cluster's active machine version.
    ///
    /// **What to do:** finish [the upgrade](../operations/upgrade.md) of all sidecars, or use the alternative that the
    /// message names.
    NotInThisVersion = "not_in_this_version", 12, 501, Never;
    /// The data directory is not the one that the cluster records for this member. Another volume was mounted, or this
    /// one was considered lost and was replaced. The member must not vote with it.
    ///
    /// **What to do:** mount the right volume. If it is lost, start the member on an empty data directory. After about
    /// ten seconds the other members accept it and send it their data. They need a quorum without it.
    DirectoryReplaced = "directory_replaced", 9, 409, Never;
    /// The data directory is older than the cluster has seen it: a backup or a snapshot of the volume was restored. It
    /// may lack votes and writes that it had acknowledged. The same applies when files in `wal/` or `snap/` were
    /// removed and `identity` was kept; the message then names what is missing.
    ///
    /// **What to do:** do not restore single members, and do not delete files to free space. Bring back the newest
    /// state of the volume if it exists. Otherwise empty the volume: the member rejoins and gets its data from the
    /// others. Copy the volume first if it has the only replica of a partition.
    DirectoryRolledBack = "directory_rolled_back", 9, 409, Never;
    /// Two processes started from the same state of this data directory, with the same identity. The volume was cloned
    /// or restored.
    ///
    /// **What to do:** stop the process that runs on the copy. Never clone a volume to add a member: start it on an
    /// empty volume, under its own name.
    DirectoryCopied = "directory_copied", 9, 409, Never;
    /// The caller is not allowed to do this. On the application API, the token is missing, the request has a [foreign
    /// `Host` or `Origin`](api.md#browsers), or the sidecar lacks the [right](../operations/tenants.md#grant-rights)
    /// in the partition group. On the peer port, the certificate has the wrong role: a client cannot vote, and only the
    /// operator may use the admin service.
    /// A pod also gets this code after its namespace's [default partition group](../operations/tenants.md) was deleted.
    ///
    /// **What to do:** send the token, extend `api.allowed-hosts` or `api.allowed-origins`, change the partition group's
    /// `clients`, or use a certificate with the right role.
    Forbidden = "forbidden", 7, 403, Never;
    /// A bug, or a fault of the host. The message and the sidecar's log say more.
    ///
    /// **What to do:** read the log of the sidecar that responded, and include it in a bug report.
    Internal = "internal", 13, 500, Never;
    /// The map has no entry with this key, or the map does not exist. A touch returns this code, and a read over
    /// HTTP; the gRPC response of a read has no entry instead.
    ///
    /// **What to do:** put the entry, or watch the map until another writer does.
    EntryUnknown = "entry_unknown", 5, 404, Never;
    /// Another caller holds the lock, and it was not granted within `wait_ms`. The request has left the lock's queue.
    ///
    /// **What to do:** retry, or wait longer. Waiters are granted the lock in request order.
    LockHeld = "lock_held", 10, 409, Later;
    /// The token belongs neither to the lock's holder nor to a waiter. It was released, its lease expired, or its
    /// sidecar's session ended. Another caller may hold the lock. A waiter on a stream of operations also loses its token
    /// when another lease from that stream expires.
    ///
    /// **What to do:** stop acting as the holder, and acquire the lock again. Pass the token to the resource that the
    /// lock protects, and make that reject smaller tokens than it has seen. A holder that learns of its loss too late
    /// then does no harm.
    TokenUnknown = "token_unknown", 5, 404, Never;
    /// For a consumer: it does not hold the task. The task was already settled, or was redelivered after its stream or
    /// hold time ended. For a waiting producer: the task does not exist, its result was dropped, or it was submitted
    /// with `accepted` and has no result.
    ///
    /// **What to do:** as a consumer, discard your work on the task, or make sure that doing it twice is harmless,
    /// because its new holder does it too. As a producer, see [how long results are
    /// kept](../guides/task-queues.md#how-long-results-are-kept).
    TaskUnknown = "task_unknown", 5, 404, Never;
    /// The queue has no such consumer, because its sidecar's session ended.
    ///
    /// **What to do:** consume again; the SDKs do so by themselves. The consumer's tasks are redelivered.
    ConsumerUnknown = "consumer_unknown", 5, 404, Never;
    /// The group member exists, but no application at its sidecar receives messages under this connection name.
    ///
    /// **What to do:** compare the name with the receiver's. A receiver that has just started may be ready in a moment.
    NotReceiving = "not_receiving", 14, 503, Later;
    /// The group member's sidecar is unreachable, or the group had no leader before the deadline. Nothing was
    /// delivered.
    ///
    /// **What to do:** retry later, or send to another member. If the member's node is gone, the member leaves the
    /// group when its session expires.
    MemberUnreachable = "member_unreachable", 14, 503, Later;
    /// The message is not waiting for a reply. It already has one, its sender has stopped waiting, or it arrived
    /// through another sidecar.
    ///
    /// **What to do:** nothing. The sender has the first reply, or was told that the outcome is unknown.
    MessageUnknown = "message_unknown", 5, 404, Never;
    /// The session of the group member's sidecar was not confirmed in time, for example because its partition has no
    /// quorum. The member may be about to leave. Nothing was delivered.
    ///
    /// **What to do:** retry later, or send to another member.
    MemberSuspended = "member_suspended", 14, 503, Later;
    /// The sum of an addition would be below `min`, above `max`, or beyond 64 bits. Nothing was changed.
    ///
    /// **What to do:** for a rate limit, wait for [the time that the error names](api.md#errors), and send a new request.
    /// For a counter, add less.
    OutOfRange = "out_of_range", 9, 409, Never;
}
