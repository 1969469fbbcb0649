//! Converts between core types and API messages. The patterns are exhaustive, so a new field or event does not compile
//! until it is converted.

use coterie_core::command::{
    Entry, Event, EventKind, GroupConfig, GroupEvent, GroupView, LeaveReason, LockHolders, LockView, MemberView,
    Presence, QueueStatus,
};
use coterie_core::registry::{Replication, ReplicationOptions};
use coterie_core::{MemberId, QueueId, Rejection, Revision};
use coterie_proto::v1;
use coterie_replication::ReadKind;

use crate::applications::presence::SelfState;
use crate::base::lineage::Lineage;
use crate::base::rejections::invalid;
use crate::base::session_state::SessionState;
use crate::routing::router::group_reads::GroupRead;

/// Converts a requested replication.
///
/// # Errors
/// `invalid_argument`, naming the field.
pub fn wanted(requested: Option<v1::Replication>) -> Result<ReplicationOptions, Rejection> {
    let Some(requested) = requested else { return Ok(ReplicationOptions::default()) };
    let is_asynchronous = match requested.mode() {
        v1::ReplicationMode::Unspecified if requested.mode != 0 => {
            let problem = format_args!("is {}; choose synchronous or asynchronous", requested.mode);
            return Err(invalid("replication.mode", problem));
        }
        v1::ReplicationMode::Unspecified => None,
        v1::ReplicationMode::Synchronous => Some(false),
        v1::ReplicationMode::Asynchronous => Some(true),
    };
    Ok(ReplicationOptions { backups: requested.backups, is_asynchronous })
}

/// Converts a primitive's replication.
pub fn replication(of: Replication) -> v1::Replication {
    let Replication { replicas, is_asynchronous } = of;
    let mode = if is_asynchronous { v1::ReplicationMode::Asynchronous } else { v1::ReplicationMode::Synchronous };
    v1::Replication { backups: Some(replicas.saturating_sub(1)), mode: mode.into() }
}

/// Converts a linearizable view of a group.
pub fn group(view: &GroupView, partition_group: &str) -> v1::Group {
    let GroupView {
        name,
        term,
        leader,
        releasing,
        members,
        config,
        config_revision,
        revision,
        last_event: _,
        suspensions,
        omits_members: _,
    } = view;
    v1::Group {
        name: name.0.clone(),
        partition_group: partition_group.to_owned(),
        term: term.0,
        leader: leader.map_or(0, |leader| leader.0),
        members: members
            .iter()
            .map(|view| v1::Member {
                suspension: suspensions.get(&view.id).cloned().unwrap_or_default(),
                ..member(view, *leader)
            })
            .collect(),
        config: Some(group_config(*config)),
        config_revision: config_revision.0,
        revision: revision.0,
        releasing: *releasing,
        consistency: v1::Consistency::Linearizable.into(),
        stale_ms: 0,
        next_page: String::new(),
        continues: false,
    }
}

/// Converts a group or one of its pages.
pub fn group_page(read: &GroupRead, partition_group: &str, kind: ReadKind) -> v1::Group {
    let (consistency, stale_ms) = match kind {
        ReadKind::Linearizable => (v1::Consistency::Linearizable, 0),
        ReadKind::Leased => (v1::Consistency::Leased, 0),
        ReadKind::Stale => (v1::Consistency::Stale, read.stale_ms),
    };
    let next_page = read.next.map(|cursor| cursor.to_string()).unwrap_or_default();
    let group = group(&read.view, partition_group);
    v1::Group { consistency: consistency.into(), stale_ms, next_page, continues: read.continues, ..group }
}

/// Converts a member of a group that `leader` leads.
pub fn member(view: &MemberView, leader: Option<MemberId>) -> v1::Member {
    let MemberView { id, session: _, sidecar, metadata, zone, presence, candidate, joined_ms } = view;
    v1::Member {
        id: id.0,
        metadata: (**metadata).clone().into_iter().collect(),
        zone: zone.clone(),
        presence: match presence {
            Presence::Stream => v1::Presence::Stream.into(),
            Presence::Lease => v1::Presence::Lease.into(),
            Presence::Probe => v1::Presence::Probe.into(),
        },
        sidecar: sidecar.0.clone(),
        joined_revision: id.0,
        joined_ms: *joined_ms,
        leader: leader == Some(*id),
        candidate: *candidate,
        suspension: String::new(),
    }
}

/// Converts a group's configuration.
pub fn group_config(config: GroupConfig) -> v1::GroupConfig {
    let GroupConfig { release_timeout_ms, max_members } = config;
    v1::GroupConfig { release_timeout_ms: Some(release_timeout_ms), max_members: Some(max_members) }
}

/// Applies a requested configuration to `current`. Absent fields keep their value.
pub fn config_over(requested: &v1::GroupConfig, current: GroupConfig) -> GroupConfig {
    let v1::GroupConfig { release_timeout_ms, max_members } = requested;
    GroupConfig {
        release_timeout_ms: release_timeout_ms.unwrap_or(current.release_timeout_ms),
        max_members: max_members.unwrap_or(current.max_members),
    }
}

/// Converts a session's state to its number in a message.
pub fn session_state(state: SessionState) -> i32 {
    match state {
        SessionState::Live => v1::SessionState::Live.into(),
        SessionState::Suspended => v1::SessionState::Suspended.into(),
        SessionState::Lost => v1::SessionState::Lost.into(),
    }
}

/// Returns the API's label for a reason to leave.
pub fn leave_reason(reason: &LeaveReason) -> &'static str {
    match reason {
        LeaveReason::Left => "left",
        LeaveReason::SessionExpired => "session_expired",
        LeaveReason::SessionClosed => "session_closed",
        LeaveReason::GroupDeleted => "group_deleted",
        LeaveReason::Evicted(_) => "evicted",
    }
}

/// Converts a group event. `leader` is the leader as far as the watch has come.
pub fn event(event: &Event, lineage: Lineage, leader: Option<MemberId>) -> v1::GroupEvent {
    use v1::group_event::Kind;
    let Event { id, primitive: _, kind } = event;
    let EventKind::Group(kind) = kind else { return v1::GroupEvent::default() };
    let kind = match kind {
        GroupEvent::Joined(view) => Kind::Joined(member(view, leader)),
        GroupEvent::Left { member, reason } => {
            let note = match reason {
                LeaveReason::Evicted(note) => note.clone(),
                _ => String::new(),
            };
            Kind::Left(v1::MemberLeft { member: member.0, reason: leave_reason(reason).to_owned(), note })
        }
        GroupEvent::Updated(view) => Kind::Updated(member(view, leader)),
        GroupEvent::Term(term) => Kind::Term(term.0),
        GroupEvent::Elected { term, leader } => Kind::Elected(v1::Elected { term: term.0, leader: leader.0 }),
        GroupEvent::Vacated { term, leader } => Kind::Vacated(v1::Vacated { term: term.0, leader: leader.0 }),
        GroupEvent::Releasing { term, leader, timeout_ms, reason } => Kind::Releasing(v1::Releasing {
            term: term.0,
            leader: leader.0,
            timeout_ms: *timeout_ms,
            reason: reason.clone(),
        }),
        GroupEvent::Config { config, config_revision } => {
            Kind::Config(v1::ConfigChanged { config: Some(group_config(*config)), config_revision: config_revision.0 })
        }
        GroupEvent::Deleted => Kind::Deleted(v1::Deleted {}),
        GroupEvent::Promoted { member, reason } => {
            Kind::Promoted(v1::Promoted { member: member.0, reason: reason.clone() })
        }
    };
    v1::GroupEvent { id: lineage.id(*id), revision: id.revision.0, kind: Some(kind) }
}

/// Converts a map entry without copying its value.
pub fn entry(key: &str, entry: &Entry) -> v1::Entry {
    let Entry { value, revision, task: _ } = entry;
    v1::Entry { key: key.to_owned(), value: value.clone(), revision: revision.0 }
}

/// Converts a membership's state as of `now_ms`.
pub fn self_state(state: &SelfState, now_ms: u64) -> v1::SelfState {
    let SelfState { member, leads, term, valid_until_ms, session, releasing, elected_at: _, suspension } = state;
    let valid_ms = valid_until_ms.saturating_sub(now_ms);
    let leads = *leads && valid_ms > 0;
    v1::SelfState {
        member: member.0,
        leads,
        term: term.0,
        valid_ms: if leads { valid_ms } else { 0 },
        session: session_state(*session),
        releasing: *releasing,
        suspension: suspension.map(|cause| cause.to_string()).unwrap_or_default(),
    }
}

/// Refuses an explicit 0 in a term, a revision or an ID. It comes from a variable that was never set, and to take it for
/// a missing field would widen the request.
///
/// # Errors
/// `invalid_argument`.
pub fn nonzero(field: &str, number: Option<u64>) -> Result<Option<u64>, Rejection> {
    match number {
        Some(0) => Err(invalid(field, "is 0; choose 1 or more, or leave it out")),
        number => Ok(number),
    }
}

/// Converts a lock.
pub fn lock(view: LockView, partition_group: String) -> v1::Lock {
    let LockView { name, holders, waiting, revision } = view;
    let count = |items: usize| u32::try_from(items).unwrap_or(u32::MAX);
    let (name, waiting, revision) = (name.0, count(waiting.len()), revision.0);
    let free = v1::Lock { name, partition_group, waiting, revision, ..v1::Lock::default() };
    match holders {
        LockHolders::Free => free,
        LockHolders::Whole(holder) => v1::Lock { token: holder.token.0, sidecar: holder.sidecar.0, ..free },
        LockHolders::Shares { tokens, permits } => v1::Lock { shares: count(tokens.len()), permits, ..free },
    }
}

/// Converts a queue.
pub fn queue(id: QueueId, status: QueueStatus, partition_group: String, revision: Revision) -> v1::Queue {
    let QueueStatus { delayed, ready, held, dead, consumers, oldest_ms, blocked, halted_sequences, settings } = status;
    let (name, group, revision) = (id.queue.0, id.group.0, revision.0);
    v1::Queue {
        name,
        group,
        partition_group,
        ready,
        held,
        dead,
        consumers,
        oldest_ms,
        revision,
        stale_ms: 0,
        delayed,
        blocked,
        halt_on_dead_letter: settings.halts_on_dead_letter,
        halted_sequences,
    }
}

/// Converts one term of a group.
pub fn term_record(record: coterie_core::command::TermRecord) -> v1::TermRecord {
    let (ended_ms, cause) = record.end.map_or((0, ""), |(ended_ms, cause)| (ended_ms, cause.label()));
    v1::TermRecord {
        term: record.term.0,
        leader: record.leader.0,
        sidecar: record.sidecar.0,
        elected_ms: record.elected_ms,
        ended_ms,
        cause: cause.to_owned(),
        reason: record.reason,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use coterie_core::{EventId, Revision};

    use super::*;

    fn view() -> GroupView {
        GroupView {
            name: "g".into(),
            term: coterie_core::Term(3),
            leader: Some(MemberId(7)),
            releasing: true,
            members: vec![MemberView {
                id: MemberId(7),
                session: coterie_core::SessionId(2),
                sidecar: "member-1".into(),
                metadata: BTreeMap::from([("k".to_owned(), "v".to_owned())]).into(),
                zone: "a".to_owned(),
                presence: Presence::Probe,
                candidate: true,
                joined_ms: 11,
            }],
            config: GroupConfig { release_timeout_ms: 9, max_members: 4 },
            config_revision: Revision(5),
            revision: Revision(8),
            last_event: EventId { revision: Revision(8), ordinal: 1 },
            suspensions: [].into(),
            omits_members: false,
        }
    }

    #[test]
    fn s40_a_group_on_the_wire_says_who_leads_and_how_fresh_it_is() {
        let wire = group_page(&GroupRead::complete(view(), 40), "data", ReadKind::Stale);
        assert_eq!((wire.term, wire.leader, wire.stale_ms), (3, 7, 40));
        assert_eq!(wire.consistency(), v1::Consistency::Stale);
        assert!(wire.members[0].leader);
        assert_eq!(wire.members[0].presence(), v1::Presence::Probe);
        assert_eq!(wire.members[0].joined_revision, 7);
    }

    #[test]
    fn s20_absent_configuration_fields_keep_their_value() {
        let current = GroupConfig { release_timeout_ms: 9, max_members: 4 };
        assert_eq!(config_over(&v1::GroupConfig::default(), current), current);
        let requested = v1::GroupConfig { release_timeout_ms: Some(0), max_members: None };
        assert_eq!(config_over(&requested, current), GroupConfig { release_timeout_ms: 0, max_members: 4 });
    }

    #[test]
    fn s38_a_self_state_past_its_deadline_says_no() {
        let state = SelfState {
            member: MemberId(7),
            leads: true,
            term: coterie_core::Term(3),
            valid_until_ms: 100,
            session: SessionState::Suspended,
            releasing: false,
            elected_at: EventId::default(),
            suspension: None,
        };
        let before = self_state(&state, 60);
        assert!(before.leads && before.valid_ms == 40);
        let after = self_state(&state, 100);
        assert!(!after.leads && after.valid_ms == 0);
        assert_eq!(after.session(), v1::SessionState::Suspended);
    }
}
