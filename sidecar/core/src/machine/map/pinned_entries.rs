//! A map's entries as they were at the first page of a listing.
//!
//! They share the chunks of their map, and keep only those that their reader has yet to read.

use std::sync::Arc;

use super::Maps;
use crate::chunks::ChunkedMap;
use crate::command::listing::page;
use crate::command::{Entries, Entry, EntryPage, Lifetime, ViewPage, ViewQuery};
use crate::ids::{EventId, MapName};

type Lifetimes = ChunkedMap<Arc<str>, Lifetime>;

/// The entries that one listing has yet to read.
#[derive(Debug)]
pub(in crate::machine) struct PinnedEntries {
    entries: Entries,
    lifetimes: Lifetimes,
    last_event: EventId,
    prefix: String,
    /// The `after` of the last query. Earlier entries may be gone.
    after: String,
}

impl PinnedEntries {
    /// Returns a page, and drops the entries before it. Returns `None` if the query asks for other entries.
    pub(in crate::machine) fn advance(&mut self, query: &ViewQuery) -> Option<ViewPage> {
        if query.as_of != Some(self.last_event) || query.prefix != self.prefix || query.after < self.after {
            return None;
        }

        self.entries.release_before(query.after.as_str());
        self.lifetimes.release_before(query.after.as_str());
        self.after.clone_from(&query.after);
        Some(view_page(&self.entries, &self.lifetimes, self.last_event, query))
    }

    /// Estimates the memory that they keep alive beside the current state of their map.
    pub(in crate::machine) fn bytes_beside(&self, maps: &Maps, name: &MapName) -> usize {
        let dropped = (Entries::default(), Lifetimes::default());
        let current = maps.by_name.get(name);
        let (entries, lifetimes) = current.map_or((&dropped.0, &dropped.1), |map| (&map.entries, &map.lifetimes));
        let replaced_bytes = |key: &Arc<str>, entry: &Entry, current: Option<&Entry>| {
            if current.is_some_and(|current| current.revision == entry.revision) { 0 } else { entry.bytes(key) }
        };
        self.entries.bytes_beside(entries, replaced_bytes) + self.lifetimes.bytes_beside(lifetimes, |_, _, _| 0)
    }
}

impl Maps {
    /// Pins the entries that a query and its later pages select.
    pub(in crate::machine) fn pin(&self, query: &ViewQuery) -> Option<PinnedEntries> {
        let map = self.by_name.get(&query.map)?;
        let first = query.prefix.as_str().max(&query.after);
        let is_within = |key: &Arc<str>| key.starts_with(&query.prefix);
        Some(PinnedEntries {
            entries: map.entries.share_range(first, is_within),
            lifetimes: map.lifetimes.share_range(first, is_within),
            last_event: map.last_event,
            prefix: query.prefix.clone(),
            after: query.after.clone(),
        })
    }

    /// Returns a page of the current state, unless the query asks for another.
    pub(in crate::machine) fn current_view_page(&self, query: &ViewQuery) -> Option<ViewPage> {
        let Some(map) = self.by_name.get(&query.map) else { return query.as_of.is_none().then(ViewPage::default) };
        let is_current = query.as_of.is_none_or(|as_of| as_of == map.last_event);
        is_current.then(|| view_page(&map.entries, &map.lifetimes, map.last_event, query))
    }
}

fn view_page(entries: &Entries, lifetimes: &Lifetimes, last_event: EventId, query: &ViewQuery) -> ViewPage {
    let selected = entries.range(&query.prefix, &query.after).map(|(key, entry)| (key.clone(), entry.clone()));
    let (entries, more) = page(selected, query.limit, |(key, entry)| key.len() + entry.value.len());

    let keys = entries.iter().map(|(key, _)| key).filter(|_| query.with_lifetimes);
    let lifetimes = keys.filter_map(|key| Some((key.clone(), *lifetimes.get(key)?))).collect();
    ViewPage { page: EntryPage { entries, more }, lifetimes, last_event }
}
