//! Starts the upgrades of Clusters in turn ([`upgrade_order`]).

use coterie_crds::reason::Reason;
use coterie_crds::{Cluster, ClusterStatus};
use coterie_operator_core::cluster::{OperatorSettings, upgrade, upgrade_order};
use jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;
use kube::{Api, Client};
use serde_json::json;
use tokio::sync::{Mutex, MutexGuard};

/// What concurrent reconciliations share to take turns. The state of the upgrades is in the Clusters' statuses.
pub(crate) struct UpgradeQueue {
    cache: Store<DeserializeGuard<Cluster>>,
    start: Mutex<()>,
}

impl UpgradeQueue {
    /// Creates a queue over the controller's cache.
    pub(crate) fn new(cache: Store<DeserializeGuard<Cluster>>) -> Self {
        Self { cache, start: Mutex::new(()) }
    }

    /// Records in `next` that a pending upgrade starts, or what it waits for. The caller holds the returned guard until
    /// it has written that status, so that the next decision sees it.
    pub(super) async fn schedule(
        &self,
        client: &Client,
        settings: &OperatorSettings,
        cluster: &Cluster,
        next: &mut ClusterStatus,
    ) -> kube::Result<Option<MutexGuard<'_, ()>>> {
        if !upgrade::has_reason(next, Reason::UpgradePending) {
            return Ok(None);
        }
        // The cache is enough to keep waiting, which spares the API server a list for each waiting Cluster.
        let cached = self.cache.state();
        let readable = cached.iter().filter_map(|it| it.0.as_ref().ok());
        let mut wait_reason = upgrade_order::wait_reason(cluster, next, readable, settings, Timestamp::now());
        let mut guard = None;
        if wait_reason.is_none() {
            guard = Some(self.start.lock().await);
            let all = list(client, settings.namespace.as_deref()).await?;
            wait_reason = upgrade_order::wait_reason(cluster, next, all.iter(), settings, Timestamp::now());
        }
        upgrade_order::record(next, wait_reason, settings);
        Ok(guard)
    }
}

/// Lists the Clusters with a consistent read. One with an unreadable spec may be upgrading, so its status counts.
async fn list(client: &Client, namespace: Option<&str>) -> kube::Result<Vec<Cluster>> {
    let resource = ApiResource::erase::<Cluster>(&());
    let api: Api<DynamicObject> = match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    };
    let read = |DynamicObject { metadata, data, .. }| {
        let spec = serde_json::from_value(data["spec"].clone()).or_else(|_| serde_json::from_value(json!({}))).ok()?;
        Some(Cluster { metadata, spec, status: serde_json::from_value(data["status"].clone()).ok() })
    };
    Ok(api.list(&ListParams::default()).await?.into_iter().filter_map(read).collect())
}
