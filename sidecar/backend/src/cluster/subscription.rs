//! Keeps the cluster view of a client sidecar current. It subscribes to the topology at one member, and moves to the
//! next when that one is silent or stale.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_proto::peer;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status, Streaming};

use super::diagnosis::Diagnosis;
use super::directory;
use super::parts::{LocalSidecar, PeerNetwork};
use super::registry_sync::RegistrySync;
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::membership::peer_monitor::ReachabilityReport;
use crate::routing::cluster_view::ClusterView;

const POLL_INTERVAL: Duration = Duration::from_millis(limits::REGISTRY_POLL_MS);
/// How often the stay at a stale member grows.
const STAYS_MAX: u32 = 4;

struct Subscription<'a> {
    sidecar: &'a LocalSidecar,
    network: &'a PeerNetwork,
    cluster_view: &'a ClusterView,
    diagnosis: &'a Diagnosis,
    registry_sync: &'a RegistrySync,
    other_fork_since_ms: Option<u64>,
    /// The members that were left as stale since the last current topology.
    stale_members: u32,
    /// When the last subscription ended.
    informed: Instant,
    /// The leaders and the reachable members of the last topology.
    roles: Option<(Vec<peer::Leading>, Vec<String>)>,
}

/// Follows one member after another, until this sidecar is refused.
pub(crate) async fn run(registry_sync: RegistrySync, diagnosis: Arc<Diagnosis>) {
    let RegistrySync { sidecar, network, router, .. } = &registry_sync;
    let cluster_view = router.cluster_view();
    let mut subscription = Subscription {
        sidecar,
        network,
        cluster_view,
        diagnosis: &diagnosis,
        registry_sync: &registry_sync,
        other_fork_since_ms: None,
        stale_members: 0,
        informed: Instant::now(),
        roles: None,
    };
    // Sidecars start with different members, which spreads the load. Half of them go backwards, or a rollout would gather all on one.
    let (mut turn, is_backwards) = (sidecar.run as u16 as usize, sidecar.run & (1 << 16) != 0);
    while !sidecar.is_refused() {
        let mut members = network.peers.members();
        if is_backwards {
            members.reverse();
        }
        turn += 1;
        if let Some(member) = members.get(turn % members.len().max(1))
            && let Err(reason) = Box::pin(subscription.ask(member)).await
        {
            tracing::debug!(%member, reason, "no cluster view from this member, asking the next");
        }

        let uninformed = subscription.informed.elapsed();
        let spread = network.peers.spread();
        // The topology ends the other retries, so even the largest fleet does not wait long for it.
        let period = spread.period().min(Duration::from_millis(limits::RECONNECT_BACKOFF_MS_MAX));
        if uninformed > Duration::from_millis(limits::REACHABLE_MS) + period {
            set_report(network, cluster_view, None);
            *diagnosis.findings() = peer::Diagnosis::default();
        }
        // The backoff grows with the outage, and is that of a round over all members.
        let round = (uninformed / 2).min(Duration::from_millis(limits::RECONNECT_BACKOFF_MS_MAX));
        let pause = (round / members.len().max(1) as u32).max(Duration::from_millis(limits::BACKOFF_MS_MIN));
        sleep(spread.slot_within(period, pause)).await;
    }
}

fn set_report(network: &PeerNetwork, cluster_view: &ClusterView, report: Option<ReachabilityReport>) {
    let is_down = |member: &MemberName| report.as_ref().is_some_and(|report| !report.reachable.contains(&member.0));
    let down = network.peers.members().into_iter().filter(is_down).collect();
    network.peers.set_reported_down(&down);
    cluster_view.set_reported_down(down);
    network.peer_monitor.set_report(report);
}

/// Returns whether a member's view lacks a change that this sidecar knows. The member would not report that change being
/// undone.
fn lags(cluster_view: &ClusterView, theirs: &peer::RegistryResponse) -> bool {
    let own = cluster_view.view();
    own.is_ok_and(|own| theirs.revision < own.revision.0 && theirs.registry != directory::encode(&own.registry))
}

impl Subscription<'_> {
    /// Follows a member for as long as it is of use.
    async fn ask(&mut self, member: &MemberName) -> Result<(), String> {
        let (monitor, peers) = (&self.network.peer_monitor, &self.network.peers);
        monitor.send_hello(peers.clone(), member.clone()).await;
        if !monitor.has_heard_from(member) {
            return Err("it has not answered the hello".to_owned());
        }

        let result = match self.open(member).await {
            Ok(topologies) => self.follow(member, topologies).await,
            Err(status) if status.code() == Code::PermissionDenied && self.cluster_view.view().is_err() => {
                let reason = status.message().to_owned();
                self.sidecar.set_waiting(SidecarState::WaitingForManagementGroup { reason: reason.clone() });
                return Err(reason);
            }
            Err(status) => return Err(status.message().to_owned()),
        };
        self.informed = Instant::now();
        result
    }

    async fn open(&self, member: &MemberName) -> Result<Streaming<peer::Topology>, Status> {
        let mut client = self.network.peers.client(member).map_err(|it| Status::unavailable(it.message))?;
        let call = client.subscribe(peer::SubscribeRequest {
            member: self.sidecar.name().0.clone(),
            machine_version: self.sidecar.versions.machine,
        });
        Ok(self.network.peers.unless_silent(member, call).await?.into_inner())
    }

    async fn follow(&mut self, member: &MemberName, mut topologies: Streaming<peer::Topology>) -> Result<(), String> {
        let mut silence = std::pin::pin!(self.network.peers.silence_of(member));
        let mut local_leaders = self.cluster_view.subscribe_to_leaders();
        let (mut leaders, mut is_stale, mut review) = (Vec::new(), false, None);
        loop {
            tokio::select! {
                biased;
                topology = topologies.message() => {
                    let topology = topology.map_err(|status| status.message().to_owned())?.ok_or("it has stopped")?;
                    leaders = topology.view.as_ref().map(|view| view.leading.clone()).unwrap_or_default();
                    is_stale = topology.is_stale || topology.view.as_ref().is_some_and(|view| lags(self.cluster_view, view));
                    if !is_stale {
                        (self.stale_members, review) = (0, None);
                    }
                    self.apply(member, topology).await?;
                }
                () = &mut silence => return Err("it is silent".to_owned()),
                _ = local_leaders.changed() => {}
                () = sleep_until(review.unwrap_or_else(Instant::now)), if review.is_some() => {
                    if is_stale {
                        self.stale_members += 1;
                        return Err("it has lost contact with the management group's leader".to_owned());
                    }
                    // A failed request forgets a leader or follows a wrong hint, and the member sends only changes.
                    self.registry_sync.record_leaders(&leaders)?;
                    local_leaders.mark_unchanged();
                    review = None;
                    continue;
                }
            }
            // Without a quorum all members are stale, and a fleet that keeps moving would slow the election.
            review.get_or_insert_with(|| {
                let spread = self.network.peers.spread();
                let stay = (POLL_INTERVAL + spread.period()) * self.stale_members.min(STAYS_MAX);
                Instant::now() + spread.slot_after(POLL_INTERVAL + stay)
            });
        }
    }

    async fn apply(&mut self, member: &MemberName, topology: peer::Topology) -> Result<(), String> {
        let peer::Topology { view, reachable, is_stale: _, spread_ms, diagnosis } = topology;
        let view = view.ok_or("it sent no view")?;
        let leading = view.leading.clone();
        if let Err(reason) = self.registry_sync.apply(member, view, true, &mut self.other_fork_since_ms).await {
            // Every member may send the same.
            sleep(POLL_INTERVAL).await;
            return Err(reason);
        }

        self.network.peers.spread().set_period_ms(spread_ms);
        *self.diagnosis.findings() = diagnosis.unwrap_or_default();
        if self.roles.replace((leading, reachable.clone())).is_some_and(|before| Some(before) != self.roles) {
            self.network.peers.spread().expect_busy();
        }
        set_report(self.network, self.cluster_view, Some(ReachabilityReport { reporter: member.clone(), reachable }));
        Ok(())
    }
}
