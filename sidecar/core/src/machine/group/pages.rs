//! Views of a group that stay within one page, however large the group is.

use std::sync::Arc;

use super::{Group, Member, unknown};
use crate::code::Rejection;
use crate::command::listing::{ListItem, page};
use crate::command::{GroupPart, GroupView, MembersPage, MembersQuery, Reply};
use crate::ids::{MemberId, Revision};
use crate::limits::PAGE_BYTES_MAX;
use crate::machine::Machine;
use crate::{validate, version};

impl Group {
    /// Returns the view for a reply or a watch. That of a large group omits the members.
    pub(in crate::machine) fn bounded_view(&self, version: u32, revision: Revision) -> GroupView {
        match self.exceeds_page(version) {
            true => GroupView { omits_members: true, ..self.view_of(None, revision) },
            false => self.view(revision),
        }
    }

    /// Returns the view for the reply to a change of one member, which lists no other.
    pub(in crate::machine) fn member_view(&self, id: MemberId, revision: Revision) -> GroupView {
        self.view_of(self.members.get(&id), revision)
    }

    pub(in crate::machine) fn part_view(&self, part: GroupPart, revision: Revision) -> GroupView {
        let mut view = match part {
            GroupPart::Leader => self.view_of(self.leader.and_then(|id| self.members.get(&id)), revision),
            GroupPart::Outline => self.view(revision),
        };
        view.narrow_to(part);
        view
    }

    /// Returns the item of a listing whose reader knows pages.
    pub(in crate::machine) fn paged_item(&self, version: u32, revision: Revision) -> ListItem {
        match self.exceeds_page(version) {
            true => ListItem::LargeGroup(self.part_view(GroupPart::Outline, revision)),
            false => ListItem::Group(self.view(revision)),
        }
    }

    /// Returns the reply to a member's join. A brief one lists no other member, and neither does that of a large group.
    pub(in crate::machine) fn join_reply(
        &self,
        id: MemberId,
        is_brief: bool,
        version: u32,
        revision: Revision,
    ) -> Reply {
        let view = match is_brief || self.exceeds_page(version) {
            true => GroupView { omits_members: !is_brief, ..self.member_view(id, revision) },
            false => self.view(revision),
        };
        Reply::Joined(Box::new((id, view)))
    }

    fn exceeds_page(&self, version: u32) -> bool {
        let mut bytes = 0;
        let overflows = |member: &Member| {
            bytes += member.view.memory_bytes();
            bytes > PAGE_BYTES_MAX
        };
        version >= version::GROUP_PAGES && self.members.values().any(overflows)
    }

    /// Returns the page of the members after `after`.
    pub(in crate::machine) fn members_page(&self, after: MemberId, revision: Revision) -> MembersPage {
        let later = self.members.iter_from(&after).filter(|(id, _)| **id > after).map(|(_, member)| member);
        let (members, more) = page(later, u32::MAX, |member| member.view.memory_bytes());

        let suspension =
            |member: &&Member| Some((member.view.id, self.suspensions.get(&member.view.id)?.reason.clone()));
        let suspensions = members.iter().filter_map(suspension).collect();
        MembersPage { view: self.view_of(members, revision), suspensions, more }
    }

    /// Estimates the memory that this former state of a group keeps alive beside the `current` one.
    pub(in crate::machine) fn bytes_beside(&self, current: Option<&Self>) -> usize {
        let replaced_bytes = |_: &MemberId, member: &Member, current: Option<&Member>| {
            let is_shared = current.is_some_and(|current| Arc::ptr_eq(&current.view.metadata, &member.view.metadata));
            if is_shared { 0 } else { member.view.memory_bytes() }
        };
        self.members.bytes_beside(current.map_or(&Default::default(), |group| &group.members), replaced_bytes)
    }
}

impl Machine {
    /// Returns a page of the current state, unless the query asks for another.
    pub(in crate::machine) fn current_members_page(
        &self,
        query: &MembersQuery,
    ) -> Result<Option<MembersPage>, Rejection> {
        validate::name("group", query.group.as_str())?;
        let group = match (self.groups.get(&query.group), query.as_of) {
            (None, None) => return Err(unknown(&query.group)),
            (group, as_of) => group.filter(|group| as_of.is_none_or(|as_of| as_of == group.last_event)),
        };
        Ok(group.map(|group| group.members_page(query.after, self.revision)))
    }
}
