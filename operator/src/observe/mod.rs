//! Reads a Cluster's state from Kubernetes and from its members. All controllers use it.

mod surroundings;

use std::collections::BTreeMap;

use coterie_crds::Cluster;
use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::observed::{Pod, StatefulSet, VolumeClaim};
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster, network_policy, upgrade};
use coterie_operator_core::names;
use coterie_operator_core::ownership::Owner;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet as StatefulSetObject;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod as PodObject};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use crate::admin::{self, MembersClient};
use crate::certificates::{self, Certificates};
use crate::identity::OperatorIdentity;
use crate::kube_api::{ClientExt as _, POD_PAGE};

/// Which part could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The StatefulSet.
    #[error("read the StatefulSet")]
    StatefulSet(#[source] kube::Error),
    /// The pods.
    #[error("list the pods")]
    Pods(#[source] kube::Error),
    /// The claims.
    #[error("list the claims")]
    Claims(#[source] kube::Error),
    /// The PodDisruptionBudgets.
    #[error("list the PodDisruptionBudgets")]
    Budgets(#[source] kube::Error),
    /// The NetworkPolicy.
    #[error("read the NetworkPolicy")]
    NetworkPolicy(#[source] kube::Error),
    /// The PartitionGroups.
    #[error("list the PartitionGroups")]
    Groups(#[source] kube::Error),
    /// The certificates.
    #[error("read the certificates")]
    Certificates(#[from] certificates::Error),
    /// The members' client.
    #[error("create the members' client")]
    MembersClient(#[from] admin::Error),
}

/// The annotation of the default storage class.
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// A Cluster's state, with what is needed to act on it.
pub(crate) struct Observation {
    /// The state in Kubernetes and on the members.
    pub(crate) observed: ObservedState,
    /// The certificates, or the result to report if the CA is unusable.
    pub(crate) certificates: Result<Certificates, ApplyResult>,
    /// The client for the members. There is none before the Cluster has certificates.
    pub(crate) members_client: Option<MembersClient>,
}

/// Returns the Cluster with the image that it has, while its upgrade to the operator's image is pending.
/// Everything that builds a pod starts from this.
pub(crate) async fn hold_image(
    client: &Client,
    object: &Cluster,
    cluster: ValidatedCluster,
) -> Result<ValidatedCluster, Error> {
    let status = object.status.clone().unwrap_or_default();
    let sets = client.api::<StatefulSetObject>(&cluster.namespace);
    let set = match status.sidecar {
        Some(_) => None,
        None => sets.get_opt(&cluster.name).await.map_err(Error::StatefulSet)?,
    };
    Ok(upgrade::hold_image(cluster, &status, set.as_ref()))
}

/// Reads everything that planning and reporting need for a Cluster.
pub(crate) async fn observe(
    client: &Client,
    identity: &OperatorIdentity,
    cluster: &ValidatedCluster,
) -> Result<Observation, Error> {
    let owner = &cluster.owner();
    let Observation { observed, certificates, members_client } = running(client, identity, owner).await?;
    let mut observed = pod_set(client, owner, &owner.name, observed).await?;
    observed.assigned_ids = surroundings::assigned_ids(client, cluster, &observed).await;
    observed.nodes = surroundings::spare_nodes(client, cluster, &observed).await;
    observed.oldest_group = surroundings::oldest_group(client, cluster, &observed.view).await.map_err(Error::Groups)?;
    if network_policy::may_stay_open(cluster) {
        let policies = client.api::<NetworkPolicy>(&owner.namespace);
        observed.network_policy = policies.get_opt(&owner.name).await.map_err(Error::NetworkPolicy)?.map(Box::new);
    }
    Ok(Observation { observed, certificates, members_client })
}

/// Adds the owner's StatefulSet `name`, its claims and the users' budgets to `running`.
pub(crate) async fn pod_set(
    client: &Client,
    owner: &Owner,
    name: &str,
    running: ObservedState,
) -> Result<ObservedState, Error> {
    let set = client.api::<StatefulSetObject>(&owner.namespace).get_opt(name).await.map_err(Error::StatefulSet)?;
    let selected = ListParams::default().labels(&names::selector_text(&owner.name));
    let claims = client.api::<PersistentVolumeClaim>(&owner.namespace).list(&selected).await.map_err(Error::Claims)?;
    let claims = claims.items.iter().filter_map(|claim| Some((claim.metadata.name.clone()?, VolumeClaim::from(claim))));
    let claims: BTreeMap<String, VolumeClaim> = claims.filter(|(claim, _)| names::is_claim(name, claim)).collect();
    let pod_create_error = match &set {
        Some(set) => pod_create_error(client, set, &running.clone().for_set(name)).await,
        None => None,
    };
    let has_unclassed = claims.values().any(|claim| !claim.is_bound && claim.storage_class.is_none());
    Ok(ObservedState {
        stateful_set: set.filter(|set| owner.owns(&set.metadata)).as_ref().map(StatefulSet::from),
        has_default_storage_class: if has_unclassed { has_default_class(client).await } else { None },
        claims,
        pod_create_error,
        budgets: surroundings::budgets(client, owner, &running).await.map_err(Error::Budgets)?,
        ..running.for_set(name)
    })
}

/// Reads the pods and the certificates, without polling the members.
pub(crate) async fn reachable(
    client: &Client,
    identity: &OperatorIdentity,
    owner: &Owner,
) -> Result<Observation, Error> {
    let observed = ObservedState { pods: pods(client, owner).await?, ..ObservedState::default() }.for_set(&owner.name);
    let certificates = match certificates::read(client, owner).await {
        Err(certificates::Error::Blocked(apply_result)) => Err(apply_result),
        read => Ok(read?),
    };
    let trusted = certificates.as_ref().ok().map(Certificates::trusted).filter(|trusted| !trusted.is_empty());
    let members_client = trusted.map(|trusted| MembersClient::new(identity, &trusted)).transpose()?;
    Ok(Observation { observed, certificates, members_client })
}

/// Returns why a StatefulSet lacks pods, from its latest FailedCreate event, if there is one.
async fn pod_create_error(client: &Client, set: &StatefulSetObject, observed: &ObservedState) -> Option<String> {
    if observed.pods.len() >= usize::try_from(set.spec.as_ref()?.replicas?).ok()? {
        return None;
    }
    let (namespace, uid) = (set.metadata.namespace.as_ref()?, set.metadata.uid.as_ref()?);
    let selector = format!("regarding.uid={uid},reason=FailedCreate");
    let events =
        client.api::<Event>(namespace).list(&ListParams::default().fields(&selector).match_any()).await.ok()?;
    let at = |event: &Event| {
        let series = event.series.as_ref().map(|series| series.last_observed_time.0);
        series
            .or(event.deprecated_last_timestamp.as_ref().map(|time| time.0))
            .or(event.event_time.as_ref().map(|it| it.0))
    };
    // Events stay for an hour, also after the pod that they name was created.
    let is_resolved =
        |note: &String| observed.pods.keys().any(|pod| note.contains(&format!("Pod {pod} in StatefulSet")));
    events.items.into_iter().filter(|event| !event.note.as_ref().is_some_and(is_resolved)).max_by_key(at)?.note
}

/// Reads the pods and the certificates, and polls the members. This needs no valid spec.
pub(crate) async fn running(client: &Client, identity: &OperatorIdentity, owner: &Owner) -> Result<Observation, Error> {
    let mut observation = reachable(client, identity, owner).await?;
    let Observation { observed, certificates, members_client } = &mut observation;
    if let Ok(certificates) = certificates {
        observed.ca_rotation = certificates.ca_rotation(Timestamp::now().as_second());
        observed.authority = certificates.authority.as_ref().map(|authority| authority.validity);
    }
    if let Some(members_client) = members_client {
        let view = members_client.poll(observed).await;
        observed.set_view(view);
    }
    Ok(observation)
}

/// Reads the pods of all members.
pub(crate) async fn pods(client: &Client, owner: &Owner) -> Result<BTreeMap<String, Pod>, Error> {
    let is_member = |pod: &&PodObject| {
        let group = pod.labels().get(names::DEDICATED_LABEL);
        let set = group.map_or_else(|| owner.name.clone(), |group| names::dedicated(&owner.name, group));
        pod.metadata.name.as_ref().is_some_and(|name| names::index(&set, name).is_some())
    };

    let mut selected = ListParams::default().labels(&names::selector_text(&owner.name)).limit(POD_PAGE);
    let mut own = BTreeMap::new();
    loop {
        let page = client.api::<PodObject>(&owner.namespace).list(&selected).await.map_err(Error::Pods)?;
        own.extend(page.iter().filter(is_member).map(|pod| (pod.name_any(), Pod::from(pod))));
        selected.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if selected.continue_token.is_none() {
            break;
        }
    }

    surroundings::add_nodes(client, &mut own).await;
    Ok(own)
}

/// Returns whether a default storage class exists, or `None` if the operator may not list them.
async fn has_default_class(client: &Client) -> Option<bool> {
    let classes = Api::<StorageClass>::all(client.clone()).list(&ListParams::default()).await.ok()?;
    Some(classes.iter().any(|class| class.annotations().get(DEFAULT_CLASS).is_some_and(|value| value == "true")))
}
