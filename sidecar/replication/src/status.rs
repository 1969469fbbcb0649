//! What a replica reports about the leader and the membership of its partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coterie_core::{MemberName, NodeId};
use openraft::async_runtime::Instant as _;
use tokio::sync::watch;

use crate::types::RaftMetrics;

/// The leader of the partition, as this replica knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The last leader that this replica heard of, which may have failed since. `None` before the first election and
    /// during elections.
    pub leader: Option<MemberName>,
    /// The Raft term, or the epoch of a partition in memory. Terms only rise, and at most one leader commits in a term.
    pub term: u64,
    /// Whether this replica leads and has applied everything that was committed before its term. Session timers may
    /// then run here. Another replica may already lead without this one knowing: only a commit or a confirmation proves
    /// leadership.
    pub leading: bool,
    /// On the leader, whether responses of a majority keep arriving, however late. That proves no lease. On a follower,
    /// whether the leader was heard from within the lease.
    pub has_quorum: bool,
}

impl Leadership {
    /// Publishes this value, and wakes the receivers only if it differs from the previous one.
    pub(crate) fn publish(self, sender: &watch::Sender<Self>) {
        sender.send_if_modified(|published| {
            let changed = *published != self;
            *published = self;
            changed
        });
    }
}

/// Waits for `work`, however slow it is, while the replica has a quorum. Returns `None` at `timeout`, or as soon as the
/// replica has no quorum after the first two leases.
pub(crate) async fn while_in_quorum<T>(
    leadership: &watch::Receiver<Leadership>,
    lease: Duration,
    timeout: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let given_up = async {
        tokio::time::sleep(timeout.min(2 * lease)).await;
        let mut leadership = leadership.clone();
        let lost = async { drop(leadership.wait_for(|now| !now.has_quorum).await) };
        _ = tokio::time::timeout(timeout.saturating_sub(2 * lease), lost).await;
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = given_up => None,
    }
}

/// The membership of a partition, as one replica knows it. A removed replica keeps its last view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The index of the log entry that set this membership. `None` while this replica knows no membership.
    pub index: Option<u64>,
    /// Whether this membership is known to be committed. An uncommitted one may revert to its predecessor.
    pub is_committed: bool,
    /// The voter sets. A joint configuration has two, the old and the new one, and every decision needs a majority of
    /// each. Empty while this replica knows no membership.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Every replica. A replica that is in no voter set is a learner.
    pub replicas: BTreeMap<NodeId, ReplicaStatus>,
}

/// One replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The member that hosts the replica.
    pub member: MemberName,
    /// The index up to which the replica has acknowledged the leader's log as durable. Only the leader knows it.
    pub matched_index: Option<u64>,
    /// The milliseconds since the leader sent the last heartbeat that the replica acknowledged. Only the leader knows
    /// it, and only for other replicas.
    pub silent_ms: Option<u64>,
}

impl Membership {
    /// Returns whether this is a joint configuration.
    pub fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }

    /// Returns whether a node is in any voter set.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
    }
}

impl From<&RaftMetrics> for Membership {
    fn from(metrics: &RaftMetrics) -> Self {
        let stored = &metrics.membership_config;
        let voters = stored.membership().get_joint_config();
        let replicas = stored.membership().nodes().map(|(node, raft_node)| {
            let matched = metrics.replication.as_ref().and_then(|matched| matched.get(node)?.as_ref());
            let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(node)?.as_ref());
            let status = ReplicaStatus {
                member: MemberName(raft_node.member.clone()),
                matched_index: matched.map(|id| id.index()),
                silent_ms: heard.map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)),
            };
            (NodeId(*node), status)
        });
        Self {
            index: stored.log_id().as_ref().map(|id| id.index()),
            is_committed: metrics.committed_membership_config == *stored,
            voters: voters.iter().map(|side| side.iter().copied().map(NodeId).collect()).collect(),
            replicas: replicas.collect(),
        }
    }
}
