//! The Recovery controller. It resumes a Cluster without its permanently lost members, once a user has confirmed the
//! plan.

use std::sync::Arc;
use std::time::Duration;

use coterie_crds::reason::Reason;
use coterie_crds::recovery::RecoveryStatus;
use coterie_crds::{Cluster, Recovery};
use coterie_operator_core::cluster::hibernation;
use coterie_operator_core::names;
use coterie_operator_core::ownership::Owner;
use coterie_operator_core::recovery::{self, RecoveryActions, RecoveryInput};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, ListParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Client, Resource as _, ResourceExt as _};

use crate::events::publish;
use crate::identity::OperatorIdentity;
use crate::kube_api::{ClientExt as _, ignore_status, list_readable};
use crate::reconcile_error::Error;
use crate::{observe, status};

/// The requeue interval while a recovery is in progress.
const REQUEUE_SHORT: Duration = Duration::from_secs(2);
/// The requeue interval while a Recovery waits or is not needed.
const REQUEUE_LONG: Duration = Duration::from_secs(15);

/// The parts that the Recovery controller uses.
pub(crate) struct Dependencies {
    /// The Kubernetes client.
    pub(crate) client: Client,
    /// The identity with which members are called.
    pub(crate) identity: Arc<OperatorIdentity>,
}

/// Advances a Recovery by one step, and reports its status.
pub(crate) async fn reconcile(
    object: Arc<DeserializeGuard<Recovery>>,
    dependencies: Arc<Dependencies>,
) -> Result<Action, Error> {
    let Dependencies { client, identity } = dependencies.as_ref();
    let recovery = match &object.0 {
        Ok(recovery) => recovery,
        Err(invalid) => {
            status::report_unreadable::<Recovery>(client, invalid).await.map_err(Error::WriteStatus)?;
            return Ok(Action::await_change());
        }
    };
    if recovery.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let namespace = recovery.namespace().unwrap_or_default();
    let name = &recovery.spec.cluster_ref.name;
    let cluster = client.api::<DeserializeGuard<Cluster>>(&namespace).get_opt(name).await;
    let cluster = cluster.map_err(Error::Cluster)?;
    let (observed, members_client) = match &cluster {
        Some(cluster) => {
            let running = observe::running(client, identity, &Owner::from(cluster.meta())).await?;
            (running.observed, running.members_client)
        }
        None => Default::default(),
    };
    let surveys = match &members_client {
        Some(members_client) => members_client.survey(&observed).await,
        None => Vec::new(),
    };
    let previous = recovery.status.clone().unwrap_or_default();
    let others = others(client, recovery).await.map_err(Error::OtherRecoveries)?;
    let is_hibernated = cluster.as_ref().is_some_and(|it| it.0.as_ref().is_ok_and(hibernation::is_in_effect));
    let input = RecoveryInput { surveys: &surveys, observed: &observed, others: &others, is_hibernated };
    let (actions, next) = recovery::decide(recovery, input, Timestamp::now());
    let RecoveryActions { discard, lost, resume } = &actions;
    for member in discard {
        self::discard(client, &namespace, member).await?;
    }
    if let Some(members_client) = members_client.filter(|_| !lost.is_empty()) {
        members_client.recover(&observed, lost, resume).await;
    }
    let event = recovery::event(&previous, &next);
    // The steps above have happened, so the status records them even if the object has changed meanwhile.
    let mut unconditional = recovery.clone();
    unconditional.metadata.resource_version = None;
    status::update(client, &unconditional, &next, Vec::from_iter(event.clone())).await.map_err(Error::WriteStatus)?;
    if let Some((event, cluster)) = event.zip(cluster) {
        publish(client, event, None, &cluster.object_ref(&())).await;
    }
    Ok(match Reason::parse(&next.phase) {
        Some(Reason::Recovering) => Action::requeue(REQUEUE_SHORT),
        Some(Reason::Recovered) => Action::await_change(),
        _ => Action::requeue(REQUEUE_LONG),
    })
}

/// Returns the statuses of the Cluster's other Recoveries.
async fn others(client: &Client, recovery: &Recovery) -> Result<Vec<RecoveryStatus>, kube::Error> {
    let namespace = recovery.namespace().unwrap_or_default();
    let all = list_readable::<Recovery>(client, &namespace, &ListParams::default()).await?;
    let is_other = |other: &Recovery| {
        other.metadata.uid != recovery.metadata.uid && other.spec.cluster_ref == recovery.spec.cluster_ref
    };
    Ok(all.into_iter().filter(is_other).filter_map(|other| other.status).collect())
}

/// Deletes a lost member's claim and pod, without waiting for its node to confirm. The replacement starts with an empty
/// volume.
async fn discard(client: &Client, namespace: &str, member: &str) -> Result<(), Error> {
    let failed = |source| Error::Discard { member: member.to_owned(), source };
    let claims = client.api::<PersistentVolumeClaim>(namespace);
    ignore_status(claims.delete(&names::claim(member), &DeleteParams::default()).await, &[404]).map_err(failed)?;
    let pod = client.api::<Pod>(namespace).delete(member, &DeleteParams::default().grace_period(0)).await;
    ignore_status(pod, &[404]).map_err(failed)
}
