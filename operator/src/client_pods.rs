//! One watch of the pods that request a client sidecar, for all Clusters. It keeps a summary of each pod, so memory
//! does not depend on the pods' size, and a reconciliation reads no client pod from the API server.
//! Pods that trust an earlier operator get the CA of this one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_operator_core::cluster::ObservedState;
use coterie_operator_core::cluster::client_pods::ClientSummary;
use coterie_operator_core::issue::IssuerEndpoint;
use coterie_operator_core::names;
use coterie_operator_core::ownership::Owner;
use futures_util::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use crate::kube_api::{ClientExt as _, POD_PAGE, ignore_status};

/// How often the cache is searched for pods that lack the operator's CA.
const AUTHORITY_INTERVAL: Duration = Duration::from_secs(5);
/// The backoff after a pod has refused the CA. A policy may refuse it for a whole fleet.
const AUTHORITY_BACKOFF: Duration = Duration::from_secs(60);

/// Pods by `NAMESPACE/NAME`.
type Summaries = BTreeMap<String, ClientSummary>;

/// The cache of client pods. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ClientPods(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// `None` until the first list is complete.
    current: Option<Summaries>,
    /// The list in progress. It replaces `current`, which drops the pods that were deleted while the watch was broken.
    listed: Summaries,
}

impl ClientPods {
    /// Keeps the cache up to date, and never returns.
    pub(crate) async fn watch(self, pods: Api<Pod>, issuer: IssuerEndpoint) {
        let unfinished = "status.phase!=Succeeded,status.phase!=Failed";
        let config = watcher::Config::default().labels(names::INJECT_LABEL).fields(unfinished).page_size(POD_PAGE);
        let mut events = watcher::watcher(pods, config).default_backoff().boxed();
        while let Some(event) = events.next().await {
            match event {
                Ok(event) => self.apply(event, &issuer),
                Err(error) => tracing::warn!(%error, "watching client pods failed, will retry"),
            }
        }
    }

    /// Keeps the operator's CA in the pods' annotations, and never returns.
    pub(crate) async fn maintain_authority(self, client: Client, authority: String) {
        loop {
            if let Err(error) = self.update_authority(&client, &authority).await {
                tracing::warn!(%error, "updating the operator CA in client pods failed, will retry");
                tokio::time::sleep(AUTHORITY_BACKOFF).await;
            }
            tokio::time::sleep(AUTHORITY_INTERVAL).await;
        }
    }

    /// Writes the operator's CA into each pod that lacks it, one at a time. A failure stops no other pod.
    pub(crate) async fn update_authority(&self, client: &Client, authority: &str) -> kube::Result<()> {
        let stale: Vec<_> = self
            .state()
            .current
            .iter()
            .flat_map(Summaries::values)
            .filter_map(ClientSummary::needs_authority)
            .collect();
        let change =
            Patch::Merge(json!({"metadata": {"annotations": {names::OPERATOR_AUTHORITY_ANNOTATION: authority}}}));

        let mut result = Ok(());
        for (namespace, pod) in stale {
            let patched = client.api::<Pod>(&namespace).patch_metadata(&pod, &PatchParams::default(), &change).await;
            if patched.is_ok() {
                tracing::info!(namespace, pod, "operator CA updated in client pod");
            }
            result = result.and(ignore_status(patched, &[404]));
        }
        result
    }

    /// Applies one event of the watch.
    pub(crate) fn apply(&self, event: Event<Pod>, issuer: &IssuerEndpoint) {
        let State { current, listed } = &mut *self.state();
        match event {
            Event::Init => listed.clear(),
            Event::InitApply(pod) => update(listed, &pod, ClientSummary::of(&pod, issuer)),
            Event::InitDone => *current = Some(std::mem::take(listed)),
            Event::Apply(pod) => update(current.get_or_insert_default(), &pod, ClientSummary::of(&pod, issuer)),
            Event::Delete(pod) => update(current.get_or_insert_default(), &pod, None),
        }
    }

    /// Adds its clients to the state of a Cluster that allows these other namespaces.
    pub(crate) fn add_to(&self, observed: &mut ObservedState, owner: &Owner, namespaces: &[String]) {
        let (state, now) = (self.state(), Timestamp::now());
        observed.are_clients_unknown = state.current.is_none();
        for pod in state.current.iter().flat_map(Summaries::values) {
            pod.add_to(observed, owner, namespaces, now);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

fn update(summaries: &mut Summaries, pod: &Pod, summary: Option<ClientSummary>) {
    let key = format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any());
    match summary {
        Some(summary) => summaries.insert(key, summary),
        None => summaries.remove(&key),
    };
}
