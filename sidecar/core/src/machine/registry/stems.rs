//! Keeps a name that has lost its record in its default partition.
//!
//! In a partition group in memory the record decides the partition. Without it the name could be created again with another
//! replication, while the default partition still has its terms or takes writes from a sidecar whose view lags. The registry
//! cannot remember every such name, so it remembers their *stems*, which generated names share. A stem is stored as a marker,
//! so snapshots and backups carry it in their released formats.

use crate::ids::{PrimitiveKind, Revision};
use crate::limits::STEMS_MAX;
use crate::registry::{ClusterRegistry, PrimitiveAddress, Protocol};

impl ClusterRegistry {
    /// Remembers the stem of a name that loses a record without options.
    pub(super) fn remember_stem(&mut self, address: &PrimitiveAddress, revision: Revision) {
        let group = self.partition_groups.get(&address.partition_group);
        let has_choice = group.is_some_and(|group| group.protocol == Protocol::PrimaryBackup);
        // A lock reserves its name before it moves.
        if !has_choice || address.kind == PrimitiveKind::Lock.label() || self.may_have_lost_record(address) {
            return;
        }

        let watermark = PrimitiveAddress::watermark(&address.partition_group);
        let later = self.primitives.iter_from(&watermark).map(|(other, _)| other).filter(|other| **other != watermark);
        let stems =
            later.take_while(|other| other.is_marker() && other.partition_group == address.partition_group).count();

        let [own, any] = markers(address);
        self.primitives.set_marker(if stems < STEMS_MAX { own } else { any }, revision);
    }

    /// Returns whether a name without a record may have been used in its default partition.
    pub(super) fn may_have_lost_record(&self, address: &PrimitiveAddress) -> bool {
        markers(address).iter().any(|marker| self.primitives.contains_key(marker))
    }
}

/// Returns the marker of a name's stem, and that of all names of its kind.
fn markers(address: &PrimitiveAddress) -> [PrimitiveAddress; 2] {
    let PrimitiveAddress { partition_group, kind, name } = address;
    [format!("{kind}/{}", stem(name)), kind.clone()].map(|name| PrimitiveAddress::marker(partition_group, name))
}

/// Returns a name up to its first decimal or hexadecimal number. The result is replicated state.
pub(super) fn stem(name: &str) -> &str {
    match name.split_once(|letter: char| letter.is_ascii_digit()) {
        Some((start, _)) => start.trim_end_matches(|letter: char| letter.is_ascii_hexdigit()),
        None => name,
    }
}
