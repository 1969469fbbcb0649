//! Reads and changes the objects of a new Cluster's restore.

use coterie_crds::ClusterStatus;
use coterie_operator_core::cluster::job_state::JobState;
use coterie_operator_core::cluster::observed::ObservedRestore;
use coterie_operator_core::cluster::restore::{JobChange, decide};
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster};
use coterie_operator_core::names::OPERATOR_ROLE_NAME;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::Client;
use kube::api::ListParams;

use crate::kube_api::{ClientExt as _, get_readable, list_readable};
use crate::reconcile_error::Error;
use crate::{job, observe};

/// Reads what the restore depends on. A Cluster without `spec.bootstrap` causes no request.
pub(super) async fn read(
    client: &Client,
    cluster: &ValidatedCluster,
    previous: &ClusterStatus,
) -> Result<ObservedRestore, Error> {
    let mut restore = ObservedRestore::default();
    let Some(source) = &cluster.bootstrap else { return Ok(restore) };
    restore.job = job::observe(client, &cluster.owner()).await?;
    if previous.restore.is_none() {
        let groups = list_readable(client, &cluster.namespace, &ListParams::default()).await;
        restore.groups = groups.map_err(observe::Error::Groups)?;
        if let Some(name) = &source.name {
            let backup = get_readable(client, &cluster.namespace, name).await;
            restore.backup = backup.map_err(|error| Error::Backups("read", error))?.map(Box::new);
        }
        let claims = client.api::<PersistentVolumeClaim>(&cluster.namespace).list(&ListParams::default()).await;
        let claims = claims.map_err(observe::Error::Claims)?.into_iter();
        restore.access_modes = claims.filter_map(|it| it.metadata.name.zip(it.spec?.access_modes)).collect();
    }
    Ok(restore)
}

/// Creates or deletes the Job.
pub(super) async fn apply(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    previous: &ClusterStatus,
) -> Result<(), job::Error> {
    let owner = &cluster.owner();
    match decide(cluster, observed, previous, Timestamp::now()).and_then(|decision| decision.job) {
        Some(JobChange::Delete) => return job::delete(client, owner).await,
        Some(JobChange::Create(new)) => job::create(client, owner, new).await?,
        None if matches!(observed.restore.job, JobState::Starting(_)) => {}
        None => return Ok(()),
    }
    job::certify(client, owner, owner, OPERATOR_ROLE_NAME).await
}
