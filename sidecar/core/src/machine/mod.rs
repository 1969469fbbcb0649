//! The replicated state machine of one partition.
//!
//! Every replica applies the same commands in the same order and so holds the same state, down to the bytes of its
//! snapshot. Nothing here reads a clock, draws a number or does I/O: time is the leader's stamp on the command,
//! identity is the command's place among all of them.
//!
//! ```text
//!   command ► apply ──► dedup ── a request that was applied before (D11) ──► its outcome again, no events
//!                         │
//!                         ├─► sessions ── a session ends ──┐
//!                         ├─► group ◄──────────────────────┘ members of ended sessions leave
//!                         │     └─► election ── terms, leaders, releases
//!                         ├─► lock  ◄── places of ended sessions are given up
//!                         ├─► queue ◄── tasks that consumers of ended sessions hold are given to others
//!                         ├─► map
//!                         └─► directory   only in the management group
//! ```
//!
//! | what | is | so that |
//! |---|---|---|
//! | session id, member id | the revision that made it | it is never used again, and order of ids is order of joining |
//! | token of a lock | the generation and the revision that asked | it rises in the order of granting, and nothing is kept of a free lock |
//! | term | the group's last + 1; the first starts above all of deleted groups and partitions | it only rises for the life of the name (D4) |
//! | event id | revision and number within it | a watch can resume, and all see one order (S34) |
//! | logical time | the largest stamp so far | a clock that steps back changes nothing |
//!
//! What one command changes in a group is announced in this order: who came or went, `Vacated`, `Term`, `Elected`; a term
//! is always announced before its leader (S31), and never without one (S32). When several members go at once, all of
//! them go before the successor is elected, so nobody who is about to go is elected.
//!
//! A command that is refused changes nothing but the record of its request. A membership always hangs on a live
//! session: it is removed by the same command as the session.
//!
//! How a machine acts is decided by its version, which is part of its state ([`version`]).

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::chunks::Chunks;
use crate::code::{ErrorCode, Rejection};
use crate::command::{
    Command, DirectoryOp, Envelope, Event, EventKind, GroupEvent, GroupOp, GroupView, LockOp, MapOp, MemberRecord,
    Outcome, PartitionGroupRecord, QueueStatus, Standing, View,
};
use crate::ids::{
    EventId, GroupName, LockName, MapName, MemberName, PartitionGroupName, Primitive, PrimitiveKind, QueueId, Revision,
    SessionId, Term,
};
use crate::limits::TIME_LOST_MS_MAX;

mod sessions;

mod dedup;

mod asked;

mod group;

mod election;

mod footprint;

pub mod lock;

mod map;

mod query;
pub mod queue;
mod recovery;

mod directory;

pub mod snapshot;

pub mod validate;

pub mod version;

#[cfg(test)]
mod tests;

pub use directory::{PrimitiveRegistry, check_wanted};
pub use footprint::Footprint;

use dedup::{Dedup, Verdict};
use group::Group;
use lock::Lock;
use map::Maps;
use queue::Queues;
use sessions::Sessions;

/// The newest version of the machine's behaviour that this program knows.
pub const MACHINE_VERSION: u32 = 4;

/// How many bits of a term count the elections of one generation of a partition; the bits above hold the generation
/// (D4).
pub const TERM_BITS: u32 = 40;

/// Generations are below this: what is left of 64 bits beside [`TERM_BITS`].
pub const GENERATIONS_MAX: u64 = 1 << (64 - TERM_BITS);

/// The directory: state of the management group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory {
    /// Members by name.
    pub members: BTreeMap<MemberName, MemberRecord>,
    /// Partition groups by name.
    pub partition_groups: BTreeMap<PartitionGroupName, PartitionGroupRecord>,
    /// The management group itself, if it is of Raft, once its leader has said who votes in it.
    pub management: Option<PartitionGroupRecord>,
    /// Primitives.
    pub primitives: PrimitiveRegistry,
    /// How many partition groups were ever deleted, and partitions lost all that they had in memory.
    pub ended_generations: u64,
    /// What is not recorded of these, counted from 0, may be of partition groups that the directory lost, when it went on without a
    /// majority: their data is nobody's to delete.
    pub unknown_generations: u64,
    /// The partition groups of these generations that were deleted since, with how many partitions they had: what there is of them is
    /// needed no more.
    pub known_ended: BTreeMap<(PartitionGroupName, u64), u32>,
    /// The partition group of requests that name none. Programs of earlier machine versions decode this struct, so the field travels
    /// beside its encoding and is absent from a remote answer to `Query::Directory`.
    #[serde(skip)]
    pub default_group: Option<PartitionGroupName>,
}

impl Directory {
    /// Whether a partition of this generation may be one that the directory does not know, or knows wrongly: a majority had recorded more.
    pub fn is_unsure(&self, generation: u64) -> bool {
        generation < self.unknown_generations
    }
}

/// What a session is, for the leader that times it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// Which.
    pub id: SessionId,
    /// The sidecar.
    pub member: MemberName,
    /// Its run.
    pub incarnation: u64,
    /// The time-out.
    pub ttl_ms: u64,
}

/// A release that the leader of the partition must time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRelease {
    /// The group.
    pub group: GroupName,
    /// The term that is to end.
    pub term: Term,
    /// How long the leader may take.
    pub timeout_ms: u64,
    /// The session that carries the leader.
    pub session: SessionId,
}

/// What applying one command gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// For the one who asked.
    pub outcome: Outcome,
    /// For watchers, in order.
    pub events: Vec<Event>,
}

/// What a partition is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    /// It holds the directory, and no primitives.
    Management,
    /// It holds primitives, and no directory.
    Primitives,
}

/// The machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// By which it acts.
    version: u32,
    /// The newest that the program knows: no part of the state.
    known: u32,
    /// What it does otherwise by the version after [`MACHINE_VERSION`], which only the simulator has: it counts commands.
    #[cfg(coterie_mutants)]
    counted: u64,
    role: Role,
    revision: Revision,
    now_ms: u64,
    time_ms: u64,
    sessions: Sessions,
    groups: Chunks<GroupName, Arc<Group>>,
    /// The releases that are pending in groups: an index, which a snapshot leaves out.
    releasing: BTreeMap<GroupName, PendingRelease>,
    maps: Maps,
    locks: Chunks<LockName, Arc<Lock>>,
    /// Locks that the partition does not grant; `None` stands for all of them.
    reserved_locks: Chunks<Option<LockName>, ()>,
    queues: Queues,
    /// At least the last term of every group that was deleted, and of every partition that had this one's name before.
    term_floor: Term,
    dedup: Dedup,
    directory: Directory,
}

/// One command while it is applied.
#[derive(Debug)]
struct Step {
    /// The machine version whose rules apply.
    version: u32,
    revision: Revision,
    /// The latest wall clock of a leader, in Unix milliseconds.
    now_ms: u64,
    /// The wall clock of the leader that took it.
    stamped_ms: u64,
    /// The partition's time.
    time_ms: u64,
    events: Vec<Event>,
}

impl Step {
    /// Announces a change; gives its place in the order.
    fn emit(&mut self, of: Primitive, kind: EventKind) -> EventId {
        let ordinal = u32::try_from(self.events.len()).expect("what hangs on a session is far less than 2^32");
        let id = EventId { revision: self.revision, ordinal };
        self.events.push(Event { id, of, kind });
        id
    }

    /// Announces a change of `group`.
    fn emit_group(&mut self, group: &mut Group, event: GroupEvent) {
        group.last_event = self.emit((&group.name).into(), EventKind::Group(event));
    }
}

impl Machine {
    /// The state of a partition that has no entry yet. `generation` is the partition group's
    /// ([`PartitionGroupRecord::generation`]): all terms of this partition are above `generation << TERM_BITS`.
    ///
    /// # Panics
    /// If `generation` is not below [`GENERATIONS_MAX`]; the directory hands out none that is not.
    pub fn new(generation: u64) -> Self {
        assert!(generation < GENERATIONS_MAX, "generation {generation} leaves no room for terms");
        Self::empty(Role::Primitives, Term(generation << TERM_BITS))
    }

    /// The state of the management group's partition that has no entry yet. It takes sessions and directory commands;
    /// commands of primitives are refused.
    pub fn management() -> Self {
        Self::empty(Role::Management, Term(0))
    }

    /// The same of one whose clusters before had generations below this one.
    ///
    /// # Panics
    /// If it is not below [`GENERATIONS_MAX`].
    pub fn management_from(generation: u64) -> Self {
        assert!(generation < GENERATIONS_MAX, "generation {generation} leaves no room for terms");
        let directory = Directory { ended_generations: generation, ..Directory::default() };
        Self { directory, ..Self::management() }
    }

    fn empty(role: Role, term_floor: Term) -> Self {
        Self {
            version: version::FIRST,
            known: MACHINE_VERSION,
            #[cfg(coterie_mutants)]
            counted: 0,
            role,
            revision: Revision(0),
            now_ms: 0,
            time_ms: 0,
            sessions: Sessions::default(),
            groups: Chunks::default(),
            releasing: BTreeMap::new(),
            maps: Maps::default(),
            locks: Chunks::default(),
            reserved_locks: Chunks::default(),
            queues: Queues::default(),
            term_floor,
            dedup: Dedup::default(),
            directory: Directory::default(),
        }
    }

    /// Goes on to a time of the partition, which its leader has stamped on an entry, in milliseconds since some moment. It goes at
    /// the pace of clocks that never step, whoever leads, and never back: what waits for a time (a delayed task) rests on it, and
    /// on no wall clock.
    pub fn set_time(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.max(time_ms);
    }

    /// The latest time that [`Machine::set_time`] was told.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Applies one command. `revision` is its own, `ts_ms` the leader's stamp; logical time is the maximum of
    /// stamps.
    ///
    /// A request that was applied before gives its outcome again, without events. Where that outcome holds a view of
    /// the group, the view is of now (see [`GroupView::revision`]), and so is what became of a place in a lock's queue:
    /// what was done is never done again, what is shown is fresh. The id of a request that asked for something else is
    /// refused (`invalid_argument`), and nothing is done.
    ///
    /// # Errors
    /// The command raises the version to one that this program does not know: nothing changed, and this program can apply
    /// nothing that follows.
    ///
    /// # Panics
    /// If `revision` is not above that of the command before: one that is applied twice would make replicas differ.
    pub fn apply(&mut self, revision: Revision, ts_ms: u64, envelope: &Envelope) -> Result<Applied, version::Unknown> {
        self.check_known(&envelope.command)?;
        #[cfg(coterie_mutants)]
        self.count();
        assert!(revision > self.revision, "command {revision} comes after command {}", self.revision);
        self.revision = revision;
        if let Err(rejection) = version::require("the command", envelope.command.version(), self.version) {
            // An older program cannot decode it and skips it, so nothing else may change here either.
            return Ok(Applied { outcome: Err(rejection), events: Vec::new() });
        }
        self.now_ms = self.now_ms.max(ts_ms);
        let mut step = Step {
            version: self.version,
            revision,
            now_ms: self.now_ms,
            stamped_ms: ts_ms,
            time_ms: self.time_ms,
            events: Vec::new(),
        };
        let outcome = match envelope.request {
            None => self.execute(&mut step, &envelope.command),
            Some(request) => {
                let asked = asked::asked(&envelope.command);
                match self.dedup.admit(request, asked, &step) {
                    Verdict::Refused(rejection) => Err(rejection),
                    Verdict::Applied(outcome) => self.refresh(&envelope.command, outcome),
                    Verdict::New => {
                        let outcome = self.execute(&mut step, &envelope.command);
                        self.dedup.keep(request, asked, &step, &outcome);
                        outcome
                    }
                }
            }
        };
        debug_assert!(outcome.is_ok() || step.events.is_empty(), "what is refused changes nothing");
        self.note_releases(&step.events);
        Ok(Applied { outcome, events: step.events })
    }

    /// Counts a command that cannot be decoded and so changes nothing, so that the next one has the same revision everywhere.
    pub fn skip(&mut self) -> Revision {
        self.revision = Revision(self.revision.0 + 1);
        self.revision
    }

    /// Goes on behind this many revisions: some of them may have been given out by a replica that was ahead of all others.
    pub fn pass_over(&mut self, revisions: u64) -> Revision {
        self.revision = Revision(self.revision.0 + revisions);
        self.revision
    }

    /// Keeps the index of releases: each begins and ends with an event.
    fn note_releases(&mut self, events: &[Event]) {
        for Event { id: _, of, kind } in events {
            let EventKind::Group(event) = kind else { continue };
            let group = || GroupName::from(&*of.name);
            match event {
                GroupEvent::Releasing { .. } => {
                    let release = self.groups.get(&group()).and_then(|group| group.pending_release());
                    self.releasing.extend(release.map(|release| (group(), release)));
                }
                GroupEvent::Vacated { .. } | GroupEvent::Deleted if !self.releasing.is_empty() => {
                    self.releasing.remove(&group());
                }
                GroupEvent::Vacated { .. }
                | GroupEvent::Deleted
                | GroupEvent::Joined(_)
                | GroupEvent::Left { .. }
                | GroupEvent::Updated(_)
                | GroupEvent::Term(_)
                | GroupEvent::Elected { .. }
                | GroupEvent::Promoted { .. }
                | GroupEvent::Config { .. } => {}
            }
        }
    }

    fn execute(&mut self, step: &mut Step, command: &Command) -> Outcome {
        match command {
            Command::OpenSession { member, incarnation, ttl_ms } => {
                self.open_session(step, member, *incarnation, *ttl_ms)
            }
            Command::CloseSession(session) => self.close_session(step, *session),
            Command::ExpireSessions(sessions) => self.expire_sessions(step, sessions),
            Command::Group { name, op } => self.change_group(step, name, op),
            Command::Directory(op) => self.change_directory(step, op),
            Command::Map { name, op } => self.change_map(step, name, op, None),
            Command::FencedMap { name, fence, op } => self.change_fenced_map(step, name, fence, op),
            Command::Lock { name, op } => self.change_lock(step, name, op),
            Command::RaiseVersion(to) => self.raise_version(*to),
            Command::Queue { id, op } => self.change_queue(step, id, op),
            Command::Recover(recovery) => self.recover(step, *recovery),
        }
    }

    /// A primitive as it is now. `None` for a group that there is not; maps without entries and locks that are free are
    /// always there.
    pub fn view(&self, of: &Primitive) -> Option<View> {
        let name = &*of.name;
        match of.kind {
            PrimitiveKind::Group => self.group(&name.into()).map(View::Group),
            PrimitiveKind::Map => Some(View::Map(self.maps.view(&name.into(), self.revision))),
            PrimitiveKind::Lock => Some(View::Lock(self.lock_view(&name.into()))),
            PrimitiveKind::Queue => {
                let id = QueueId::parse(name).filter(|id| self.groups.contains_key(&id.group))?;
                Some(View::Queue(self.queues.view(&id, self.revision)))
            }
        }
    }

    /// The last event of a primitive. `None` if that is not known.
    pub fn last_event(&self, of: &Primitive) -> Option<EventId> {
        let name = &*of.name;
        match of.kind {
            PrimitiveKind::Group => self.groups.get(&GroupName::from(name)).map(|group| group.last_event),
            PrimitiveKind::Map => self.maps.last_event(&MapName::from(name)),
            PrimitiveKind::Lock => None,
            PrimitiveKind::Queue => self.queues.last_event(&QueueId::parse(name)?),
        }
    }

    /// Whether a command would give something back that is there now: a place in a group, a leadership, a lock, what a
    /// map or a group holds. A volume that is too full for what grows takes it, and since each can be given back once,
    /// nobody can make much of it.
    pub fn gives_back(&self, command: &Command) -> bool {
        match command {
            Command::Group { name, op } => self.groups.get(name).is_some_and(|group| match op {
                GroupOp::Leave(member) => group.members.contains_key(member),
                GroupOp::Evict { member, reason: _ } => {
                    group.members.contains_key(member) && group.leader != Some(*member)
                }
                GroupOp::Release(term) | GroupOp::ReleaseTimedOut(term) => {
                    group.term == *term && group.leader.is_some()
                }
                GroupOp::Delete => true,
                GroupOp::Create { .. }
                | GroupOp::Configure { .. }
                | GroupOp::Join { .. }
                | GroupOp::JoinBrief { .. }
                | GroupOp::SetMetadata { .. }
                | GroupOp::StepDown { .. }
                | GroupOp::Promote { .. }
                | GroupOp::SetCandidate { .. } => false,
            }),
            Command::Map { name, op } | Command::FencedMap { name, fence: _, op } => match op {
                MapOp::Delete { key, only: _ } => self.maps.entry(name, key).is_some(),
                MapOp::Drop => self.maps.last_event(name).is_some(),
                MapOp::Put { .. } => false,
            },
            Command::Lock { name, op } => match op {
                LockOp::Release(token) => self.standing(name, *token) != Standing::Gone,
                LockOp::Acquire { .. }
                | LockOp::Reserve
                | LockOp::ReserveAll
                | LockOp::Unreserve
                | LockOp::RaiseTokens(_) => false,
            },
            Command::Queue { id, op } => self.queues.gives_back(id, op),
            Command::Directory(DirectoryOp::ForgetPrimitive(address)) => {
                self.directory.primitives.get(address).is_some_and(|record| !record.is_gone)
            }
            Command::Directory(DirectoryOp::DeletePartitionGroup { name, force: _ }) => {
                self.directory.partition_groups.contains_key(name)
            }
            Command::OpenSession { .. }
            | Command::CloseSession(_)
            | Command::ExpireSessions(_)
            | Command::Directory(_)
            | Command::RaiseVersion(_)
            | Command::Recover(_) => false,
        }
    }

    /// Task queues in which something is to happen by itself by this time: for [`crate::command::QueueOp::PassTime`]. Once a
    /// minute all in which something ever is, so that the log knows how late it is should all members start again.
    pub fn queues_due(&self, time_ms: u64) -> impl Iterator<Item = &QueueId> {
        let is_time_lost = time_ms >= self.time_ms.saturating_add(TIME_LOST_MS_MAX);
        self.queues.due(if is_time_lost { u64::MAX } else { time_ms })
    }

    /// How all task queues stand.
    pub fn queue_statuses(&self) -> impl Iterator<Item = (&QueueId, QueueStatus)> {
        self.queues.statuses()
    }

    /// One group as it is now; `None` if there is none of this name.
    pub fn group(&self, name: &GroupName) -> Option<GroupView> {
        self.groups.get(name).map(|group| group.view(self.revision))
    }

    /// Live sessions. In the order of their ids.
    pub fn sessions(&self) -> Vec<SessionView> {
        self.sessions.views()
    }

    /// One live session.
    pub fn session(&self, id: SessionId) -> Option<SessionView> {
        self.sessions.view(id)
    }

    /// Live sessions that were opened after this one, with their time-outs, for the leader's timers. In the order of their
    /// ids, which is that of opening. Costs as much as it gives.
    pub fn session_timeouts(&self, after: SessionId) -> impl Iterator<Item = (SessionId, u64)> {
        self.sessions.timeouts(after)
    }

    /// The time-out of a session that is live and of this run of this sidecar.
    pub fn session_held_by(&self, id: SessionId, member: &MemberName, incarnation: u64) -> Option<u64> {
        self.sessions.held_by(id, member, incarnation)
    }

    /// How many sessions are live.
    pub fn session_count(&self) -> usize {
        self.sessions.live().len()
    }

    /// Whether a session is live.
    pub fn has_session(&self, id: SessionId) -> bool {
        self.sessions.live().contains_key(&id)
    }

    /// Releases that are pending and wait for the leaders that a session carries. Costs as much as there are of all sessions.
    pub fn releases_of(&self, session: SessionId) -> impl Iterator<Item = &PendingRelease> {
        self.releasing.values().filter(move |release| release.session == session)
    }

    /// Releases that are pending, for the leader's timers. In the order of the groups' names. Costs as much as it gives.
    pub fn pending_releases(&self) -> impl Iterator<Item = &PendingRelease> {
        self.releasing.values()
    }

    /// The directory (empty outside the management group).
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// The revision of the last command that was applied; 0 before the first.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Logical time: the largest stamp of the commands applied, in Unix milliseconds; 0 before the first.
    pub fn logical_ms(&self) -> u64 {
        self.now_ms
    }

    fn check_primitives_live_here(&self) -> Result<(), Rejection> {
        match self.role {
            Role::Primitives => Ok(()),
            Role::Management => Err(Rejection::new(
                ErrorCode::InvalidArgument,
                "partition_group: the name `system` is reserved: the management group holds no primitives; name another \
                 partition group",
            )),
        }
    }

    fn check_directory_lives_here(&self) -> Result<(), Rejection> {
        match self.role {
            Role::Management => Ok(()),
            Role::Primitives => Err(Rejection::new(
                ErrorCode::InvalidArgument,
                "partition: the directory is in the management group only; send this to partition `system/1`",
            )),
        }
    }
}
