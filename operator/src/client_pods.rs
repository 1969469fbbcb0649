//! One watch of the pods that request a client sidecar, for all Clusters. It keeps a summary of each pod, so memory
//! does not depend on the pods' size, and a reconciliation reads no client pod from the API server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_operator_core::cluster::ObservedState;
use coterie_operator_core::cluster::client_pods::ClientSummary;
use coterie_operator_core::names;
use coterie_operator_core::ownership::Owner;
use futures_util::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event};
use kube::{Api, ResourceExt as _};

use crate::kube_api::POD_PAGE;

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
    pub(crate) async fn watch(self, pods: Api<Pod>) {
        let unfinished = "status.phase!=Succeeded,status.phase!=Failed";
        let config = watcher::Config::default().labels(names::INJECT_LABEL).fields(unfinished).page_size(POD_PAGE);
        let mut events = watcher::watcher(pods, config).default_backoff().boxed();
        while let Some(event) = events.next().await {
            match event {
                Ok(event) => self.apply(event),
                Err(error) => tracing::warn!(%error, "watching client pods failed, will retry"),
            }
        }
    }

    /// Applies one event of the watch.
    pub(crate) fn apply(&self, event: Event<Pod>) {
        let State { current, listed } = &mut *self.state();
        match event {
            Event::Init => listed.clear(),
            Event::InitApply(pod) => update(listed, &pod, ClientSummary::of(&pod)),
            Event::InitDone => *current = Some(std::mem::take(listed)),
            Event::Apply(pod) => update(current.get_or_insert_default(), &pod, ClientSummary::of(&pod)),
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
