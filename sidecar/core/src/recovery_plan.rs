//! The plan of a recovery from a lost majority, which the operator and `coterie recover` share.
//!
//! ```text
//!  surveys ── propose ──▶ plan ── a person confirms ──▶ stored plan ── resumptions ──▶ Admin.Recover
//!                                                        ▲        │
//!                                                        └ extend ┘ until `progress` is `Recovered`
//! ```
//!
//! The caller stores a plan before it acts on it. So a partition resumes from the same replica and with the same
//! recovery number, however often the caller restarts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{MemberName, NodeId, PartitionId};
use crate::recovery::{LostQuorum, MemberSurvey, lost_partitions};

/// The data directories that a recovery discards, and the partitions that it resumes. The command line stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// The lost data directories, with their members.
    pub lost: BTreeMap<NodeId, MemberName>,
    /// The partitions that lost a majority.
    pub partitions: Vec<PlannedPartition>,
}

/// A partition in a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedPartition {
    /// The partition.
    pub partition: PartitionId,
    /// The surviving members with the term and index of their last log entry. The partition resumes from the first.
    pub survivors: Vec<(MemberName, (u64, u64))>,
    /// The members whose replicas are lost.
    pub lost: Vec<MemberName>,
    /// The recovery number; `None` until the surviving replica is open.
    pub recovery: Option<u64>,
}

/// A partition that resumes without a majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumePartition {
    /// The partition's group.
    pub partition_group: String,
    /// The partition's number.
    pub partition: u32,
    /// The member whose replica the partition resumes from.
    pub source: String,
    /// The recovery number.
    pub recovery: u64,
}

/// Why there is nothing to confirm.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPlan {
    /// No partition has lost its majority.
    #[error("every partition has a majority of its members: there is nothing to recover")]
    NotNeeded,
    /// One of these members may have the most complete log.
    #[error("{} responds but has not reported its replicas yet; see its logs", list(.0))]
    Unreported(BTreeSet<MemberName>),
}

/// What a confirmed recovery waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryProgress {
    /// The member that this partition must resume from does not respond.
    SourceSilent(ResumePartition),
    /// A partition lacks a majority until empty data directories replace the lost ones.
    AwaitsReplacements,
    /// No member has a replica of these partitions.
    WithoutReplica(Vec<PartitionId>),
    /// No partition needs a lost member.
    Recovered,
}

impl RecoveryPlan {
    /// Plans from the surveys of all members that respond. No recovery number of the `others` is reused.
    ///
    /// # Errors
    /// No partition needs a recovery, or none can be planned yet.
    pub fn propose(surveys: &[MemberSurvey], others: &[Self]) -> Result<Self, NoPlan> {
        let (ready, waiting): (Vec<_>, Vec<_>) =
            lost_partitions(surveys).into_iter().partition(|found| found.unreported.is_empty());
        match (ready.is_empty(), waiting.is_empty()) {
            (true, true) => Err(NoPlan::NotNeeded),
            (true, false) => Err(NoPlan::Unreported(waiting.into_iter().flat_map(|found| found.unreported).collect())),
            (false, _) => Ok(Self {
                lost: ready.iter().flat_map(|found| found.lost_voters.clone()).collect(),
                partitions: ready.iter().map(|found| PlannedPartition::new(found, others)).collect(),
            }),
        }
    }

    /// Returns the lost members that do not respond, not even from another data directory.
    pub fn silent_members(&self, surveys: &[MemberSurvey]) -> BTreeSet<&MemberName> {
        self.lost.values().filter(|member| !responds(surveys, member.as_str())).collect()
    }

    /// Returns whether the management group is recovered, which empties the in-memory partition groups.
    pub fn includes_management_group(&self) -> bool {
        self.partitions.iter().any(|planned| planned.partition.group.is_system())
    }

    /// Returns the partitions that have a recovery number and still lack a majority.
    pub fn resumptions(&self, surveys: &[MemberSurvey]) -> Vec<ResumePartition> {
        let found = lost_partitions(surveys);
        let pending = self.partitions.iter().filter(|planned| found.iter().any(|it| it.partition == planned.partition));
        pending.filter_map(PlannedPartition::resumption).collect()
    }

    /// Adds what the members could not report when the plan was confirmed. It discards no further member.
    pub fn extend(&mut self, surveys: &[MemberSurvey], others: &[Self]) {
        for found in lost_partitions(surveys).iter().filter(|found| found.unreported.is_empty()) {
            let present = PlannedPartition::new(found, others);
            match self.partitions.iter_mut().find(|planned| planned.partition == found.partition) {
                Some(planned)
                    if planned.recovery.is_none() && present.survivors.first() == planned.survivors.first() =>
                {
                    planned.recovery = present.recovery;
                }
                Some(_) => {}
                // The partition was unknown while the management group was down, and it lost only confirmed members.
                None if found.lost_voters.keys().all(|node| self.lost.contains_key(node)) => {
                    self.partitions.push(present)
                }
                None => {}
            }
        }
    }

    /// Returns what the recovery waits for. `registered` has the Raft partitions in the registry, or is `None` while the
    /// management group has no quorum.
    pub fn progress(&self, surveys: &[MemberSurvey], registered: Option<Vec<PartitionId>>) -> RecoveryProgress {
        if let Some(stuck) = self.resumptions(surveys).into_iter().find(|it| !responds(surveys, &it.source)) {
            return RecoveryProgress::SourceSilent(stuck);
        }
        let Some(mut missing) = registered.filter(|_| lost_partitions(surveys).is_empty()) else {
            return RecoveryProgress::AwaitsReplacements;
        };

        let reported: BTreeSet<_> = surveys.iter().flat_map(|it| &it.replicas).map(|it| &it.partition).collect();
        missing.retain(|partition| !partition.group.is_system() && !reported.contains(partition));
        if missing.is_empty() { RecoveryProgress::Recovered } else { RecoveryProgress::WithoutReplica(missing) }
    }
}

impl PlannedPartition {
    fn new(found: &LostQuorum, others: &[RecoveryPlan]) -> Self {
        let same = others.iter().flat_map(|other| &other.partitions).filter(|other| other.partition == found.partition);
        let used = same.filter_map(|other| other.recovery).max().unwrap_or_default();
        Self {
            partition: found.partition.clone(),
            survivors: found.survivors.clone(),
            lost: found.lost_voters.values().cloned().collect(),
            recovery: found.recovery.map(|recovery| recovery.max(used.saturating_add(1))),
        }
    }

    /// Returns the member whose replica the partition resumes from.
    pub fn source(&self) -> Option<&MemberName> {
        self.survivors.first().map(|(member, _)| member)
    }

    fn resumption(&self) -> Option<ResumePartition> {
        Some(ResumePartition {
            partition_group: self.partition.group.0.clone(),
            partition: self.partition.index,
            source: self.source()?.0.clone(),
            recovery: self.recovery?,
        })
    }
}

fn responds(surveys: &[MemberSurvey], member: &str) -> bool {
    surveys.iter().any(|survey| survey.member.as_str() == member)
}

/// Lists members or partitions for a message, sorted and each once.
pub fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let names: BTreeSet<String> = items.into_iter().map(|item| item.to_string()).collect();
    Vec::from_iter(names).join(", ")
}
