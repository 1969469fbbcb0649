//! Records the rules and quotas that an administrator or this member's file declares.
//!
//! A member records those of its file only if they are news. [`coterie_core::config::declarations`] decides that.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::RegistryOp;
use coterie_core::config::Security;
use coterie_core::config::builder::DeclaredTenancy;
use coterie_core::config::declarations::{Declaration, Fingerprint};
use coterie_core::serving::DefaultRecords as _;
use coterie_core::tenancy::Tenancy;
use coterie_core::timeline::Timeline;
use coterie_core::{ErrorCode, PartitionGroupName, Rejection, version};
use serde::Serialize;

use super::admission;
use super::parts::LocalSidecar;
use crate::base::limits;
use crate::routing::cluster_view::RegistryView;
use crate::routing::router::Router;

/// The registry's `unknown_generations` and timeline. A recovery or a restore changes them.
type History = (u64, Timeline);

/// What this sidecar's file declares, and how much of that the registry has.
pub(crate) struct Declarations {
    pub(super) sidecar: Arc<LocalSidecar>,
    pub(super) router: Router,
    /// The declared partition groups that this process has seen. One that is missing in the same history was deleted.
    seen_groups: Mutex<BTreeMap<PartitionGroupName, History>>,
    /// The partition groups whose rules this process has tried to record: when, or why it failed.
    recorded_rules: Mutex<BTreeMap<PartitionGroupName, Result<History, String>>>,
}

impl Declarations {
    pub(crate) fn new(sidecar: Arc<LocalSidecar>, router: Router) -> Self {
        Self { sidecar, router, seen_groups: Mutex::default(), recorded_rules: Mutex::default() }
    }

    pub(super) fn seen_groups(&self) -> MutexGuard<'_, BTreeMap<PartitionGroupName, History>> {
        self.seen_groups.lock().expect("no panic while the lock is held")
    }

    fn recorded_rules(&self) -> MutexGuard<'_, BTreeMap<PartitionGroupName, Result<History, String>>> {
        self.recorded_rules.lock().expect("no panic while the lock is held")
    }

    /// Records what is news in this member's file, and notes the rules that are in force.
    pub(super) async fn record_file(&self) {
        let Some(store) = self.sidecar.store() else { return };
        let mut histories = store.declared.lock().await;
        // This precedes the rules of other groups, which would close an open one for a moment.
        admission::record_file(&self.sidecar, &self.router).await;
        for (name, group) in &self.sidecar.config.partition_groups {
            let Ok(view) = self.router.cluster_view().view() else { return };
            let (file, present) = (&group.tenancy, recorded(&view, name));
            let [clients_history, quota_history] = histories.get(name).map_or([None; 2], |it| it.each_ref().map(Some));
            if *file == DeclaredTenancy::default() && present == Tenancy::default() && clients_history.is_none() {
                continue;
            }

            let clients = declaration(&view, name, file.clients.as_ref(), &present.clients);
            let quota = declaration(&view, name, file.quota.as_ref(), &present.quota);
            let news = DeclaredTenancy {
                clients: file.clients.clone().filter(|_| clients.applies(clients_history)),
                quota: file.quota.filter(|_| quota.applies(quota_history)),
            };
            if self.pending(&view, name).is_some() && !self.record_news(&view, name, file, &news).await {
                continue;
            }

            let history = [clients.remembered(clients_history), quota.remembered(quota_history)];
            histories.store(&self.sidecar.env, name, history).await;
        }
    }

    /// Records `news`, which is the part of `file` that applies. Returns whether that has succeeded.
    async fn record_news(
        &self,
        view: &RegistryView,
        name: &PartitionGroupName,
        file: &DeclaredTenancy,
        news: &DeclaredTenancy,
    ) -> bool {
        let present = recorded(view, name);
        let wanted = news.applied_to(&present);
        let is_outdated = file.applied_to(&present) != wanted;
        let opens = present.clients.is_some() && wanted.clients.is_none() && view.machine_version >= version::ADMISSION;
        let record = async {
            // The clients of the former rules keep their access throughout.
            if opens {
                admission::set_open(&self.router, name, true).await?;
            }
            if wanted == present { Ok(()) } else { set(&self.sidecar, &self.router, name, wanted).await }
        };

        let result = record.await.map(|()| view.history()).map_err(|rejection| rejection.message);
        let is_news = self.recorded_rules().insert(name.clone(), result.clone()).as_ref() != Some(&result);
        if is_outdated && is_news {
            tracing::warn!(partition_group = %name, "rules or quota of the file are outdated, keeping the recorded ones");
        }
        // A new cluster has not raised its version yet, and readiness reports a group that is missing.
        if let (Err(reason), true) = (&result, is_news && view.registry.partition_groups.contains_key(name)) {
            tracing::warn!(partition_group = %name, reason, "rules and quota of the file are not in force");
        }
        result.is_ok()
    }

    /// Returns why the rules or the quota that the file gives a partition group are not recorded yet.
    pub(super) fn pending(&self, view: &RegistryView, name: &PartitionGroupName) -> Option<String> {
        let group =
            self.sidecar.config.partition_groups.get(name).filter(|it| it.tenancy != DeclaredTenancy::default())?;
        // A deletion removes the rules, also of a group that this member has yet to create.
        let would_be_created_open = matches!(group.tenancy.clients, Some(Some(_)))
            && !view.registry.partition_groups.contains_key(name)
            && !view.registry.tenancies.contains_key(name)
            && self.seen_groups().get(name) != Some(&view.history());

        match self.recorded_rules().get(name) {
            Some(Ok(history)) if *history == view.history() && !would_be_created_open => None,
            Some(Err(reason)) => Some(format!("the rules of partition group {name} are not recorded: {reason}")),
            Some(Ok(_)) | None => Some(format!("the rules of partition group {name} are not recorded yet")),
        }
    }

    /// Like [`Self::pending`], except for a client sidecar, which records no rules.
    fn awaited(&self, view: &RegistryView, name: &PartitionGroupName) -> Option<String> {
        self.pending(view, name).filter(|_| !self.sidecar.is_client())
    }

    /// Returns why this member is not ready, if the rules of its file are the cause.
    pub(super) fn unready_reason(&self, view: &RegistryView) -> Option<String> {
        self.sidecar.config.partition_groups.keys().find_map(|name| self.awaited(view, name))
    }

    /// Returns the partition group that this member is about to record as the first default of a namespace.
    pub(super) fn awaited_default<'a>(
        &'a self,
        view: &RegistryView,
        namespace: &str,
    ) -> Option<&'a PartitionGroupName> {
        let (name, _) = self.sidecar.config.partition_groups.iter().find(|(_, group)| {
            let mut rules = group.tenancy.clients.iter().flatten().flatten();
            rules.any(|rule| rule.is_default && rule.namespace == namespace)
        })?;
        (view.registry.namespace_default(namespace).is_none() && self.awaited(view, name).is_some()).then_some(name)
    }
}

/// Replaces the rules and the quota of a partition group, which need not exist yet.
pub(crate) async fn set(
    sidecar: &LocalSidecar,
    router: &Router,
    name: &PartitionGroupName,
    tenancy: Tenancy,
) -> Result<(), Rejection> {
    tenancy.validate()?;
    let has_certificates = matches!(sidecar.config.security, Security::Certificates { .. } | Security::Issued(_));
    if tenancy.clients.is_some() && !has_certificates {
        let message = "clients: cannot be enforced without certificates; configure `security` on all members";
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    }

    let before = router.cluster_view().view()?;
    if tenancy == Tenancy::default() && !before.is_serving() {
        return Ok(());
    }
    before.check_serving()?;

    let write = |tenancy| {
        let op = RegistryOp::SetTenancy { partition_group: name.clone(), tenancy };
        router.write_registry(op, router.request_deadline())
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
    if immediate != uncontested {
        write(immediate).await?;
        super::namespace_moves::raise_terms(router, name, router.request_deadline()).await?;
    }
    if uncontested != tenancy && uncontested != recorded(&before, name) {
        write(uncontested).await?;
    }

    let (revision, _) = write(tenancy.clone()).await?;
    if recorded(&before, name) != tenancy {
        let rules = tenancy.clients.as_ref().map_or("none".to_owned(), |rules| rules.len().to_string());
        let coterie_core::tenancy::Quota { memory_bytes, names, client_sidecars } = tenancy.quota;
        tracing::info!(partition_group = %name, %rules, memory_bytes, names, client_sidecars, "rules and quota set");
    }

    let shown = router.cluster_view().wait_for(|view| view.revision >= revision || recorded(view, name) == tenancy);
    let shown = tokio::time::timeout(Duration::from_millis(limits::STALL_MS), shown).await;
    shown.map(drop).map_err(|_| Rejection::new(ErrorCode::Unknown, "the rules have not reached this member yet"))
}

fn recorded(view: &RegistryView, name: &PartitionGroupName) -> Tenancy {
    view.registry.tenancies.get(name).map(|tenancy| Tenancy::clone(tenancy)).unwrap_or_default()
}

fn declaration<T: Serialize + Default + PartialEq>(
    view: &RegistryView,
    name: &PartitionGroupName,
    declared: Option<&T>,
    in_force: &T,
) -> Declaration {
    let (unknown_generations, timeline) = view.history();
    Declaration {
        declared: declared.map(Fingerprint::of),
        in_force: Fingerprint::of(in_force),
        is_unset: *in_force == T::default(),
        has_group: view.registry.partition_groups.contains_key(name),
        registry: Fingerprint::of(&(view.cluster_id, unknown_generations, timeline.0)),
    }
}
