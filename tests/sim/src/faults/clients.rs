//! Faults of client sidecars. They have a schedule and a random stream of their own, and overlap with those of members.

use std::time::Duration;

use coterie_workloads::rng::SeededRng;

use super::links::{LinkEffect, LinkFault};
use super::{FaultKind, Remedy};
use crate::cluster::{Cluster, CrashLoss};
use crate::world::{CLIENT_HOSTS, HOSTS};

/// The range of the gap between two faults.
const GAP_MS: (u64, u64) = (50, 3_000);
/// A fault lasts up to one of these. The longest outlasts a session.
const DURATION_MS_MAX: [u64; 3] = [100, 2_500, 10_000];
const SLOW: LinkEffect = LinkEffect::Slow(Duration::from_millis(300));

/// The schedule of one simulation.
pub(super) struct ClientFaults(SeededRng);

impl ClientFaults {
    pub(super) fn from_seed(seed: u64) -> Self {
        Self(SeededRng::new(seed, "faults of clients"))
    }

    /// Returns the time of the next fault, or `None` without client sidecars.
    pub(super) fn next(&self, cluster: &Cluster<'_>) -> Option<Duration> {
        cluster.has_clients().then(|| cluster.sim.elapsed() + self.0.millis(GAP_MS.0, GAP_MS.1))
    }

    /// Injects a fault, unless the chosen host cannot have it. Returns its kind, its end and its remedies.
    pub(super) fn inject(&self, cluster: &mut Cluster<'_>) -> Option<(FaultKind, Duration, Vec<Remedy>)> {
        let rng = &self.0;
        let (kind, client) = (rng.choose(FaultKind::of_clients()), rng.choose(&CLIENT_HOSTS));
        let duration = rng.millis(1, rng.choose(&DURATION_MS_MAX));
        let (is_up, process) = (cluster.sim.is_host_running(client), cluster.sim_host(client).process.clone());

        let link = |host, other, effect| Remedy::Link(LinkFault { host, other, effect });
        let remedies = match kind {
            FaultKind::ClientCrash if is_up => {
                cluster.crash(client, CrashLoss::Volume);
                vec![Remedy::Restart(client)]
            }
            FaultKind::ClientStop if is_up => {
                cluster.stop(client);
                Vec::new()
            }
            FaultKind::ClientPause if is_up && !process.gate().is_closed() => {
                process.gate().close();
                vec![Remedy::Resume(client)]
            }
            FaultKind::ClientReset if process.reset() > 0 => Vec::new(),
            FaultKind::ClientIsolation => {
                let effect = rng.choose(&[LinkEffect::Cut, LinkEffect::Held]);
                HOSTS.map(|member| link(client, member, effect)).to_vec()
            }
            FaultKind::ClientDeaf => HOSTS.map(|member| link(client, member, LinkEffect::OneWay)).to_vec(),
            FaultKind::ClientMute => HOSTS.map(|member| link(member, client, LinkEffect::OneWay)).to_vec(),
            FaultKind::ClientLink => {
                let member = rng.choose(&HOSTS);
                let (host, other) = rng.choose(&[(client, member), (member, client)]);
                vec![link(host, other, rng.choose(&[LinkEffect::Cut, LinkEffect::OneWay, LinkEffect::Held, SLOW]))]
            }
            _ => return None,
        };

        cluster.history.note(client, &format!("FAULT {kind:?} for {duration:?} {remedies:?}"));
        Some((kind, cluster.sim.elapsed() + duration, remedies))
    }
}
