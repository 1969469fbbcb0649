//! The periodic duties of a member.

use std::sync::Arc;
use std::time::Duration;

use coterie_replication::Partition;

use super::balance::{LeaderBalancer, ReplicaBalancer};
use super::clients::AbsentClients;
use super::declared_rules::Declarations;
use super::diagnosis::Diagnosis;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::registry_sync::learn_addresses;
use super::replacement::EmptyDirectories;
use crate::base::limits;
use crate::routing::router::Router;

/// What the management group's leader remembers between rounds. It forgets all of it when it stops leading.
#[derive(Default)]
struct LeaderState {
    absent: AbsentClients,
    empty_directories: EmptyDirectories,
    moves: ReplicaBalancer,
}

/// Runs the periodic duties of every member, and those of the management group's leader while this member leads.
pub(crate) async fn run(
    sidecar: Arc<LocalSidecar>,
    host: Arc<ReplicaHost>,
    network: Arc<PeerNetwork>,
    router: Router,
    declarations: Arc<Declarations>,
    diagnosis: Arc<Diagnosis>,
) {
    let stop = sidecar.stopping();
    let mut as_leader = LeaderState::default();
    let mut leaders = LeaderBalancer::new(&sidecar, &host, &network, router.cluster_view(), &diagnosis);
    loop {
        let led = host.management_replica().filter(Partition::is_leading);
        // The leader's configuration may lack a group that others host (S88), so every member declares its own groups.
        declarations.declare_partition_groups().await;
        super::copies::record_volume(&sidecar);
        super::recovery::report_jumps(&host, &router).await;
        leaders.step().await;
        if let Ok(view) = router.cluster_view().view() {
            learn_addresses(&sidecar, &network, &view.registry);
        }
        match led {
            Some(management) => {
                as_leader.absent.unregister_overdue(&sidecar, &network, &router).await;
                as_leader
                    .empty_directories
                    .replace_lost_directories(&sidecar, &network, router.cluster_view(), &management)
                    .await;
                as_leader.moves.step(&sidecar, &network, router.cluster_view(), &management).await;
            }
            None => as_leader = LeaderState::default(),
        }
        tokio::select! {
            () = sidecar.ticker.next_multiple(Duration::from_millis(limits::REGISTRY_POLL_MS)) => {}
            () = stop.cancelled() => return,
        }
    }
}
