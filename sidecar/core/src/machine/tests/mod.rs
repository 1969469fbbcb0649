//! Tests of the machine. A [`witness::Witness`] sees the events of every command and checks the invariants: S31, S32,
//! S33, D3 and D4; a map equals its events; a lock has one holder at a time, and its tokens rise.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use super::snapshot::Restorer;
use super::*;
use crate::command::{
    Command, Condition, EntryChange, Envelope, Error, Event, EventKind, GroupConfig, GroupEvent, GroupOp, GroupView,
    LeaveReason, LockEvent, LockHolders, LockLeaveReason, LockOp, LockRequestState, LockRequestView, LockView,
    MapEvent, MapOp, Outcome, Presence, PrimitiveView, Query, QueryResult, QueueStatus, RegistryOp, Reply, ScheduleOp,
};
use crate::ids::{
    EventId, MapName, MemberId, MemberName, PartitionGroupName, Primitive, PrimitiveKind, QueueId, RequestId, Run,
    SessionId, TERM_BITS, Token,
};
use crate::registry::{MemberRecord, PartitionGroupRecord, PrimitiveAddress, PrimitiveRecord};
use witness::Witness;

mod addressed_tasks;
mod attempts;
mod clocks;
mod corruption;
mod dedup;
mod default_group;
mod dropped_fences;
mod elections;
mod fleet;
mod groups;
mod keys;
mod limits;
mod lock_records;
mod locks;
mod maps;
mod moves;
mod properties;
mod queues;
mod quotas;
mod recovery;
mod registry;
mod restores;
mod results;
mod schedules;
mod sequences;
mod serving;
mod sessions;
mod shards;
mod shares;
mod snapshots;
mod starts;
mod suspensions;
mod task_fences;
mod tenancy;
mod term_history;
mod transactions;
mod unused_names;
mod versions;
mod witness;

/// A day in 2027, for tests that need a right wall clock.
const TODAY_MS: u64 = 1_800_000_000_000;

/// Restores the backup of a partition at `wall_ms`.
fn restored_at(backup: Machine, wall_ms: u64) -> Machine {
    let machine = backup.into_restored(generation::above(0, wall_ms), wall_ms).unwrap();
    assert_eq!(restore(&chunks(&machine)).unwrap(), machine, "a replica in memory equals one from a snapshot");
    machine
}

/// Continues a copied management group.
fn continued(copy: Machine) -> Machine {
    let generation = copy.generation_of_successor(0, TODAY_MS);
    copy.into_continued(crate::timeline::Timeline(1), generation, TODAY_MS).unwrap()
}

/// A machine with a revision counter and a clock.
struct Partition {
    machine: Machine,
    witness: Witness,
    revision: u64,
    now_ms: u64,
}

impl Partition {
    fn new() -> Self {
        Self::with(Machine::new(0))
    }

    /// Returns a partition at the newest machine version.
    fn newest() -> Self {
        let mut partition = Self::new();
        partition.ok(Command::RaiseVersion(MACHINE_VERSION));
        partition
    }

    /// Asserts that a snapshot restores the same machine, with its indexes and totals.
    fn assert_restorable(&self) {
        assert_eq!(restore(&chunks(&self.machine)).unwrap(), self.machine);
    }

    fn management() -> Self {
        Self::with(Machine::management())
    }

    fn with(machine: Machine) -> Self {
        let revision = machine.revision().0;
        Self { machine, witness: Witness::default(), revision, now_ms: 1_000 }
    }

    fn apply(&mut self, envelope: &Envelope) -> Applied {
        self.revision = self.machine.revision().0 + 1;
        self.machine.set_time(self.now_ms);
        let applied = self.machine.apply(Revision(self.revision), self.now_ms, envelope).unwrap();
        self.witness.observe(&applied.events);
        self.witness.compare(&self.machine);
        applied
    }

    fn send(&mut self, command: Command) -> Applied {
        self.apply(&Envelope { request: None, command })
    }

    /// Applies a command without the witness, which would check every primitive after each of many commands.
    fn unwitnessed(&mut self, request: Option<RequestId>, command: Command) -> Outcome {
        let revision = Revision(self.machine.revision().0 + 1);
        self.machine.set_time(self.now_ms);
        self.machine.apply(revision, self.now_ms, &Envelope { request, command }).unwrap().outcome
    }

    fn ok(&mut self, command: Command) -> Reply {
        self.send(command).outcome.unwrap()
    }

    fn rejected(&mut self, command: Command) -> Rejection {
        let applied = self.send(command);
        assert_eq!(applied.events, [], "a rejected command changes nothing");
        applied.outcome.unwrap_err()
    }

    fn events(&mut self, command: Command) -> Vec<GroupEvent> {
        let applied = self.send(command);
        applied.outcome.unwrap();
        applied.events.into_iter().map(|event| group_event(&event).clone()).collect()
    }

    fn session(&mut self, member: &str) -> SessionId {
        session_of(&self.ok(open(member, 1)))
    }

    fn join(&mut self, group: &str, session: SessionId) -> MemberId {
        joined(&self.ok(join(group, session))).0
    }

    fn view(&self, name: &str) -> GroupView {
        self.machine.group(&name.into()).unwrap()
    }

    fn leader(&self, name: &str) -> (Term, Option<MemberId>) {
        let view = self.view(name);
        (view.term, view.leader)
    }
}

/// Asserts that a rejection is `limit_reached`, and that the limit is one of the numbers in its message.
#[track_caller]
pub(super) fn assert_limit_reached(rejection: &Rejection, limit: impl ToString) {
    let limit = limit.to_string();
    assert_eq!(rejection.code, ErrorCode::LimitReached, "{rejection}");
    assert!(rejection.message.split(|c: char| !c.is_ascii_digit()).any(|it| it == limit), "{rejection} lacks {limit}");
}

/// Returns the machine's snapshot.
fn chunks(machine: &Machine) -> Vec<Vec<u8>> {
    machine.image().chunks().collect()
}

fn restore(chunks: &[Vec<u8>]) -> Result<Machine, Error> {
    let mut restorer = Restorer::new();
    chunks.iter().try_for_each(|chunk| restorer.push_chunk(chunk))?;
    restorer.finish()
}

fn open(member: &str, incarnation: u64) -> Command {
    Command::OpenSession { member: member.into(), incarnation, ttl_ms: 5_000 }
}

fn op(name: &str, op: GroupOp) -> Command {
    Command::Group { name: name.into(), op }
}

fn join(group: &str, session: SessionId) -> Command {
    join_with(group, session, BTreeMap::new(), "")
}

fn join_with(group: &str, session: SessionId, metadata: BTreeMap<String, String>, zone: &str) -> Command {
    let (zone, presence) = (zone.to_owned(), Presence::Stream);
    op(group, GroupOp::Join { session, metadata, zone, presence, candidate: true })
}

fn create(group: &str) -> Command {
    op(group, GroupOp::Create { config: None })
}

fn leave(group: &str, member: MemberId) -> Command {
    op(group, GroupOp::Leave(member))
}

fn promote(group: &str, member: MemberId) -> Command {
    op(group, GroupOp::Promote { member, reason: "is warm".to_owned() })
}

fn evict(group: &str, member: MemberId) -> Command {
    op(group, GroupOp::Evict { member, reason: "is broken".to_owned() })
}

fn set_candidate(group: &str, member: MemberId, candidate: bool) -> Command {
    op(group, GroupOp::SetCandidate { member, candidate })
}

fn step_down(group: &str) -> Command {
    op(group, GroupOp::StepDown { if_term: None, reason: "requested".to_owned() })
}

fn configure(group: &str, config: GroupConfig) -> Command {
    op(group, GroupOp::Configure { config, if_config_revision: None, if_term: None })
}

fn registry(op: RegistryOp) -> Command {
    Command::Registry(op)
}

fn group_event(event: &Event) -> &GroupEvent {
    match &event.kind {
        EventKind::Group(event) => event,
        other => panic!("{other:?} is not of a group"),
    }
}

fn map(name: &str, op: MapOp) -> Command {
    Command::Map { name: name.into(), op }
}

fn put_if(name: &str, key: &str, value: &'static str, condition: Condition) -> Command {
    map(name, MapOp::Put { key: key.into(), value: value.into(), condition })
}

fn put(name: &str, key: &str, value: &'static str) -> Command {
    put_if(name, key, value, Condition::Always)
}

fn delete(name: &str, key: &str, condition: Condition) -> Command {
    map(name, MapOp::Delete { key: key.into(), condition })
}

fn lock(name: &str, op: LockOp) -> Command {
    Command::Lock { name: name.into(), op }
}

fn acquire(name: &str, session: SessionId) -> Command {
    lock(name, LockOp::Acquire { session, wait: true })
}

fn lock_request(reply: &Reply) -> (Token, LockRequestState) {
    match reply {
        Reply::LockRequest(request) => (request.token, request.state),
        other => panic!("{other:?} is not a lock request"),
    }
}

fn session_of(reply: &Reply) -> SessionId {
    match reply {
        Reply::Session(id) => *id,
        other => panic!("{other:?} is not a session"),
    }
}

fn joined(reply: &Reply) -> (MemberId, &GroupView) {
    match reply {
        Reply::Joined(joined) => (joined.0, &joined.1),
        other => panic!("{other:?} is not a join"),
    }
}

fn group_of(reply: &Reply) -> &GroupView {
    match reply {
        Reply::Group(view) => view,
        other => panic!("{other:?} is not a group"),
    }
}

fn metadata(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Returns the ID of a request issued at `issued_ms`. `number` distinguishes requests of one millisecond.
fn request(client: u128, issued_ms: u64, number: u64) -> RequestId {
    RequestId { client, request: (u128::from(issued_ms) << 80) | u128::from(number) }
}
