//! Continues the state of a backed-up or copied partition in a later [timeline](crate::timeline).

use coterie_mutants::{Mutant, is_on};

use super::context::ApplyContext;
use super::recovery::ATTEMPTS_JUMP;
use super::{Machine, Role};
use crate::code::Rejection;
use crate::command::TermEnd;
use crate::ids::{TERM_BITS, TaskId, Term};
use crate::registry::MemberKind;
use crate::timeline::Timeline;
use crate::{validate, version};

/// The jumps of task attempts in each timeline. The former cluster may use all but one for its recoveries.
const ATTEMPT_JUMPS: u32 = 4;

const _: () = assert!(Timeline::MAX.0 * ATTEMPT_JUMPS < u32::MAX / ATTEMPTS_JUMP);

/// Returns whether an attempt of a task was delivered before its partition entered `timeline`.
pub fn is_attempt_before(timeline: Timeline, task: TaskId, attempt: u32) -> bool {
    let timelines = timeline.0.saturating_sub(Timeline::of(task.revision()).0);
    attempt < timelines.saturating_mul(ATTEMPT_JUMPS * ATTEMPTS_JUMP)
}

impl Machine {
    /// Returns the number of entries whose time to live would have ended by `wall_ms` if the partition had kept running.
    /// With `drop`, it deletes them. Call it only on a backup, before [`Machine::into_restored`].
    pub fn take_overdue_entries(&mut self, wall_ms: u64, drop: bool) -> u64 {
        let Self { version, revision, term_floor, now_ms, .. } = *self;
        let time_ms = self.time_ms.saturating_add(wall_ms.saturating_sub(now_ms));
        let overdue = self.maps.count_due(time_ms);
        while drop && self.maps.next_deadline_ms().is_some_and(|deadline_ms| deadline_ms < time_ms) {
            let events = Vec::new();
            self.maps.expire(&mut ApplyContext {
                version,
                revision,
                term_floor,
                now_ms,
                proposed_ms: now_ms,
                time_ms,
                events,
            });
        }
        overdue
    }

    /// Turns a backup into the first state of a restored partition of this generation. All sessions end, and every
    /// counter moves to the generation's timeline. Each replica computes the same state.
    ///
    /// # Errors
    /// `invalid_argument` for the management group, and if the state has reached that timeline.
    pub fn into_restored(self, generation: u64) -> Result<Self, Rejection> {
        self.check_holds_primitives()?;
        self.enter_timeline(generation)
    }

    /// Continues the state of a copied volume in `timeline`, like a restored one. A state of that timeline stays as it
    /// is.
    ///
    /// The management group forgets the clients and addresses of the former cluster, which may still run. Its other
    /// records may be older than the copies of the partitions, as after a recovery.
    ///
    /// # Errors
    /// `invalid_argument` if the state is of a later timeline, or `timeline` does not exist.
    pub fn into_continued(mut self, timeline: Timeline) -> Result<Self, Rejection> {
        if Timeline::of(self.revision) == timeline {
            return Ok(self);
        }
        if self.role == Role::Management {
            self.registry.members.retain(|_, member| member.kind == MemberKind::Persistent);
            self.registry.note_default_users(self.version);
            self.registry.clients = Default::default();
            self.registry.client_identities = Default::default();
            self.registry.release_defaults(self.version);
            for member in self.registry.members.values_mut() {
                member.address.clear();
                // A member that does run an older release is refused when it registers.
                member.machine_version = member.machine_version.max(version::TIMELINES);
            }
            self.registry.ended_generations = timeline.first_generation();
            self.registry.recover(1);
        }
        self.enter_timeline(timeline.first_generation())
    }

    fn enter_timeline(mut self, generation: u64) -> Result<Self, Rejection> {
        let (former, timeline) = (Timeline::of(self.revision), Timeline::of_generation(generation));
        let reached = former.max(Timeline::of_generation(self.term_floor.0 >> TERM_BITS));
        validate::timeline(timeline, reached.next())?;
        self.raise_version(self.version.max(version::TIMELINES))?;
        let mut floor = self.term_floor;
        if !is_on(Mutant::RestoreOldTimeline) {
            (floor, self.revision) = (Term(generation << TERM_BITS), timeline.first_revision());
        }
        let Self { version, revision, now_ms, time_ms, .. } = self;
        let mut context = ApplyContext {
            version,
            revision,
            term_floor: floor,
            now_ms,
            proposed_ms: now_ms,
            time_ms,
            events: Vec::new(),
        };
        self.fence_lost_history(&mut context, floor, (timeline.0 - former.0) * ATTEMPT_JUMPS);
        self.index_releases(&context.events);
        self.record_terms(&context, TermEnd::Recovered);
        Ok(self)
    }
}
