//! Reads objects over one connection to the API server. Scenarios poll them, and a kubectl for each read would take half
//! a core from the pods.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};
use kube::api::{Api, ApiResource, DynamicObject, ListParams, TypeMeta};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::discovery::{ApiGroup, Discovery, Scope};
use kube::{Client, Config};
use serde_json::Value;

use crate::http::RUNTIME;
use crate::poll::seconds;

/// The objects of one Kubernetes cluster.
pub(crate) struct Objects {
    client: Client,
    /// The kinds by their names: `lease`, `leases` and `leases.coordination.k8s.io`.
    kinds: Mutex<BTreeMap<String, (ApiResource, Scope)>>,
}

impl Objects {
    pub(crate) fn connect(kubeconfig: &Path) -> Result<Self> {
        RUNTIME.block_on(async {
            let file = Kubeconfig::read_from(kubeconfig)?;
            let mut config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
            // A scenario may disconnect the API server.
            config.read_timeout = Some(seconds(30));
            Ok(Self { client: config.try_into()?, kinds: Mutex::default() })
        })
    }

    /// Returns one object, unless it does not exist.
    pub(crate) fn get(&self, namespace: &str, kind: &str, name: &str) -> Result<Option<Value>> {
        let (api, resource) = self.api(namespace, kind)?;
        let object = RUNTIME.block_on(api.get_opt(name)).with_context(|| format!("get {kind} {name}"))?;
        object.map(|object| as_kubectl_prints(object, &resource)).transpose()
    }

    pub(crate) fn list(&self, namespace: &str, kind: &str, selectors: &ListParams) -> Result<Vec<Value>> {
        let (api, resource) = self.api(namespace, kind)?;
        let objects = RUNTIME.block_on(api.list(selectors)).with_context(|| format!("list {kind}"))?;
        objects.into_iter().map(|object| as_kubectl_prints(object, &resource)).collect()
    }

    fn api(&self, namespace: &str, kind: &str) -> Result<(Api<DynamicObject>, ApiResource)> {
        let (name, client) = (kind.to_lowercase(), self.client.clone());
        let mut kinds = self.kinds.lock().unwrap_or_else(PoisonError::into_inner);
        // Scenarios add CRDs.
        if !kinds.contains_key(&name) {
            let discovery = RUNTIME.block_on(Discovery::new(client.clone()).run_aggregated())?;
            // The core group is first, and so keeps the name `events`.
            for (resource, found) in
                discovery.groups_alphabetical().into_iter().flat_map(ApiGroup::recommended_resources)
            {
                let qualified = format!("{}.{}", resource.plural, resource.group);
                for name in [resource.kind.to_lowercase(), resource.plural.clone(), qualified] {
                    kinds.entry(name).or_insert_with(|| (resource.clone(), found.scope.clone()));
                }
            }
        }

        let (resource, scope) = kinds.get(&name).with_context(|| format!("the API server has no {kind}"))?;
        let api = match scope {
            Scope::Cluster => Api::all_with(client, resource),
            Scope::Namespaced => Api::namespaced_with(client, namespace, resource),
        };
        Ok((api, resource.clone()))
    }
}

/// Adds the kind, which the items of a list lack, and leaves out the managed fields.
fn as_kubectl_prints(mut object: DynamicObject, resource: &ApiResource) -> Result<Value> {
    object.types = Some(TypeMeta { api_version: resource.api_version.clone(), kind: resource.kind.clone() });
    object.metadata.managed_fields = None;
    Ok(serde_json::to_value(object)?)
}
