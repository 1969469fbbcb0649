//! The part of a primitive that a watch follows.

use super::event::{Event, EventKind};
use super::group::GroupEvent;
use super::map::MapEvent;
use crate::ids::{MemberId, MemberName, Token};

/// The part of a primitive that a watch follows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WatchScope {
    /// Everything but a group's shards.
    Whole,
    /// The same, from the partition's leader.
    WholeFromLeader,
    /// Of a map: the keys that start with this text.
    Prefix(String),
    /// Of a group: everything but its members. A view lists only the leader.
    Election,
    /// Of a group: the election, and the members on this sidecar.
    Sidecar(MemberName),
    /// Of a lock: the request with this token.
    Token(Token),
    /// Of a group: its shards and its deletion.
    Shards,
    /// Of a group: the shards of this member, and its deletion.
    ShardsOf(MemberId),
}

impl WatchScope {
    /// Returns the scope of the keys that start with `prefix`.
    pub fn of_prefix(prefix: &str) -> Self {
        if prefix.is_empty() { Self::Whole } else { Self::Prefix(prefix.to_owned()) }
    }

    /// Returns the prefix of the keys in this scope.
    pub fn prefix(&self) -> &str {
        match self {
            Self::Prefix(prefix) => prefix,
            Self::Whole
            | Self::WholeFromLeader
            | Self::Election
            | Self::Sidecar(_)
            | Self::Token(_)
            | Self::Shards
            | Self::ShardsOf(_) => "",
        }
    }

    /// Returns whether the scope is so small or so urgent that its watch should share the connection of the session's keep-alives.
    pub fn prefers_leader(&self) -> bool {
        matches!(self, Self::WholeFromLeader | Self::Election | Self::Sidecar(_) | Self::Token(_) | Self::ShardsOf(_))
    }

    /// Returns whether an event may concern this scope. Any event of a group may concern a sidecar: few name one.
    pub fn may_include(&self, event: &Event) -> bool {
        match (self, &event.kind) {
            (Self::ShardsOf(member), EventKind::Shards(shards)) => {
                shards.changes.iter().any(|change| change.concerns(*member))
            }
            (_, EventKind::Shards(_)) => *self == Self::Shards,
            (Self::Shards | Self::ShardsOf(_), kind) => *kind == EventKind::Group(GroupEvent::Deleted),
            (Self::Prefix(prefix), EventKind::Map(change)) => {
                *change == MapEvent::Dropped || change.changes().any(|(key, _)| key.starts_with(prefix))
            }
            (Self::Token(token), EventKind::Lock(change)) => change.token() == *token,
            (Self::Election, EventKind::Group(change)) => !matches!(
                change,
                GroupEvent::Joined(_) | GroupEvent::Left { .. } | GroupEvent::Updated(_) | GroupEvent::Promoted { .. }
            ),
            _ => true,
        }
    }

    /// Removes the keys or shards outside this scope from an event of several.
    pub fn narrow_event(&self, mut event: Event) -> Event {
        if let EventKind::Map(MapEvent::Changed(changes)) = &mut event.kind {
            changes.retain(|(key, _)| key.starts_with(self.prefix()));
        } else if let EventKind::Map(MapEvent::Expired(keys)) = &mut event.kind {
            keys.retain(|key| key.starts_with(self.prefix()));
        } else if let (Self::ShardsOf(member), EventKind::Shards(shards)) = (self, &mut event.kind) {
            shards.changes.retain(|change| change.concerns(*member));
            shards.members.clear();
        }
        event
    }
}
