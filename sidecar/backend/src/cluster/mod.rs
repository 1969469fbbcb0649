//! A member's duties in its cluster.
//!
//! ```text
//! voter:      bootstrap (open or form the management group) ─┐
//!                                                            ├─▶ registration ─▶ replicas, duties
//! non-voter:  registry_sync (poll peers for the registry) ───┘
//! ```
//!
//! | module | job |
//! |---|---|
//! | [`context`] | the state that all of these share |
//! | `bootstrap`, `voters` | form or open the management group; remember its voters |
//! | `registration`, `clients` | record this member in the registry; unregister absent client sidecars |
//! | `registry`, `registry_sync`, `registry_changes` | keep the cluster view current, from the local replica or from peers |
//! | `directory`, `topology`, `subscription` | serve the view to other sidecars; push its changes to client sidecars; receive those |
//! | `replicas`, `cleanup`, `reconfiguration` | open, close, delete and move the replicas that the registry assigns |
//! | `duties`, `groups`, `default_group`, `balance`, `versions` | periodic work, mostly of the management group's leader |
//! | `admission`, `declared_rules`, `tenancy` | record the rules of tenants; decide whether this member's copy of them is current |
//! | `names` | keep the registry's records of groups and maps in step with the partitions |
//! | `quotas`, `replica_reports` | hold partition groups to their memory quotas; ask other members about their replicas |
//! | `replacement`, `recovery` | replace a lost data directory; continue after the loss of a majority |
//! | `restore`, `staging` | take over the partitions of a backup |
//! | `copies` | continue from copied volumes |
//! | [`memory_management`] | a management group without disks |
//! | [`status`], `remote_status`, `quorum`, `slow_parts`, `wrong_clocks`, `readiness` | what people and probes see |

use crate::base::state::SidecarState;
use context::ClusterContext;
use voters::{is_in_memory, is_voter};

pub(crate) mod admission;
mod balance;
pub(crate) mod bootstrap;
mod cleanup;
pub(crate) mod clients;
pub mod context;
pub(crate) mod copies;
pub(crate) mod declared_rules;
pub(crate) mod default_group;
pub(crate) mod directory;
mod duties;
pub(crate) mod groups;
pub mod memory_management;
mod names;
pub(crate) mod namespace_moves;
pub(crate) mod predecessor;
mod quorum;
mod quotas;
pub mod readiness;
mod reconfiguration;
pub(crate) mod recovery;
mod registration;
mod registry;
mod registry_changes;
mod registry_sync;
pub mod remote_status;
mod replacement;
mod replica_reports;
mod replicas;
pub(crate) mod restore;
pub(crate) mod slow_parts;
mod staging;
pub mod status;
mod subscription;
pub(crate) mod tenancy;
pub(crate) mod topology;
pub(crate) mod versions;
pub(crate) mod voters;
mod wrong_clocks;

/// Runs until the process stops or the data directory is refused. Calls `on_running` once this member has registered.
pub async fn run(context: ClusterContext, on_running: impl FnOnce()) {
    match context.is_client() {
        true => context.peers().spawn_until_stop("subscription", Box::pin(subscription::run(context.clone()))),
        false => context.spawn("registry-sync", registry_sync::poll_peers(context.clone())),
    }
    if !Box::pin(copies::settle(&context)).await {
        return;
    }
    if is_in_memory(&context) {
        context.spawn("memory-management", memory_management::run(context.clone()));
    } else if is_voter(&context) {
        if !bootstrap::open_management_group(&context).await {
            return;
        }
    } else {
        context.set_state(SidecarState::WaitingForManagementGroup { reason: String::new() });
    }
    if !registration::register(&context).await {
        return;
    }
    tenancy::confirm_at_registration(&context);
    context.set_state(SidecarState::Running);
    match context.is_client() {
        true => context.peers().spawn_until_stop("duties", Box::pin(clients::run_duties(context.clone()))),
        false => context.spawn("duties", duties::run(context.clone())),
    }
    context.peers().spawn_until_stop("default-group", Box::pin(default_group::follow(context.clone())));
    context.peers().spawn_until_stop("quorum", Box::pin(quorum::log_changes(context.clone())));
    if !context.is_client() {
        context.peers().spawn_until_stop("evict-names", Box::pin(names::evict_unused(context.clone())));
        context.peers().spawn_until_stop("record-names", Box::pin(names::record_used(context.clone())));
        context.peers().spawn_until_stop("quota-names", Box::pin(names::evict_for_quotas(context.clone())));
        context.peers().spawn_until_stop("quota-usage", Box::pin(quotas::follow_usage(context.clone())));
        context.peers().spawn_until_stop("quota-trim", Box::pin(quotas::trim_retained(context.clone())));
        context.peers().spawn_until_stop("outcomes", Box::pin(quotas::bound_outcomes(context.clone())));
        context.peers().spawn_until_stop("origin", Box::pin(copies::renew_origin_after_changes(context.clone())));
        context.peers().spawn_until_stop("slow-parts", Box::pin(slow_parts::watch(context.clone())));
        context.peers().spawn_until_stop("slow-leader", Box::pin(balance::transfer_while_slow(context.clone())));
    }
    on_running();
    registry_sync::apply_views(context).await;
}
