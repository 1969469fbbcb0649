//! Records the moves of replicas.
//!
//! | protocol | a move ends when | cancelling it |
//! |---|---|---|
//! | Raft | the partition's leader confirms the new voters | marks the record as unconfirmed; the leader then reports its voters, old or new |
//! | primary-backup | the leaving replicas have left the in-sync set | places the leaving replicas again, in a new epoch |
//!
//! Only its leader knows how far a Raft partition has moved, so every old and new host keeps its data until the report.

use super::validate_replicas;
use crate::command::{Outcome, ReplicaMove, Reply};
use crate::ids::{MemberName, NodeId, PartitionId, Run};
use crate::registry::{ClusterRegistry, PartitionGroupRecord};
use crate::{validate, version};

impl ClusterRegistry {
    pub(super) fn move_replicas(
        &mut self,
        ReplicaMove { partition: id, from, to }: &ReplicaMove,
        version: u32,
    ) -> Outcome {
        let Some((_, partition)) = self.partition(id) else {
            return Err(validate::invalid("partition", format_args!("there is no partition {id}")));
        };
        let cancels = version >= version::CANCELLED_MOVES && partition.is_move_cancelled_by(to, &self.members);
        if partition.replicas != *from || !(cancels || partition.may_move(&self.members)) {
            return Ok(Reply::Done);
        }

        validate_replicas(to, id.index, to.len())?;
        // An existing replica's member may have no record after a recovery of the management group, so check only new
        // ones. A cancellation adds none.
        let new: Vec<_> = to.iter().filter(|replica| !cancels && !from.contains(replica)).cloned().collect();
        self.check_replicas(&new, id.index)?;
        let is_retired = |name| self.members.get(name).is_some_and(|member| member.is_retired);
        if let Some((name, _)) = new.iter().find(|replica| is_retired(&replica.0)) {
            return Err(validate::invalid("to", format_args!("`{name}` is retired, and is to carry nothing")));
        }

        let runs_of = |replicas: &[(MemberName, NodeId)], others: &[(MemberName, NodeId)]| {
            let only = replicas.iter().filter(|replica| partition.configuration.is_some() && !others.contains(replica));
            only.map(|(name, _)| self.run_of(name)).collect::<Result<Vec<Run>, _>>()
        };
        let (gone, new) = (runs_of(from, to)?, runs_of(to, from)?);
        let group = self.group_mut(&id.group);
        let partition = group.and_then(|group| group.partition_mut(id.index)).expect("the record was checked above");
        match &mut partition.configuration {
            None if cancels => partition.is_unconfirmed = true,
            None => (partition.replicas, partition.previous_voters) = (to.clone(), Some(from.clone())),
            Some(configuration) => {
                (partition.replicas, *configuration) = (to.clone(), configuration.moved(&gone, &new))
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn confirm_voters(&mut self, partition: &PartitionId, replicas: &[(MemberName, NodeId)], version: u32) {
        if *partition == PartitionId::system() && self.management.is_none() {
            self.management = Some(PartitionGroupRecord::management(replicas.to_vec()));
        }

        // A voter may have lost its data directory while the record did not list it.
        let replacement = |(name, node): &(MemberName, NodeId)| {
            let member = self.members.get(name).filter(|member| member.lost_data_dirs.contains(node))?;
            (version >= version::CANCELLED_MOVES).then(|| (name.clone(), *node, member.node))
        };
        let replacements: Vec<_> = replicas.iter().filter_map(replacement).collect();

        let group = self.group_mut(&partition.group);
        let record = group.and_then(|group| group.partition_mut(partition.index));
        if let Some(record) = record {
            if std::mem::take(&mut record.is_unconfirmed) {
                record.replicas = replicas.to_vec();
            }
            let are_there = record.replicas.iter().all(|replica| replicas.contains(replica));
            if record.replicas.len() == replicas.len() && are_there {
                record.previous_voters = None;
                replacements.iter().for_each(|(name, lost, by)| record.replace(name, *lost, *by));
            }
        }
    }
}
