//! What the slow scenario observes of pods and replicas, and what its driver asks of them.

use std::collections::BTreeMap;

use coterie_core::PartitionId;

/// The observations of one run. Times are milliseconds since its start.
#[derive(Default)]
pub(crate) struct Progress {
    /// By host.
    pub pods: BTreeMap<&'static str, PodProgress>,
    pub partitions: BTreeMap<PartitionId, PartitionProgress>,
    /// The load that a pod is to start.
    pub bulk_request: Option<Bulk>,
    /// When each write of that load was acknowledged.
    pub bulk_writes_ms: Vec<u64>,
    /// Whether the members are to start their inspectors.
    pub is_inspecting: bool,
}

impl Progress {
    pub fn pod(&mut self, host: &'static str) -> &mut PodProgress {
        self.pods.entry(host).or_default()
    }

    /// Returns the partition of the applications' data and sessions.
    pub fn data_partition(&self) -> Option<&PartitionProgress> {
        self.partitions.iter().find(|(id, _)| !id.group.is_system()).map(|(_, partition)| partition)
    }

    /// Returns the pod that was last told that it leads the group.
    pub fn leading_pod(&self) -> Option<&'static str> {
        let told = self.pods.iter().filter_map(|(host, pod)| Some((pod.lead.last()?.from_ms, *host)));
        told.max().map(|(_, host)| host)
    }
}

/// What the applications of one pod achieved.
#[derive(Default)]
pub(crate) struct PodProgress {
    /// When each write was acknowledged.
    pub writes_ms: Vec<u64>,
    /// When each read was answered.
    pub reads_ms: Vec<u64>,
    pub has_joined: bool,
    pub lock: Vec<Guarantee>,
    pub lead: Vec<Guarantee>,
    /// When a claim ended for good, and which.
    pub losses: Vec<(u64, &'static str)>,
}

/// A period in which an application may act on a claim.
#[derive(Clone, Copy)]
pub(crate) struct Guarantee {
    pub from_ms: u64,
    pub until_ms: u64,
}

/// What the replicas of one partition reported.
#[derive(Default)]
pub(crate) struct PartitionProgress {
    /// When a replica first had each term, with or without a leader.
    pub terms: BTreeMap<u64, u64>,
    /// By term, when its leader had first committed, and its host.
    pub leaders: BTreeMap<u64, (u64, &'static str)>,
    /// The applied revision on each host.
    pub revisions: BTreeMap<&'static str, u64>,
}

impl PartitionProgress {
    pub fn leader(&self) -> Option<&'static str> {
        self.leaders.last_key_value().map(|(_, (_, host))| *host)
    }
}

/// Large or many writes. Each writer has one in flight, and makes at least one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bulk {
    pub writers: usize,
    pub value_bytes: usize,
    pub duration_ms: u64,
}
