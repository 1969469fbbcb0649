//! The Cluster controller.

mod apply;
mod hibernation;
mod restore;
#[cfg(test)]
mod tests;
mod upgrade_queue;

use std::sync::Arc;
use std::time::Duration;

use coterie_crds::conditions::ConditionType;
use coterie_crds::{Cluster, ClusterStatus};
use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::hibernation::may_scale;
use coterie_operator_core::cluster::status_input::StatusInput;
use coterie_operator_core::cluster::{
    ObservedState, OperatorSettings, events, maintenance, plan, progress, status, validate,
};
use coterie_operator_core::condition;
use coterie_operator_core::ownership::Owner;
use jiff::Timestamp;
use kube::Client;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;

pub(crate) use self::upgrade_queue::UpgradeQueue;
use crate::certificates;
use crate::client_pods::ClientPods;
use crate::identity::OperatorIdentity;
use crate::leaders::LeaderTasks;
use crate::observe::{self, Observation};
use crate::reconcile_error::Error;

/// The requeue interval of a Cluster that is not ready.
const REQUEUE_SHORT: Duration = Duration::from_secs(5);
/// The requeue interval of a ready or hibernated Cluster. Members are polled, not watched.
const REQUEUE_LONG: Duration = Duration::from_secs(15);

/// The parts that the Cluster controller uses.
pub(crate) struct Dependencies {
    /// The Kubernetes client.
    pub(crate) client: Client,
    /// The identity with which members are called.
    pub(crate) identity: Arc<OperatorIdentity>,
    /// The operator's settings.
    pub(crate) settings: OperatorSettings,
    /// The tasks that publish leaders.
    pub(crate) leaders: LeaderTasks,
    /// The turns of upgrades.
    pub(crate) upgrades: UpgradeQueue,
    /// The pods that request a client sidecar.
    pub(crate) client_pods: ClientPods,
}

/// Moves a Cluster one step towards its spec, and reports its status.
pub(crate) async fn reconcile(
    object: Arc<DeserializeGuard<Cluster>>,
    dependencies: Arc<Dependencies>,
) -> Result<Action, Error> {
    let Dependencies { client, identity, settings, leaders, upgrades, client_pods } = dependencies.as_ref();
    let cluster = match &object.0 {
        Ok(cluster) => cluster,
        Err(invalid) => {
            crate::status::report_unreadable::<Cluster>(client, invalid).await.map_err(Error::WriteStatus)?;
            if invalid.metadata.deletion_timestamp.is_some() {
                return Ok(Action::await_change());
            }
            maintain_certificates(client, identity, &Owner::from(&invalid.metadata)).await?;
            return Ok(Action::requeue(REQUEUE_LONG));
        }
    };
    let owner = Owner::from(&cluster.metadata);
    if cluster.metadata.deletion_timestamp.is_some() {
        // Kubernetes deletes the objects that the Cluster owns.
        leaders.stop(&owner);
        return Ok(Action::await_change());
    }
    let generation = cluster.metadata.generation;
    let previous = cluster.status.clone().unwrap_or_default();
    let validated = match validate(cluster, settings) {
        Ok(validated) => observe::hold_image(client, cluster, validated).await?,
        Err(error) => {
            let mut observed = maintain_certificates(client, identity, &owner).await?;
            client_pods.add_to(&mut observed, &owner, &cluster.spec.clients.namespaces);
            let next = status::invalid(&error, cluster, &settings.issuer, &observed, &previous, Timestamp::now());
            write_status(client, cluster, &previous, next, &observed).await?;
            return Ok(Action::requeue(REQUEUE_LONG));
        }
    };
    // The members are asked after this, so their report includes all that a finished Job has done.
    let restore = Box::pin(restore::read(client, &validated, &previous)).await?;
    let Observation { mut observed, certificates, members_client } =
        observe::observe(client, identity, &validated).await?;
    observed.restore = restore;
    maintenance::hold_rollout(&validated, &mut observed, Timestamp::now());
    let may_scale = may_scale(cluster, &observed);
    let desired = plan(&validated, &observed);
    let mut apply_result = match certificates {
        Ok(certificates) => {
            apply::apply(client, leaders, &validated, &mut observed, &desired, certificates, members_client.as_ref())
                .await
        }
        Err(apply_result) => apply_result,
    };
    // This follows the apply, so that pods resume with the current template. It does not depend on its success.
    if may_scale && let Err(failure) = hibernation::scale(client, &validated).await {
        apply_result = failure.into();
    }
    if let Err(error) = Box::pin(restore::apply(client, &validated, &observed, &previous)).await {
        apply_result = ApplyResult::Failed(crate::status::causes(&error));
    }
    client_pods.add_to(&mut observed, &owner, &cluster.spec.clients.namespaces);
    let input = StatusInput {
        cluster: &validated,
        generation,
        observed: &observed,
        desired: &desired,
        apply_result: &apply_result,
        previous: &previous,
    };
    let mut next = status::status(input, Timestamp::now());
    let is_ready = condition::is_true(&next.conditions, ConditionType::Ready);
    let is_settled = (is_ready && desired.set.evict.is_empty() && !progress::is_scaling(&next.conditions))
        || condition::is_true(&next.conditions, ConditionType::Hibernated);
    let turn = upgrades.schedule(client, settings, cluster, &mut next).await.map_err(Error::OtherClusters)?;
    write_status(client, cluster, &previous, next, &observed).await?;
    drop(turn);
    Ok(Action::requeue(if is_settled { REQUEUE_LONG } else { REQUEUE_SHORT }))
}

async fn write_status(
    client: &Client,
    cluster: &Cluster,
    previous: &ClusterStatus,
    next: ClusterStatus,
    observed: &ObservedState,
) -> Result<(), Error> {
    let mut events = events::events(previous, &next);
    events.extend(events::adopted(previous, &next, observed, cluster.metadata.creation_timestamp.as_ref()));
    crate::status::update(client, cluster, &next, events).await.map_err(Error::WriteStatus)
}

/// Maintains the certificates of a Cluster with an invalid spec, and returns its observed state.
async fn maintain_certificates(
    client: &Client,
    identity: &OperatorIdentity,
    owner: &Owner,
) -> Result<ObservedState, Error> {
    let Observation { observed, certificates, .. } = observe::running(client, identity, owner).await?;
    let maintained = match certificates {
        Ok(certificates) => certificates::maintain(client, &identity.issuer().authority, owner, certificates).await,
        Err(apply_result) => Err(certificates::Error::Blocked(apply_result)),
    };
    // The existing condition already names the first thing to fix.
    if let Err(error) = maintained {
        tracing::warn!(cluster = owner.name, namespace = owner.namespace, %error, "certificate maintenance failed");
    }
    Ok(observed)
}
