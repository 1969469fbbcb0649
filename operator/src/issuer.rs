//! Issues certificates to sidecars ([`coterie_operator_core::issue`]).
//!
//! ```text
//!  sidecar ── public key, pod token ──▶ TokenReview ─▶ the pod and its owner ─▶ the Cluster's CA signs
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_crds::{Cluster, PartitionGroup};
use coterie_operator_core::certificate::{RotationPhase, Validity, renewal_interval};
use coterie_operator_core::issue::{self, IssuePolicy, Requester, SidecarIdentity};
use coterie_operator_core::names;
use coterie_operator_core::ownership::Owner;
use coterie_proto::issuer::issuer_server::Issuer;
use coterie_proto::issuer::{IssueRequest, IssueResponse};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{ApiResource, DynamicObject, ListParams, ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::certificates::{self, Certificates};
use crate::kube_api::{ClientExt as _, list_readable};

/// The size limit of a token or a key. Real tokens have a few thousand bytes, and keys about a hundred.
const BYTES_MAX: usize = 16 * 1024;

/// How many requests are served at a time. Each takes a connection to the API server.
const IN_FLIGHT_MAX: usize = 64;
/// How many requests may be in flight or wait. Further ones are refused at once, so that sidecars do not occupy the
/// connections that the webhooks need.
const ADMITTED_MAX: usize = 768;
/// How long client sidecars share one reading of their Cluster and its CA.
const SHARED_FOR: Duration = Duration::from_secs(1);

/// What issuing needs of a Cluster.
struct IssuingCluster {
    object: DynamicObject,
    certificates: Result<Certificates, Status>,
    /// The PartitionGroups of its namespace. Only the first request of a client sidecar needs them.
    groups: OnceCell<Result<Vec<PartitionGroup>, Status>>,
}

/// One reading of a Cluster, which the first request makes and the others wait for.
type SharedReading = Arc<OnceCell<Result<Arc<IssuingCluster>, Status>>>;

/// The gRPC service `Issuer`.
pub(crate) struct IssuerService {
    client: Client,
    admitted: Semaphore,
    in_flight: Semaphore,
    /// The recent readings with their start, by the Cluster's namespace and name.
    readings: Mutex<BTreeMap<(String, String), (Instant, SharedReading)>>,
}

impl IssuerService {
    /// Creates the service.
    pub(crate) fn new(client: Client) -> Self {
        let (admitted, in_flight) = (Semaphore::new(ADMITTED_MAX), Semaphore::new(IN_FLIGHT_MAX));
        Self { client, admitted, in_flight, readings: Mutex::default() }
    }

    async fn requester(&self, token: String) -> Result<Requester, Status> {
        let audiences = Some(vec![names::AUDIENCE.to_owned()]);
        let spec = TokenReviewSpec { token: Some(token), audiences };
        let reviews = Api::<TokenReview>::all(self.client.clone());
        let review = reviews.create(&PostParams::default(), &TokenReview { spec, ..TokenReview::default() }).await;
        Requester::from_review(&review.map_err(api_failure("review the token"))?).map_err(Status::unauthenticated)
    }

    /// Reads a Cluster and its CA. The Cluster stays untyped, because its spec may be invalid.
    async fn cluster(&self, namespace: &str, name: &str) -> Result<Arc<IssuingCluster>, Status> {
        let resource = ApiResource::erase::<Cluster>(&());
        let clusters = Api::<DynamicObject>::namespaced_with(self.client.clone(), namespace, &resource);
        let cluster = clusters.get_opt(name).await.map_err(api_failure("read the Cluster"))?;
        let object = cluster.ok_or_else(|| {
            Status::not_found(format!("there is no Cluster `{name}` in the namespace `{namespace}`: create it first"))
        })?;
        let certificates = certificates::read(&self.client, &Owner::from(&object.metadata)).await.map_err(unavailable);
        Ok(Arc::new(IssuingCluster { object, certificates, groups: OnceCell::new() }))
    }

    /// Like [`Self::cluster`], but shares the reading with the other requests of the same moment.
    async fn recent_cluster(&self, namespace: &str, name: &str) -> Result<Arc<IssuingCluster>, Status> {
        let reading = {
            let mut readings = self.readings.lock().expect("no panic while the lock is held");
            readings.retain(|_, (started, _)| started.elapsed() < SHARED_FOR);
            let entry = readings.entry((namespace.to_owned(), name.to_owned()));
            Arc::clone(&entry.or_insert_with(|| (Instant::now(), Arc::default())).1)
        };
        reading.get_or_init(|| self.cluster(namespace, name)).await.clone()
    }

    /// Makes a client sidecar wait until the profiles' groups have their rules, and its namespace has its default.
    async fn check_rules(&self, cluster: &IssuingCluster, owner: &Owner, namespace: &str) -> Result<(), Status> {
        let list = || async {
            let groups = list_readable(&self.client, &owner.namespace, &ListParams::default()).await;
            groups.map_err(api_failure("list the PartitionGroups"))
        };
        let groups = cluster.groups.get_or_init(list).await.as_ref().map_err(Status::clone)?;
        let cluster_id = cluster.object.data["status"]["clusterId"].as_str();
        issue::check_profile_rules(owner, cluster_id, groups, &cluster.object.data["spec"])
            .map_err(Status::unavailable)?;
        issue::check_default(owner, cluster_id, groups, namespace).map_err(Status::unavailable)
    }

    /// Returns the UID of a member's data claim, or nothing if it has none. A restored claim has a new UID.
    async fn claim_uid(&self, requester: &Requester) -> Result<String, Status> {
        let named = ListParams::default().fields(&format!("metadata.name={}", names::claim(&requester.pod)));
        let claims = self.client.api::<PersistentVolumeClaim>(&requester.namespace).list_metadata(&named).await;
        let claims = claims.map_err(api_failure("read the claim"))?;
        Ok(claims.into_iter().find_map(|claim| claim.metadata.uid).unwrap_or_default())
    }

    async fn pod(&self, requester: &Requester) -> Result<ObjectMeta, Status> {
        let Requester { namespace, pod: name, .. } = requester;
        let pod =
            self.client.api::<Pod>(namespace).get_metadata_opt(name).await.map_err(api_failure("read the pod"))?;
        Ok(pod.ok_or_else(|| Status::not_found(format!("there is no pod {namespace}/{name}")))?.metadata)
    }

    async fn stateful_set(&self, namespace: &str, pod: &ObjectMeta) -> Result<Option<ObjectMeta>, Status> {
        let Some(set) = issue::stateful_set_owner(pod) else { return Ok(None) };
        let set = self.client.api::<StatefulSet>(namespace).get_metadata_opt(&set.name).await;
        Ok(set.map_err(api_failure("read the StatefulSet"))?.map(|set| set.metadata))
    }
}

#[tonic::async_trait]
impl Issuer for IssuerService {
    async fn issue(&self, request: Request<IssueRequest>) -> Result<Response<IssueResponse>, Status> {
        let IssueRequest { namespace, cluster, token, public_key, held_until_s } = request.into_inner();
        if token.len() > BYTES_MAX || public_key.len() > BYTES_MAX {
            return Err(Status::invalid_argument(format!("the token or the key has more than {BYTES_MAX} bytes")));
        }
        let _admitted = self
            .admitted
            .try_acquire()
            .map_err(|_| Status::unavailable("the operator is busy with other sidecars' requests"))?;
        let _in_flight = self.in_flight.acquire().await;

        let requester = self.requester(token).await?;
        let pod = self.pod(&requester).await?;
        let role = pod.labels.as_ref().and_then(|labels| labels.get(names::ROLE_LABEL));
        // A member may form the Cluster with the voters in the response, so it never gets an earlier reading.
        let (found, set) = match role.is_some_and(|role| role == names::MEMBER_ROLE) {
            true => (self.cluster(&namespace, &cluster).await?, self.stateful_set(&requester.namespace, &pod).await?),
            false => (self.recent_cluster(&namespace, &cluster).await?, None),
        };
        let (spec, status) = (&found.object.data["spec"], &found.object.data["status"]);
        let (owner, issue_policy) = (Owner::from(&found.object.metadata), IssuePolicy::from_spec(spec));
        let identity = issue::identify(&owner, &issue_policy, &requester, &pod, set.as_ref())
            .map_err(Status::permission_denied)?;
        let SidecarIdentity { role, ref member, ref client } = identity;
        let held_until_s = i64::try_from(held_until_s).unwrap_or(0);
        if client.is_some() && issue::is_first_certificate(&found.object.metadata, &issue_policy, held_until_s) {
            self.check_rules(&found, &owner, &requester.namespace).await?;
        }

        let certificates = found.certificates.as_ref().map_err(Status::clone)?;
        let now = Timestamp::now().as_second();
        let Some((authority, phase)) = certificates.signer(now) else {
            return Err(Status::unavailable("the Cluster has no CA yet, or its new CA is not in the trust bundle yet"));
        };
        let mut response = IssueResponse {
            authorities: certificates.trusted(),
            voters: issue::voters(status),
            timeline: issue::timeline(&status["timeline"]),
            ask_again_ms: u64::try_from(renewal_interval(issue_policy.certificate_seconds) * 1000).unwrap_or_default(),
            ..IssueResponse::default()
        };
        if role == names::MEMBER_ROLE_NAME {
            response.volume_id = self.claim_uid(&requester).await?;
            response.min_timeline = issue::timeline(&spec["minTimeline"]);
        }
        if phase.should_issue(held_until_s, now, issue_policy.certificate_seconds) {
            let validity = Validity::new(now, issue_policy.certificate_seconds);
            let dns_names = identity.dns_names();
            let dns_names: Vec<&str> = dns_names.iter().map(String::as_str).collect();
            let signed = authority.sign(&public_key, &dns_names, validity);
            response.certificate =
                signed.map_err(|error| Status::invalid_argument(format!("signing the public key failed: {error}")))?;
            response.expires_s = u64::try_from(validity.not_after).unwrap_or_default();
        }
        let is_introducing_ca = matches!(phase, RotationPhase::Introduce(_));
        tracing::debug!(namespace, cluster, member, role, is_introducing_ca, "certificate request served");
        Ok(Response::new(response))
    }
}

fn api_failure(what: &'static str) -> impl Fn(kube::Error) -> Status {
    move |error| {
        let error = anyhow::Error::from(error).context(what);
        tracing::warn!(error = format!("{error:#}"), "certificate request failed");
        Status::unavailable(format!("{error:#}"))
    }
}

fn unavailable(error: certificates::Error) -> Status {
    Status::unavailable(format!("read the Cluster's CA: {:#}", anyhow::Error::from(error)))
}
