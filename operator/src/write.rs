//! Writes and deletes single objects, but only those that a Cluster owns.

use std::fmt::Debug;

use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::names;
use coterie_operator_core::ownership::{self, Owner};
use k8s_openapi::NamespaceResourceScope;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Client, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::kube_api::{ClientExt as _, ignore_status, is_status, same_uid};

/// How many times a write is attempted if the object keeps changing after it was read.
const ATTEMPTS_MAX: u32 = 3;

/// A write that failed and may succeed when retried.
#[derive(Debug, thiserror::Error)]
#[error("write {what}")]
pub(crate) struct Error {
    what: String,
    source: kube::Error,
}

/// Why a write failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteFailure {
    /// A retry cannot help. Holds the result to report.
    #[error("blocked: {0:?}")]
    Blocked(ApplyResult),
    /// A retry may succeed.
    #[error(transparent)]
    Failed(Error),
}

/// Applies an object and returns the stored result. It forces field conflicts but never takes over a foreign object: it
/// reads first, and the apply is conditional on that version, or on the object's absence.
///
/// An apply without force would still write the fields that do not conflict. A plain create would not do either,
/// because a later apply removes only fields that an apply wrote.
pub(crate) async fn write<K>(client: &Client, owner: &Owner, object: &impl Serialize) -> Result<K, WriteFailure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
{
    let mut object = serde_json::to_value(object).expect("Kubernetes objects serialize to JSON");
    let name = &object["metadata"]["name"].as_str().expect("the operator names each of its objects").to_owned();
    let api = client.api::<K>(&owner.namespace);
    let failed = |error| failure(format!("{} {name}", K::kind(&())), error);
    let params = PatchParams::apply(names::MANAGER).force();
    let mut attempts = 0;
    loop {
        attempts += 1;
        let existing = api.get_metadata_opt(name).await.map_err(failed)?;
        let existing = existing.as_ref().map(|existing| &existing.metadata);
        let version = ownership::apply_version(owner, &K::kind(&()), name, existing).map_err(WriteFailure::Blocked)?;
        object["metadata"]["resourceVersion"] = version.into();
        match api.patch(name, &params, &Patch::Apply(&object)).await {
            Err(error) if is_status(&error, &[409]) && attempts < ATTEMPTS_MAX => {}
            written => return written.map_err(failed),
        }
    }
}

/// Deletes an object if the Cluster owns it and it has not been replaced since it was read.
pub(crate) async fn delete<K>(client: &Client, owner: &Owner, name: &str) -> Result<(), WriteFailure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
{
    let api = client.api::<K>(&owner.namespace);
    let failed = |error| failure(format!("{} {name}", K::kind(&())), error);
    let Some(existing) = api.get_metadata_opt(name).await.map_err(failed)? else { return Ok(()) };
    if !owner.owns(&existing.metadata) {
        return Ok(());
    }
    let params =
        DeleteParams::background().preconditions(same_uid(existing.metadata.uid.as_deref().unwrap_or_default()));
    ignore_status(api.delete(name, &params).await, &[404]).map_err(failed)
}

/// Classifies the failure to write `what`.
pub(crate) fn failure(what: String, error: kube::Error) -> WriteFailure {
    match &error {
        // The object is invalid, or a quota or policy forbids it, so only a person can fix it. The API server responds
        // with 500 to an unknown field in a server-side apply.
        kube::Error::Api(status)
            if [400, 403, 422].contains(&status.code)
                || status.message.starts_with("failed to create typed patch object") =>
        {
            WriteFailure::Blocked(ApplyResult::Rejected(format!("{what}: {}", status.message)))
        }
        _ => WriteFailure::Failed(Error { what, source: error }),
    }
}
