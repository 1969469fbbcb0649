//! What a replica's own duties read from the state: views for watches, sessions, and timers that are due.

use super::sessions::Session;
use super::{Machine, PendingRelease, SessionView, dedup};
use crate::command::{GroupView, PrimitiveView, QueueStatus};
use crate::ids::{EventId, GroupName, MapName, MemberName, Primitive, PrimitiveKind, QueueId, Revision, SessionId};
use crate::limits::TIME_LOST_MS_MAX;
use crate::registry::ClusterRegistry;
use crate::version;

impl Machine {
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
}
