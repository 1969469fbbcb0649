//! Maps, the most frequently written primitive. A write is one insertion, and the map, the event and all readers share
//! its value.
//!
//! A map that was never written, or was dropped, has no entries. Reading it is not an error.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coterie_mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::chunks::ChunkedMap;
use crate::code::{ErrorCode, Rejection, limit_reached};
use crate::command::listing::page;
use crate::command::{
    Condition, Entries, Entry, EntryPage, EventKind, Fence, FenceSource, Lifetime, MapEvent, MapView, Outcome, Reply,
    attempt_of,
};
use crate::ids::{EventId, GroupName, MapName, Primitive, Revision};
use crate::limits::{ENTRIES_BYTES_MAX, ENTRIES_MAX, FENCES_MAX, FENCES_OF_MAP_MAX, MAPS_MAX, READ_FENCES_OF_MAP_MAX};
use crate::{validate, version};

mod commands;
mod dropped_fences;
mod lifetimes;
mod memory;
mod pinned_entries;
mod shard_fences;
mod task_fences;
mod transactions;
mod unissued_tokens;

pub(super) use dropped_fences::DroppedFence;
use dropped_fences::DroppedFences;
use lifetimes::LifetimeIndex;
pub(super) use pinned_entries::PinnedEntries;
use task_fences::TaskFences;
pub(super) use task_fences::{SourceHash, TaskFence};

/// A partition drops its unused maps whenever it has grown to a multiple of this, which amortizes the scan.
const MAPS_PER_SWEEP: usize = 10_000;

/// The groups and locks that fence one map below machine version 14.
pub(super) const FENCES_OF_MAP_BELOW_14_MAX: usize = 16;

const _: () = assert!(MAPS_MAX.is_multiple_of(MAPS_PER_SWEEP));

/// The highest token seen of each shard of one group.
pub(super) type ShardTokens = ChunkedMap<u32, u64>;

/// A map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Map {
    /// The map's name in its events.
    primitive: Primitive,
    /// A snapshot stores them as separate parts.
    #[serde(skip)]
    entries: Entries,
    last_event: EventId,
    /// The highest fencing token seen from each source (D19). They outlive the map as [`DroppedFence`]s.
    fences: BTreeMap<FenceSource, u64>,
    /// By group, which is also in `fences`. A snapshot stores them as separate parts.
    #[serde(skip)]
    shard_fences: BTreeMap<FenceSource, ShardTokens>,
    /// The lifetimes of the entries that end, kept apart so that other entries cost nothing more. A snapshot stores them
    /// as separate parts.
    #[serde(skip)]
    lifetimes: ChunkedMap<Arc<str>, Lifetime>,
}

/// The maps of one partition, with totals that a snapshot omits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Maps {
    by_name: ChunkedMap<MapName, Map>,
    entries: usize,
    bytes: usize,
    fences: usize,
    shard_fences: usize,
    lifetimes: LifetimeIndex,
    dropped: DroppedFences,
    tasks: TaskFences,
}

impl Maps {
    /// Restores the next map of a snapshot, with its entries. Returns `None` if it is out of order.
    pub(super) fn restore(&mut self, name: MapName, map: Map) -> Option<()> {
        self.entries += map.entries.len();
        self.bytes += bytes(&map.entries);
        self.fences += map.fences.len();
        self.shard_fences += map.shard_fence_count();
        map.lifetimes.iter().for_each(|(key, lifetime)| self.lifetimes.insert(&map.primitive.name, key, lifetime));
        self.by_name.push(name, map).then_some(())
    }

    pub(super) fn drop_if_unused(&mut self, name: &MapName) {
        if self.by_name.get(name).is_some_and(Map::is_unused) {
            self.by_name.remove(name);
        }
    }

    pub(super) fn all(&self) -> &ChunkedMap<MapName, Map> {
        &self.by_name
    }

    pub(super) fn view(&self, name: &MapName, revision: Revision) -> MapView {
        match self.by_name.get(name) {
            Some(map) => MapView { entries: map.entries.clone(), revision, last_event: map.last_event },
            None => MapView { entries: Entries::default(), revision, last_event: EventId::default() },
        }
    }

    pub(super) fn last_event(&self, name: &MapName) -> Option<EventId> {
        self.by_name.get(name).map(|map| map.last_event)
    }

    pub(super) fn entry(&self, name: &MapName, key: &str) -> Option<Entry> {
        self.by_name.get(name)?.entries.get(key).cloned()
    }

    /// Returns whether this is the highest token that a map has seen of its source.
    pub(super) fn has_recorded(&self, name: &MapName, fence: &Fence) -> bool {
        let Fence { source, token } = fence;
        if source.is_of_task() {
            return self.tasks.has_recorded(fence);
        }

        let Some(map) = self.by_name.get(name) else { return false };
        if source.shard().is_none() && self.leaves_read_to_partition(name, source) {
            return self.dropped.get(source).is_some_and(|kept| kept.token == *token);
        }
        let Some((group, shard)) = source.shard() else { return map.fences.get(source) == Some(token) };
        let group = FenceSource { primitive: (&GroupName::from(group)).into(), ..source.clone() };
        map.shard_fences.get(&group).and_then(|tokens| tokens.get(&shard)) == Some(token)
    }

    /// Returns whether a map has no room for the token of a group or lock that only reads it.
    fn leaves_read_to_partition(&self, name: &MapName, source: &FenceSource) -> bool {
        let is_full = |map: &Map| map.fences.len() >= READ_FENCES_OF_MAP_MAX && !map.fences.contains_key(source);
        self.by_name.get(name).is_some_and(is_full)
    }

    /// Returns up to `limit` entries, or fewer at [`crate::limits::PAGE_BYTES_MAX`].
    pub(super) fn page(&self, name: &MapName, prefix: &str, after: &str, limit: u32) -> EntryPage {
        let Some(map) = self.by_name.get(name) else { return EntryPage::default() };
        let selected = map.entries.range(prefix, after).map(|(key, entry)| (key.clone(), entry.clone()));
        let (entries, more) = page(selected, limit, |(key, entry)| key.len() + entry.value.len());
        EntryPage { entries, more }
    }

    /// Drops the unused maps if `name` is new and a sweep is due.
    fn make_room_for(&mut self, name: &MapName) {
        if self.by_name.len().is_multiple_of(MAPS_PER_SWEEP) && !self.by_name.contains_key(name) {
            self.by_name.retain(|_, map| !map.is_unused());
        }
    }

    fn totals(&self) -> MapTotals {
        MapTotals { maps: self.by_name.len(), entries: self.entries, bytes: self.bytes }
    }

    fn put(
        &mut self,
        context: &mut ApplyContext,
        name: &MapName,
        (key, value): (&Arc<str>, &Bytes),
        condition: Condition,
        task: Option<&Fence>,
    ) -> Outcome {
        validate::key("key", key)?;
        validate::value(value.len())?;
        let mut written_entry = None;
        let totals = self.totals();
        let mut change = |current: Option<&Entry>, is_new_map: bool| {
            check_task_fence(task, key, current)?;
            check_condition(condition, key, current)?;
            let task = task.cloned().map(Arc::new).or_else(|| current.and_then(|entry| entry.task.clone()));
            let entry = Entry { value: value.clone(), revision: context.revision, task };
            let before = current.map_or(0, |entry| entry.bytes(key));
            totals.check_limits(is_new_map, usize::from(current.is_none()), before, entry.bytes(key))?;
            written_entry = Some(entry.clone());
            Ok::<_, Rejection>(entry)
        };
        let (map, previous) = match self.by_name.get_mut(name) {
            Some(map) => {
                let previous = map.entries.replace(key, |current| change(current, false))?;
                (map, previous)
            }
            None => {
                let entry = change(None, true)?;
                let map = self.by_name.get_or_insert_with(name, || Map::new(name));
                let previous = map.entries.replace(key, |_| Ok::<_, Rejection>(entry))?;
                (map, previous)
            }
        };
        if let Some(entry) = written_entry {
            self.bytes += entry.bytes(key);
            map.set_lifetime(&mut self.lifetimes, key, None);
            map.emit(context, MapEvent::Put { key: key.clone(), entry });
        }
        self.entries += usize::from(previous.is_none());
        self.bytes -= previous.as_ref().map_or(0, |entry| entry.bytes(key));
        Ok(written(context, previous))
    }

    fn delete(&mut self, context: &mut ApplyContext, name: &MapName, key: &Arc<str>, condition: Condition) -> Outcome {
        validate::key("key", key)?;
        let map = self.by_name.get_mut(name);
        let current = map.as_ref().and_then(|map| map.entries.get(key));
        check_condition(condition, key, current)?;
        let removed = map.and_then(|map| Some((map.entries.remove(key)?, map)));
        let Some((entry, map)) = removed else { return Ok(written(context, None)) };
        map.set_lifetime(&mut self.lifetimes, key, None);
        map.emit(context, MapEvent::Deleted { key: key.clone() });
        self.entries -= 1;
        self.bytes -= entry.bytes(key);
        Ok(written(context, Some(entry)))
    }

    /// Removes a map. Below machine version 14, its fences go with it.
    fn drop(&mut self, context: &mut ApplyContext, name: &MapName) -> Outcome {
        self.clear(context, name)?;
        if context.version >= version::DROPPED_FENCES {
            self.retire(name, context.time_ms);
        } else {
            self.remove(name);
        }
        Ok(Reply::Done)
    }

    /// Removes a map that has no entries.
    fn remove(&mut self, name: &MapName) -> Option<Map> {
        let map = self.by_name.remove(name)?;
        self.fences -= map.fences.len();
        self.shard_fences -= map.shard_fence_count();
        Some(map)
    }

    /// Removes a map's entries but keeps its fences.
    fn clear(&mut self, context: &mut ApplyContext, name: &MapName) -> Outcome {
        if let Some(map) = self.by_name.get_mut(name) {
            map.emit(context, MapEvent::Dropped);
            for (key, lifetime) in std::mem::take(&mut map.lifetimes).iter() {
                self.lifetimes.remove(&map.primitive.name, key, lifetime);
            }
            let entries = std::mem::take(&mut map.entries);
            self.entries -= entries.len();
            self.bytes -= bytes(&entries);
        }
        Ok(Reply::Done)
    }

    /// Rejects a token that is older than one that the map has seen from the same source.
    fn check_fence(&self, context: &ApplyContext, name: &MapName, fence: &Fence) -> Result<(), Rejection> {
        let Some(map) = self.by_name.get(name) else { return Ok(()) };
        let (Fence { source, token }, (sources, _)) = (fence, self.recorded_fences());
        let of_map_max =
            if context.version >= version::DROPPED_FENCES { FENCES_OF_MAP_MAX } else { FENCES_OF_MAP_BELOW_14_MAX };
        match map.fences.get(source) {
            Some(seen) if token < seen && !is_on(Mutant::IgnoreFence) => {
                let FenceSource { partition_group, primitive, task: _ } = source;
                let problem = format!(
                    "fence: carries {token} of {primitive} in {partition_group}, and map `{name}` has seen {seen}: another leads, \
                     or holds the lock"
                );
                Err(Rejection::new(ErrorCode::StaleTerm, problem))
            }
            None if map.fences.len() >= of_map_max || sources >= FENCES_MAX => {
                let problem = format!(
                    "fence: map `{name}` is guarded by {} groups and locks, and the maps of the partition by {sources}; the \
                     limits are {of_map_max} and {FENCES_MAX}",
                    map.fences.len(),
                );
                Err(limit_reached(problem))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the number of tokens of groups and locks, and that of shards, with those of dropped maps.
    fn recorded_fences(&self) -> (usize, usize) {
        let (sources, shards) = self.dropped.counts();
        (self.fences + sources, self.shard_fences + shards)
    }

    /// Creates a missing map, so that it records a token even if the command stores no entry.
    fn create_for_fence(&mut self, context: &ApplyContext, name: &MapName) -> Result<(), Rejection> {
        if context.version < version::FENCED_READS || self.by_name.contains_key(name) {
            return Ok(());
        }
        if self.recorded_fences().0 >= FENCES_MAX {
            return Err(too_many_fences(context));
        }

        self.make_room_for(name);
        self.totals().check_limits(true, 0, 0, 0)?;
        // A watch from before must resync, because it may have missed the drop of an earlier map of this name.
        let last_event = EventId { revision: context.revision, ordinal: 0 };
        self.by_name.insert(name.clone(), Map { last_event, ..Map::new(name) });
        Ok(())
    }

    /// Records a token, whether or not its write succeeded.
    fn record_fence(&mut self, name: &MapName, Fence { source, token }: &Fence) {
        if let Some(map) = self.by_name.get_mut(name) {
            self.fences += usize::from(map.fences.insert(source.clone(), *token).is_none());
        }
    }
}

fn too_many_fences(context: &ApplyContext) -> Rejection {
    let advice = match context.version >= version::DROPPED_FENCES {
        true => "use fewer names of locks, or drop maps that are not used and wait for an hour",
        false => "drop a map that is not used",
    };
    limit_reached(format!(
        "fence: the maps of the partition are guarded by {FENCES_MAX} groups and locks, which is the limit; {advice}"
    ))
}

/// The totals of a partition's maps.
#[derive(Clone, Copy)]
struct MapTotals {
    maps: usize,
    entries: usize,
    bytes: usize,
}

impl MapTotals {
    /// Checks that a change fits, which adds so many entries and replaces `before` bytes with `after` bytes.
    fn check_limits(self, is_new_map: bool, added: usize, before: usize, after: usize) -> Result<(), Rejection> {
        let problem = if is_new_map && self.maps >= MAPS_MAX {
            format!("the partition has {MAPS_MAX} maps, which is the limit; drop one that is not used")
        } else if added > 0 && self.entries + added > ENTRIES_MAX {
            format!("the maps of the partition have {ENTRIES_MAX} entries, which is the limit; delete some")
        } else if after > before && self.bytes - before + after > ENTRIES_BYTES_MAX {
            format!("the maps of the partition have {ENTRIES_BYTES_MAX} bytes, which is the limit; delete some entries")
        } else {
            return Ok(());
        };
        Err(limit_reached(problem))
    }
}

impl Map {
    fn new(name: &MapName) -> Self {
        let (entries, last_event, fences) = (Entries::default(), EventId::default(), BTreeMap::new());
        Self {
            primitive: name.into(),
            entries,
            last_event,
            fences,
            shard_fences: BTreeMap::new(),
            lifetimes: ChunkedMap::default(),
        }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.entries.is_empty() && self.fences.is_empty()
    }

    pub(super) fn entries(&self) -> &Entries {
        &self.entries
    }

    /// Restores the next entry of a snapshot. Returns `None` if it is out of order.
    pub(super) fn restore(&mut self, key: Arc<str>, entry: Entry) -> Option<()> {
        self.entries.push(key, entry).then_some(())
    }

    fn emit(&mut self, context: &mut ApplyContext, event: MapEvent) {
        self.last_event = context.emit(self.primitive.clone(), EventKind::Map(event));
    }
}

fn bytes(entries: &Entries) -> usize {
    entries.iter().map(|(key, entry)| entry.bytes(key)).sum()
}

fn written(context: &ApplyContext, previous: Option<Entry>) -> Reply {
    Reply::Written { revision: context.revision, previous: previous.map_or(Revision(0), |entry| entry.revision) }
}

/// Rejects a write whose condition does not hold.
fn check_condition(condition: Condition, key: &str, current: Option<&Entry>) -> Result<(), Rejection> {
    let is = || match current {
        Some(entry) => format!("was last changed at {}", entry.revision),
        None => "is not there".to_owned(),
    };
    let problem = match (condition, current) {
        (Condition::Always, _) | (Condition::Absent, None) => return Ok(()),
        _ if is_on(Mutant::SkipCondition) => return Ok(()),
        (Condition::At(expected), Some(entry)) if entry.revision == expected => return Ok(()),
        (Condition::Absent, Some(_)) => format!("if_absent: `{key}` {}: read it again", is()),
        (Condition::At(expected), _) => format!("if_revision: is {expected}, `{key}` {}: read it again", is()),
    };
    Err(Rejection::new(ErrorCode::RevisionMismatch, problem))
}

/// Rejects a write from a task attempt if a later attempt of that task wrote the entry.
fn check_task_fence(task: Option<&Fence>, key: &str, current: Option<&Entry>) -> Result<(), Rejection> {
    match (task, current.and_then(|entry| entry.task.as_deref())) {
        (Some(Fence { source, token }), Some(seen)) if *source == seen.source && *token < seen.token => {
            let problem = format!(
                "fence: carries attempt {} of a task of {}, and `{key}` was written by attempt {}: another holds the task",
                attempt_of(*token),
                source.primitive,
                attempt_of(seen.token)
            );
            Err(Rejection::new(ErrorCode::StaleTerm, problem))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Envelope, MapOp};
    use crate::limits::SHARD_FENCES_MAX;
    use crate::machine::Machine;
    use crate::machine::tests::assert_limit_reached;

    /// Returns the rejection of a shard owner's put. The totals are set, because a million commands take too long.
    fn rejected_put(totals: Maps) -> Rejection {
        let apply = |machine: &mut Machine, command| {
            let revision = Revision(machine.revision().0 + 1);
            machine.apply(revision, 1_000, &Envelope { request: None, command }).unwrap().outcome
        };
        let mut machine = Machine::new(0);
        apply(&mut machine, Command::RaiseVersion(version::MACHINE_VERSION)).unwrap();
        machine.maps = totals;

        let fence = Fence { source: FenceSource::of_shard("data".into(), &"crew".into(), 0), token: 1 };
        let op = MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::Always };
        apply(&mut machine, Command::FencedMap { name: "m".into(), fence, op }).unwrap_err()
    }

    #[test]
    fn entries_and_shard_fences_of_a_partition_are_bounded() {
        assert_limit_reached(&rejected_put(Maps { entries: ENTRIES_MAX, ..Maps::default() }), ENTRIES_MAX);
        let fenced = Maps { shard_fences: SHARD_FENCES_MAX, ..Maps::default() };
        assert_limit_reached(&rejected_put(fenced), SHARD_FENCES_MAX);
    }
}
