//! Starts the [duties of a member](crate::cluster) in their order, each with the parts that it uses.

use std::sync::Arc;

use super::Inner;
use crate::base::state::SidecarState;
use crate::cluster::memory_management::MemoryManagement;
use crate::cluster::registry_sync::RegistrySync;
use crate::cluster::replicas::ReplicaReconciler;
use crate::cluster::{
    balance, bootstrap, clients, copies, default_group, duties, names, quorum, quotas, registration, slow_parts,
    subscription, voters,
};

/// Runs until the process stops or the data directory is refused.
pub(super) async fn run(node: Arc<Inner>) {
    let Inner { sidecar, host, network, router, .. } = &*node;
    follow_registry(&node);
    if !Box::pin(copies::settle(sidecar, host, network, router.cluster_view())).await {
        return;
    }

    if voters::is_in_memory(sidecar, router.cluster_view()) {
        let management = MemoryManagement {
            sidecar: sidecar.clone(),
            host: host.clone(),
            network: network.clone(),
            router: router.clone(),
        };
        sidecar.spawn("memory-management", management.run());
    } else if voters::is_voter(sidecar) {
        if !bootstrap::open_management_group(sidecar, host, network, router).await {
            return;
        }
    } else {
        sidecar.set_state(SidecarState::WaitingForManagementGroup { reason: String::new() });
    }

    if !registration::register(sidecar, host, network, router).await {
        return;
    }
    node.rules_lease.confirm_at_registration();
    sidecar.set_state(SidecarState::Running);

    start_common_duties(&node);
    if !sidecar.is_client() {
        start_member_duties(&node);
    }
    if let Some(application) = &sidecar.config.application {
        node.presences.start_probe(application);
    }

    let reconciler = ReplicaReconciler {
        sidecar: sidecar.clone(),
        host: host.clone(),
        network: network.clone(),
        router: router.clone(),
        management_client: node.management_client.clone(),
        staging: node.staging.clone(),
        awaited_copies: node.awaited_copies.clone(),
    };
    reconciler.apply_views().await;
}

/// A client sidecar subscribes to the registry, and a member polls its peers.
fn follow_registry(node: &Inner) {
    let Inner { sidecar, host, network, router, rules_lease, diagnosis, .. } = node;
    let sync = RegistrySync {
        sidecar: sidecar.clone(),
        host: host.clone(),
        network: network.clone(),
        router: router.clone(),
        rules_lease: rules_lease.clone(),
    };

    if sidecar.is_client() {
        node.spawn_until_stop("subscription", subscription::run(sync, diagnosis.clone()));
    } else {
        sidecar.spawn("registry-sync", sync.poll_peers());
    }
}

fn start_common_duties(node: &Inner) {
    let Inner { sidecar, host, network, router, declarations, diagnosis, status, .. } = node;
    if sidecar.is_client() {
        let duties = clients::run_duties(sidecar.clone(), network.clone(), router.clone(), declarations.clone());
        node.spawn_until_stop("duties", duties);
    } else {
        let (declarations, diagnosis) = (declarations.clone(), diagnosis.clone());
        let duties =
            duties::run(sidecar.clone(), host.clone(), network.clone(), router.clone(), declarations, diagnosis);
        sidecar.spawn("duties", duties);
    }

    node.spawn_until_stop("default-group", default_group::follow(sidecar.clone(), router.clone()));
    node.spawn_until_stop("quorum", quorum::log_changes(status.clone()));
}

fn start_member_duties(node: &Inner) {
    let Inner { sidecar, host, network, router, diagnosis, .. } = node;
    let view = router.cluster_view();

    node.spawn_until_stop("evict-names", names::evict_unused(router.clone()));
    node.spawn_until_stop("record-names", names::record_used(sidecar.clone(), host.clone(), router.clone()));
    node.spawn_until_stop("quota-names", names::evict_for_quotas(sidecar.clone(), router.clone()));

    let usage = quotas::follow_usage(sidecar.clone(), host.clone(), network.clone(), view.clone());
    node.spawn_until_stop("quota-usage", usage);
    node.spawn_until_stop("quota-trim", quotas::trim_retained(sidecar.clone(), host.clone(), router.clone()));
    node.spawn_until_stop("outcomes", quotas::bound_outcomes(sidecar.clone(), host.clone()));
    node.spawn_until_stop("origin", copies::renew_origin_after_changes(sidecar.clone(), host.clone()));

    let measurements = slow_parts::watch(sidecar.clone(), host.clone(), network.clone(), diagnosis.clone());
    node.spawn_until_stop("slow-parts", measurements);
    let transfers =
        balance::transfer_while_slow(sidecar.clone(), host.clone(), network.clone(), view.clone(), diagnosis.clone());
    node.spawn_until_stop("slow-leader", transfers);
}
