//! Finds a partition's groups with shards, and their timers, without visiting the other groups.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use super::assignment::Assignment;
use crate::ids::GroupName;

/// The numbers of one group's shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardStatus {
    /// The group.
    pub group: GroupName,
    /// Its shards.
    pub count: usize,
    /// Those for which no member has room.
    pub unowned: usize,
    /// Those whose owner is asked to release them.
    pub releasing: usize,
    /// Those without an owner, because their last one has given them up.
    pub backing_off: usize,
    /// Those that were given up lately, with or without an owner.
    pub failing: usize,
    /// The members that take shards.
    pub takers: usize,
}

/// An index of the groups with shards; not in a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ShardIndex {
    /// The count and the due time of each group.
    by_group: BTreeMap<GroupName, (u32, Option<u64>)>,
    by_due_time: BTreeSet<(u64, GroupName)>,
    total: u64,
}

impl ShardIndex {
    /// Returns the shards of all groups.
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Records a group's state after a change.
    pub(super) fn update(&mut self, group: &GroupName, shards: Option<&Assignment>) {
        if let Some((name, (count, due_ms))) = self.by_group.remove_entry(group) {
            self.total -= u64::from(count);
            if let Some(due_ms) = due_ms {
                self.by_due_time.remove(&(due_ms, name));
            }
        }

        let Some(shards) = shards else { return };
        let due_ms = shards.rebalance_due_ms();
        self.total += u64::from(shards.count());
        self.by_due_time.extend(due_ms.map(|due_ms| (due_ms, group.clone())));
        self.by_group.insert(group.clone(), (shards.count(), due_ms));
    }
}

impl Machine {
    /// Returns the groups for which the leader should propose [`crate::command::ShardOp::Rebalance`] at this partition
    /// time.
    pub fn rebalances_due(&self, time_ms: u64) -> impl Iterator<Item = &GroupName> {
        self.shard_index.by_due_time.iter().take_while(move |(due_ms, _)| *due_ms <= time_ms).map(|(_, group)| group)
    }

    pub(crate) fn has_shards(&self, group: &GroupName) -> bool {
        self.shard_index.by_group.contains_key(group)
    }

    /// Iterates over the groups with shards, ordered by name.
    pub fn shard_statuses(&self) -> impl Iterator<Item = ShardStatus> {
        self.shard_index.by_group.keys().filter_map(|group| {
            let shards = self.groups.get(group)?.shards.as_ref()?;
            Some(ShardStatus {
                group: group.clone(),
                count: shards.shards().len(),
                unowned: shards.unowned(),
                releasing: shards.releasing(),
                backing_off: shards.backing_off(),
                failing: shards.failures().len(),
                takers: shards.takers().len(),
            })
        })
    }
}
