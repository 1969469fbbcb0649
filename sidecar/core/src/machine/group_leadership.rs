//! The leader of each group, without a copy of its members.

use super::Machine;
use crate::{GroupName, MemberName, Term};

/// The leader, the term and the size of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLeadership {
    /// The group.
    pub group: GroupName,
    /// 0 before the first leader.
    pub term: Term,
    /// The sidecar of the member that leads.
    pub leader: Option<MemberName>,
    /// The number of members.
    pub members: usize,
}

impl Machine {
    /// Returns the number of groups.
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Iterates over the leadership of all groups, ordered by name.
    pub fn group_leaderships(&self) -> impl Iterator<Item = GroupLeadership> {
        self.groups.values().map(|group| GroupLeadership {
            group: group.name.clone(),
            term: group.term,
            leader: group.leader.and_then(|id| group.members.get(&id)).map(|member| member.view.sidecar.clone()),
            members: group.members.len(),
        })
    }
}
