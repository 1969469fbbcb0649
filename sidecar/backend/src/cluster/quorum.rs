//! Logs the loss and the return of quorums, as this sidecar sees them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::status::StatusCollector;
use crate::base::state::SidecarState;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Consecutive checks that must show a change before it is logged. An election takes less time with every timing
/// profile.
const CHECKS_BEFORE_LOGGING: u32 = 4;

/// Logs each loss and return of a quorum once.
pub(crate) async fn log_changes(status: Arc<StatusCollector>) {
    let StatusCollector { sidecar, network, cluster_view, .. } = &*status;
    let mut outage = Outage::default();
    let (mut peers, mut leaders) = (network.peer_monitor.changes(), cluster_view.subscribe_to_leaders());
    while *sidecar.state().borrow() == SidecarState::Running {
        let groups = status.partition_groups();
        let without_quorum = groups.iter().flat_map(|group| {
            let partitions = group.partitions.iter().filter(|partition| !partition.has_quorum);
            partitions.map(|partition| format!("{}/{}", group.name, partition.partition))
        });
        let Change { lost, restored } = outage.observe(without_quorum.collect());
        if !lost.is_empty() {
            let (partitions, unreachable) = (list(lost), list(status.unreachable_hosts(&groups)));
            tracing::warn!(
                partitions,
                unreachable,
                "quorum lost, writes and elections fail until enough members are back"
            );
        }
        if !restored.is_empty() {
            tracing::info!(partitions = list(restored), "quorum restored");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        if sidecar.is_client() && outage.differing_checks == 0 {
            tokio::select! {
                _ = peers.changed() => {}
                _ = leaders.changed() => {}
            }
        }
    }
}

fn list(names: BTreeSet<String>) -> String {
    Vec::from_iter(names).join(",")
}

/// The partitions whose loss of quorum has been logged.
#[derive(Default)]
struct Outage {
    logged: BTreeSet<String>,
    differing_checks: u32,
}

#[derive(Default)]
struct Change {
    lost: BTreeSet<String>,
    restored: BTreeSet<String>,
}

impl Outage {
    fn observe(&mut self, without_quorum: BTreeSet<String>) -> Change {
        self.differing_checks = if without_quorum == self.logged { 0 } else { self.differing_checks + 1 };
        if self.differing_checks < CHECKS_BEFORE_LOGGING && !without_quorum.is_empty() {
            return Change::default();
        }
        let change = Change { lost: &without_quorum - &self.logged, restored: &self.logged - &without_quorum };
        *self = Self { logged: without_quorum, differing_checks: 0 };
        change
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the log lines for successive checks. Each letter is a partition without a quorum.
    fn logged(checks: &[&str]) -> Vec<String> {
        let mut outage = Outage::default();
        let changes = checks.iter().map(|check| outage.observe(check.chars().map(String::from).collect()));
        let lines = changes.map(|change| format!("-{} +{}", list(change.lost), list(change.restored)));
        lines.filter(|line| line != "- +").collect()
    }

    #[test]
    fn an_outage_is_logged_once_and_an_election_never() {
        assert!(logged(&["a", "a", "", "a", "a", ""]).is_empty());
        assert_eq!(logged(&["a", "ab", "ab", "ab", "ab", "ab", "ab", "ab", "b", "", ""]), ["-a,b +", "- +a,b"]);
    }
}
