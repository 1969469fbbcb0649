//! Stores a Cluster's certificate authority (CA) and its members' trust bundle.
//!
//! | object | content | readers |
//! |---|---|---|
//! | Secret `<cluster>-ca` | the CA and its key | the operators; no pod mounts it |
//! | ConfigMap `<cluster>-authorities` | the trusted CAs, and when the current one took over | the operators |
//!
//! No object holds a sidecar's certificate: sidecars generate their keys and request certificates from the issuer.
//! Anyone who may read Secrets or create pods in the Cluster's namespace can become a member.
//!
//! A CA that a user provides is used unchanged. If the Secret is lost or replaced, the CA is rotated in phases
//! ([`coterie_operator_core::certificate`]), so that members stay connected.

use std::collections::BTreeMap;

use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::certificate::{
    CA_ID_ANNOTATION, CA_SINCE_ANNOTATION, OVERLAP_SECONDS, RotationPhase, TrustBundle,
};
use coterie_operator_core::names;
use coterie_operator_core::ownership::{self, Owner};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;

use crate::authority::{self, Authority};
use crate::kube_api::ClientExt as _;
use crate::write::{self, WriteFailure, failure, write};

/// The key of the CA certificates in the ConfigMap.
const CA_FILE: &str = "ca.crt";

/// Why the CA or the trust bundle is unavailable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Reading an object failed.
    #[error("read {name}")]
    Read { name: String, source: kube::Error },
    /// Writing an object failed.
    #[error(transparent)]
    Write(write::Error),
    /// An object is unusable until a person fixes it. Holds the result to report.
    #[error("blocked: {0:?}")]
    Blocked(ApplyResult),
    /// Generating the CA failed.
    #[error("generate the CA")]
    Sign(#[from] rcgen::Error),
}

impl From<WriteFailure> for Error {
    fn from(failure: WriteFailure) -> Self {
        match failure {
            WriteFailure::Blocked(apply_result) => Self::Blocked(apply_result),
            WriteFailure::Failed(error) => Self::Write(error),
        }
    }
}

/// A Cluster's stored CA and trust bundle.
pub(crate) struct Certificates {
    /// The CA, if its Secret exists.
    pub(crate) authority: Option<Authority>,
    trust: Option<TrustBundle>,
}

impl Certificates {
    /// Returns the trusted CAs as PEM. It is empty before any member can have a certificate.
    pub(crate) fn trusted(&self) -> String {
        self.trust.iter().flat_map(|trust| trust.certificates.clone()).collect()
    }

    /// Returns the signing CA and the rotation phase, or `None` until the trust bundle includes that CA.
    pub(crate) fn signer(&self, now: i64) -> Option<(&Authority, RotationPhase)> {
        let (authority, trust) = self.authority.as_ref().zip(self.trust.as_ref())?;
        (trust.authority == authority.id()).then(|| (authority, trust.phase(authority.certificates(), now)))
    }

    /// Returns when the CA rotation in progress ends, in Unix seconds.
    pub(crate) fn ca_rotation(&self, now: i64) -> Option<i64> {
        self.trust.as_ref()?;
        match self.signer(now).map(|(_, phase)| phase) {
            Some(RotationPhase::Settled) => None,
            Some(RotationPhase::Introduce(until)) => Some(until + OVERLAP_SECONDS),
            Some(RotationPhase::Replace(until)) => Some(until),
            None => Some(now + 2 * OVERLAP_SECONDS),
        }
    }
}

/// Reads the CA and the trust bundle.
pub(crate) async fn read(client: &Client, owner: &Owner) -> Result<Certificates, Error> {
    let name = names::authority_secret(&owner.name);
    let secret = client.api::<Secret>(&owner.namespace).get_opt(&name).await;
    let secret = secret.map_err(|source| Error::Read { name: format!("Secret {name}"), source })?;
    let authority = secret.map(|secret| Authority::from_secret(owner, &secret)).transpose().map_err(Error::Blocked)?;
    let name = names::authorities(&owner.name);
    let trusted = client.api::<ConfigMap>(&owner.namespace).get_opt(&name).await;
    let trusted = trusted.map_err(|source| Error::Read { name: format!("ConfigMap {name}"), source })?;
    Ok(Certificates { authority, trust: trusted.and_then(|trusted| trust(owner, &trusted)) })
}

fn trust(owner: &Owner, object: &ConfigMap) -> Option<TrustBundle> {
    if !owner.owns(&object.metadata) {
        return None;
    }
    let annotations = object.metadata.annotations.as_ref()?;
    Some(TrustBundle {
        authority: annotations.get(CA_ID_ANNOTATION)?.clone(),
        since: annotations.get(CA_SINCE_ANNOTATION)?.parse::<Timestamp>().ok()?.as_second(),
        certificates: authority::split(object.data.as_ref()?.get(CA_FILE)?),
    })
}

/// Creates the CA if it is missing, and brings the trust bundle up to date.
pub(crate) async fn ensure(client: &Client, owner: &Owner, certificates: Certificates) -> Result<(), Error> {
    let now = Timestamp::now().as_second();
    let Certificates { authority, trust } = certificates;
    let (cluster, namespace) = (&owner.name, &owner.namespace);
    let authority = match authority {
        Some(authority) => authority,
        None => {
            let created = create_authority(client, owner, now).await?;
            if trust.is_some() {
                let secret = names::authority_secret(cluster);
                tracing::warn!(cluster, namespace, secret, "CA secret was lost, generated a new CA");
            }
            created
        }
    };
    let next = TrustBundle::next(trust.as_ref(), authority.id(), authority.certificates(), now);
    if trust.as_ref() == Some(&next) {
        return Ok(());
    }
    let mut metadata = ownership::metadata(owner, names::authorities(&owner.name));
    let since = Timestamp::from_second(next.since).map(|time| time.to_string()).unwrap_or_default();
    metadata.annotations = Some(
        [(CA_ID_ANNOTATION, next.authority), (CA_SINCE_ANNOTATION, since)].map(|(key, it)| (key.to_owned(), it)).into(),
    );
    let data = Some(BTreeMap::from([(CA_FILE.to_owned(), next.certificates.concat())]));
    write::<ConfigMap>(client, owner, &ConfigMap { metadata, data, ..ConfigMap::default() }).await?;
    tracing::info!(cluster, namespace, "trust bundle updated");
    Ok(())
}

/// Maintains the certificates of a paused or invalid Cluster, so that its running members stay connected. A Cluster
/// without a CA has no members yet, and is left alone.
pub(crate) async fn maintain(
    client: &Client,
    operator_ca: &str,
    owner: &Owner,
    certificates: Certificates,
) -> Result<(), Error> {
    if certificates.authority.is_none() && certificates.trust.is_none() {
        return Ok(());
    }
    update_operator_ca(client, operator_ca, owner).await?;
    ensure(client, owner, certificates).await
}

/// Writes this operator's CA into the Cluster's ConfigMaps, which an operator with another CA may have written.
async fn update_operator_ca(client: &Client, operator_ca: &str, owner: &Owner) -> Result<(), Error> {
    let (cluster, namespace) = (&owner.name, &owner.namespace);
    let maps = client.api::<ConfigMap>(namespace);
    let created = ListParams::default().labels(&names::as_selector(&names::labels(&owner.name)));
    let created = maps.list(&created).await.map_err(|source| Error::Read { name: "ConfigMaps".to_owned(), source })?;
    let file = names::OPERATOR_AUTHORITY_FILE;
    for map in created {
        let stored = map.data.as_ref().and_then(|data| data.get(file));
        if !owner.owns(&map.metadata) || stored.is_none_or(|it| it == operator_ca) {
            continue;
        }
        let name = map.name_any();
        let change = Patch::Merge(json!({"metadata": {"uid": map.metadata.uid}, "data": {file: operator_ca}}));
        let patched = maps.patch_metadata(&name, &PatchParams::default(), &change).await;
        patched.map_err(|error| failure(format!("ConfigMap {name}"), error))?;
        tracing::info!(cluster, namespace, name, "operator CA updated in sidecar configuration");
    }
    Ok(())
}

/// Creates the CA. It never overwrites the Secret, because losing a CA invalidates every certificate.
async fn create_authority(client: &Client, owner: &Owner, now: i64) -> Result<Authority, Error> {
    let name = names::authority_secret(&owner.name);
    let subject = format!("{}.{}", owner.name, owner.namespace);
    let (authority, secret) = Authority::generate_with_secret(&subject, now, ownership::metadata(owner, name.clone()))?;
    let created = client.api::<Secret>(&owner.namespace).create(&PostParams::default(), &secret).await;
    created.map_err(|error| failure(format!("Secret {name}"), error))?;
    Ok(authority)
}
