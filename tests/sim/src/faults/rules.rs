//! Withdraws and restores the rights of client sidecars. Each host has a schedule of its own.

use std::time::Duration;

use coterie_core::tenancy::Access;
use coterie_workloads::rng::SeededRng;

use crate::cluster::Cluster;
use crate::tenants;
use crate::world::CLIENT_HOSTS;

/// How long a host keeps its rights.
const GRANTED_MS: (u64, u64) = (500, 4_000);
/// A withdrawal ends between two keep-alives, around the expiry of the session, or well after it.
const WITHDRAWN_MS: [(u64, u64); 3] = [(50, 1_000), (2_000, 6_000), (6_000, 9_000)];

/// The next change of a host's access.
#[derive(Clone, Copy, Debug)]
pub(super) struct RuleChange {
    host: &'static str,
    is_withdrawal: bool,
}

/// The schedule of one simulation.
pub(super) struct RuleChanges(SeededRng);

impl RuleChanges {
    pub(super) fn from_seed(seed: u64) -> Self {
        Self(SeededRng::new(seed, "rules"))
    }

    /// Returns each host's first change and its time. A run without rules has none.
    pub(super) fn first(&self, cluster: &Cluster<'_>) -> Vec<(Duration, RuleChange)> {
        if !cluster.history.observations().rights.has_rules() {
            return Vec::new();
        }
        CLIENT_HOSTS.map(|host| self.schedule(cluster, RuleChange { host, is_withdrawal: true })).to_vec()
    }

    /// Requests a change. Returns the host's next one and its time.
    pub(super) fn apply(&self, cluster: &Cluster<'_>, change: RuleChange) -> (Duration, RuleChange) {
        let RuleChange { host, is_withdrawal } = change;
        let choices = if is_withdrawal { [Access::None, Access::Read] } else { [Access::Use, Access::Administer] };
        let access = self.0.choose(&choices).min(tenants::access_max(host));

        let history = &cluster.history;
        history.note(host, &format!("FAULT Rules {access:?}"));
        history.observations().rights.request([(host, access)], history.now_ms());
        self.schedule(cluster, RuleChange { host, is_withdrawal: !is_withdrawal })
    }

    fn schedule(&self, cluster: &Cluster<'_>, change: RuleChange) -> (Duration, RuleChange) {
        let (least_ms, most_ms) = if change.is_withdrawal { GRANTED_MS } else { self.0.choose(&WITHDRAWN_MS) };
        (cluster.sim.elapsed() + self.0.millis(least_ms, most_ms), change)
    }
}
