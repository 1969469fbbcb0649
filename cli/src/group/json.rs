//! Groups and their events in the JSON of the HTTP API.

use coterie_client::{
    Consistency, Event, EventKind, GroupConfig, GroupInfo, LeaveReason, MemberInfo, Presence, SessionState, TermRecord,
};
use serde_json::{Value, json};

use crate::value::unix_ms;

pub(crate) fn group(info: &GroupInfo) -> Value {
    let members = info.members.iter().map(|each| {
        let mut value = member(each);
        value["leader"] = (info.leader == Some(each.id)).into();
        value
    });
    let consistency = match info.consistency {
        Consistency::Linearizable => "linearizable",
        Consistency::Leased => "leased",
        Consistency::Stale => "stale",
    };
    json!({
        "name": info.name, "partition_group": info.partition_group, "term": info.term.to_string(),
        "leader": info.leader.unwrap_or_default().to_string(), "releasing": info.releasing,
        "members": members.collect::<Value>(), "config": config(&info.config),
        "config_revision": info.config_revision.to_string(), "revision": info.revision.to_string(),
        "consistency": consistency, "stale_ms": info.stale_for.as_millis().to_string(),
    })
}

pub(super) fn term(record: &TermRecord) -> Value {
    json!({
        "term": record.term.to_string(), "leader": record.leader.to_string(), "sidecar": record.sidecar,
        "elected_ms": unix_ms(Some(record.elected)), "ended_ms": unix_ms(record.ended), "cause": record.cause,
        "reason": record.reason,
    })
}

fn member(member: &MemberInfo) -> Value {
    json!({
        "id": member.id.to_string(), "metadata": member.metadata, "zone": member.zone,
        "presence": presence(member), "sidecar": member.sidecar, "candidate": member.candidate,
        "joined_revision": member.joined_revision.to_string(), "joined_ms": unix_ms(Some(member.joined)),
        "suspension": member.suspension.as_deref().unwrap_or_default(),
    })
}

pub(super) fn presence(member: &MemberInfo) -> &'static str {
    match member.presence {
        Some(Presence::Stream) => "stream",
        Some(Presence::Lease) => "lease",
        Some(Presence::Probe) => "probe",
        None => "unknown",
    }
}

pub(crate) fn session(state: SessionState) -> &'static str {
    match state {
        SessionState::Live => "live",
        SessionState::Suspended => "suspended",
        SessionState::Lost => "lost",
    }
}

fn config(config: &GroupConfig) -> Value {
    let timeout_ms = config.release_timeout.map(|timeout| timeout.as_millis().to_string());
    json!({"release_timeout_ms": timeout_ms, "max_members": config.max_members})
}

pub(super) fn event(Event { id, revision, kind }: &Event) -> Value {
    let (name, value) = match kind {
        EventKind::Snapshot(info) => ("snapshot", group(info)),
        EventKind::Resync(info) => ("resync", group(info)),
        EventKind::Joined(info) => ("joined", member(info)),
        EventKind::Updated(info) => ("updated", member(info)),
        EventKind::Left { member, reason } => {
            let (reason, note) = match reason {
                LeaveReason::Left => ("left", ""),
                LeaveReason::SessionExpired => ("session_expired", ""),
                LeaveReason::SessionClosed => ("session_closed", ""),
                LeaveReason::GroupDeleted => ("group_deleted", ""),
                LeaveReason::Evicted(note) => ("evicted", note.as_str()),
                LeaveReason::Other(reason) => (reason.as_str(), ""),
            };
            ("left", json!({"member": member.to_string(), "reason": reason, "note": note}))
        }
        EventKind::Promoted { member, reason } => ("promoted", json!({"member": member.to_string(), "reason": reason})),
        EventKind::Term(term) => ("term", term.to_string().into()),
        EventKind::Elected { term, leader } => {
            ("elected", json!({"term": term.to_string(), "leader": leader.to_string()}))
        }
        EventKind::Vacated { term, leader } => {
            ("vacated", json!({"term": term.to_string(), "leader": leader.to_string()}))
        }
        EventKind::Releasing { term, leader, timeout, reason } => {
            let (term, leader, timeout_ms) = (term.to_string(), leader.to_string(), timeout.as_millis().to_string());
            ("releasing", json!({"term": term, "leader": leader, "timeout_ms": timeout_ms, "reason": reason}))
        }
        EventKind::Config { config: changed, revision } => {
            ("config", json!({"config": config(changed), "config_revision": revision.to_string()}))
        }
        EventKind::Deleted => ("deleted", json!({})),
        EventKind::Connection(state) => ("connection", json!({"state": session(*state)})),
    };
    json!({"id": id, "revision": revision.to_string(), name: value})
}
