//! Issues certificates to sidecars ([`coterie_operator_core::issue`]).
//!
//! ```text
//!  sidecar ── public key, pod token ──▶ TokenReview ─▶ the pod and its owner ─▶ the Cluster's CA signs
//! ```

use coterie_crds::Cluster;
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
use kube::api::{ApiResource, DynamicObject, ListParams, PostParams};
use kube::{Api, Client};
use tonic::{Request, Response, Status};

use crate::certificates;
use crate::kube_api::ClientExt as _;

/// The size limit of a token or a key. Real tokens have a few thousand bytes, and keys about a hundred.
const BYTES_MAX: usize = 16 * 1024;

/// The gRPC service `Issuer`.
pub(crate) struct IssuerService {
    /// The Kubernetes client.
    pub(crate) client: Client,
}

impl IssuerService {
    async fn requester(&self, token: String) -> Result<Requester, Status> {
        let audiences = Some(vec![names::AUDIENCE.to_owned()]);
        let spec = TokenReviewSpec { token: Some(token), audiences };
        let reviews = Api::<TokenReview>::all(self.client.clone());
        let review = reviews.create(&PostParams::default(), &TokenReview { spec, ..TokenReview::default() }).await;
        Requester::from_review(&review.map_err(api_failure("review the token"))?).map_err(Status::unauthenticated)
    }

    /// Returns a Cluster untyped, because its spec may be invalid.
    async fn cluster(&self, namespace: &str, name: &str) -> Result<DynamicObject, Status> {
        let resource = ApiResource::erase::<Cluster>(&());
        let clusters = Api::<DynamicObject>::namespaced_with(self.client.clone(), namespace, &resource);
        let cluster = clusters.get_opt(name).await.map_err(api_failure("read the Cluster"))?;
        cluster.ok_or_else(|| {
            Status::not_found(format!("there is no Cluster `{name}` in the namespace `{namespace}`: create it first"))
        })
    }

    /// Returns the UID of a member's data claim, or nothing if it has none. A restored claim has a new UID.
    async fn claim_uid(&self, requester: &Requester) -> Result<String, Status> {
        let named = ListParams::default().fields(&format!("metadata.name={}", names::claim(&requester.pod)));
        let claims = self.client.api::<PersistentVolumeClaim>(&requester.namespace).list_metadata(&named).await;
        let claims = claims.map_err(api_failure("read the claim"))?;
        Ok(claims.into_iter().find_map(|claim| claim.metadata.uid).unwrap_or_default())
    }

    async fn identify(
        &self,
        owner: &Owner,
        issue_policy: &IssuePolicy,
        requester: &Requester,
    ) -> Result<SidecarIdentity, Status> {
        let Requester { namespace, pod: name, uid: _ } = requester;
        let pod =
            self.client.api::<Pod>(namespace).get_metadata_opt(name).await.map_err(api_failure("read the pod"))?;
        let pod = pod.ok_or_else(|| Status::not_found(format!("there is no pod {namespace}/{name}")))?.metadata;
        let set = match issue::stateful_set_owner(&pod) {
            Some(set) => {
                let sets = self.client.api::<StatefulSet>(namespace);
                sets.get_metadata_opt(&set.name).await.map_err(api_failure("read the StatefulSet"))?
            }
            None => None,
        };
        let set = set.map(|set| set.metadata);
        issue::identify(owner, issue_policy, requester, &pod, set.as_ref()).map_err(Status::permission_denied)
    }
}

#[tonic::async_trait]
impl Issuer for IssuerService {
    async fn issue(&self, request: Request<IssueRequest>) -> Result<Response<IssueResponse>, Status> {
        let IssueRequest { namespace, cluster, token, public_key, held_until_s } = request.into_inner();
        if token.len() > BYTES_MAX || public_key.len() > BYTES_MAX {
            return Err(Status::invalid_argument(format!("the token or the key has more than {BYTES_MAX} bytes")));
        }
        let (requester, found) = tokio::join!(self.requester(token), self.cluster(&namespace, &cluster));
        let (requester, found) = (requester?, found?);
        let (spec, status) = (&found.data["spec"], &found.data["status"]);
        let (owner, issue_policy) = (Owner::from(&found.metadata), IssuePolicy::from_spec(spec));
        let certificates = async { certificates::read(&self.client, &owner).await.map_err(unavailable) };
        let (identity, certificates) = tokio::join!(self.identify(&owner, &issue_policy, &requester), certificates);
        let (SidecarIdentity { role, member }, certificates) = (identity?, certificates?);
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
        if phase.should_issue(i64::try_from(held_until_s).unwrap_or(0), now, issue_policy.certificate_seconds) {
            let validity = Validity::new(now, issue_policy.certificate_seconds);
            let own = format!("{member}.{}", names::PERSONAL_NAME);
            let signed = authority.sign(&public_key, &[role, names::PERSONAL_NAME, &own], validity);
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
