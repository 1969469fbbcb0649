//! Adds up the footprint of a machine.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::footprint::{Footprint, Overhead};
use crate::command::ShardView;
use crate::heap;
use crate::ids::{GroupName, LockName, MemberId, Revision, SessionId};
use crate::machine::assignment::{Assignment, FailingShard, Taker};
use crate::machine::group::{Group, Suspension};
use crate::machine::lock::{Lock, LockRequest};
use crate::machine::sessions::SessionResource;
use crate::machine::{Machine, schedules};

/// A claim in the index of its session, without the name of its primitive.
const CLAIM_BYTES: usize = heap::tree_slot::<(SessionId, SessionResource)>();
/// The first nodes of the indexes of a group's shards and takers.
const SHARD_INDEXES_BYTES: usize = 1_200;
/// A taker in those indexes, and the first nodes of its own.
const TAKER_INDEXES_BYTES: usize = 350;
/// A shard in the indexes of its owner.
const OWNED_SHARD_BYTES: usize = 40;

impl Machine {
    /// Estimates the size of the state. Visits each primitive and member, but no map entry, task or client.
    pub fn footprint(&self) -> Footprint {
        let mut total = Footprint::default();
        self.groups.values().for_each(|group| measure_group(group, &mut total));
        self.locks.iter().for_each(|(name, lock)| measure_lock(name, lock, &mut total));
        self.schedules.measure(&mut total);
        total.coordination_bytes = total.data_bytes();

        self.maps.measure(&mut total);
        self.queues.all().iter().for_each(|(id, queue)| queue.measure(id, self.version, &mut total));
        self.term_histories.measure(&mut total);
        self.sessions.measure(&mut total);
        self.dedup.measure(&mut total);
        for name in self.reserved_locks.keys().flatten() {
            total.add(Overhead::BOOKKEEPING, 1, 0, heap::slot::<LockName>() + heap::text(name.as_str()));
        }
        for address in self.registry.primitives.keys() {
            // A member holds each record in its replica and in its view.
            let bytes = address.partition_group.as_str().len() + address.name.len();
            total.add(Overhead::ENTRY, 2, bytes, 2 * Overhead::ENTRY.memory_bytes);
        }
        total
    }
}

fn measure_group(group: &Group, total: &mut Footprint) {
    let name = group.name.as_str();
    let own_bytes = heap::slot::<(GroupName, usize)>() + heap::ARC_BYTES + size_of::<Group>();
    if group.is_empty() {
        // It has no collections, and its name is also in the index of empty groups.
        let heap_bytes = own_bytes + heap::tree_slot::<(Revision, GroupName)>();
        return total.add_retained(Overhead::RECORD, 1, 3 * name.len(), heap_bytes);
    }

    let claims_bytes = group.members.len() * (CLAIM_BYTES + heap::text(name));
    let members_bytes = group.members.heap_bytes() + group.candidates.heap_bytes() + claims_bytes;
    total.add(Overhead::COLLECTION, 1 + group.members.len(), name.len(), own_bytes + heap::text(name) + members_bytes);
    for view in group.members.values().map(|member| &member.view) {
        let (bytes, heap_bytes) = heap::metadata(&view.metadata);
        total.add(
            Overhead::ENTRY,
            view.metadata.len(),
            view.sidecar.as_str().len() + view.zone.len() + bytes,
            heap_bytes,
        );
        total.steps += view.metadata.len() as u64;
    }

    let (suspended, reasons) = (group.suspensions.len(), group.suspensions.values().map(|it| it.reason.len()).sum());
    total.add(Overhead::ENTRY, suspended, reasons, heap::tree::<(MemberId, Suspension)>(suspended));
    if let Some(shards) = &group.shards {
        measure_shards(name, shards, total);
    }
}

fn measure_shards(group: &str, shards: &Assignment, total: &mut Footprint) {
    let (count, takers, failing) = (shards.shards().len(), shards.takers().len(), shards.failures().len());
    let owned = count - shards.unowned();
    let errors = shards.failures().map(|it| it.error.len() + it.sidecar.as_str().len()).sum();
    // A tree keeps its first node when its last item goes.
    let takers_bytes = heap::tree::<(MemberId, Taker)>(takers.max(1)) + takers * TAKER_INDEXES_BYTES;

    total.add(Overhead::COLLECTION, 2, 0, size_of::<Assignment>() + SHARD_INDEXES_BYTES + 2 * group.len());
    total.add(Overhead::SHARD, count, 0, count * size_of::<ShardView>() + owned * OWNED_SHARD_BYTES);
    total.add(Overhead::RECORD, takers, 0, takers_bytes);
    total.add(Overhead::RECORD, failing, errors, heap::tree::<(FailingShard, [u64; 5])>(failing));
    total.steps += failing as u64;
}

fn measure_lock(name: &LockName, lock: &Lock, total: &mut Footprint) {
    let (name, requests) = (name.as_str(), lock.queue.len());
    let own_bytes = heap::slot::<(LockName, usize)>() + heap::ARC_BYTES + size_of::<Lock>();
    // The sidecars of one application have names of about the same length.
    let sidecar_bytes = lock.queue.back().map_or(0, |request| heap::text(request.sidecar.as_str()));
    let queue_bytes = requests.max(3) * heap::slot::<LockRequest>();
    let claims_bytes = requests * (CLAIM_BYTES + heap::text(name) + sidecar_bytes);
    total.add(Overhead::RECORD, 1 + requests, name.len(), own_bytes + queue_bytes + claims_bytes);
}

/// What takes the memory that counts against a quota.
#[derive(Debug, Default)]
pub struct Breakdown {
    by_kind: BTreeMap<&'static str, KindUsage>,
    pub(crate) session_bytes: u64,
    /// The maps that have no entries, and are kept for their fences.
    pub(crate) fences: KindUsage,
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
            match map.entries().is_empty() {
                true => self.fences.count(name, |total| map.measure(total)),
                false => self.count("map", name, |total| map.measure(total)),
            }
        }
        for (id, queue) in machine.queues.all().iter() {
            self.count("queue", id, |total| queue.measure(id, machine.version, total));
        }
        for (name, group) in machine.groups.iter() {
            self.count("group", name, |total| measure_group(group, total));
        }
        for (name, lock) in machine.locks.iter() {
            self.count("lock", name, |total| measure_lock(name, lock, total));
        }
        for (id @ (queue, name), schedule) in machine.schedules.all().iter() {
            self.count("schedule", format_args!("{queue}/{name}"), |total| schedules::measure(id, schedule, total));
        }

        let mut sessions = Footprint::default();
        machine.sessions.measure(&mut sessions);
        self.session_bytes += sessions.data_bytes();
    }

    pub(crate) fn kinds(&self) -> impl Iterator<Item = (&&'static str, &KindUsage)> {
        self.by_kind.iter()
    }

    fn count(&mut self, kind: &'static str, name: impl Display, measure: impl FnOnce(&mut Footprint)) {
        self.by_kind.entry(kind).or_default().count(name, measure);
    }
}

impl KindUsage {
    fn count(&mut self, name: impl Display, measure: impl FnOnce(&mut Footprint)) {
        let mut footprint = Footprint::default();
        measure(&mut footprint);
        let bytes @ 1.. = footprint.data_bytes() else { return };

        self.count += 1;
        self.bytes += bytes;
        if bytes > self.largest_bytes {
            (self.largest, self.largest_bytes) = (name.to_string(), bytes);
        }
    }
}
