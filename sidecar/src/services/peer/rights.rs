//! Authorizes the proposals of client sidecars by the name in their certificate.

use coterie_core::command::{self, Command, Envelope, GroupOp, LockOp, MapOp, QueueOp, RegistryOp, ScheduleOp};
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
        let group = partition.as_ref()?.with_machine(|machine| machine.group(name))?;
        group.members.into_iter().find(|member| Some(member.id) == group.leader).map(|leader| leader.sidecar)
    };
    let may_release = |name: &GroupName| leads(name).is_none_or(|leader| may_be(&leader));
    let holds = |id| holder(id).is_none_or(|member| may_be(&member));
    request.bodies.iter().all(|body| is_own(body, may_be, holds, may_release))
}

/// Returns whether a client sidecar may propose a command. It may not act for another sidecar, nor decide what a member
/// or a partition's leader decides.
fn is_own(
    body: &[u8],
    may_be: impl Fn(&MemberName) -> bool,
    holds: impl Fn(SessionId) -> bool,
    may_release: impl Fn(&GroupName) -> bool,
) -> bool {
    let Ok(Envelope { request: _, command }) = command::decode::<Envelope>("command", body) else { return false };
    match command {
        Command::ExpireSessions(_) | Command::RaiseVersion(_) | Command::Recover(_) | Command::ExpireEntries => false,
        Command::Schedule { queue: _, name: _, op } => !matches!(op, ScheduleOp::Advance { .. }),
        Command::Queue { id: _, op } => match op {
            QueueOp::AdvanceTime => false,
            QueueOp::Consume { session, member: _ } => holds(session),
            _ => true,
        },
        Command::Group { name, op } => match op {
            GroupOp::ReleaseTimedOut(_) => false,
            GroupOp::Release(_) => may_release(&name),
            GroupOp::Join { session, .. } | GroupOp::JoinBrief { session, .. } => holds(session),
            _ => true,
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
            | RegistryOp::Reconfigure { .. } => false,
        },
        Command::OpenSession { member, .. } => may_be(&member),
        Command::CloseSession(session)
        | Command::Lock { name: _, op: LockOp::Acquire { session, .. } | LockOp::AcquireShare { session, .. } } => {
            holds(session)
        }
        Command::Lock { name: _, op: LockOp::ReserveAll } => false,
        Command::Map { op: MapOp::Transact(transaction), .. }
        | Command::FencedMap { op: MapOp::Transact(transaction), .. } => transaction.session.is_none_or(holds),
        Command::Map { .. } | Command::FencedMap { .. } | Command::Lock { .. } => true,
    }
}
