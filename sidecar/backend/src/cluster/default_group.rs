//! Records the default partition group. All sidecars follow the record ([`routing::default_group`]), because sidecars
//! that disagreed would elect two leaders for one name.
//!
//! | when | what is recorded |
//! |---|---|
//! | a persistent member's configuration names a default, and there is no record | that group |
//! | a second partition group is added, and there is no record | the first group |
//! | an administrator sets it | that group, if the current default is unused or the change is forced |

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::RegistryOp;
use coterie_core::config::{Config, Security};
use coterie_core::registry::ClusterRegistry;
use coterie_core::routing::{self, FileDefault};
use coterie_core::{ErrorCode, PartitionGroupName, Rejection, serving, validate};

use super::parts::LocalSidecar;
use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::routing::router::Router;

/// Returns the default that this sidecar's configuration names.
pub(crate) fn from_config(config: &Config) -> Option<FileDefault> {
    config.default_partition_group.clone().map(|name| FileDefault { name, is_generated: is_generated(config) })
}

/// Returns whether the operator writes this cluster's configuration. Only the operator issues certificates.
fn is_generated(config: &Config) -> bool {
    matches!(config.security, Security::Issued(_))
}

/// Returns whether `next` gives a tenant's sidecar another default than the one that it has used. The registry holds the
/// default for registered sidecars, but this one may have been cut off for so long that it was unregistered.
pub(super) fn is_moved(sidecar: &LocalSidecar, known: &ClusterRegistry, next: &ClusterRegistry) -> bool {
    let file = from_config(&sidecar.config);
    let is_tenant = sidecar.is_client() && (known.has_tenants() || next.has_tenants());
    let Some(next) = routing::default_group(next, file.as_ref()).filter(|_| is_tenant) else { return false };
    routing::resolve(known, file.as_ref(), None).is_ok_and(|used| used != *next)
}

/// Records the configured default once the cluster accepts it, and logs an error if a hand-written file contradicts the record.
pub(crate) async fn follow(sidecar: Arc<LocalSidecar>, router: Router) {
    let Some(file) = from_config(&sidecar.config) else { return };
    let (mut known, mut is_refused) = (None, false);
    loop {
        let changed = router.cluster_view().wait_for(|view| {
            let may_record = view.is_serving() && initial(&sidecar, &view.registry).is_some();
            (may_record && !is_refused) || view.registry.default_group != known
        });
        let view = changed.await;
        known.clone_from(&view.registry.default_group);
        if let Err(rejection) = serving::check_file(known.as_ref(), Some(&file)) {
            tracing::error!(
                reason = %rejection.message,
                "default-partition-group of the file differs from the cluster's, rejecting requests that name no partition group"
            );
        }
        if let Some(name) = initial(&sidecar, &view.registry).filter(|_| !is_refused) {
            match record_initial(&router, &view.registry, name, router.attempt_deadline()).await {
                // Do not retry: a later moment without a lock holder would not prove that the locks are unused.
                Ok(is_recorded) => is_refused = !is_recorded,
                Err(rejection) => tracing::debug!(%rejection, "default partition group not recorded, retrying"),
            }
            tokio::time::sleep(Duration::from_millis(limits::REGISTRY_POLL_MS)).await;
        }
    }
}

/// Returns the configured default if it can be recorded. An undeclared name may be a typo, unless the operator wrote
/// it.
fn initial<'a>(sidecar: &'a LocalSidecar, registry: &ClusterRegistry) -> Option<&'a PartitionGroupName> {
    let config = &sidecar.config;
    let name = config.default_partition_group.as_ref()?;
    let is_known = config.partition_groups.contains_key(name)
        || registry.partition_groups.contains_key(name)
        || is_generated(config);
    (sidecar.store().is_some() && is_known && registry.accepts_initial_default(name)).then_some(name)
}

/// Records the current default before the partition group `added` makes it ambiguous.
pub(super) async fn pin(
    sidecar: &LocalSidecar,
    router: &Router,
    added: &PartitionGroupName,
    deadline: Deadline,
) -> Result<(), Rejection> {
    let view = router.cluster_view().view()?;
    if !view.is_serving() || view.registry.default_group.is_some() {
        return Ok(());
    }
    let registry = super::registry::read_linearizable(router).await?;
    let config = &sidecar.config;
    let is_bootstrap = config.partition_groups.contains_key(added)
        && config.members.get(&config.local.name).is_some_and(|member| member.is_initial)
        && sidecar.identity().start_counter <= 1;
    match initial(sidecar, &registry) {
        // The partitions of a new cluster may not be open yet, and hold no lock.
        Some(name) if is_bootstrap => return record(router, name, true, deadline).await,
        Some(name) if record_initial(router, &registry, name, deadline).await? => return Ok(()),
        _ => {}
    }
    let Some(only) = routing::resolve(&registry, None, None).ok().filter(|only| only != added) else { return Ok(()) };
    let awaits_default = config.default_partition_group.is_some();
    let is_unused = match is_bootstrap {
        // A new cluster creates its configured groups in any order, so none of them is the first.
        true => registry.primitive_count(&only) == 0,
        false => awaits_default && !is_in_use(router, &only, deadline).await?,
    };
    if is_unused {
        return Ok(());
    }
    record(router, &only, true, deadline).await
}

/// Sets the default partition group at an administrator's request.
pub(crate) async fn set(
    sidecar: &LocalSidecar,
    router: &Router,
    name: &PartitionGroupName,
    force: bool,
    deadline: Deadline,
) -> Result<(), Rejection> {
    let view = router.cluster_view().view()?;
    view.check_serving()?;
    let file = from_config(&sidecar.config).filter(|file| file.is_generated);
    let present = routing::resolve(&view.registry, file.as_ref(), None);
    // Without a record, any group may be some member's configured default, unless the operator configures all members.
    let files_may_differ = view.registry.default_group.is_none() && !is_generated(&sidecar.config);
    let defaults =
        view.registry.partition_groups.keys().filter(|group| files_may_differ || present.as_ref().ok() == Some(*group));
    let replaced: Vec<_> = defaults.filter(|group| *group != name && !force).collect();
    for present in replaced {
        if is_in_use(router, present, deadline).await? {
            let message = format!(
                "the partition group `{present}` holds groups, maps or locks, which do not move to `{name}`, so one name could \
                 have two leaders; delete them, or stop the applications and force the change"
            );
            return Err(Rejection::new(ErrorCode::NotEmpty, message));
        }
    }

    let former = routing::default_group(&view.registry, file.as_ref()).or(present.as_ref().ok());
    let is_change = former.is_some_and(|former| former != name) && !name.is_system();
    if is_change {
        validate::name("name", name.as_str())?;
        super::namespace_moves::raise_terms(router, name, deadline).await?;
    }
    record(router, name, false, deadline).await?;
    if view.registry.default_group.as_ref() != Some(name) {
        tracing::info!(partition_group = %name, force, "default partition group set");
    }
    Ok(())
}

/// Records the first default. Returns false if another group is in use. The registry alone cannot tell, because held
/// locks have no record.
async fn record_initial(
    router: &Router,
    registry: &ClusterRegistry,
    name: &PartitionGroupName,
    deadline: Deadline,
) -> Result<bool, Rejection> {
    for other in registry.partition_groups.keys() {
        if other != name && is_in_use(router, other, deadline).await? {
            tracing::warn!(file = %name, in_use = %other, "default-partition-group of the file is not recorded, another group is in use");
            return Ok(false);
        }
    }
    record(router, name, true, deadline).await.map(|()| true)
}

pub(super) async fn is_in_use(
    router: &Router,
    group: &PartitionGroupName,
    deadline: Deadline,
) -> Result<bool, Rejection> {
    match router.check_unused(group, deadline).await {
        Ok(_) => Ok(false),
        Err(rejection) if rejection.code == ErrorCode::NotEmpty => Ok(true),
        Err(rejection) => Err(rejection),
    }
}

async fn record(
    router: &Router,
    name: &PartitionGroupName,
    is_initial: bool,
    deadline: Deadline,
) -> Result<(), Rejection> {
    let op = RegistryOp::SetDefaultGroup { name: name.clone(), is_initial };
    router.write_registry(op, deadline).await.map(drop)
}
