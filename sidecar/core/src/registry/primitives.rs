//! The records of primitives, indexed so that neither a rejection nor a status scans them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use derive_more::Deref;
use serde::{Deserialize, Serialize};

use super::records::{PrimitiveAddress, PrimitiveRecord, ReplicationOptions};
use crate::chunks::ChunkedMap;
use crate::code::{Rejection, limit_reached};
use crate::ids::{PartitionGroupName, Revision};
use crate::limits::PRIMITIVES_MAX;
use crate::names;

type Records = ChunkedMap<PrimitiveAddress, PrimitiveRecord>;

/// The records of primitives by address. Only the records are encoded; the indexes are derived from them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Deref)]
#[serde(from = "Records", into = "Records")]
pub struct PrimitiveRegistry {
    #[deref]
    records: Records,
    /// The records of deleted primitives.
    tombstones: ChunkedMap<PrimitiveAddress, ()>,
    /// The number of live records of each partition group; never 0.
    live: BTreeMap<PartitionGroupName, usize>,
    /// The live records whose names break the rule for new names: the canonical address, and the stored name.
    non_canonical: ChunkedMap<(PrimitiveAddress, String), ()>,
    /// The watermarks, and the records that clients do not [fetch](PrimitiveRecord::is_fetched_by_clients).
    exceptions: Records,
    /// The tombstones that are not ordinary, newest first.
    deleted_exceptions: ChunkedMap<(Reverse<Revision>, PrimitiveAddress), ()>,
}

impl PrimitiveRegistry {
    /// Returns the records that every client sidecar holds: the live ones that are not ordinary, and the names that look
    /// like them. Neither the result nor its cost depends on other records.
    ///
    /// The newest tombstone of such a record is among them. So a creation changes the result even if its deletion follows at
    /// once, and a client that waits for a view of that revision gets one.
    #[must_use]
    pub fn for_clients(&self) -> Self {
        let canonical = self.non_canonical().map(|(canonical, _)| canonical);
        let newest_deleted = self.deleted_exceptions.keys().next().map(|(_, address)| address);

        let mut records = self.exceptions.clone();
        for address in canonical.chain(newest_deleted) {
            records.extend(self.records.get(address).map(|record| (address.clone(), *record)));
        }
        records.into()
    }

    /// Returns the revision at which a partition group last had records evicted, or lost its last one. A client sidecar
    /// must not rely on a record that it read earlier.
    ///
    /// It is stored as a tombstone without a name, so snapshots, backups and views carry it in their released formats.
    pub fn watermark(&self, group: &PartitionGroupName) -> Option<Revision> {
        self.exceptions.get(&PrimitiveAddress::watermark(group)).map(|record| record.since)
    }

    pub(crate) fn set_watermark(&mut self, group: &PartitionGroupName, since: Revision) {
        self.set_marker(PrimitiveAddress::watermark(group), since);
    }

    pub(crate) fn set_marker(&mut self, address: PrimitiveAddress, since: Revision) {
        self.insert(
            address,
            PrimitiveRecord { since, options: ReplicationOptions::default(), set: 0, is_deleted: true },
        );
    }

    /// Returns the number of records that count against the limit.
    pub fn live_count(&self) -> usize {
        self.live.values().sum()
    }

    /// Returns the number of live and deleted primitives.
    pub(crate) fn name_count(&self) -> usize {
        self.live_count() + self.tombstones.len()
    }

    /// Iterates over the primitives whose names break the rule for new names: the canonical address, and the stored
    /// name.
    pub fn non_canonical(&self) -> impl Iterator<Item = &(PrimitiveAddress, String)> {
        self.non_canonical.keys()
    }

    /// Returns the stored names that look like the canonical name in `address` but differ from it.
    pub fn other_spellings(&self, address: PrimitiveAddress) -> Vec<String> {
        let first = (address, String::new());
        let same = self.non_canonical.iter_from(&first).take_while(|((address, _), ())| *address == first.0);
        same.map(|((_, name), ())| name.clone()).collect()
    }

    /// Checks that one more primitive fits.
    ///
    /// # Errors
    /// `limit_reached`.
    pub fn check_capacity(&self) -> Result<(), Rejection> {
        if self.live_count() < PRIMITIVES_MAX {
            return Ok(());
        }
        Err(limit_reached(format!(
            "the cluster has {PRIMITIVES_MAX} primitives, which is the limit; delete one that is not used"
        )))
    }

    /// Iterates over the addresses of deleted primitives.
    pub(crate) fn tombstones(&self) -> impl Iterator<Item = &PrimitiveAddress> {
        self.tombstones.keys()
    }

    /// Iterates over the live and deleted primitives of a partition group.
    pub fn of_group<'a>(
        &'a self,
        group: &'a PartitionGroupName,
    ) -> impl Iterator<Item = (&'a PrimitiveAddress, &'a PrimitiveRecord)> {
        let records = self.records.iter_from(&PrimitiveAddress::watermark(group));
        records.take_while(move |(address, _)| address.partition_group == *group).filter(|(it, _)| !it.is_marker())
    }

    pub(crate) fn live_in(&self, group: &PartitionGroupName) -> usize {
        self.live.get(group).copied().unwrap_or_default()
    }

    /// Appends the next record of a snapshot. Returns false if it is out of order.
    pub(crate) fn push(&mut self, address: PrimitiveAddress, record: PrimitiveRecord) -> bool {
        self.index(&address, record);
        self.records.push(address, record)
    }

    pub(crate) fn insert(&mut self, address: PrimitiveAddress, record: PrimitiveRecord) {
        self.remove(&address);
        self.index(&address, record);
        self.records.insert(address, record);
    }

    pub(crate) fn remove(&mut self, address: &PrimitiveAddress) {
        let Some(record) = self.records.remove(address) else { return };
        self.exceptions.remove(address);
        if let Some(key) = non_canonical_key(address) {
            self.non_canonical.remove(&key);
        }
        if record.is_deleted {
            self.tombstones.remove(address);
            self.deleted_exceptions.remove(&(Reverse(record.since), address.clone()));
        } else if let Some(count @ 2..) = self.live.get_mut(&address.partition_group) {
            *count -= 1;
        } else {
            self.live.remove(&address.partition_group);
        }
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&PrimitiveAddress, &PrimitiveRecord) -> bool) {
        self.records.retain(keep);
        *self = std::mem::take(&mut self.records).into();
    }

    fn index(&mut self, address: &PrimitiveAddress, record: PrimitiveRecord) {
        let is_stem = address.is_marker() && !address.name.is_empty();
        if !record.is_fetched_by_clients(address) && !is_stem {
            self.exceptions.insert(address.clone(), record);
        } else if !record.is_ordinary(address) && !is_stem {
            self.deleted_exceptions.insert((Reverse(record.since), address.clone()), ());
        }
        if record.is_deleted {
            self.tombstones.extend((!address.is_marker()).then(|| (address.clone(), ())));
        } else {
            *self.live.entry(address.partition_group.clone()).or_default() += 1;
            self.non_canonical.extend(non_canonical_key(address).map(|key| (key, ())));
        }
    }
}

fn non_canonical_key(address: &PrimitiveAddress) -> Option<(PrimitiveAddress, String)> {
    let name = names::canonical(&address.name);
    (name != address.name)
        .then(|| (PrimitiveAddress { name: name.into_owned(), ..address.clone() }, address.name.clone()))
}

impl From<Records> for PrimitiveRegistry {
    fn from(records: Records) -> Self {
        let mut registry = Self::default();
        records.iter().for_each(|(address, record)| registry.index(address, *record));
        Self { records, ..registry }
    }
}

impl From<PrimitiveRegistry> for Records {
    fn from(registry: PrimitiveRegistry) -> Self {
        registry.records
    }
}
