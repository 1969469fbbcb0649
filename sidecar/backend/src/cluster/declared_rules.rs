//! Records the rules and quotas that an administrator or this member's file declares.
//!
//! A member records those of its file once after its start, and again after a recovery or a restore. So the files of a
//! rolling restart do not fight: the member that has started last wins.

use std::time::Duration;

use coterie_core::command::RegistryOp;
use coterie_core::config::Security;
use coterie_core::config::builder::DeclaredTenancy;
use coterie_core::serving::DefaultRecords as _;
use coterie_core::tenancy::Tenancy;
use coterie_core::{ErrorCode, PartitionGroupName, Rejection, version};

use super::context::ClusterContext;
use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::routing::cluster_view::RegistryView;

/// Replaces the rules and the quota of a partition group, which need not exist yet.
pub(crate) async fn set(
    context: &ClusterContext,
    name: &PartitionGroupName,
    tenancy: Tenancy,
) -> Result<(), Rejection> {
    tenancy.validate()?;
    let has_certificates = matches!(context.config().security, Security::Certificates { .. } | Security::Issued(_));
    if tenancy.clients.is_some() && !has_certificates {
        let message = "clients: cannot be enforced without certificates; configure `security` on all members";
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    }

    let before = context.cluster_view().view()?;
    if tenancy == Tenancy::default() && before.machine_version < version::TENANTS {
        return Ok(());
    }
    version::require("a partition group with `clients` or a `quota`", version::TENANTS, before.machine_version)?;

    let write = |tenancy| {
        let op = RegistryOp::SetTenancy { partition_group: name.clone(), tenancy };
        context.router().write_registry(op, Deadline::for_request(context.env()))
    };

    // The refusal of a namespace's second default must not hold up the other rules.
    let mut uncontested = tenancy.clone();
    for rule in uncontested.clients.iter_mut().flatten() {
        rule.is_default &= before.registry.default_by_rule(&rule.namespace).is_none_or(|group| group == name);
    }

    // Neither must a partition group that is unavailable, and so cannot raise its terms for a new namespace.
    let mut immediate = uncontested.clone();
    for rule in immediate.clients.iter_mut().flatten() {
        rule.is_default &= !before.registry.would_leave_default(&rule.namespace, name);
    }
    if immediate != uncontested && before.machine_version >= version::NAMESPACE_MOVES {
        write(immediate).await?;
        super::namespace_moves::raise_terms(context, name, Deadline::for_request(context.env())).await?;
    }
    if uncontested != tenancy && uncontested != recorded(&before, name) {
        write(uncontested).await?;
    }

    let (revision, _) = write(tenancy.clone()).await?;
    if recorded(&before, name) != tenancy {
        let rules = tenancy.clients.as_ref().map_or("open".to_owned(), |rules| rules.len().to_string());
        let coterie_core::tenancy::Quota { memory_bytes, names, client_sidecars } = tenancy.quota;
        tracing::info!(partition_group = %name, %rules, memory_bytes, names, client_sidecars, "rules and quota set");
    }

    let shown = context.cluster_view().wait_for(|view| view.revision >= revision || recorded(view, name) == tenancy);
    let shown = tokio::time::timeout(Duration::from_millis(limits::STALL_MS), shown).await;
    shown.map(drop).map_err(|_| Rejection::new(ErrorCode::Unknown, "the rules have not reached this member yet"))
}

fn recorded(view: &RegistryView, name: &PartitionGroupName) -> Tenancy {
    view.registry.tenancies.get(name).map(|tenancy| Tenancy::clone(tenancy)).unwrap_or_default()
}

/// Records what this member's file declares, unless this process has done so.
pub(super) async fn record_file(context: &ClusterContext) {
    for (name, group) in context.config().partition_groups.iter().filter(|_| !context.is_client()) {
        let Ok(view) = context.cluster_view().view() else { return };
        if pending(context, &view, name).is_none() {
            continue;
        }

        let present = recorded(&view, name);
        let wanted = group.tenancy.applied_to(&present);
        let result = if wanted == present { Ok(()) } else { set(context, name, wanted).await };

        let result = result.map(|()| view.history()).map_err(|rejection| rejection.message);
        let is_news = context.recorded_rules().insert(name.clone(), result.clone()).as_ref() != Some(&result);
        // A new cluster has not raised its version yet, and readiness reports a group that is missing.
        if let (Err(reason), true) = (result, is_news && view.registry.partition_groups.contains_key(name)) {
            tracing::warn!(partition_group = %name, reason, "rules and quota of the file are not in force");
        }
    }
}

/// Returns why the rules or the quota that the file gives a partition group are not recorded yet.
pub(super) fn pending(context: &ClusterContext, view: &RegistryView, name: &PartitionGroupName) -> Option<String> {
    let group = context.config().partition_groups.get(name).filter(|it| it.tenancy != DeclaredTenancy::default())?;
    // A deletion removes the rules, also of a group that this member has yet to create.
    let would_be_created_open = matches!(group.tenancy.clients, Some(Some(_)))
        && !view.registry.partition_groups.contains_key(name)
        && !view.registry.tenancies.contains_key(name)
        && context.seen_groups().get(name) != Some(&view.history());

    match context.recorded_rules().get(name) {
        Some(Ok(history)) if *history == view.history() && !would_be_created_open => None,
        Some(Err(reason)) => Some(format!("the rules of partition group {name} are not recorded: {reason}")),
        Some(Ok(_)) | None => Some(format!("the rules of partition group {name} are not recorded yet")),
    }
}

/// Like [`pending`], except for a group that was in service before an upgrade. The upgrade would stop at a member that
/// waited for its end.
fn awaited(context: &ClusterContext, view: &RegistryView, name: &PartitionGroupName) -> Option<String> {
    let is_upgrading = view.machine_version < version::TENANTS && view.registry.partition_groups.contains_key(name);
    pending(context, view, name).filter(|_| !is_upgrading && !context.is_client())
}

/// Returns why this member is not ready, if the rules of its file are the cause.
pub(super) fn unready_reason(context: &ClusterContext, view: &RegistryView) -> Option<String> {
    context.config().partition_groups.keys().find_map(|name| awaited(context, view, name))
}

/// Returns the partition group that this member is about to record as the first default of a namespace.
pub(super) fn awaited_default<'a>(
    context: &'a ClusterContext,
    view: &RegistryView,
    namespace: &str,
) -> Option<&'a PartitionGroupName> {
    let (name, _) = context.config().partition_groups.iter().find(|(_, group)| {
        let mut rules = group.tenancy.clients.iter().flatten().flatten();
        rules.any(|rule| rule.is_default && rule.namespace == namespace)
    })?;
    (view.registry.namespace_default(namespace).is_none() && awaited(context, view, name).is_some()).then_some(name)
}
