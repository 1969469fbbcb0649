//! The table of rights: every action of a peer, and what it takes. The table in
//! docs/reference/rights-and-quotas.md is generated from it.
//!
//! The member that serves a call checks it before it proposes or reads. Applying the log never does, so replicas agree
//! whatever rules they know.

use crate::code::{ErrorCode, Rejection};
use crate::ids::PartitionGroupName;
use crate::registry::Exclusion;
use crate::tenancy::{Access, ClientIdentity};

mod intent;

pub use intent::{Intent, command_target, query_target};

/// What an action takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// The certificate of any sidecar.
    Sidecar,
    /// At least this access to the partition group, or a member's certificate.
    Access(Access),
    /// A member's certificate.
    Member,
    /// The operator's certificate, or one for backups.
    Backup,
    /// The operator's certificate.
    Operator,
    /// No certificate allows it.
    Nobody,
}

const READ: Right = Right::Access(Access::Read);
const USE: Right = Right::Access(Access::Use);
const ADMINISTER: Right = Right::Access(Access::Administer);

const ROUTINE: bool = false;
const DESTRUCTIVE: bool = true;

macro_rules! actions {
    ($($action:ident = $phrase:literal, $right:expr, $is_destructive:expr, [$($call:ident),+];)*) => {
        /// What a peer call does, as far as rights are concerned.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Action {
            $(#[doc = concat!("To ", $phrase, ".")] $action,)*
        }

        impl Action {
            /// All actions, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$action),*];

            /// Returns the words for it in denials and audit lines.
            pub fn phrase(self) -> &'static str {
                match self { $(Self::$action => $phrase,)* }
            }

            /// Returns what it takes.
            pub fn right(self) -> Right {
                match self { $(Self::$action => $right,)* }
            }

            /// Returns whether it has an audit line even if it is allowed.
            pub fn is_destructive(self) -> bool {
                match self { $(Self::$action => $is_destructive,)* }
            }

            /// Returns the calls, frames or services of the peer port that carry it.
            pub fn calls(self) -> &'static [&'static str] {
                match self { $(Self::$action => &[$(stringify!($call)),+],)* }
            }
        }
    };
}

actions! {
    Connect = "connect", Right::Sidecar, ROUTINE, [Hello, Ping, Tunnel, Link, Reach];
    ReadTopology = "read the topology", Right::Sidecar, ROUTINE, [Directory, Subscribe, ListClients, ListReplicas, Query];
    Register = "register itself", Right::Sidecar, ROUTINE, [Propose];
    ReportPredecessor = "report the numbers of a former cluster", Right::Sidecar, ROUTINE, [ReportPredecessor];
    // A claim that its sidecar could not end would block others for good if the access returned in time.
    EndOwnClaim = "end its own claim", Right::Sidecar, ROUTINE, [Propose];
    Read = "read", READ, ROUTINE, [Query];
    Watch = "watch", READ, ROUTINE, [Watch];
    HoldSession = "hold a session", USE, ROUTINE, [Propose, KeepAlive];
    RecordName = "create a name", USE, ROUTINE, [Propose];
    Write = "write", USE, ROUTINE, [Propose];
    SendMessage = "send a message", USE, ROUTINE, [Message];
    TakePermits = "take permits", USE, ROUTINE, [TakePermits];
    DeleteSchedule = "delete a schedule", USE, DESTRUCTIVE, [Propose];
    DropMap = "drop a map", ADMINISTER, DESTRUCTIVE, [Propose];
    DeleteGroup = "delete a group", ADMINISTER, DESTRUCTIVE, [Propose];
    ForgetName = "remove the record of a name", ADMINISTER, ROUTINE, [Propose];
    PurgeQueue = "purge a queue", ADMINISTER, DESTRUCTIVE, [Propose];
    ReleaseForeignLock = "release the lock of another sidecar", ADMINISTER, DESTRUCTIVE, [Propose];
    RemoveForeignMember = "remove the member of another sidecar", ADMINISTER, DESTRUCTIVE, [Propose];
    DeposeForeignLeader = "change the leadership of another sidecar", ADMINISTER, DESTRUCTIVE, [Propose];
    StopForeignConsumer = "control the consumer of another sidecar", ADMINISTER, DESTRUCTIVE, [Propose];
    SettleForeignTask = "settle or extend the task of another sidecar", ADMINISTER, ROUTINE, [Propose];
    ActForSidecar = "act for another sidecar", Right::Member, ROUTINE, [Propose, KeepAlive];
    Maintain = "decide for the cluster", Right::Member, ROUTINE, [Propose];
    Replicate = "replicate", Right::Member, ROUTINE, [Raft, AppendStreamOpened, Snapshot, ProposeFormation, DescribeReplica];
    BackUp = "read the status or take a backup", Right::Backup, ROUTINE, [Admin, Backups];
    Operate = "administer the cluster", Right::Operator, ROUTINE, [Admin, Backups];
    DiscardData = "delete, recover or restore partition groups", Right::Operator, DESTRUCTIVE, [Admin, Backups];
    Impersonate = "connect under another name", Right::Nobody, ROUTINE, [Hello, Reach, Subscribe];
}

/// Returns the denial of an action for which a client's access to a partition group is too low.
pub fn lacks_access(
    identity: Option<&ClientIdentity>,
    action: Action,
    group: &PartitionGroupName,
    needed: Access,
    granted: Access,
) -> Rejection {
    let what = format!("may not {} in partition group `{group}`", action.phrase());
    let message = match identity {
        Some(ClientIdentity { namespace, service_account }) => format!(
            "ServiceAccount `{service_account}` of namespace `{namespace}` {what}: that takes the access {needed:?}, and it \
             has {granted:?}; change `spec.clients` of the PartitionGroup, or the group's `clients` in the configuration file"
        ),
        None => format!(
            "this sidecar {what}: its certificate has no identity, so no rule in the group's `spec.clients` matches it; \
             recreate its pod, or issue a certificate that names the sidecar, its namespace and its ServiceAccount"
        ),
    };
    Rejection::new(ErrorCode::Forbidden, message)
}

/// Returns the denial of an action in a partition group from which a client is excluded.
pub fn excluded(
    identity: Option<&ClientIdentity>,
    action: Action,
    group: &PartitionGroupName,
    exclusion: Exclusion,
) -> Rejection {
    let who = identity.map_or("this sidecar, whose certificate has no identity,".to_owned(), |identity| {
        format!("ServiceAccount `{}` of namespace `{}`", identity.service_account, identity.namespace)
    });
    let why = match exclusion {
        Exclusion::NotAdmitted => "the Cluster does not admit that namespace; add it to `spec.clients.namespaces`",
        Exclusion::NotShared => {
            "beside tenants, a group without rules serves only the namespaces whose default it is, and the Cluster's own; \
             give it `spec.clients` in a PartitionGroup or `clients` in the configuration file, or open it to all with the \
             annotation `coterie.dev/open: \"true\"` or `clients: open`"
        }
    };
    let message = format!("{who} may not {} in partition group `{group}`: {why}", action.phrase());
    Rejection::new(ErrorCode::Forbidden, message)
}
