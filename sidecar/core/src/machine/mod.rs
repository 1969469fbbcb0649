//! The replicated state machine of one partition.
//!
//! Every replica applies the same commands in the same order and so holds the same state, down to the bytes of its
//! snapshot. Nothing here reads a clock, uses randomness or does I/O. Time is the leader's timestamp on a command, and
//! IDs are revisions.
//!
//! ```text
//!   command ► apply ──► dedup ── a request that was applied before (D11) ──► its stored outcome, no events
//!                         │
//!                         ├─► sessions ── a session ends ──┐
//!                         ├─► group ◄──────────────────────┘ its group members leave
//!                         │     ├─► assignment ── the owners of shards
//!                         │     └─► election ── terms, leaders, releases
//!                         ├─► lock  ◄── its lock requests are released
//!                         ├─► queue ◄── the tasks of its consumers are redelivered
//!                         ├─► map   ◄── its ephemeral entries are deleted
//!                         ├─► schedules ── submit tasks to their queues
//!                         └─► registry   only in the management group
//! ```
//!
//! | value | derived from | guarantee |
//! |---|---|---|
//! | session ID, member ID | the revision that created it | it is never reused, and IDs follow the join order |
//! | lock token | the generation and the revision of the request | it rises in grant order, and a free lock needs no state |
//! | term | the group's last + 1; the first is above those of deleted groups and partitions | it only rises for a name (D4) |
//! | event ID | the revision and an index within it | a watch can resume, and all watchers see one order (S34) |
//! | logical time | the largest timestamp so far | a clock that steps back changes nothing |
//!
//! A command publishes the events of a group in this order: joins and departures, `Vacated`, `Term`, `Elected`. A term
//! is always published before its leader (S31), and never without one (S32). When several members leave at once, all
//! leave before the election, so no departing member is elected.
//!
//! A rejected command changes nothing but its deduplication record. A membership always belongs to a live session: the
//! command that ends the session removes it.
//!
//! **The text of a permanent rejection is replicated state**, because deduplication stores it. So is the reason of a
//! dead letter. Rewording either one needs a new machine version. A new rejection is therefore a
//! [`crate::command::Refusal`].
//!
//! The active machine version, which is part of the state, decides how the machine behaves ([`crate::version`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::chunks::ChunkedMap;
use crate::code::{ErrorCode, Rejection};
use crate::command::{
    Command, Envelope, Event, EventKind, GroupEvent, GroupView, LeaveReason, Outcome, PrimitiveView, QueueStatus, Reply,
};
use crate::generation::{self, Moment};
use crate::ids::{
    EventId, GroupName, LockName, MapName, MemberName, PartitionGroupName, Primitive, PrimitiveKind, QueueId, Revision,
    SessionId, Term,
};
use crate::limits::TIME_LOST_MS_MAX;
use crate::registry::ClusterRegistry;
use crate::version::{self, MACHINE_VERSION};

mod assignment;
mod context;
mod dedup;
mod election;
mod footprint;
mod footprint_estimate;
mod group;
pub mod group_leadership;
mod growth;
pub mod lock;
mod map;
mod ownership;
mod query;
mod queue;
mod recovery;
mod registry;
mod request_fingerprint;
mod restored;
mod schedules;
mod scoped_view;
mod sessions;
mod shard_index;
pub mod snapshot;
mod term_history;
mod unused_names;
mod upgrade;

#[cfg(test)]
mod tests;

pub use footprint::Footprint;
pub use footprint_estimate::Breakdown;
pub use group::PendingRelease;
pub(crate) use growth::Growth;
pub use map::PinnedViews;
pub use ownership::{ClaimRef, Ownership};
pub use queue::is_attempt_before;
pub use schedules::ScheduleId;
pub use sessions::SessionView;
pub use shard_index::ShardStatus;

use context::ApplyContext;
use dedup::{Dedup, Verdict};
use group::Group;
use lock::Lock;
use map::Maps;
use queue::partition::Queues;
use schedules::Schedules;
use sessions::{Session, Sessions};
use shard_index::ShardIndex;
use term_history::TermHistories;

/// The result of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The outcome for the caller.
    pub outcome: Outcome,
    /// The events for watchers, in order.
    pub events: Vec<Event>,
}

/// What a partition stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    /// The registry, and no primitives.
    Management,
    /// Primitives, and no registry.
    Primitives,
}

/// The state machine of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The active machine version.
    version: u32,
    /// The newest version that the binary supports. Not part of the replicated state.
    supported_version: u32,
    /// The number of commands applied above [`MACHINE_VERSION`]. This is the only behavior of the simulator's extra
    /// version.
    #[cfg(coterie_mutants)]
    counted: u64,
    role: Role,
    revision: Revision,
    now_ms: u64,
    time_ms: u64,
    sessions: Sessions,
    groups: ChunkedMap<GroupName, Arc<Group>>,
    /// An index of the pending releases; not in a snapshot.
    releasing: BTreeMap<GroupName, PendingRelease>,
    /// An index of the groups without members and settings, by their last event; not in a snapshot.
    empty_groups: BTreeSet<(Revision, GroupName)>,
    shard_index: ShardIndex,
    term_histories: TermHistories,
    maps: Maps,
    locks: ChunkedMap<LockName, Arc<Lock>>,
    /// Locks that the partition does not grant; `None` stands for all of them.
    reserved_locks: ChunkedMap<Option<LockName>, ()>,
    queues: Queues,
    schedules: Schedules,
    /// At least the last term of every deleted group, and of every earlier partition with this one's name.
    term_floor: Term,
    /// The number of the last recovery.
    recoveries: u64,
    dedup: Dedup,
    registry: ClusterRegistry,
}

impl Machine {
    /// Returns the state of an empty partition in a [generation](crate::generation).
    ///
    /// # Panics
    /// If the generation is not [valid](generation::is_valid). The registry issues no such generation.
    pub fn new(generation: u64) -> Self {
        assert!(generation::is_valid(generation), "generation {generation} leaves no room for terms");
        let (version, revision) = (first_version(generation), generation::first_revision(generation));
        Self { version, revision, ..Self::empty(Role::Primitives, generation::first_term(generation)) }
    }

    /// Returns the empty state of the management group's partition. It accepts sessions and registry commands, and
    /// rejects commands of primitives.
    pub fn management() -> Self {
        Self::empty(Role::Management, Term(0))
    }

    /// Like [`Machine::management`], for a cluster that is formed at `wall_ms`, and whose predecessors used the generations
    /// below this one.
    ///
    /// # Panics
    /// If the generation is not [valid](generation::is_valid).
    pub fn management_from(generation: u64, wall_ms: u64) -> Self {
        assert!(generation::is_valid(generation), "generation {generation} leaves no room for terms");
        let generation_issued = generation::is_dated(generation).then_some(Moment { wall_ms, time_ms: 0 });
        let registry = ClusterRegistry { ended_generations: generation, generation_issued, ..Default::default() };
        Self { version: first_version(generation), registry, ..Self::management() }
    }

    fn empty(role: Role, term_floor: Term) -> Self {
        Self {
            version: version::FIRST,
            supported_version: MACHINE_VERSION,
            #[cfg(coterie_mutants)]
            counted: 0,
            role,
            revision: Revision(0),
            now_ms: 0,
            time_ms: 0,
            sessions: Sessions::default(),
            groups: ChunkedMap::default(),
            releasing: BTreeMap::new(),
            empty_groups: BTreeSet::new(),
            shard_index: ShardIndex::default(),
            term_histories: TermHistories::default(),
            maps: Maps::default(),
            locks: ChunkedMap::default(),
            reserved_locks: ChunkedMap::default(),
            queues: Queues::default(),
            schedules: Schedules::default(),
            term_floor,
            recoveries: 0,
            dedup: Dedup::default(),
            registry: ClusterRegistry::default(),
        }
    }

    /// Advances the partition time to the value that the leader stamped on a log entry.
    ///
    /// Partition time counts milliseconds from an arbitrary origin. It follows monotonic clocks across leader changes
    /// and never goes back. Task timers use it instead of a wall clock.
    pub fn set_time(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.max(time_ms);
    }

    /// Returns the partition time.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Applies one command at `revision`. `proposed_ms` is the leader's wall-clock timestamp.
    ///
    /// A retried request returns its stored outcome without events. A group view or the state of a lock request in that
    /// outcome is current (see [`GroupView::revision`]). A request ID that was used for a different request is rejected
    /// with `invalid_argument`.
    ///
    /// # Errors
    /// The command raises the version beyond what this binary supports. Nothing has changed, and the replica must apply
    /// no further commands.
    ///
    /// # Panics
    /// If `revision` is not above the previous one. Applying a command twice would make replicas diverge.
    pub fn apply(
        &mut self,
        revision: Revision,
        proposed_ms: u64,
        envelope: &Envelope,
    ) -> Result<Applied, version::UnknownMachineVersion> {
        self.apply_in(None, revision, proposed_ms, envelope)
    }

    /// Like [`Machine::apply`], for a partition of this partition group. It checks the tokens of its own groups and locks.
    ///
    /// # Errors
    /// See [`Machine::apply`].
    pub fn apply_in(
        &mut self,
        group: Option<&PartitionGroupName>,
        revision: Revision,
        proposed_ms: u64,
        envelope: &Envelope,
    ) -> Result<Applied, version::UnknownMachineVersion> {
        self.check_supported(&envelope.command)?;
        #[cfg(coterie_mutants)]
        self.count();
        assert!(revision > self.revision, "command {revision} comes after command {}", self.revision);
        self.revision = revision;
        if let Err(rejection) = version::require("the command", envelope.command.version(), self.version) {
            // An older binary cannot decode the command and skips it, so nothing else may change here either.
            return Ok(Applied { outcome: Err(rejection), events: Vec::new() });
        }
        if self.must_rewind_schedules(proposed_ms) {
            self.schedules.rewind(proposed_ms, revision);
        }
        self.now_ms =
            if self.version >= version::CORRECTED_CLOCKS { proposed_ms } else { self.now_ms.max(proposed_ms) };
        let mut context = ApplyContext {
            version: self.version,
            revision,
            term_floor: self.term_floor,
            now_ms: self.now_ms,
            proposed_ms,
            time_ms: self.time_ms,
            events: Vec::new(),
        };
        let outcome = match envelope.request {
            None => self.execute(group, &mut context, &envelope.command),
            Some(request) => {
                let fingerprint = request_fingerprint::fingerprint(&envelope.command);
                match self.dedup.admit(request, fingerprint, &context) {
                    Verdict::Rejected(rejection) => Err(rejection),
                    Verdict::Applied(outcome) => self.refresh(&envelope.command, outcome),
                    Verdict::New => {
                        let outcome = self.execute(group, &mut context, &envelope.command);
                        if !needs_new_session(&envelope.command, &outcome) {
                            self.dedup.store(request, fingerprint, &context, &outcome);
                        }
                        outcome
                    }
                }
            }
        };
        let outcome = match outcome {
            Ok(Reply::Refused(refusal)) => Err(refusal.into()),
            other => other,
        };

        debug_assert!(outcome.is_ok() || context.has_only_expiries(), "a rejected command changes nothing itself");
        self.index_releases(&context.events);
        self.record_terms(&context, term_history::cause_of(&envelope.command));
        Ok(Applied { outcome, events: context.events })
    }

    /// Consumes the revision of a command that cannot be decoded, so that the next command has the same revision on all
    /// replicas.
    pub fn skip(&mut self) -> Revision {
        self.skip_revisions(1)
    }

    /// Skips revisions that an asynchronous primary may have issued before it failed.
    pub fn skip_revisions(&mut self, revisions: u64) -> Revision {
        self.revision = Revision(self.revision.0 + revisions);
        self.revision
    }

    /// Updates the index of pending releases. Each starts and ends with an event.
    fn index_releases(&mut self, events: &[Event]) {
        for Event { id: _, primitive, kind } in events {
            let EventKind::Group(event) = kind else { continue };
            let group = || GroupName::from(&*primitive.name);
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

    fn execute(
        &mut self,
        group: Option<&PartitionGroupName>,
        context: &mut ApplyContext,
        command: &Command,
    ) -> Outcome {
        match command {
            Command::OpenSession { member, incarnation, ttl_ms } => {
                self.open_session(context, member, *incarnation, *ttl_ms)
            }
            Command::OpenSubsession { parent, key } => self.open_subsession(context, *parent, *key),
            Command::CloseSession(session) => {
                self.end_sessions(context, &[*session], &LeaveReason::SessionClosed);
                Ok(Reply::Done)
            }
            Command::ExpireSessions(sessions) => {
                self.end_sessions(context, sessions, &LeaveReason::SessionExpired);
                Ok(Reply::Done)
            }
            Command::Group { name, op } => self.change_group(context, name, op),
            Command::Registry(op) => self.change_registry(context, op),
            Command::Map { name, op } => self.change_map(context, name, op, None),
            Command::FencedMap { name, fence, op } => match self.check_token_is_issued(group, name, fence) {
                Some(refusal) => Ok(Reply::Refused(refusal)),
                None => self.change_fenced_map(context, name, fence, op),
            },
            Command::Lock { name, op } => self.change_lock(context, name, op),
            Command::RaiseVersion(to) => self.raise_version(*to),
            Command::Queue { id, op } => self.change_queue(context, id, op),
            Command::RaiseTerms(generation) => self.raise_terms(*generation),
            Command::Succeed { known, generation } => self.succeed(*known, *generation),
            Command::Recover(recovery) => self.recover(context, *recovery),
            Command::ExpireResults => {
                self.dedup.expire(context);
                Ok(Reply::Done)
            }
            Command::Trim(trim) => self.trim(context, trim),
            Command::ForgetOutcomes { clients } => Ok(self.dedup.forget(*clients)),
            Command::ExpireEntries => {
                self.maps.expire(context);
                Ok(Reply::Done)
            }
            Command::Schedule { queue, name, op } => self.change_schedule(context, (queue.clone(), name.clone()), op),
        }
    }

    /// Returns the current view of a primitive; `None` if its group does not exist. Empty maps and free locks always
    /// have a view.
    pub fn view(&self, primitive: &Primitive) -> Option<PrimitiveView> {
        let name = &*primitive.name;
        match primitive.kind {
            PrimitiveKind::Group => self.group(&name.into()).map(PrimitiveView::Group),
            PrimitiveKind::Map => Some(PrimitiveView::Map(self.maps.view(&name.into(), self.revision))),
            PrimitiveKind::Lock => Some(PrimitiveView::Lock(self.lock_view(&name.into()))),
            PrimitiveKind::Queue => {
                let id = QueueId::parse(name).filter(|id| self.groups.contains_key(&id.group))?;
                Some(PrimitiveView::Queue(self.queues.view(&id, self.revision)))
            }
        }
    }

    /// Returns the ID of a primitive's last event, if it is known.
    pub fn last_event(&self, primitive: &Primitive) -> Option<EventId> {
        let name = &*primitive.name;
        match primitive.kind {
            PrimitiveKind::Group => self.groups.get(&GroupName::from(name)).map(|group| group.last_event),
            PrimitiveKind::Map => self.maps.last_event(&MapName::from(name)),
            PrimitiveKind::Lock => None,
            PrimitiveKind::Queue => self.queues.last_event(&QueueId::parse(name)?),
        }
    }

    /// Returns the task queues with a timer that is due at `time_ms`, for [`crate::command::QueueOp::AdvanceTime`].
    ///
    /// Once a minute it returns all queues with any timer, so that the log records the partition time in case all
    /// members restart.
    pub fn queues_due(&self, time_ms: u64) -> impl Iterator<Item = &QueueId> {
        let is_time_lost = time_ms >= self.time_ms.saturating_add(TIME_LOST_MS_MAX);
        self.queues.due(if is_time_lost { u64::MAX } else { time_ms })
    }

    /// Returns whether the leader should propose [`Command::ExpireResults`] at this partition time and this Unix time.
    pub fn are_results_due(&self, time_ms: u64, wall_ms: u64) -> bool {
        self.version >= version::RESULT_EXPIRY && self.dedup.is_due(dedup::aging_ms(self.version, time_ms, wall_ms))
    }

    /// Iterates over the status of all task queues.
    pub fn queue_statuses(&self) -> impl Iterator<Item = (&QueueId, QueueStatus)> {
        self.queues.statuses()
    }

    /// Returns the current view of a group, if it exists.
    pub fn group(&self, name: &GroupName) -> Option<GroupView> {
        self.groups.get(name).map(|group| group.view(self.revision))
    }

    /// Returns the live sessions, ordered by ID.
    pub fn sessions(&self) -> Vec<SessionView> {
        self.sessions.live().keys().filter_map(|id| self.session(*id)).collect()
    }

    /// Returns one live session.
    pub fn session(&self, id: SessionId) -> Option<SessionView> {
        let Session { member, incarnation, ttl_ms } = self.sessions.live().get(&id)?.clone();
        Some(SessionView { id, member, incarnation, ttl_ms })
    }

    /// Iterates, in opening order, over the live sessions after this one and their timeouts. The cost is linear in the
    /// result.
    pub fn session_timeouts(&self, after: SessionId) -> impl Iterator<Item = (SessionId, u64)> {
        let later = self.sessions.live().iter_from(&after).skip_while(move |(id, _)| **id == after);
        later.map(|(id, session)| (*id, session.ttl_ms))
    }

    /// Returns the timeout of a session, if it is live and belongs to this run of this sidecar.
    pub fn session_held_by(&self, id: SessionId, member: &MemberName, incarnation: u64) -> Option<u64> {
        let session = self.sessions.live().get(&id)?;
        (session.member == *member && session.incarnation == incarnation).then_some(session.ttl_ms)
    }

    /// Returns the member IDs and lock tokens of a session.
    pub fn claim_ids(&self, session: SessionId) -> Vec<u64> {
        self.sessions.claim_ids(session).collect()
    }

    /// Iterates over the groups, locks and queues in which a session has a member, a request or a consumer.
    pub fn claimed_primitives(&self, session: SessionId) -> impl Iterator<Item = Primitive> {
        self.sessions.claimed_primitives(session)
    }

    /// Returns whether the sidecar of a session has started again, and opened a later one.
    pub fn is_session_superseded(&self, id: SessionId) -> bool {
        self.sessions.live().get(&id).is_some_and(|session| self.sessions.of_member(&session.member).next() != Some(id))
    }

    /// Returns the number of live sessions.
    pub fn session_count(&self) -> usize {
        self.sessions.live().len()
    }

    /// Returns whether a session is live.
    pub fn has_session(&self, id: SessionId) -> bool {
        self.sessions.live().contains_key(&id)
    }

    /// Iterates over the pending releases of a session's group leaders. The cost is linear in all pending releases.
    pub fn releases_of(&self, session: SessionId) -> impl Iterator<Item = &PendingRelease> {
        self.releasing.values().filter(move |release| release.session == session)
    }

    /// Iterates over the pending releases, ordered by group name. The cost is linear in the result.
    pub fn pending_releases(&self) -> impl Iterator<Item = &PendingRelease> {
        self.releasing.values()
    }

    /// Returns the registry, which is empty outside the management group.
    pub fn registry(&self) -> &ClusterRegistry {
        &self.registry
    }

    /// Returns the revision of the last applied command; 0 before the first.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the logical time: the timestamp of the last command, in Unix milliseconds; 0 before the first. Below
    /// [`version::CORRECTED_CLOCKS`] it is the largest timestamp so far.
    pub fn logical_ms(&self) -> u64 {
        self.now_ms
    }

    fn check_holds_primitives(&self) -> Result<(), Rejection> {
        match self.role {
            Role::Primitives => Ok(()),
            Role::Management => Err(Rejection::new(
                ErrorCode::InvalidArgument,
                "partition_group: the name `system` is reserved: the management group holds no primitives; name another \
                 partition group",
            )),
        }
    }

    fn check_is_management(&self) -> Result<(), Rejection> {
        match self.role {
            Role::Management => Ok(()),
            Role::Primitives => Err(Rejection::new(
                ErrorCode::InvalidArgument,
                "partition: the directory is in the management group only; send this to partition `system/1`",
            )),
        }
    }
}

/// Returns whether a write to a map has met a session that has ended. Its sidecar then sends it again with a new session
/// and the same request ID, so that it is applied once however many sessions and sidecars it takes.
fn needs_new_session(command: &Command, outcome: &Outcome) -> bool {
    outcome.as_ref().is_err_and(|rejection| rejection.code == ErrorCode::SessionUnknown)
        && matches!(command, Command::Map { .. } | Command::FencedMap { .. })
}

/// Returns the machine version of an empty partition. Every member that meets a dated generation supports it.
fn first_version(generation: u64) -> u32 {
    if generation::is_dated(generation) { version::DATED_GENERATIONS } else { version::FIRST }
}
