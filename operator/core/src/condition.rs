//! Builds conditions, and the events for their transitions. [`coterie_crds::conditions`] defines their types and
//! reasons.

use coterie_crds::conditions::{ConditionStatus, ConditionType, is_listed};
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// A condition without its transition time and generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionUpdate {
    /// The condition's type.
    pub kind: ConditionType,
    /// The condition's status.
    pub status: ConditionStatus,
    /// Why the condition has this status.
    pub reason: Reason,
    /// A sentence for people, with the fix if something is wrong.
    pub message: String,
}

impl ConditionUpdate {
    /// Creates an update. Debug builds check that the reference lists this combination.
    pub fn new(
        kind: ConditionType,
        status: impl Into<ConditionStatus>,
        reason: Reason,
        message: impl Into<String>,
    ) -> Self {
        let status = status.into();
        debug_assert!(
            is_listed(kind, status, reason),
            "CONDITIONS lacks {kind:?}={status:?} with the reason {reason:?}"
        );
        Self { kind, status, reason, message: message.into() }
    }

    /// Creates the condition Warning. The message lists every warning, and the reason is the first one's.
    pub(crate) fn warning(found: impl Iterator<Item = Warning>) -> Self {
        let (reasons, messages): (Vec<Reason>, Vec<String>) = found.unzip();
        match reasons.first() {
            Some(reason) => Self::new(ConditionType::Warning, true, *reason, messages.join(". ")),
            None => Self::new(ConditionType::Warning, false, Reason::NothingToSay, "there are no warnings"),
        }
    }

    /// Creates the condition Available of a Cluster or PartitionGroup whose partitions all serve.
    pub(crate) fn available() -> Self {
        Self::new(ConditionType::Available, true, Reason::PartitionsServe, "every partition has a leader with a quorum")
    }
}

/// One entry of the condition Warning: a reason, and a message that ends with the fix.
pub(crate) type Warning = (Reason, String);

/// The API server's limit for a condition's message.
pub const MESSAGE_BYTES_MAX: usize = 32_768;
/// The API server's limit for an event's note.
pub const NOTE_BYTES_MAX: usize = 1_024;

/// How many objects a message names. There may be thousands, and a status must stay small.
const LISTED_MAX: usize = 10;

/// Joins the items for a message, or returns `None` if there are none.
pub(crate) fn list_all(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> Option<String> {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    (!items.is_empty()).then(|| items.join(separator))
}

/// Like [`list_all`], but names only the first few items, and counts the others.
pub(crate) fn list_some(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> Option<String> {
    let mut items = items.into_iter();
    let listed = list_all(items.by_ref().take(LISTED_MAX), separator)?;
    match items.count() {
        0 => Some(listed),
        more => Some(format!("{listed}{separator}and {more} more")),
    }
}

/// Turns updates into conditions. A condition whose status is unchanged keeps its transition time.
pub fn conditions(
    updates: Vec<ConditionUpdate>,
    previous: &[Condition],
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let condition = |ConditionUpdate { kind, status, reason, message }: ConditionUpdate| {
        let unchanged = find(previous, kind).filter(|condition| condition.status == status.as_str());
        Condition {
            type_: kind.as_str().to_owned(),
            status: status.as_str().to_owned(),
            reason: reason.as_str().to_owned(),
            message: truncate(message, MESSAGE_BYTES_MAX),
            observed_generation: generation,
            last_transition_time: unchanged.map_or(Time(now), |condition| condition.last_transition_time.clone()),
        }
    };
    updates.into_iter().map(condition).collect()
}

/// Returns the condition of this type.
pub fn find(conditions: &[Condition], kind: ConditionType) -> Option<&Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

/// Returns the conditions whose status or reason has changed. New conditions are left out.
pub fn transitions<'a>(previous: &[Condition], next: &'a [Condition]) -> Vec<&'a Condition> {
    let has_changed = |next: &&Condition| {
        let before = previous.iter().find(|before| before.type_ == next.type_);
        before.is_some_and(|before| before.status != next.status || before.reason != next.reason)
    };
    next.iter().filter(has_changed).collect()
}

/// Returns whether the condition of this type is true.
pub fn is_true(conditions: &[Condition], kind: ConditionType) -> bool {
    conditions.iter().any(|condition| condition.type_ == kind && condition.status == "True")
}

/// The type of a Kubernetes event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// An expected change.
    Normal,
    /// A change that may need attention.
    Warning,
}

/// An event to publish on the object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The event's type.
    pub severity: Severity,
    /// The name of a [`Reason`].
    pub reason: String,
    /// A sentence for people.
    pub note: String,
}

impl Event {
    pub(crate) fn new(severity: Severity, reason: &str, note: impl Into<String>) -> Self {
        Self { severity, reason: reason.to_owned(), note: truncate(note.into(), NOTE_BYTES_MAX) }
    }

    /// Creates an event of type Normal.
    pub fn normal(reason: Reason, note: impl Into<String>) -> Self {
        Self::new(Severity::Normal, reason.as_str(), note)
    }

    /// Creates an event of type Warning.
    pub fn warning(reason: Reason, note: impl Into<String>) -> Self {
        Self::new(Severity::Warning, reason.as_str(), note)
    }
}

/// Returns the events for the changes between two lists of conditions. A healthy condition causes an event when its
/// status changes, an unhealthy one also when its reason changes. Equal events are merged.
pub fn changes(previous: &[Condition], next: &[Condition]) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    for condition in next {
        let before = previous.iter().find(|other| other.type_ == condition.type_);
        let is_healthy = ConditionType::parse(&condition.type_)
            .is_some_and(|kind| condition.status == kind.healthy_status().as_str());
        let has_changed = match before {
            Some(before) => before.status != condition.status || (!is_healthy && before.reason != condition.reason),
            None => !is_healthy,
        };
        let severity = if is_healthy { Severity::Normal } else { Severity::Warning };
        let event = Event::new(severity, &condition.reason, &condition.message);
        if has_changed && !events.contains(&event) {
            events.push(event);
        }
    }
    events
}

pub(crate) fn truncate(mut text: String, bytes: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(status: bool, reason: Reason, previous: &[Condition], second: i64) -> Vec<Condition> {
        let now = Timestamp::from_second(second).expect("a time");
        conditions(vec![ConditionUpdate::new(ConditionType::Ready, status, reason, "sentence")], previous, Some(1), now)
    }

    #[test]
    fn a_condition_keeps_its_time_until_its_status_changes() {
        let first = list(false, Reason::NodeDown, &[], 1);
        let second = list(false, Reason::ReplicasLag, &first, 2);
        assert_eq!(second[0].last_transition_time, first[0].last_transition_time);
        let third = list(true, Reason::Ready, &second, 3);
        assert_ne!(third[0].last_transition_time, second[0].last_transition_time);
    }

    #[test]
    fn only_transitions_cause_events() {
        let bad = list(false, Reason::NodeDown, &[], 1);
        assert_eq!(changes(&[], &bad), [Event::warning(Reason::NodeDown, "sentence")]);
        assert_eq!(changes(&bad, &bad), []);
        let other = list(false, Reason::ReplicasLag, &bad, 2);
        assert_eq!(changes(&bad, &other), [Event::warning(Reason::ReplicasLag, "sentence")]);
        let right = list(true, Reason::Ready, &other, 3);
        assert_eq!(changes(&other, &right), [Event::normal(Reason::Ready, "sentence")]);
        assert_eq!(changes(&right, &right), []);
    }

    #[test]
    fn long_notes_are_cut_between_characters() {
        let note = "ä".repeat(NOTE_BYTES_MAX);
        assert!(Event::normal(Reason::NodeDown, note).note.len() <= NOTE_BYTES_MAX);
    }
}
