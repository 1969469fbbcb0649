//! Detects removed files from gaps in the stored Raft state.

use std::io;

use coterie_store::log::InspectedPartition;
use coterie_store::{Log, Snapshots};

/// Checks that no partition lacks the start of its log. A Raft log starts at index 0, or right after the purged
/// entries.
///
/// An absent partition proves nothing: a voter records the formation before its first entry arrives.
pub(super) fn check_partitions(partitions: &[InspectedPartition]) -> Result<(), String> {
    for InspectedPartition { partition, state } in partitions {
        let expected = state.purged.as_ref().map_or(0, |(index, _)| index.saturating_add(1));
        if let Some(first) = state.first.filter(|first| *first > expected) {
            return Err(format!("partition {partition} lacks the entries {expected} to {}", first - 1));
        }
        if state.committed.is_some() && state.vote.is_none() {
            return Err(format!("partition {partition} lacks its vote"));
        }
    }
    Ok(())
}

/// Finds a partition that has purged entries but no snapshot. Entries are purged only after their snapshot is durable.
pub(super) fn without_snapshot(log: &Log, snapshots: &Snapshots) -> io::Result<Option<String>> {
    for key in log.partitions() {
        if log.partition(&key).state().purged.is_some() && !snapshots.exists(&key)? {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
