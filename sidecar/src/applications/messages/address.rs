//! Where messages go.

use bytes::Bytes;
use coterie_core::command::Query;
use coterie_core::{GroupName, MemberId, PartitionId};
use coterie_proto::peer;

use crate::base::deadline::Deadline;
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recipient {
    /// One group member.
    Member(MemberId),
    /// The group's leader, once there is one.
    Leader,
}

/// A message as its sender gives it.
#[derive(Clone, Copy)]
pub struct OutgoingMessage<'a> {
    /// The group's partition.
    pub partition: &'a PartitionId,
    /// The recipient's group.
    pub group: &'a GroupName,
    /// The recipient.
    pub to: Recipient,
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
        let member = match self.to {
            Recipient::Member(member) => Some(member),
            Recipient::Leader => None,
        };
        Query::Member { group: self.group.clone(), member }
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
    pub(super) fn to_wire(self, member: MemberId) -> peer::Message {
        peer::Message {
            partition: Some(to_wire(self.partition)),
            group: self.group.0.clone(),
            member: member.0,
            connection: self.connection.to_owned(),
            value: self.value.clone(),
            timeout_ms: 0,
            to_leader: self.to == Recipient::Leader,
            sidecar: String::new(),
        }
    }
}
