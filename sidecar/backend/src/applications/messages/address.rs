//! Where messages go.

use std::sync::Arc;

use bytes::Bytes;
use coterie_core::command::{Query, QueryResult, ShardSelection, ShardsView};
use coterie_core::{GroupName, MemberId, MemberName, PartitionId, Rejection};
use coterie_proto::peer;

use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::routing::location::GroupAddress;
use crate::transport::client::to_wire;

/// The address of a receiver.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReceiverAddress {
    /// The group's partition.
    pub partition: PartitionId,
    /// The group.
    pub group: GroupName,
    /// The receiving group member.
    pub member: MemberId,
    /// The name that senders and the receiver agree on.
    pub connection: String,
}

impl ReceiverAddress {
    pub(super) fn group_address(&self) -> GroupAddress {
        (self.partition.clone(), self.group.clone())
    }
}

/// The recipient of a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recipient {
    /// One group member.
    Member(MemberId),
    /// The group's leader, once there is one.
    Leader,
    /// The owner of this key's shard, once there is one.
    Owner(String),
}

impl Recipient {
    /// Returns whether another member may become the recipient.
    pub(super) fn may_move(&self) -> bool {
        !matches!(self, Self::Member(_))
    }
}

/// A key with its shard.
#[derive(Clone, Debug)]
pub struct ShardKey {
    /// The key.
    pub key: String,
    /// The index of its shard.
    pub shard: u32,
}

/// What a member's sidecar must be promising it when a message arrives.
#[derive(Clone, Debug)]
pub enum RequiredRole {
    /// Only the membership.
    Member,
    /// The leadership.
    Leader,
    /// The shard of a key.
    Owner(Arc<ShardKey>),
}

impl RequiredRole {
    pub(super) fn key(&self) -> Option<&Arc<ShardKey>> {
        match self {
            Self::Owner(key) => Some(key),
            Self::Member | Self::Leader => None,
        }
    }
}

impl From<&peer::Message> for RequiredRole {
    fn from(message: &peer::Message) -> Self {
        match (message.key.as_str(), message.to_leader) {
            ("", false) => Self::Member,
            ("", true) => Self::Leader,
            (key, _) => Self::Owner(Arc::new(ShardKey { key: key.to_owned(), shard: message.shard })),
        }
    }
}

/// A recipient that has been looked up.
pub(super) struct Destination {
    pub(super) member: MemberId,
    pub(super) sidecar: MemberName,
    pub(super) role: RequiredRole,
}

impl Destination {
    /// Returns the owner in the view of a key's shard. One that is asked to release takes no new messages.
    fn owner(key: &str, view: &ShardsView) -> Option<Self> {
        let shard = view.shards.first().filter(|shard| shard.release.is_none())?;
        let owner = view.member(shard.owner?)?;
        let role = RequiredRole::Owner(Arc::new(ShardKey { key: key.to_owned(), shard: shard.shard }));
        Some(Self { member: owner.id, sidecar: owner.sidecar.clone(), role })
    }
}

/// A message as its sender gives it.
#[derive(Clone, Copy)]
pub struct OutgoingMessage<'a> {
    /// The group's partition.
    pub partition: &'a PartitionId,
    /// The recipient's group.
    pub group: &'a GroupName,
    /// The recipient.
    pub to: &'a Recipient,
    /// The name that senders and the receiver agree on.
    pub connection: &'a str,
    /// The payload.
    pub value: &'a Bytes,
    /// The deadline for the reply.
    pub deadline: Deadline,
}

impl OutgoingMessage<'_> {
    /// Returns the query for the recipient's member ID and sidecar.
    pub(super) fn query(&self) -> Query {
        let group = self.group.clone();
        match self.to {
            Recipient::Member(member) => Query::Member { group, member: Some(*member) },
            Recipient::Leader => Query::Member { group, member: None },
            Recipient::Owner(key) => Query::Shards { group, selection: ShardSelection::Route(key.clone()) },
        }
    }

    /// Returns the recipient in the result of [`OutgoingMessage::query`], if there is one.
    pub(super) fn destination(&self, result: QueryResult) -> Result<Option<Destination>, Rejection> {
        let (found, role) = match (self.to, result) {
            (Recipient::Member(_), QueryResult::Member(found)) => (found, RequiredRole::Member),
            (Recipient::Leader, QueryResult::Member(found)) => (found, RequiredRole::Leader),
            (Recipient::Owner(key), QueryResult::Shards(view)) => return Ok(Destination::owner(key, &view)),
            _ => return Err(unexpected_reply("reading a group")),
        };
        Ok(found.map(|(member, sidecar)| Destination { member, sidecar, role }))
    }

    pub(super) fn group_address(&self) -> GroupAddress {
        (self.partition.clone(), self.group.clone())
    }

    /// Returns the address of the receiver, once the recipient is resolved to `member`.
    pub(super) fn receiver(&self, member: MemberId) -> ReceiverAddress {
        let (partition, group, connection) = (self.partition.clone(), self.group.clone(), self.connection.to_owned());
        ReceiverAddress { partition, group, member, connection }
    }

    /// Returns the message for the sidecar of `member`, without a timeout or a relay.
    pub(super) fn to_wire(self, Destination { member, sidecar: _, role }: &Destination) -> peer::Message {
        let (key, shard) = role.key().map(|key| (key.key.clone(), key.shard)).unwrap_or_default();
        peer::Message {
            partition: Some(to_wire(self.partition)),
            group: self.group.0.clone(),
            member: member.0,
            connection: self.connection.to_owned(),
            value: self.value.clone(),
            timeout_ms: 0,
            to_leader: matches!(role, RequiredRole::Leader),
            sidecar: String::new(),
            key,
            shard,
        }
    }
}
