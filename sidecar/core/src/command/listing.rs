//! Listings of groups, maps, locks and queues. Each partition returns a page, and the sidecar merges the pages.

use serde::{Deserialize, Serialize};

use super::group::GroupView;
use super::lock::LockView;
use super::queue::QueueStatus;
use crate::ids::{GroupName, MapName, PartitionGroupName, QueueId, Revision};
use crate::limits::{NAME_BYTES_MAX, PAGE_BYTES_MAX};

/// The size that the fixed fields of an item, a member or a waiter add to a page.
const OVERHEAD_BYTES: usize = 64;

/// A query for one page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListQuery {
    /// The kind of item.
    pub kind: ListKind,
    /// Selects names with this prefix.
    pub prefix: String,
    /// Selects items with a greater [`ListItem::key`].
    pub after: (String, String),
    /// The page size.
    pub limit: u32,
}

/// The kind of item in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListKind {
    /// Groups.
    Groups,
    /// Maps that were written to.
    Maps,
    /// Locks that are held.
    Locks,
    /// The queues of one group, or of all.
    Queues(Option<GroupName>),
    /// The maps of a partition group that the registry records, including those never written to.
    RecordedMaps(PartitionGroupName),
    /// Groups, of which those above one page are a [`ListItem::LargeGroup`].
    PagedGroups,
}

/// One item of a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListItem {
    /// A group.
    Group(GroupView),
    /// A map and its number of entries.
    Map(MapName, u64),
    /// A lock.
    Lock(LockView),
    /// A queue, and the revision of its partition.
    Queue(QueueId, QueueStatus, Revision),
    /// A group without its members' metadata.
    LargeGroup(GroupView),
}

/// Items in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPage {
    /// The items.
    pub items: Vec<ListItem>,
    /// Whether more follow.
    pub more: bool,
}

impl ListQuery {
    /// Returns whether the query selects an item with this key.
    pub fn selects(&self, key: (&str, &str)) -> bool {
        key.1.starts_with(&self.prefix) && key > (&self.after.0, &self.after.1)
    }
}

impl ListItem {
    /// Returns the sort key: the group of a queue (else empty), and the name.
    pub fn key(&self) -> (&str, &str) {
        match self {
            Self::Group(group) | Self::LargeGroup(group) => ("", group.name.as_str()),
            Self::Map(name, _) => ("", name.as_str()),
            Self::Lock(lock) => ("", lock.name.as_str()),
            Self::Queue(id, ..) => (id.group.as_str(), id.queue.as_str()),
        }
    }

    /// Returns an estimate of the encoded size.
    pub fn bytes(&self) -> usize {
        let variable = match self {
            Self::Group(group) | Self::LargeGroup(group) => {
                let texts = group.members.iter().flat_map(|member| &*member.metadata);
                let metadata: usize = texts.map(|(key, value)| key.len() + value.len()).sum();
                metadata + group.members.len() * (OVERHEAD_BYTES + NAME_BYTES_MAX)
            }
            Self::Lock(lock) => lock.waiting.len() * OVERHEAD_BYTES + size_of_val(lock.held_tokens()),
            Self::Map(..) | Self::Queue(..) => 0,
        };
        OVERHEAD_BYTES + 2 * NAME_BYTES_MAX + variable
    }
}

impl ListPage {
    /// Returns the first page of sorted items.
    pub fn first(items: impl Iterator<Item = ListItem>, limit: u32) -> Self {
        let (items, more) = page(items, limit, ListItem::bytes);
        Self { items, more }
    }

    /// Merges the pages of two sources. If both have an item with the same key, the one in `self` wins.
    ///
    /// The result ends where an incomplete page ends, because items of that source would be skipped beyond that key.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let ends = [&self, &other].into_iter().filter(|page| page.more).filter_map(|page| page.items.last());
        let end = ends.map(ListItem::key).min().map(|(group, name)| (group.to_owned(), name.to_owned()));
        let mut items = self.items;
        items.extend(other.items);
        if let Some((group, name)) = &end {
            items.retain(|item| item.key() <= (group, name));
        }
        items.sort_by(|a, b| a.key().cmp(&b.key()));
        items.dedup_by(|a, b| a.key() == b.key());
        Self { items, more: self.more || other.more }
    }

    /// Cuts the items to one page.
    #[must_use]
    pub fn truncate(self, limit: u32) -> Self {
        let first = Self::first(self.items.into_iter(), limit);
        Self { more: self.more || first.more, ..first }
    }
}

/// Takes up to `limit` items, or fewer at [`PAGE_BYTES_MAX`]. Also returns whether more follow.
pub fn page<T>(items: impl Iterator<Item = T>, limit: u32, size: impl Fn(&T) -> usize) -> (Vec<T>, bool) {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for item in items {
        bytes += size(&item);
        let is_full = page.len() == usize::try_from(limit).unwrap_or(usize::MAX);
        if is_full || (bytes > PAGE_BYTES_MAX && !page.is_empty()) {
            return (page, true);
        }
        page.push(item);
    }
    (page, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn maps(names: &[&str], entries: u64, more: bool) -> ListPage {
        ListPage { items: names.iter().map(|name| ListItem::Map((*name).into(), entries)).collect(), more }
    }

    #[test]
    fn a_merged_page_ends_where_an_incomplete_source_ends() {
        let merged = maps(&["a", "z"], 1, false).merge(maps(&["b"], 1, true));
        assert_eq!(merged.truncate(10), maps(&["a", "b"], 1, true));
    }

    #[test]
    fn an_item_of_two_sources_is_listed_once() {
        assert_eq!(maps(&["a"], 7, false).merge(maps(&["a"], 0, false)), maps(&["a"], 7, false));
    }
}
