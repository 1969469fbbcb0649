//! Publishes the leaders of groups as Kubernetes objects ([`coterie_operator_core::cluster::leaders`]) as soon as a
//! member reports them.
//!
//! ```text
//!  member ── stream of leader changes ──▶ one task per entry of spec.leaders ──▶ EndpointSlice, label, Lease, event
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_crds::Cluster;
use coterie_crds::cluster::Leader;
use coterie_operator_core::cluster::ValidatedCluster;
use coterie_operator_core::cluster::leaders::{self, GroupLeader};
use coterie_operator_core::names;
use coterie_operator_core::ownership::Owner;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ObjectReference, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::{Client, Resource as _, ResourceExt};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::events::publish;
use crate::identity::OperatorIdentity;
use crate::kube_api::{ClientExt as _, ignore_status};
use crate::observe::{self, Observation};
use crate::write::{WriteFailure, delete, failure, write};

/// The backoff after a leader stream fails or ends.
const BACKOFF: Duration = Duration::from_millis(500);

/// How often the objects are rewritten without a leader change, in case another client has changed them.
const REPAIR_INTERVAL: Duration = Duration::from_secs(60);

/// The tasks that publish leaders, for all Clusters.
pub(crate) struct LeaderTasks {
    client: Client,
    identity: Arc<OperatorIdentity>,
    /// The tasks, by the UID of their Cluster.
    by_uid: Mutex<BTreeMap<String, ClusterTasks>>,
}

/// The tasks of one Cluster. Dropping this stops them.
struct ClusterTasks {
    /// Whether the objects of earlier specs and operators have been removed.
    is_cleaned_up: bool,
    leaders: Vec<Leader>,
    /// The other namespaces in which the Cluster may have clients.
    namespaces: Vec<String>,
    _tasks: JoinSet<()>,
}

/// Why a leader cannot be published at the moment.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("observe")]
    Observe(#[from] observe::Error),
    #[error("watch the leader: {0}")]
    Watch(String),
    #[error("{step}")]
    Kube { step: &'static str, source: kube::Error },
    #[error("write")]
    Write(#[from] WriteFailure),
}

impl LeaderTasks {
    /// Creates an empty set of tasks.
    pub(crate) fn new(client: Client, identity: Arc<OperatorIdentity>) -> Self {
        Self { client, identity, by_uid: Mutex::default() }
    }

    /// Applies the Services, and publishes the leaders of exactly the groups that the spec names.
    pub(crate) async fn ensure(&self, cluster: &ValidatedCluster) -> Result<(), WriteFailure> {
        let (owner, wanted, namespaces) = (cluster.owner(), &cluster.leaders, &cluster.issue_policy.namespaces);
        for leader in wanted {
            write::<Service>(&self.client, &owner, &leaders::service(&owner, leader)).await?;
        }
        let is_current =
            |tasks: &ClusterTasks| tasks.is_cleaned_up && tasks.leaders == *wanted && tasks.namespaces == *namespaces;
        if !cluster.hibernated && self.clusters().get(&owner.uid).is_some_and(is_current) {
            return Ok(());
        }
        // The old tasks stop first, or they would recreate the objects that are deleted here.
        self.stop(&owner);
        for name in self.existing_services(&owner).await? {
            if wanted.iter().all(|leader| leader.service != name) {
                self.unlabel(&owner, namespaces, &name).await?;
                delete::<Service>(&self.client, &owner, &name).await?;
                delete::<EndpointSlice>(&self.client, &owner, &name).await?;
                delete::<Lease>(&self.client, &owner, &name).await?;
            }
        }
        if cluster.hibernated {
            return self.vacate(cluster).await;
        }
        self.start(owner, wanted.clone(), namespaces, true);
        Ok(())
    }

    /// Publishes the leaders of a paused Cluster, for the Services that already exist.
    pub(crate) async fn resume(&self, cluster: &ValidatedCluster) -> Result<(), WriteFailure> {
        let owner = cluster.owner();
        if cluster.hibernated || self.clusters().contains_key(&owner.uid) {
            return Ok(());
        }
        let services = self.existing_services(&owner).await?;
        let leaders = cluster.leaders.iter().filter(|leader| services.contains(&leader.service)).cloned().collect();
        self.start(owner, leaders, &cluster.issue_policy.namespaces, false);
        Ok(())
    }

    /// Publishes that no group has a leader. No member is left to report it, and another pod may get the leader's address.
    async fn vacate(&self, cluster: &ValidatedCluster) -> Result<(), WriteFailure> {
        let owner = cluster.owner();
        for leader in &cluster.leaders {
            let failed = |error| failure(format!("the leader of {}", leader.service), error);
            let lease = self.client.api::<Lease>(&owner.namespace).get_opt(&leader.service).await.map_err(failed)?;
            let publisher = self.publisher(&owner, leader.clone(), &cluster.issue_policy.namespaces);
            match publisher.publish_leader(&GroupLeader::vacant(lease.as_ref())).await {
                Err(Error::Kube { source, .. }) => return Err(failed(source)),
                Err(Error::Write(failure)) => return Err(failure),
                // Only a watch has these errors.
                Ok(()) | Err(Error::Observe(_) | Error::Watch(_)) => {}
            }
        }
        Ok(())
    }

    /// Stops publishing this Cluster's leaders.
    pub(crate) fn stop(&self, owner: &Owner) {
        self.clusters().remove(&owner.uid);
    }

    /// Returns the names of the Cluster's existing leader Services.
    async fn existing_services(&self, owner: &Owner) -> Result<Vec<String>, WriteFailure> {
        let services = format!("{},{}", names::as_selector(&names::labels(&owner.name)), names::LEADER_LABEL);
        let services =
            self.client.api::<Service>(&owner.namespace).list(&ListParams::default().labels(&services)).await;
        let services = services.map_err(|error| failure("Services".to_owned(), error))?;
        Ok(services.iter().map(ResourceExt::name_any).collect())
    }

    fn start(&self, owner: Owner, leaders: Vec<Leader>, namespaces: &[String], is_cleaned_up: bool) {
        let mut tasks = JoinSet::new();
        for leader in leaders.clone() {
            tasks.spawn(self.publisher(&owner, leader, namespaces).run());
        }
        self.clusters()
            .insert(owner.uid, ClusterTasks { is_cleaned_up, leaders, namespaces: namespaces.to_vec(), _tasks: tasks });
    }

    /// Removes the leader label of a Service that is being deleted from all pods.
    async fn unlabel(&self, owner: &Owner, namespaces: &[String], name: &str) -> Result<(), WriteFailure> {
        let failed = |error| failure(format!("the label of {name}"), error);
        let lease = self.client.api::<Lease>(&owner.namespace).get_opt(name).await.map_err(failed)?;
        let leader =
            Leader { service: name.to_owned(), group: String::new(), partition_group: None, ports: Vec::new() };
        match self.publisher(owner, leader, namespaces).label(None, lease.as_ref()).await {
            Err(Error::Kube { source, .. }) => Err(failed(source)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn publisher(&self, owner: &Owner, leader: Leader, namespaces: &[String]) -> LeaderPublisher {
        let (client, identity) = (self.client.clone(), Arc::clone(&self.identity));
        LeaderPublisher { client, identity, owner: owner.clone(), leader, namespaces: namespaces.to_vec() }
    }

    fn clusters(&self) -> MutexGuard<'_, BTreeMap<String, ClusterTasks>> {
        self.by_uid.lock().expect("no panic while the lock is held")
    }
}

/// Publishes the leader of one group.
struct LeaderPublisher {
    client: Client,
    identity: Arc<OperatorIdentity>,
    owner: Owner,
    leader: Leader,
    namespaces: Vec<String>,
}

impl LeaderPublisher {
    /// Publishes leaders until the Cluster is deleted.
    async fn run(self) {
        let Self { client, owner, leader, .. } = &self;
        let group = &leader.group;
        // Each attempt uses another member, if there is one.
        for attempt in 0.. {
            let cluster = client.api::<DeserializeGuard<Cluster>>(&owner.namespace).get_metadata_opt(&owner.name).await;
            if cluster.is_ok_and(|cluster| cluster.is_none_or(|it| it.metadata.uid.as_ref() != Some(&owner.uid))) {
                tracing::info!(group, cluster = owner.name, "cluster deleted, stopped publishing leader");
                return;
            }
            if let Err(error) = self.watch(attempt).await {
                tracing::debug!(group, cluster = owner.name, ?error, "publishing leader failed, will retry");
            }
            sleep(BACKOFF).await;
        }
    }

    /// Publishes the leaders from one member's stream until it ends.
    async fn watch(&self, attempt: usize) -> Result<(), Error> {
        let Self { client, owner, leader, .. } = self;
        let Observation { observed, members_client, .. } = observe::reachable(client, &self.identity, owner).await?;
        let members_client =
            members_client.ok_or_else(|| Error::Watch("the Cluster has no certificates yet".to_owned()))?;
        let partition_group = leader.partition_group.as_deref().unwrap_or_default();
        let mut stream = members_client
            .watch_leader(&observed, attempt, &leader.group, partition_group)
            .await
            .map_err(Error::Watch)?;
        let mut last = None;
        loop {
            if let Ok(next) = timeout(REPAIR_INTERVAL, stream.next()).await {
                match next.map_err(Error::Watch)? {
                    Some(elected) => last = Some(elected),
                    None => return Ok(()),
                }
            }
            if let Some(elected) = &last {
                self.publish_leader(elected).await?;
            }
        }
    }

    async fn publish_leader(&self, elected: &GroupLeader) -> Result<(), Error> {
        let Self { client, owner, leader, .. } = self;
        let pod = self.pod(elected).await?;
        let name = &leader.service;
        let slices = client.api::<EndpointSlice>(&owner.namespace);
        let before =
            slices.get_opt(name).await.map_err(|source| Error::Kube { step: "read the EndpointSlice", source })?;
        let slice = leaders::endpoints(owner, leader, pod.as_ref(), before.as_ref());
        if before.is_some_and(|before| before.address_type != slice.address_type) {
            delete::<EndpointSlice>(client, owner, name).await?;
        }
        write::<EndpointSlice>(client, owner, &slice).await?;
        let before = client.api::<Lease>(&owner.namespace).get_opt(name).await;
        let before = before.map_err(|source| Error::Kube { step: "read the Lease", source })?;
        self.label(pod.as_ref(), before.as_ref()).await?;
        let lease = leaders::lease(owner, leader, elected, before.as_ref(), Timestamp::now());
        write::<Lease>(client, owner, &lease).await?;
        if let Some(change_event) = elected.change_event(leader, before.as_ref()) {
            let cluster = ObjectReference {
                api_version: Some(Cluster::api_version(&()).into_owned()),
                kind: Some(Cluster::kind(&()).into_owned()),
                name: Some(owner.name.clone()),
                namespace: Some(owner.namespace.clone()),
                uid: Some(owner.uid.clone()),
                ..ObjectReference::default()
            };
            publish(client, change_event, None, &cluster).await;
        }
        Ok(())
    }

    /// Returns the leader's pod, if it belongs to the Cluster.
    async fn pod(&self, elected: &GroupLeader) -> Result<Option<Pod>, Error> {
        let Some((name, namespace)) = elected.pod(&self.owner) else { return Ok(None) };
        let pod = self.client.api::<Pod>(namespace).get_opt(name).await;
        let pod = pod.map_err(|source| Error::Kube { step: "read the leader's pod", source })?;
        Ok(pod.filter(|pod| GroupLeader::is_cluster_pod(&self.owner, &self.namespaces, &pod.metadata)))
    }

    /// Labels the leader's pod and unlabels all others, including the Lease's previous holder in another namespace.
    async fn label(&self, pod: Option<&Pod>, before: Option<&Lease>) -> Result<(), Error> {
        let Self { client, owner, leader, .. } = self;
        let key = names::leads(&leader.service);
        let labelled = ListParams::default().labels(&key);
        let labelled = client.api::<Pod>(&owner.namespace).list_metadata(&labelled).await;
        let labelled = labelled.map_err(|source| Error::Kube { step: "read the pods", source })?.items;
        let mut previous: Vec<ObjectMeta> = labelled.into_iter().map(|pod| pod.metadata).collect();
        let holder = before.and_then(|lease| lease.spec.as_ref()?.holder_identity.clone());
        let elsewhere = |pod: &Pod| pod.metadata.namespace.as_ref() != Some(&owner.namespace);
        previous.extend(
            self.pod(&GroupLeader { member: holder, term: 0 }).await?.filter(elsewhere).map(|pod| pod.metadata),
        );
        let next = pod.map(|pod| &pod.metadata);
        let others = previous.iter().filter(|metadata| next.is_none_or(|next| next.uid != metadata.uid));
        for (metadata, value) in others.map(|it| (it, None)).chain(next.map(|it| (it, Some("true")))) {
            let change = Patch::Merge(json!({"metadata": {"uid": metadata.uid, "labels": {key.as_str(): value}}}));
            let pods = client.api::<Pod>(metadata.namespace.as_deref().unwrap_or(&owner.namespace));
            let name = metadata.name.as_deref().unwrap_or_default();
            let patched = pods.patch_metadata(name, &PatchParams::default(), &change).await;
            ignore_status(patched, &[404, 409]).map_err(|source| Error::Kube { step: "label the pod", source })?;
        }
        Ok(())
    }
}
