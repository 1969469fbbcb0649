//! Injects client sidecars ([`coterie_operator_core::cluster::inject`]). The chart registers this webhook only for pods
//! with the label `coterie.dev/inject`, and for copies of pods with a sidecar.

use coterie_crds::Cluster;
use coterie_operator_core::cluster::{OperatorSettings, inject, mesh, validate};
use coterie_operator_core::names;
use k8s_openapi::api::core::v1::{ConfigMap, LimitRange};
use kube::Client;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use serde_json::Value;

use crate::kube_api::ClientExt as _;
use crate::observe;
use crate::status::causes;

/// Returns the JSON patch for the pod of an admission request, or why the pod is refused.
pub(crate) async fn patch(client: &Client, settings: &OperatorSettings, request: &Value) -> Result<Vec<Value>, String> {
    let pod = &request["object"];
    let own = request["namespace"].as_str().unwrap_or_default();
    let Some((name, namespace)) = inject::requested_cluster(own, pod) else { return Ok(Vec::new()) };
    if inject::is_injected(pod) {
        return Ok(mesh::patch(pod));
    }

    let found = client.api::<DeserializeGuard<Cluster>>(namespace).get_opt(name).await;
    let cluster = match found.map_err(|error| format!("the Cluster `{name}` cannot be read at the moment: {error}"))? {
        Some(DeserializeGuard(Ok(cluster))) => cluster,
        Some(DeserializeGuard(Err(invalid))) => {
            return Err(format!("the Cluster `{name}` cannot be read: {}; correct it first", invalid.error));
        }
        None => {
            return Err(format!(
                "there is no Cluster `{name}` in the namespace `{namespace}`, which the label coterie.dev/inject requests: create it first, or correct the label"
            ));
        }
    };

    // The operator writes no configuration for such a Cluster, so the pod would wait for one.
    let obstacle = match validate(&cluster, settings) {
        Err(error) => Some(format!("its spec is invalid ({error}); correct it first")),
        Ok(_) => cluster.spec.paused.then(|| "it is paused; set spec.paused to false".to_owned()),
    };
    let file = names::client_configuration(name);
    if let Some(obstacle) = obstacle
        && matches!(client.api::<ConfigMap>(namespace).get_metadata_opt(&file).await, Ok(None))
    {
        return Err(format!("the Cluster `{name}` has no client configuration yet: {obstacle}"));
    }

    let cluster = observe::hold_image(client, &cluster, validate::for_clients(&cluster, settings))
        .await
        .map_err(|error| format!("the Cluster `{name}` cannot be read at the moment: {}", causes(&error)))?;
    // Kubernetes enforces LimitRanges itself. They are read only to name the fix.
    let ranges = client.api::<LimitRange>(own).list(&ListParams::default().match_any()).await;
    inject::patch(&cluster, own, pod, &ranges.map(|list| list.items).unwrap_or_default())
}
