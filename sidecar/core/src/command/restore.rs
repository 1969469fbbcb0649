//! The steps of a restore in the management group; docs/design/backups.md has the whole sequence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{MemberName, PartitionGroupName, Run};
use crate::registry::{PartitionGroupRecord, PrimitiveAddress, PrimitiveRecord};
use crate::tenancy::Tenancy;
use crate::timeline::Timeline;

/// A step of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreOp {
    /// Deletes the partition groups, which must hold no primitive, and supersedes any unfinished restore. Replies with
    /// the generation of the restored partitions, which also identifies this attempt.
    Begin(Timeline),
    /// Adds records of the backup's primitives.
    AddPrimitives {
        /// The reply to [`RestoreOp::Begin`].
        generation: u64,
        /// The records.
        primitives: Vec<(PrimitiveAddress, PrimitiveRecord)>,
    },
    /// Creates the partition groups. Each of their replicas must have received its state.
    Finish(RestorePlan),
    /// [`RestoreOp::Finish`] for a backup with rules or quotas. Those that the cluster has already stay. The last
    /// field has the held defaults of namespaces.
    FinishWithTenancies(RestorePlan, BTreeMap<PartitionGroupName, Arc<Tenancy>>, BTreeMap<String, PartitionGroupName>),
    /// [`RestoreOp::FinishWithTenancies`], and the namespaces that use the backup's default partition group.
    FinishWithUsers(
        RestorePlan,
        BTreeMap<PartitionGroupName, Arc<Tenancy>>,
        BTreeMap<String, PartitionGroupName>,
        BTreeSet<String>,
    ),
}

/// Where the partitions of a backup go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePlan {
    /// The reply to [`RestoreOp::Begin`].
    pub generation: u64,
    /// The partition groups, placed on the members of the new cluster.
    pub groups: Vec<PartitionGroupRecord>,
    /// The processes that receive replicas. A process that restarts discards them, so the restore then fails.
    pub runs: BTreeMap<MemberName, Run>,
    /// The backup's default partition group.
    pub default_group: Option<PartitionGroupName>,
}
