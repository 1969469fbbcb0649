//! The approximate memory of answers and views, which is known without encoding them.

use super::listing::ListItem;
use super::{Entry, EntryPage, GroupView, MemberView, PrimitiveView, QueryResult, ShardsView};
use crate::heap;

/// What an entry occupies besides its key and its value.
const ENTRY_OVERHEAD_BYTES: usize = 128;

impl Entry {
    /// Returns the approximate memory of the entry with its key.
    pub fn memory_bytes(&self, key: &str) -> usize {
        key.len() + self.value.len() + ENTRY_OVERHEAD_BYTES
    }
}

impl EntryPage {
    /// Returns its approximate memory.
    pub fn memory_bytes(&self) -> usize {
        self.entries.iter().map(|(key, entry)| entry.memory_bytes(key)).sum()
    }
}

impl MemberView {
    /// Returns the memory of its metadata. Many short pairs take fifty times their length.
    pub(super) fn metadata_bytes(&self) -> usize {
        self.metadata.iter().map(|(key, value)| heap::tree_slot::<(String, String)>() + key.len() + value.len()).sum()
    }

    /// Returns its approximate memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.sidecar.0.len() + self.zone.len() + self.metadata_bytes()
    }
}

fn members_bytes(members: &[MemberView]) -> usize {
    members.iter().map(MemberView::memory_bytes).sum()
}

impl GroupView {
    /// Returns its approximate memory.
    pub fn memory_bytes(&self) -> usize {
        members_bytes(&self.members)
    }
}

impl ShardsView {
    fn memory_bytes(&self) -> usize {
        size_of_val(&self.shards[..]) + members_bytes(&self.members)
    }
}

impl PrimitiveView {
    /// Returns its approximate memory. That of a map takes a step for each entry.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Group(view) => view.memory_bytes(),
            Self::Shards(view) => view.memory_bytes(),
            Self::Map(view) => view.entries.iter().map(|(key, entry)| entry.memory_bytes(key)).sum(),
            Self::Lock(_) | Self::Queue(_) => encoded_bytes(self),
        }
    }
}

impl QueryResult {
    /// Returns the approximate memory of an answer whose size an application decides, and 0 for any other.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Entry(entry) => entry.as_ref().map_or(0, |entry| entry.value.len()),
            Self::EndingEntry(found) => found.0.value.len(),
            Self::Entries(page) => page.memory_bytes(),
            Self::ViewPage(found) => found.as_ref().map_or(0, |found| found.page.memory_bytes()),
            Self::Group(view) => view.memory_bytes(),
            Self::Members(found) => found.as_ref().map_or(0, |found| found.view.memory_bytes()),
            Self::Groups(views) => views.iter().map(|view| size_of::<GroupView>() + view.memory_bytes()).sum(),
            Self::Shards(view) => view.memory_bytes(),
            Self::List(page) => {
                let bytes = |item: &ListItem| match item {
                    ListItem::Group(view) | ListItem::LargeGroup(view) => size_of::<ListItem>() + view.memory_bytes(),
                    ListItem::Map(..) | ListItem::Lock(_) | ListItem::Queue(..) => item.bytes(),
                };
                page.items.iter().map(bytes).sum()
            }
            Self::Lock(_)
            | Self::Task(_)
            | Self::DeadLetters(_)
            | Self::WaitingTasks(_)
            | Self::Schedules(_)
            | Self::HeldTasks(_)
            | Self::HeldScheduledTasks(_)
            | Self::HeldTasksWithDetails(_) => encoded_bytes(self),
            Self::Registry(_)
            | Self::Primitive(_)
            | Self::Revision(_)
            | Self::Queue(_)
            | Self::Member(_)
            | Self::Run(_)
            | Self::Usage(_)
            | Self::NonCanonicalNames(_)
            | Self::Terms(_)
            | Self::FenceUnrecorded
            | Self::Withheld(_) => 0,
        }
    }
}

fn encoded_bytes(value: &impl serde::Serialize) -> usize {
    postcard::serialized_size(value).expect("values of this module have no unencodable parts")
}
