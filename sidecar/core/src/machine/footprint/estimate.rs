//! Adds up the footprint of a machine.

use super::{Footprint, Overhead};
use crate::machine::Machine;

impl Machine {
    /// Estimates the size of the state. Visits each primitive and member, but no map entry, task or client.
    pub fn footprint(&self) -> Footprint {
        let mut total = Footprint::default();
        self.maps.measure(&mut total);
        self.queues.measure(&mut total);
        self.schedules.measure(&mut total);
        self.term_histories.measure(&mut total);
        total.add(Overhead::RECORD, self.session_count(), 0);
        for group in self.groups.values() {
            // An empty group has no collections, and its name is also in their index.
            let (overhead, names) = if group.is_empty() { (Overhead::RECORD, 3) } else { (Overhead::COLLECTION, 1) };
            total.add(overhead, 1, names * group.name.as_str().len());
            for view in group.members.values().map(|member| &member.view) {
                total.add(Overhead::COLLECTION, 1, view.sidecar.as_str().len() + view.zone.len());
                view.metadata.iter().for_each(|(key, value)| total.add(Overhead::ENTRY, 1, key.len() + value.len()));
            }
        }
        for (name, lock) in self.locks.iter() {
            total.add(Overhead::RECORD, 1 + lock.queue.len(), name.as_str().len());
        }
        total.add(Overhead::REQUEST, self.dedup.records(), 0);
        for address in self.registry.primitives.keys() {
            total.add(Overhead::ENTRY, 2, address.partition_group.as_str().len() + address.name.len());
        }
        total
    }
}
