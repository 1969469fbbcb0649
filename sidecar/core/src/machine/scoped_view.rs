//! Views of a part of a primitive, whose cost does not depend on the size of the rest.

use super::Machine;
use crate::command::{GroupPart, PrimitiveView, ShardSelection, WatchScope};
use crate::ids::{GroupName, Primitive, PrimitiveKind};
use crate::limits::PAGE_BYTES_MAX;

impl Machine {
    /// Like [`Machine::view`], for a watch of `scope`. A map's view has all its entries, which it shares with the map.
    /// There is no view of all shards above one page: their watcher reads them, within the limits of an answer.
    pub fn scoped_view(&self, primitive: &Primitive, scope: &WatchScope) -> Option<PrimitiveView> {
        let name = &*primitive.name;
        let shards = |selection| {
            let group = self.groups.get(&GroupName::from(name))?;
            Some(PrimitiveView::Shards(group.shards_view(&selection, self.revision)))
        };
        match scope {
            WatchScope::Whole | WatchScope::WholeFromLeader if primitive.kind == PrimitiveKind::Group => {
                let group = self.groups.get(&GroupName::from(name))?;
                Some(PrimitiveView::Group(group.bounded_view(self.version, self.revision)))
            }
            WatchScope::Whole | WatchScope::WholeFromLeader | WatchScope::Prefix(_) => self.view(primitive),
            WatchScope::Token(token) => Some(PrimitiveView::Lock(self.lock_view_of(&name.into(), *token))),
            WatchScope::Shards => shards(ShardSelection::All).filter(|view| view.memory_bytes() <= PAGE_BYTES_MAX),
            WatchScope::ShardsOf(member) => shards(ShardSelection::Member(*member)),
            WatchScope::Election => {
                let Some(group) = self.groups.get(&GroupName::from(name)) else { return self.view(primitive) };
                Some(PrimitiveView::Group(group.part_view(GroupPart::Leader, self.revision)))
            }
            WatchScope::Sidecar(sidecar) => {
                let name = GroupName::from(name);
                let Some(group) = self.groups.get(&name) else { return self.view(primitive) };
                let ids = self.sessions.group_members(sidecar, &name);
                let members = ids.iter().filter_map(|id| group.members.get(id));
                let mut view = group.view_of(members, self.revision);
                view.narrow_to(GroupPart::Outline);
                Some(PrimitiveView::Group(view))
            }
        }
    }
}
