//! The views from which a replica serves the later pages of maps and groups. They are not replicated.
//!
//! A view shares its memory with the state, and so costs memory only for what has changed. A map or a group that has not
//! changed since the first page needs no view, on any replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Machine;
use super::group::Group;
use super::map::PinnedEntries;
use crate::code::Rejection;
use crate::command::{MembersPage, MembersQuery, ViewPage, ViewQuery};
use crate::ids::{GroupName, Primitive};
use crate::limits::{PINNED_VIEW_IDLE_MS_MAX, PINNED_VIEWS_BYTES_MAX, PINNED_VIEWS_MAX};
use crate::validate;

/// How long a view outlasts its last page, whose response may be lost.
const FINISHED_MS: u64 = 10_000;

/// A map and the ID of a listing, or a group and the revision of its last event. So the readers of a group share a view.
type ViewKey = (Primitive, u64);

/// The views of one replica.
#[derive(Debug, Default)]
pub struct PinnedViews(BTreeMap<ViewKey, PinnedView>);

#[derive(Debug)]
struct PinnedView {
    state: PinnedState,
    progress: Progress,
    read_ms: u64,
    /// The last estimate of the memory that it keeps alive.
    bytes: u64,
}

#[derive(Debug)]
enum PinnedState {
    Map(Box<PinnedEntries>),
    Group(Arc<Group>),
}

/// The last page that a listing has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    First,
    Later,
    Last,
}

impl PinnedViews {
    /// Returns the memory that the views of all replicas of a process may keep alive.
    pub fn budget_bytes(memory_limit_bytes: Option<u64>) -> u64 {
        memory_limit_bytes.map_or(u64::MAX, |limit| limit / 8).min(PINNED_VIEWS_BYTES_MAX)
    }

    /// Returns a page of a map, and pins the view of the pages that follow. Returns `None` if the view is not here.
    ///
    /// # Errors
    /// `invalid_argument` for an invalid limit, and in the management group.
    pub fn page(&mut self, machine: &Machine, query: &ViewQuery, now_ms: u64) -> Result<Option<ViewPage>, Rejection> {
        machine.check_holds_primitives()?;
        validate::page(query.limit)?;
        let key = ((&query.map).into(), query.listing);
        if let Some(view) = self.0.get_mut(&key)
            && let PinnedState::Map(entries) = &mut view.state
            && let Some(found) = entries.advance(query)
        {
            view.note_read(found.page.more, now_ms);
            return Ok(Some(found));
        }

        let found = machine.maps.current_view_page(query);
        if found.as_ref().is_some_and(|found| found.page.more)
            && let Some(entries) = machine.maps.pin(query)
        {
            self.pin(key, PinnedState::Map(Box::new(entries)), query.as_of.is_none(), now_ms);
        }
        Ok(found)
    }

    /// The same for a page of a group's members.
    ///
    /// # Errors
    /// `group_unknown` for a first page; `invalid_argument` for an invalid name, and in the management group.
    pub fn members_page(
        &mut self,
        machine: &Machine,
        query: &MembersQuery,
        now_ms: u64,
    ) -> Result<Option<MembersPage>, Rejection> {
        machine.check_holds_primitives()?;
        if let Some(as_of) = query.as_of
            && let Some(view) = self.0.get_mut(&((&query.group).into(), as_of.revision.0))
            && let PinnedState::Group(group) = &view.state
            && group.last_event == as_of
        {
            let found = group.members_page(query.after, machine.revision);
            // Other readers may not have reached the last page.
            view.note_read(true, now_ms);
            return Ok(Some(found));
        }

        let found = machine.current_members_page(query)?;
        if found.as_ref().is_some_and(|found| found.more)
            && let Some(group) = machine.groups.get(&query.group)
        {
            let key = ((&query.group).into(), group.last_event.revision.0);
            self.pin(key, PinnedState::Group(Arc::clone(group)), query.as_of.is_none(), now_ms);
        }
        Ok(found)
    }

    fn pin(&mut self, key: ViewKey, state: PinnedState, is_first_page: bool, now_ms: u64) {
        if self.0.len() >= PINNED_VIEWS_MAX && !self.0.contains_key(&key) {
            self.evict(now_ms, |_| true);
        }
        let progress = if is_first_page { Progress::First } else { Progress::Later };
        self.0.insert(key, PinnedView { state, progress, read_ms: now_ms, bytes: 0 });
    }

    /// Drops the views that are idle, and others until the rest fits a budget. Returns the memory that the rest keeps alive.
    pub fn trim(&mut self, machine: &Machine, now_ms: u64, budget_bytes: u64) -> u64 {
        self.0.retain(|_, view| !view.is_expired(now_ms));
        for ((primitive, _), view) in &mut self.0 {
            view.bytes = view.state.bytes_beside(machine, &primitive.name) as u64;
        }

        let mut bytes: u64 = self.0.values().map(|view| view.bytes).sum();
        // A small view is not the cause, and dropping it would not help.
        let large_bytes = bytes / (2 * self.0.len().max(1) as u64);
        while bytes > budget_bytes {
            let Some(evicted) =
                self.evict(now_ms, |view| view.bytes >= large_bytes).or_else(|| self.evict(now_ms, |_| true))
            else {
                break;
            };
            bytes -= evicted.bytes;
        }
        bytes
    }

    /// Removes the candidate that is least likely to be read again.
    fn evict(&mut self, now_ms: u64, is_candidate: impl Fn(&PinnedView) -> bool) -> Option<PinnedView> {
        let candidates = self.0.iter().filter(|(_, view)| is_candidate(view));
        let id = candidates.max_by_key(|(_, view)| view.abandonment(now_ms))?.0.clone();
        self.0.remove(&id)
    }
}

impl PinnedView {
    fn note_read(&mut self, has_more: bool, now_ms: u64) {
        self.progress = if has_more { Progress::Later } else { Progress::Last };
        self.read_ms = now_ms;
    }

    fn is_expired(&self, now_ms: u64) -> bool {
        let idle_ms_max = if self.progress == Progress::Last { FINISHED_MS } else { PINNED_VIEW_IDLE_MS_MAX };
        now_ms.saturating_sub(self.read_ms) > idle_ms_max
    }

    /// Ranks how likely its reader is gone. Many readers want only a first page, so that pause counts more.
    fn abandonment(&self, now_ms: u64) -> u64 {
        let idle_ms = now_ms.saturating_sub(self.read_ms);
        match self.progress {
            Progress::First => 8 * idle_ms,
            Progress::Later => idle_ms,
            Progress::Last => u64::MAX,
        }
    }
}

impl PinnedState {
    fn bytes_beside(&self, machine: &Machine, name: &str) -> usize {
        match self {
            Self::Map(entries) => entries.bytes_beside(&machine.maps, &name.into()),
            Self::Group(group) => group.bytes_beside(machine.groups.get(&GroupName::from(name)).map(Arc::as_ref)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Condition, EntryPage, Envelope, MapOp};
    use crate::ids::Revision;

    const KEYS: usize = 2_000;
    const VALUE_BYTES: usize = 1_000;
    const MAP_BYTES: u64 = (KEYS * VALUE_BYTES) as u64;

    struct Replica {
        machine: Machine,
        views: PinnedViews,
    }

    impl Replica {
        fn filled() -> Self {
            let mut replica = Self { machine: Machine::new(0), views: PinnedViews::default() };
            replica.put(0..KEYS, b'a');
            replica
        }

        fn put(&mut self, numbers: std::ops::Range<usize>, byte: u8) {
            for number in numbers {
                let (key, value) = (format!("{number:04}").into(), vec![byte; VALUE_BYTES].into());
                let op = MapOp::Put { key, value, condition: Condition::Always };
                let envelope = Envelope { request: None, command: Command::Map { name: "m".into(), op } };
                self.machine.apply(Revision(self.machine.revision().0 + 1), 0, &envelope).unwrap().outcome.unwrap();
            }
        }

        /// Reads a page, and moves the query behind it.
        fn read(&mut self, query: &mut ViewQuery, now_ms: u64) -> Option<EntryPage> {
            let found = self.views.page(&self.machine, query, now_ms).unwrap()?;
            query.as_of = Some(found.last_event);
            query.after = found.page.entries.last().unwrap().0.to_string();
            Some(found.page)
        }
    }

    fn listing(listing: u64, prefix: &str) -> ViewQuery {
        let (prefix, after) = (prefix.to_owned(), String::new());
        ViewQuery { map: "m".into(), listing, as_of: None, prefix, after, limit: 100, with_lifetimes: false }
    }

    #[test]
    fn a_reader_that_rewrites_what_it_has_read_sees_the_old_entries_within_a_small_budget() {
        for (prefix, expected) in [("", 0..KEYS), ("1", 1_000..KEYS), ("0", 0..1_000)] {
            let (mut replica, mut query, mut keys) = (Replica::filled(), listing(1, prefix), Vec::new());
            for first in expected.clone().step_by(100) {
                let page = replica.read(&mut query, 0).expect("the view is pinned");
                assert!(page.entries.iter().all(|(_, entry)| entry.value[0] == b'a'));
                assert_eq!(page.more, first + 100 < expected.end);
                keys.extend(page.entries.iter().map(|(key, _)| key.parse::<usize>().unwrap()));

                replica.put(first..KEYS.min(first + 101), b'b');
                replica.views.trim(&replica.machine, 0, MAP_BYTES / 3);
            }
            assert!(keys.into_iter().eq(expected));
        }
    }

    #[test]
    fn a_view_beyond_the_budget_is_lost_and_a_small_one_stays() {
        let (mut replica, mut large, mut small) = (Replica::filled(), listing(1, ""), listing(2, "00"));
        small.limit = 1;
        replica.read(&mut small, 0).unwrap();
        replica.read(&mut large, 1).unwrap();
        replica.put(0..KEYS, b'b');

        assert!(replica.views.trim(&replica.machine, 2, u64::MAX) >= MAP_BYTES);
        assert!(replica.views.trim(&replica.machine, 2, MAP_BYTES / 2) <= MAP_BYTES / 2);

        assert_eq!(replica.read(&mut large, 3), None);
        assert!(replica.read(&mut small, 3).is_some());
    }

    #[test]
    fn an_idle_listing_goes_on_only_if_its_map_is_unchanged() {
        for is_changed in [false, true] {
            let (mut replica, mut query) = (Replica::filled(), listing(1, ""));
            replica.read(&mut query, 0).unwrap();
            replica.put(0..usize::from(is_changed), b'b');

            assert_eq!(replica.views.trim(&replica.machine, PINNED_VIEW_IDLE_MS_MAX + 1, u64::MAX), 0);

            assert_eq!(replica.read(&mut query, PINNED_VIEW_IDLE_MS_MAX + 1).is_none(), is_changed);
        }
    }

    #[test]
    fn readers_of_first_pages_do_not_evict_a_listing_that_advances() {
        let (mut replica, mut query) = (Replica::filled(), listing(0, ""));
        replica.read(&mut query, 0).unwrap();
        replica.read(&mut query, 0).unwrap();
        replica.put(0..1, b'b');

        let readers = 2 * PINNED_VIEWS_MAX as u64;
        (1..=readers).for_each(|other| drop(replica.read(&mut listing(other, ""), other)));

        assert_eq!(replica.views.0.len(), PINNED_VIEWS_MAX);
        assert!(replica.read(&mut query, readers).is_some());
    }
}
