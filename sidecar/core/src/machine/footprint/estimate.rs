//! Adds up the footprint of a machine.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::{Footprint, Overhead};
use crate::ids::LockName;
use crate::machine::Machine;
use crate::machine::group::Group;
use crate::machine::lock::Lock;

impl Machine {
    /// Estimates the size of the state. Visits each primitive and member, but no map entry, task or client.
    pub fn footprint(&self) -> Footprint {
        let mut total = Footprint::default();
        self.groups.values().for_each(|group| measure_group(group, &mut total));
        self.locks.iter().for_each(|(name, lock)| measure_lock(name, lock, &mut total));
        self.schedules.measure(&mut total);
        total.coordination_bytes = total.memory_bytes - total.retained_bytes;

        self.maps.measure(&mut total);
        self.queues.measure(&mut total);
        self.term_histories.measure(&mut total);
        total.add(Overhead::RECORD, self.session_count(), 0);
        total.add(Overhead::REQUEST, self.dedup.records(), 0);
        for address in self.registry.primitives.keys() {
            total.add(Overhead::ENTRY, 2, address.partition_group.as_str().len() + address.name.len());
        }
        total
    }
}

fn measure_group(group: &Group, total: &mut Footprint) {
    if group.is_empty() {
        // It has no collections, and its name is also in the index of empty groups.
        return total.add_retained(Overhead::RECORD, 1, 3 * group.name.as_str().len());
    }

    total.add(Overhead::COLLECTION, 1, group.name.as_str().len());
    if let Some(shards) = &group.shards {
        total.add(Overhead::COLLECTION, 2, 0);
        total.add(Overhead::SHARD, shards.shards().len(), 0);
        total.add(Overhead::RECORD, group.members.len(), 0);
        shards.failures().for_each(|it| total.add(Overhead::RECORD, 1, it.error.len() + it.sidecar.as_str().len()));
    }
    group.suspensions.values().for_each(|suspension| total.add(Overhead::ENTRY, 1, suspension.reason.len()));
    for view in group.members.values().map(|member| &member.view) {
        total.add(Overhead::COLLECTION, 1, view.sidecar.as_str().len() + view.zone.len());
        view.metadata.iter().for_each(|(key, value)| total.add(Overhead::ENTRY, 1, key.len() + value.len()));
    }
}

fn measure_lock(name: &LockName, lock: &Lock, total: &mut Footprint) {
    total.add(Overhead::RECORD, 1 + lock.queue.len(), name.as_str().len());
}

/// What takes the memory that counts against a quota.
#[derive(Debug, Default)]
pub struct Breakdown {
    by_kind: BTreeMap<&'static str, KindUsage>,
    pub(crate) session_bytes: u64,
}

/// The memory of all primitives of one kind.
#[derive(Debug, Default)]
pub(crate) struct KindUsage {
    pub(crate) count: usize,
    pub(crate) bytes: u64,
    pub(crate) largest: String,
    pub(crate) largest_bytes: u64,
}

impl Breakdown {
    /// Adds a partition. Visits each primitive and member, and steps through the entries of each map.
    pub fn add(&mut self, machine: &Machine) {
        for (name, map) in machine.maps.all().iter() {
            self.count("map", name, |total| map.measure(total));
        }
        for (id, queue) in machine.queues.all().iter() {
            self.count("queue", id, |total| queue.measure(total));
        }
        for (name, group) in machine.groups.iter() {
            self.count("group", name, |total| measure_group(group, total));
        }
        for (name, lock) in machine.locks.iter() {
            self.count("lock", name, |total| measure_lock(name, lock, total));
        }
        for ((queue, name), schedule) in machine.schedules.all().iter() {
            let bytes = schedule.spec.value.len();
            self.count("schedule", format_args!("{queue}/{name}"), |total| total.add(Overhead::COLLECTION, 1, bytes));
        }
        self.session_bytes += (machine.session_count() * Overhead::RECORD.memory_bytes) as u64;
    }

    pub(crate) fn kinds(&self) -> impl Iterator<Item = (&&'static str, &KindUsage)> {
        self.by_kind.iter()
    }

    fn count(&mut self, kind: &'static str, name: impl Display, measure: impl FnOnce(&mut Footprint)) {
        let mut footprint = Footprint::default();
        measure(&mut footprint);
        let bytes @ 1.. = footprint.memory_bytes - footprint.retained_bytes else { return };

        let usage = self.by_kind.entry(kind).or_default();
        usage.count += 1;
        usage.bytes += bytes;
        if bytes > usage.largest_bytes {
            (usage.largest, usage.largest_bytes) = (name.to_string(), bytes);
        }
    }
}
