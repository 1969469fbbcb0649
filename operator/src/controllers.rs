//! Connects the reconcilers to their watches.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use coterie_crds::{Backup, Cluster, PartitionGroup, Recovery, ScheduledBackup};
use coterie_operator_core::cluster::OperatorSettings;
use coterie_operator_core::names;
use futures_util::StreamExt as _;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client_pods::ClientPods;
use crate::health::Readiness;
use crate::identity::OperatorIdentity;
use crate::leaders::LeaderTasks;
use crate::metrics::Metrics;
use crate::reconcile_error::Error;
use crate::{backup, cluster, group, recovery, scheduled_backup, status};

/// The concurrent reconciliations of one kind. One that waits for dead members must not block the others.
const CONCURRENCY: u16 = 16;

/// The backoff after a failed reconciliation.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// The interval between two looks for the definitions of backups.
const DEFINITIONS_INTERVAL: Duration = Duration::from_secs(15);

/// Runs the controllers until the process receives a termination signal.
pub(crate) async fn run(
    client: &Client,
    identity: &Arc<OperatorIdentity>,
    settings: &OperatorSettings,
    readiness: Readiness,
    metrics: &Metrics,
) {
    let required = async {
        tokio::join!(
            clusters(client, identity, settings, readiness, metrics),
            groups(client, identity, settings, metrics),
            recoveries(client, identity, settings.namespace.as_deref(), metrics),
        )
    };
    // The backups may still wait for their definitions when the signal arrives.
    let optional = async {
        Box::pin(backups(client, identity, settings, metrics)).await;
        std::future::pending().await
    };
    tokio::select! {
        _ = Box::pin(required) => {}
        () = optional => {}
    }
}

/// Returns the API of one kind in the watched namespace, or in all namespaces.
fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

async fn clusters(
    client: &Client,
    identity: &Arc<OperatorIdentity>,
    settings: &OperatorSettings,
    readiness: Readiness,
    metrics: &Metrics,
) {
    let namespace = settings.namespace.as_deref();
    let own = || watcher::Config::default().labels(&format!("app.kubernetes.io/managed-by={}", names::MANAGER));
    let controller = Controller::new(api::<DeserializeGuard<Cluster>>(client, namespace), watcher::Config::default())
        .owns(api::<StatefulSet>(client, namespace), own())
        .owns(api::<Service>(client, namespace), own())
        .owns(api::<PodDisruptionBudget>(client, namespace), own());
    let store = controller.store();
    metrics.activate(store.clone());
    let leaders = LeaderTasks::new(client.clone(), Arc::clone(identity));
    let (identity, settings) = (Arc::clone(identity), settings.clone());
    let upgrades = cluster::UpgradeQueue::new(store.clone());
    let client_pods = ClientPods::default();
    // A task of its own, so that parsing a long list delays no renewal of the Lease.
    tokio::spawn(client_pods.clone().watch(api(client, namespace), identity.issuer()));
    tokio::spawn(client_pods.clone().maintain_authority(client.clone(), identity.issuer().authority));
    let dependencies =
        cluster::Dependencies { client: client.clone(), identity, settings, leaders, upgrades, client_pods };
    let ready = async {
        if store.wait_until_ready().await.is_ok() {
            readiness.set();
        }
    };
    tokio::join!(ready, drive(client, metrics, controller, cluster::reconcile, dependencies));
}

async fn groups(client: &Client, identity: &Arc<OperatorIdentity>, settings: &OperatorSettings, metrics: &Metrics) {
    let namespace = settings.namespace.as_deref();
    let all = watcher::Config::default;
    let controller = Controller::new(api::<DeserializeGuard<PartitionGroup>>(client, namespace), all());
    let groups = controller.store();
    let cached = groups.clone();
    // Any change of a Cluster triggers the PartitionGroups that refer to it.
    let referring = move |cluster: DeserializeGuard<Cluster>| -> Vec<ObjectRef<DeserializeGuard<PartitionGroup>>> {
        let refers = |group: &PartitionGroup| {
            group.namespace() == cluster.namespace() && group.spec.cluster_ref.name == cluster.name_any()
        };
        let groups = cached.state().into_iter().filter(|group| group.0.as_ref().is_ok_and(refers));
        groups.map(|group| ObjectRef::from_obj(group.as_ref())).collect()
    };
    let controller = controller.watches(api::<DeserializeGuard<Cluster>>(client, namespace), all(), referring);
    let (identity, settings) = (Arc::clone(identity), settings.clone());
    let dependencies = group::Dependencies { client: client.clone(), identity, settings, groups };
    drive(client, metrics, controller, group::reconcile, dependencies).await;
}

async fn recoveries(client: &Client, identity: &Arc<OperatorIdentity>, namespace: Option<&str>, metrics: &Metrics) {
    let controller = Controller::new(api::<DeserializeGuard<Recovery>>(client, namespace), watcher::Config::default());
    let dependencies = recovery::Dependencies { client: client.clone(), identity: Arc::clone(identity) };
    drive(client, metrics, controller, recovery::reconcile, dependencies).await;
}

/// Runs the controllers of Backups and ScheduledBackups, once their definitions are installed.
async fn backups(client: &Client, identity: &Arc<OperatorIdentity>, settings: &OperatorSettings, metrics: &Metrics) {
    let (namespace, all) = (settings.namespace.as_deref(), watcher::Config::default);
    let backups = api::<DeserializeGuard<Backup>>(client, namespace);
    let schedules = api::<DeserializeGuard<ScheduledBackup>>(client, namespace);
    let (one, mut is_logged) = (ListParams::default().limit(1), false);
    while let Err(error) = tokio::try_join!(backups.list_metadata(&one), schedules.list_metadata(&one)) {
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(%error, "backups are off until their custom resource definitions can be read");
        }
        tokio::time::sleep(DEFINITIONS_INTERVAL).await;
    }
    let schedules = Controller::new(schedules, all()).owns(backups.clone(), all());
    let backups = Controller::new(backups, all());
    metrics.activate_backups(backups.store(), schedules.store());
    let dependencies =
        backup::Dependencies { client: client.clone(), identity: Arc::clone(identity), settings: settings.clone() };
    tokio::join!(
        drive(client, metrics, backups, backup::reconcile, dependencies),
        drive(client, metrics, schedules, scheduled_backup::reconcile, client.clone()),
    );
}

/// Runs one controller until the process receives a termination signal. A failed reconciliation is reported in the
/// object's status, logged and retried.
async fn drive<K, D, F>(
    client: &Client,
    metrics: &Metrics,
    controller: Controller<DeserializeGuard<K>>,
    reconcile: impl Fn(Arc<DeserializeGuard<K>>, Arc<D>) -> F,
    dependencies: D,
) where
    K: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
    F: Future<Output = Result<Action, Error>> + Send + 'static,
{
    let metrics = metrics.controller(&K::kind(&()));
    let results = controller.with_config(Config::default().concurrency(CONCURRENCY)).shutdown_on_signal().run(
        |object, shared| {
            let reconciliation = Box::pin(reconcile(Arc::clone(&object), shared));
            status::report_failures(client.clone(), object, metrics.clone().measure(reconciliation))
        },
        |object, error, _| retry(object.as_ref(), error),
        Arc::new(dependencies),
    );
    let mut results = Box::pin(results);
    while let Some(result) = results.next().await {
        // `retry` logs failed reconciliations. The other errors are broken watches, which restart by themselves.
        if let Err(error) = result {
            tracing::debug!(%error, "controller stream error");
        }
    }
}

/// Logs a failed reconciliation with its causes, and schedules the retry.
fn retry<K: Resource<DynamicType = ()>>(object: &K, error: &dyn std::error::Error) -> Action {
    let (kind, name) = (K::kind(&()), object.name_any());
    tracing::warn!(%kind, name, namespace = object.namespace(), error = status::causes(error), "reconciliation failed, will retry");
    Action::requeue(RETRY_BACKOFF)
}
