//! The steps of a restore in the management group; docs/design/backup-and-recovery.md has the whole sequence.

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
    /// [`RestoreOp::BeginDated`] for the counted generations of a timeline. Like the three ways to finish them, it is found
    /// only in the logs of earlier releases.
    Begin(Timeline),
    /// Adds records of the backup's primitives.
    AddPrimitives {
        /// The reply to [`RestoreOp::BeginDated`].
        generation: u64,
        /// The records.
        primitives: Vec<(PrimitiveAddress, PrimitiveRecord)>,
    },
    /// [`RestoreOp::FinishDated`] for a counted generation, and a backup without rules.
    Finish(RestorePlan),
    /// [`RestoreOp::Finish`], and the first two fields of [`RestoredTenants`].
    FinishWithTenancies(RestorePlan, BTreeMap<PartitionGroupName, Arc<Tenancy>>, BTreeMap<String, PartitionGroupName>),
    /// [`RestoreOp::Finish`], and all fields of [`RestoredTenants`].
    FinishWithUsers(
        RestorePlan,
        BTreeMap<PartitionGroupName, Arc<Tenancy>>,
        BTreeMap<String, PartitionGroupName>,
        BTreeSet<String>,
    ),
    /// Deletes the partition groups, which must hold no primitive, and supersedes any unfinished restore. Replies with
    /// the generation of the restored partitions, which is at least this one, and also identifies this attempt.
    BeginDated(u64),
    /// Creates the partition groups, and starts the timeline. Each of their replicas must have received its state.
    FinishDated(Timeline, RestorePlan, RestoredTenants),
}

/// What a backup knows about tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTenants {
    /// The rules and quotas. Those that the cluster has already stay.
    pub tenancies: BTreeMap<PartitionGroupName, Arc<Tenancy>>,
    /// The held defaults of namespaces.
    pub held_defaults: BTreeMap<String, PartitionGroupName>,
    /// The namespaces that use the backup's default partition group.
    pub users: BTreeSet<String>,
}

/// Where the partitions of a backup go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePlan {
    /// The reply to [`RestoreOp::BeginDated`].
    pub generation: u64,
    /// The partition groups, placed on the members of the new cluster.
    pub groups: Vec<PartitionGroupRecord>,
    /// The processes that receive replicas. A process that restarts discards them, so the restore then fails.
    pub runs: BTreeMap<MemberName, Run>,
    /// The backup's default partition group.
    pub default_group: Option<PartitionGroupName>,
}
