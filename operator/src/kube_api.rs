//! Helpers around the Kubernetes client.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::api::{ListParams, Preconditions};
use kube::core::DeserializeGuard;
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;

/// How many pods are read at a time. A parsed pod takes about 100 kB.
pub(crate) const POD_PAGE: u32 = 100;

/// Shorthands for a Kubernetes client.
pub(crate) trait ClientExt {
    /// Returns the API of one kind in one namespace.
    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self, namespace: &str) -> Api<K>;
}

impl ClientExt for Client {
    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self, namespace: &str) -> Api<K> {
        Api::namespaced(self.clone(), namespace)
    }
}

/// Lists the objects that this version can parse.
pub(crate) async fn list_readable<K>(client: &Client, namespace: &str, params: &ListParams) -> kube::Result<Vec<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let all = client.api::<DeserializeGuard<K>>(namespace).list(params).await?;
    Ok(all.into_iter().filter_map(|object| object.0.ok()).collect())
}

/// Returns an object, if it exists and this version can parse it.
pub(crate) async fn get_readable<K>(client: &Client, namespace: &str, name: &str) -> kube::Result<Option<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    // A user's text may be no name at all, so it stays out of the request's path.
    Ok(list_readable(client, namespace, &ListParams::default().fields(&format!("metadata.name={name}"))).await?.pop())
}

/// Returns the precondition that spares a newer object of the same name.
pub(crate) fn same_uid(uid: &str) -> Preconditions {
    Preconditions { uid: Some(uid.to_owned()), resource_version: None }
}

/// Returns whether the API server responded with one of these HTTP status codes.
pub(crate) fn is_status(error: &kube::Error, codes: &[u16]) -> bool {
    matches!(error, kube::Error::Api(status) if codes.contains(&status.code))
}

/// Treats a response with one of these HTTP status codes as a success.
pub(crate) fn ignore_status<T>(result: kube::Result<T>, codes: &[u16]) -> kube::Result<()> {
    result.map(drop).or_else(|error| if is_status(&error, codes) { Ok(()) } else { Err(error) })
}
