//! Authorizes the proposals of client sidecars by the name in their certificate.

use coterie_core::command::{
    self, Command, Envelope, GroupOp, LockOp, MapOp, Query, QueryResult, QueueOp, RegistryOp, ScheduleOp,
};
use coterie_core::registry::MemberKind;
use coterie_core::{GroupName, MemberName, SessionId};
use coterie_proto::peer;

use crate::base::partitions::Partitions;
use crate::transport::client::from_wire;
use crate::transport::connection::Caller;

/// Returns whether a client sidecar may propose all of these commands.
pub(super) fn may_propose(partitions: &Partitions, by: &Caller, request: &peer::ProposeRequest) -> bool {
    let partition = from_wire(request.partition.clone()).ok().and_then(|id| partitions.get(&id));
    // An unknown session passes: the state machine rejects the command, or this replica is not the leader.
    let holder = |id: SessionId| partition.as_ref()?.with_machine(|machine| machine.session(id)).map(|it| it.member);
    let may_be = |member: &MemberName| by.may_be(member.as_str());
    let leads = |name: &GroupName| {
        let query = Query::Member { group: name.clone(), member: None };
        let Ok(QueryResult::Member(leader)) = partition.as_ref()?.with_machine(|machine| machine.query(&query)) else {
            return None;
        };
        leader.map(|(_, sidecar)| sidecar)
    };
    let may_release = |name: &GroupName| leads(name).is_none_or(|leader| may_be(&leader));
    let holds = |id| holder(id).is_none_or(|member| may_be(&member));
    request.bodies.iter().all(|body| is_own(body, may_be, holds, may_release))
}

/// Returns whether a client sidecar may propose a command. It may not act for another sidecar, nor decide what a member
/// or a partition's leader decides.
#[deny(clippy::wildcard_enum_match_arm)]
fn is_own(
    body: &[u8],
    may_be: impl Fn(&MemberName) -> bool,
    holds: impl Fn(SessionId) -> bool,
    may_release: impl Fn(&GroupName) -> bool,
) -> bool {
    let Ok(Envelope { request: _, command }) = command::decode::<Envelope>("command", body) else { return false };
    match command {
        Command::ExpireSessions(_)
        | Command::RaiseVersion(_)
        | Command::Recover(_)
        | Command::ExpireEntries
        | Command::ExpireResults => false,
        Command::Schedule { queue: _, name: _, op } => match op {
            ScheduleOp::Advance { .. } => false,
            ScheduleOp::Set(_) | ScheduleOp::Delete => true,
        },
        Command::Queue { id: _, op } => match op {
            QueueOp::AdvanceTime => false,
            QueueOp::Consume { session, member: _ } | QueueOp::ConsumeWithDetails { session, member: _ } => {
                holds(session)
            }
            QueueOp::Submit(_)
            | QueueOp::Credit { .. }
            | QueueOp::Leave(_)
            | QueueOp::Settle { .. }
            | QueueOp::Redrive(_)
            | QueueOp::Purge(_)
            | QueueOp::Extend { .. }
            | QueueOp::Disconnect(_)
            | QueueOp::Cancel(_)
            | QueueOp::MarkRead(_)
            | QueueOp::Working { .. } => true,
        },
        Command::Group { name, op } => match op {
            GroupOp::ReleaseTimedOut(_) => false,
            GroupOp::Release(_) => may_release(&name),
            GroupOp::Join { session, .. } | GroupOp::JoinBrief { session, .. } => holds(session),
            GroupOp::Create { .. }
            | GroupOp::Configure { .. }
            | GroupOp::Delete
            | GroupOp::Leave(_)
            | GroupOp::LeaveAbsent { .. }
            | GroupOp::SetMetadata { .. }
            | GroupOp::StepDown { .. }
            | GroupOp::Promote { .. }
            | GroupOp::Evict { .. }
            | GroupOp::SetCandidate { .. } => true,
        },
        Command::Registry(op) => match op {
            RegistryOp::RegisterMember(record) => record.kind == MemberKind::Ephemeral && may_be(&record.name),
            RegistryOp::ForgetMember(member) => may_be(&member),
            RegistryOp::RecordPrimitive { .. } | RegistryOp::RecordLock { .. } | RegistryOp::ForgetPrimitive(_) => true,
            RegistryOp::CreatePartitionGroup(_)
            | RegistryOp::DiscardFork { .. }
            | RegistryOp::DeletePartitionGroup { .. }
            | RegistryOp::ReplaceDataDir { .. }
            | RegistryOp::ConfirmVoters { .. }
            | RegistryOp::Retire { .. }
            | RegistryOp::SetReplication { .. }
            | RegistryOp::MoveReplicas(_)
            | RegistryOp::SetZone { .. }
            | RegistryOp::SetDefaultGroup { .. }
            | RegistryOp::Restore(_)
            | RegistryOp::EvictPrimitives { .. }
            | RegistryOp::Reconfigure { .. } => false,
        },
        Command::OpenSession { member, .. } => may_be(&member),
        Command::CloseSession(session) => holds(session),
        Command::Lock { name: _, op } => match op {
            LockOp::ReserveAll => false,
            LockOp::Acquire { session, .. } | LockOp::AcquireShare { session, .. } => holds(session),
            LockOp::Release(_) | LockOp::Reserve | LockOp::Unreserve | LockOp::RaiseTokens(_) => true,
        },
        Command::Map { name: _, op } | Command::FencedMap { name: _, fence: _, op } => match op {
            MapOp::Transact(transaction) => transaction.session.is_none_or(holds),
            MapOp::Put { .. } | MapOp::Delete { .. } | MapOp::Drop => true,
        },
    }
}

#[cfg(test)]
mod tests {
    use coterie_core::command::{
        Condition, EntryChange, Fence, FenceSource, MissedPolicy, Recurrence, ScheduleSpec, ScheduleStep, Share,
        TaskTimes, Transaction,
    };
    use coterie_core::{Primitive, PrimitiveKind, QueueId, Revision};

    use super::*;

    const OWN: SessionId = SessionId(1);
    const FOREIGN: SessionId = SessionId(2);

    /// Returns whether the client sidecar that holds the session [`OWN`] may propose a command.
    fn is_allowed(command: Command) -> bool {
        is_own(&Envelope { request: None, command }.encode(), |_| true, |session| session == OWN, |_| true)
    }

    fn schedule(op: ScheduleOp) -> Command {
        Command::Schedule { queue: QueueId { group: "g".into(), queue: "q".into() }, name: "s".into(), op }
    }

    #[test]
    fn a_client_sidecar_acquires_a_share_only_for_its_own_session() {
        for (session, expected) in [(OWN, true), (FOREIGN, false)] {
            let op = LockOp::AcquireShare { session, wait: false, share: Share { permits: 1, of: None } };
            assert_eq!(is_allowed(Command::Lock { name: "l".into(), op }), expected, "{session:?}");
        }
    }

    #[test]
    fn a_client_sidecar_binds_entries_only_to_its_own_session_with_or_without_a_fence() {
        let primitive = Primitive { kind: PrimitiveKind::Lock, name: "l".into() };
        let fence = Fence { source: FenceSource { partition_group: "data".into(), primitive, task: None }, token: 1 };
        for (session, expected) in [(None, true), (Some(OWN), true), (Some(FOREIGN), false)] {
            let change = EntryChange::Put { value: "v".into(), ttl_ms: 0, is_ephemeral: session.is_some() };
            let transaction = Transaction { session, ..Transaction::single("k".into(), Condition::Always, change) };
            let op = MapOp::Transact(Box::new(transaction));
            assert_eq!(is_allowed(Command::Map { name: "m".into(), op: op.clone() }), expected, "{session:?}");
            let fenced = Command::FencedMap { name: "m".into(), fence: fence.clone(), op };
            assert_eq!(is_allowed(fenced), expected, "fenced, {session:?}");
        }
    }

    #[test]
    fn a_client_sidecar_sets_and_deletes_schedules() {
        let spec = ScheduleSpec {
            recurrence: Recurrence::Interval(1_000),
            missed: MissedPolicy::One,
            grace_ms: 0,
            value: "v".into(),
            priority: 0,
            attempts_max: 1,
            times: TaskTimes { delay_ms: 0, retention_ms: 0, hold_ms: 0 },
        };
        assert!(is_allowed(schedule(ScheduleOp::Set(Box::new(spec)))));
        assert!(is_allowed(schedule(ScheduleOp::Delete)));
    }

    #[test]
    fn a_client_sidecar_neither_advances_a_schedule_nor_expires_entries() {
        for submits in [true, false] {
            let step = ScheduleStep { handled_ms: 1_000, submits, wake_ms: 2_000 };
            assert!(!is_allowed(schedule(ScheduleOp::Advance { if_revision: Revision(1), step })));
        }
        assert!(!is_allowed(Command::ExpireEntries));
    }
}
