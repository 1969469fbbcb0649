//! Assigns every command and query its row in the table of rights. A new one does not compile without a row.
#![deny(clippy::wildcard_enum_match_arm)]

use super::Action;
use crate::code::ErrorCode;
use crate::command::listing::ListKind;
use crate::command::{Command, GroupOp, LockOp, MapOp, Query, QueueOp, RegistryOp, ScheduleOp, ShardOp};
use crate::ids::{ConsumerId, GroupName, PartitionGroupName, QueueId};
use crate::machine::{ClaimRef, Ownership};
use crate::registry::{MemberKind, PrimitiveAddress};
use crate::routing::primitive_of_query;

/// What a command or a query would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intent<'a> {
    /// Its row in the table.
    pub action: Action,
    /// For a request to the registry, the partition group whose rules apply.
    pub partition_group: Option<&'a PartitionGroupName>,
    /// Set if the command names a claim that is not issued yet, and may be another sidecar's once the command is applied:
    /// the action in that case, and the code for a claim that does not exist.
    pub if_issued: Option<(Action, ErrorCode)>,
}

impl From<Action> for Intent<'_> {
    fn from(action: Action) -> Self {
        Self { action, partition_group: None, if_issued: None }
    }
}

impl<'a> Intent<'a> {
    /// Classifies a command. `owner` tells whether the caller holds a claim.
    pub fn of_command(command: &'a Command, owner: impl Fn(ClaimRef<'_>) -> Ownership) -> Self {
        let on_session = |session| Self::using(owner(ClaimRef::Session(session)), Action::ActForSidecar);
        match command {
            Command::Map { name: _, op } | Command::FencedMap { name: _, fence: _, op } => match op {
                MapOp::Put { .. } | MapOp::Delete { .. } | MapOp::RecordFence => Action::Write.into(),
                MapOp::Transact(transaction) => transaction.session.map_or(Action::Write.into(), on_session),
                MapOp::Drop => Action::DropMap.into(),
            },
            Command::Lock { name, op } => match op {
                LockOp::Acquire { session, .. } | LockOp::AcquireShare { session, .. } => on_session(*session),
                LockOp::Release(token) => Self::ending(owner(ClaimRef::Lock(name, *token)), Action::ReleaseForeignLock),
                LockOp::Reserve | LockOp::Unreserve | LockOp::RaiseTokens(_) | LockOp::RaiseDatedTokens(_) => {
                    Action::Write.into()
                }
                LockOp::ReserveAll => Action::Maintain.into(),
            },
            Command::Schedule { queue: _, name: _, op } => match op {
                ScheduleOp::Set(_) | ScheduleOp::SetExclusive(_) => Action::Write.into(),
                ScheduleOp::Delete => Action::DeleteSchedule.into(),
                ScheduleOp::Advance { .. } => Action::Maintain.into(),
            },
            Command::Group { name, op } => Self::of_group(name, op, owner),
            Command::Queue { id, op } => Self::of_queue(id, op, owner),
            Command::Registry(op) => Self::of_registry(op, owner),
            Command::OpenSession { member, .. } => {
                Self::by_owner(owner(ClaimRef::Name(member)), Action::HoldSession, Action::ActForSidecar)
            }
            Command::OpenSubsession { parent, key: _ } => on_session(*parent),
            Command::CloseSession(session) => Self::ending(owner(ClaimRef::Session(*session)), Action::ActForSidecar),
            Command::ExpireSessions(_)
            | Command::RaiseVersion(_)
            | Command::Recover(_)
            | Command::RaiseTerms(_)
            | Command::Succeed { .. }
            | Command::ExpireEntries
            | Command::Trim(_)
            | Command::ForgetOutcomes { .. }
            | Command::ExpireResults => Action::Maintain.into(),
        }
    }

    /// Classifies a query.
    pub fn of_query(query: &'a Query) -> Self {
        match query {
            Query::Registry | Query::Run(_) => Action::ReadTopology.into(),
            Query::Primitive(address) => Self::in_group(Action::Read, &address.partition_group),
            Query::List(list) => match &list.kind {
                ListKind::RecordedMaps(group) => Self::in_group(Action::Read, group),
                ListKind::Groups | ListKind::PagedGroups | ListKind::Maps | ListKind::Locks | ListKind::Queues(_) => {
                    Action::Read.into()
                }
            },
            Query::Group(_)
            | Query::Groups
            | Query::Members(_)
            | Query::GroupPart(..)
            | Query::Terms(_)
            | Query::Shards { .. }
            | Query::Member { .. }
            | Query::Entry { .. }
            | Query::FencedEntry { .. }
            | Query::Entries { .. }
            | Query::ViewPage(_)
            | Query::Lock(_)
            | Query::LocksFree
            | Query::Queue(_)
            | Query::Task { .. }
            | Query::DeadLetters { .. }
            | Query::HeldTasks { .. }
            | Query::WaitingTasks { .. }
            | Query::Schedules { .. }
            | Query::Usage(_)
            | Query::NonCanonicalNames
            | Query::Revision => Action::Read.into(),
        }
    }

    fn of_group(name: &GroupName, op: &GroupOp, owner: impl Fn(ClaimRef<'_>) -> Ownership) -> Self {
        let of_member = |member| owner(ClaimRef::Member(name, member));
        let of_leader = |term| owner(ClaimRef::Leadership(name, term));
        match op {
            // A leader assigns work in its members' metadata, and chooses its successor. Neither ends a claim.
            GroupOp::Create { .. }
            | GroupOp::Configure { .. }
            | GroupOp::SetMetadata { .. }
            | GroupOp::Promote { .. } => Action::Write.into(),
            GroupOp::Join { session, .. } | GroupOp::JoinBrief { session, .. } => {
                Self::using(owner(ClaimRef::Session(*session)), Action::ActForSidecar)
            }
            GroupOp::Leave(member) | GroupOp::LeaveAbsent { member, .. } => {
                Self::ending(of_member(*member), Action::RemoveForeignMember)
            }
            GroupOp::Evict { member, .. } => Self::using(of_member(*member), Action::RemoveForeignMember),
            GroupOp::SetCandidate { member, .. } => Self::using(of_member(*member), Action::DeposeForeignLeader),
            GroupOp::StepDown { if_term, .. } => Self::using(of_leader(*if_term), Action::DeposeForeignLeader),
            GroupOp::StepDownOwn { term, .. } => Self::using(of_leader(Some(*term)), Action::DeposeForeignLeader),
            // Only the leader's sidecar knows that the leader has stopped acting.
            GroupOp::Release(term) => Self::ending(of_leader(Some(*term)), Action::ActForSidecar),
            GroupOp::Suspend { member, .. }
            | GroupOp::Shards(ShardOp::Release { member, .. } | ShardOp::GiveUp { member, .. }) => {
                Self::ending(of_member(*member), Action::ActForSidecar)
            }
            GroupOp::Resume(member) | GroupOp::Shards(ShardOp::Take { member, .. }) => {
                Self::using(of_member(*member), Action::ActForSidecar)
            }
            GroupOp::Delete => Action::DeleteGroup.into(),
            GroupOp::ReleaseTimedOut(_) | GroupOp::Shards(ShardOp::Rebalance) => Action::Maintain.into(),
        }
    }

    fn of_queue(id: &QueueId, op: &QueueOp, owner: impl Fn(ClaimRef<'_>) -> Ownership) -> Self {
        let of_consumer = |consumer: &ConsumerId| owner(ClaimRef::Consumer(id, *consumer));
        match op {
            QueueOp::Submit(_)
            | QueueOp::SubmitInSequence(..)
            | QueueOp::Configure(_)
            | QueueOp::Redrive(_)
            | QueueOp::MarkRead(_)
            | QueueOp::Await(_)
            | QueueOp::Cancel(Some(_)) => Action::Write.into(),
            QueueOp::Consume { session, .. } | QueueOp::ConsumeWithDetails { session, .. } => {
                Self::using(owner(ClaimRef::Session(*session)), Action::ActForSidecar)
            }
            QueueOp::Credit { consumer, .. } | QueueOp::Working { consumer, .. } => {
                Self::using(of_consumer(consumer), Action::StopForeignConsumer)
            }
            QueueOp::Leave(all) => Self::ending(strictest(all.iter().map(of_consumer)), Action::StopForeignConsumer),
            QueueOp::Disconnect(all) => {
                Self::ending(strictest(all.keys().map(of_consumer)), Action::StopForeignConsumer)
            }
            QueueOp::Settle { task, attempt, .. } => {
                Self::ending(owner(ClaimRef::Attempt(id, *task, *attempt)), Action::SettleForeignTask)
            }
            QueueOp::Extend { task, attempt, .. } => {
                Self::using(owner(ClaimRef::Attempt(id, *task, *attempt)), Action::SettleForeignTask)
            }
            QueueOp::Purge(_) | QueueOp::Cancel(None) => Action::PurgeQueue.into(),
            QueueOp::AdvanceTime => Action::Maintain.into(),
        }
    }

    fn of_registry(op: &'a RegistryOp, owner: impl Fn(ClaimRef<'_>) -> Ownership) -> Self {
        let as_sidecar = |name| Self::by_owner(owner(ClaimRef::Name(name)), Action::Register, Action::ActForSidecar);
        match op {
            RegistryOp::RegisterMember(record) if record.kind == MemberKind::Ephemeral => as_sidecar(&record.name),
            RegistryOp::ForgetMember(name) => as_sidecar(name),
            RegistryOp::RecordPrimitive { address, .. } | RegistryOp::RecordLock { address, .. } => {
                Self::in_group(Action::RecordName, &address.partition_group)
            }
            RegistryOp::ForgetPrimitive(address) => Self::in_group(Action::ForgetName, &address.partition_group),
            RegistryOp::RegisterMember(_)
            | RegistryOp::CreatePartitionGroup(_)
            | RegistryOp::DiscardFork { .. }
            | RegistryOp::DeletePartitionGroup { .. }
            | RegistryOp::ReplaceDataDir { .. }
            | RegistryOp::ConfirmVoters { .. }
            | RegistryOp::Retire { .. }
            | RegistryOp::SetReplication { .. }
            | RegistryOp::MoveReplicas(_)
            | RegistryOp::SetZone { .. }
            | RegistryOp::ReserveGeneration
            | RegistryOp::Succeed { .. }
            | RegistryOp::MoveNamespace { .. }
            | RegistryOp::SetDefaultGroup { .. }
            | RegistryOp::Restore(_)
            | RegistryOp::SetTenancy { .. }
            | RegistryOp::SetClientNamespaces(_)
            | RegistryOp::SetOpen { .. }
            | RegistryOp::RegisterClient { .. }
            | RegistryOp::EvictPrimitives { .. }
            | RegistryOp::Reconfigure { .. } => Action::Maintain.into(),
        }
    }

    fn in_group(action: Action, group: &'a PartitionGroupName) -> Self {
        Self { partition_group: Some(group), ..action.into() }
    }

    fn using(ownership: Ownership, foreign: Action) -> Self {
        Self::by_owner(ownership, Action::Write, foreign)
    }

    fn ending(ownership: Ownership, foreign: Action) -> Self {
        Self::by_owner(ownership, Action::EndOwnClaim, foreign)
    }

    fn by_owner(ownership: Ownership, own: Action, foreign: Action) -> Self {
        match ownership {
            Ownership::Own => own.into(),
            Ownership::Foreign => foreign.into(),
            // It changes nothing, but may be a retry whose result is stored.
            Ownership::Ended => Action::Write.into(),
            Ownership::Unissued(code) => Self { if_issued: Some((foreign, code)), ..Action::Write.into() },
        }
    }
}

/// Returns the ownership that decides for a command with several claims.
fn strictest(all: impl Iterator<Item = Ownership>) -> Ownership {
    let rank = |ownership: &Ownership| match ownership {
        Ownership::Ended => 0,
        Ownership::Own => 1,
        Ownership::Unissued(_) => 2,
        Ownership::Foreign => 3,
    };
    all.max_by_key(rank).unwrap_or(Ownership::Ended)
}

/// Names the primitive of a command for an audit line, never a key or a value. Empty if it has none.
#[allow(clippy::wildcard_enum_match_arm, reason = "it decides no right")]
pub fn command_target(command: &Command) -> String {
    match command {
        Command::Map { name, .. } | Command::FencedMap { name, .. } => format!("map/{name}"),
        Command::Lock { name, .. } => format!("lock/{name}"),
        Command::Group { name, .. } => format!("group/{name}"),
        Command::Queue { id, .. } => format!("queue/{id}"),
        Command::Schedule { queue, name, .. } => format!("schedule/{queue}/{name}"),
        Command::Registry(
            RegistryOp::RecordPrimitive { address, .. }
            | RegistryOp::RecordLock { address, .. }
            | RegistryOp::ForgetPrimitive(address),
        ) => format!("{}/{}", address.kind, address.name),
        _ => String::new(),
    }
}

/// Like [`command_target`], for a query.
#[allow(clippy::wildcard_enum_match_arm, reason = "it decides no right")]
pub fn query_target(query: &Query) -> String {
    match query {
        Query::Queue(queue)
        | Query::Task { queue, .. }
        | Query::DeadLetters { queue, .. }
        | Query::HeldTasks { queue, .. }
        | Query::WaitingTasks { queue, .. }
        | Query::Schedules { queue, .. } => format!("queue/{queue}"),
        Query::Primitive(PrimitiveAddress { kind, name, .. }) => format!("{kind}/{name}"),
        Query::Groups => "group/*".to_owned(),
        Query::List(list) => match list.kind {
            ListKind::Groups | ListKind::PagedGroups => "group/*".to_owned(),
            ListKind::Maps | ListKind::RecordedMaps(_) => "map/*".to_owned(),
            ListKind::Locks => "lock/*".to_owned(),
            ListKind::Queues(_) => "queue/*".to_owned(),
        },
        _ => primitive_of_query(query).map(|primitive| primitive.to_string()).unwrap_or_default(),
    }
}
