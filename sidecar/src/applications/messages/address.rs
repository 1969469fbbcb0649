//! Where messages go.

use coterie_core::command::Query;
use coterie_core::{GroupName, MemberId, PartitionId};

use crate::routing::location::GroupAddress;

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

impl Recipient {
    /// Returns the query for this recipient's member ID and sidecar.
    pub(super) fn query(self, group: &GroupName) -> Query {
        let member = match self {
            Self::Member(member) => Some(member),
            Self::Leader => None,
        };
        Query::Member { group: group.clone(), member }
    }
}
