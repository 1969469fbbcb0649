//! What only the leader of a partition reports, so that each queue, group and follower has one series.

use coterie_core::command::QueueStatus;
use coterie_core::machine::group_leadership::GroupLeadership;
use coterie_core::machine::{Machine, ShardStatus};
use coterie_core::{MemberName, PartitionGroupName, PartitionId, QueueId};

use crate::base::limits::METRICS_GROUPS_MAX;
use crate::base::partitions::Partitions;

/// The state of the partitions that this member leads.
#[derive(Default)]
pub(super) struct LedPartitions {
    pub(super) queues: Vec<(PartitionGroupName, QueueId, QueueStatus)>,
    /// At most [`METRICS_GROUPS_MAX`].
    pub(super) groups: Vec<(PartitionGroupName, GroupLeadership)>,
    pub(super) groups_omitted: usize,
    /// At most [`METRICS_GROUPS_MAX`]. Groups with unowned or failing shards come first, so that the limit hides no alert.
    pub(super) shards: Vec<(PartitionGroupName, ShardStatus)>,
    /// The log entries that each other replica lacks.
    pub(super) lags: Vec<(PartitionId, MemberName, u64)>,
}

impl LedPartitions {
    pub(super) fn collect(partitions: &Partitions, own: &MemberName) -> Self {
        let mut led = Self::default();
        for (id, partition) in partitions.all().into_iter().filter(|(_, partition)| partition.is_leading()) {
            partition.with_machine(|machine| led.add_primitives(&id.group, machine));
            let applied = partition.applied().borrow().index;
            for replica in partition.membership().replicas.into_values().filter(|replica| replica.member != *own) {
                led.add_lag(&id, replica.member, applied.saturating_sub(replica.matched_index.unwrap_or(0)));
            }
        }
        led
    }

    fn add_primitives(&mut self, partition_group: &PartitionGroupName, machine: &Machine) {
        let queues = machine.queue_statuses();
        self.queues.extend(queues.map(|(queue, status)| (partition_group.clone(), queue.clone(), status)));
        let room = METRICS_GROUPS_MAX - self.groups.len();
        self.groups.extend(machine.group_leaderships().take(room).map(|group| (partition_group.clone(), group)));
        self.groups_omitted += machine.group_count().saturating_sub(room);

        self.shards.extend(machine.shard_statuses().map(|status| (partition_group.clone(), status)));
        self.shards.sort_by_key(|(_, status)| status.unowned == 0 && status.failing == 0);
        self.shards.truncate(METRICS_GROUPS_MAX);
    }

    /// While a member's data directory is replaced, a membership may have its name twice. A scrape must not.
    fn add_lag(&mut self, partition: &PartitionId, member: MemberName, lag: u64) {
        let mut of_partition = self.lags.iter_mut().rev().take_while(|(id, ..)| id == partition);
        match of_partition.find(|(_, name, _)| *name == member) {
            Some((.., known)) => *known = lag.max(*known),
            None => self.lags.push((partition.clone(), member, lag)),
        }
    }
}
