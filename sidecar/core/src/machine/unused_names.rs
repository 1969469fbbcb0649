//! Names that hold nothing. From machine version 8 on they do not count against a partition's limits.
//!
//! An empty map answers like one that does not exist, so it can be dropped at any time. An empty group does not: it can
//! be read and watched, and its queues accept tasks. So it stays until [`EMPTY_GROUPS_KEPT`] newer ones exist.

use super::Machine;
use super::context::ApplyContext;
use crate::command::NameUsage;
use crate::ids::{GroupName, MapName, Primitive, PrimitiveKind};
use crate::limits::EMPTY_GROUPS_KEPT;
use crate::version;

impl Machine {
    /// Returns what the partition holds under a name.
    pub fn usage(&self, primitive: &Primitive) -> NameUsage {
        let name = &*primitive.name;
        let is_unused = match primitive.kind {
            PrimitiveKind::Group => self.groups.get(&GroupName::from(name)).map(|group| {
                let are_queues_unused = self.queues.of_group(&group.name).all(|(_, queue)| queue.is_unused());
                group.is_empty() && are_queues_unused && self.schedules.of_group(&group.name).next().is_none()
            }),
            PrimitiveKind::Map => self.maps.all().get(&MapName::from(name)).map(|map| map.is_unused()),
            PrimitiveKind::Lock | PrimitiveKind::Queue => self.contains(primitive).then_some(false),
        };

        match is_unused {
            None => NameUsage::Absent,
            Some(true) => NameUsage::Unused,
            Some(false) => NameUsage::InUse,
        }
    }

    /// Iterates over the groups and then the maps, starting after one of them.
    pub fn names_after(&self, after: Option<&Primitive>) -> impl Iterator<Item = Primitive> {
        let (first_group, first_map) = match after {
            Some(Primitive { kind: PrimitiveKind::Map, name }) => (None, &**name),
            _ => (Some(after.map_or("", |group| &group.name)), ""),
        };

        let groups = first_group.into_iter().flat_map(|first| self.groups.iter_from(&GroupName::from(first)));
        let maps = self.maps.all().iter_from(&MapName::from(first_map)).map(|(name, _)| Primitive::from(name));
        groups.map(|(name, _)| Primitive::from(name)).chain(maps).skip_while(move |name| Some(name) == after)
    }

    /// Deletes the group that has been empty longest, if there are too many. One with a queue or a schedule stays, and
    /// those have limits of their own.
    pub(super) fn evict_empty_group(&mut self, context: &mut ApplyContext) {
        if context.version < version::UNUSED_NAMES || self.empty_groups.len() <= EMPTY_GROUPS_KEPT {
            return;
        }

        let is_bare =
            |name| self.queues.of_group(name).next().is_none() && self.schedules.of_group(name).next().is_none();
        if let Some(oldest) = self.empty_groups.iter().find(|(_, name)| is_bare(name)).cloned() {
            self.empty_groups.remove(&oldest);
            self.delete_group(context, &oldest.1).expect("the index names groups that exist");
        }
    }
}
