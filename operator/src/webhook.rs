//! The mutating webhook that injects client sidecars ([`coterie_operator_core::cluster::inject`]). The chart registers
//! it only for pods with the label `coterie.dev/inject`.
//!
//! ```text
//! API server ──TLS──▶ POST /inject ─▶ the Cluster that the pod names ─▶ a JSON patch, or a rejection of the pod
//! ```

use std::sync::Arc;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use coterie_crds::Cluster;
use coterie_operator_core::cluster::{OperatorSettings, inject, validate};
use coterie_operator_core::names;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Client;
use kube::core::DeserializeGuard;
use serde_json::{Value, json};

use crate::kube_api::ClientExt as _;
use crate::observe;
use crate::status::causes;

/// Returns the webhook's routes.
pub(crate) fn routes(client: Client, settings: OperatorSettings) -> Router {
    Router::new().route("/inject", post(handle)).with_state(Arc::new((client, settings)))
}

/// Handles one admission review.
async fn handle(State(state): State<Arc<(Client, OperatorSettings)>>, Json(review): Json<Value>) -> Json<Value> {
    let (client, settings) = state.as_ref();
    let request = &review["request"];
    let mut response = json!({"uid": request["uid"], "allowed": true});
    match patch(client, settings, request).await {
        Ok(patch) if patch.is_empty() => {}
        Ok(patch) => {
            response["patchType"] = "JSONPatch".into();
            response["patch"] = json!(ByteString(Value::Array(patch).to_string().into_bytes()));
        }
        Err(cause) => {
            response["allowed"] = false.into();
            response["status"] = json!({"code": 403, "message": cause});
        }
    }
    Json(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

async fn patch(client: &Client, settings: &OperatorSettings, request: &Value) -> Result<Vec<Value>, String> {
    let pod = &request["object"];
    let own = request["namespace"].as_str().unwrap_or_default();
    let Some((name, namespace)) = inject::requested_cluster(own, pod) else { return Ok(Vec::new()) };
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
    let validated = validate(&cluster, settings)
        .map_err(|error| format!("the spec of the Cluster `{name}` is invalid ({error}); correct it first"))?;
    let cluster = observe::hold_image(client, &cluster, validated)
        .await
        .map_err(|error| format!("the Cluster `{name}` cannot be read at the moment: {}", causes(&error)))?;
    let file = names::client_configuration(name);
    if cluster.paused && !matches!(client.api::<ConfigMap>(namespace).get_metadata_opt(&file).await, Ok(Some(_))) {
        return Err(format!(
            "the Cluster `{name}` is paused, and has no client configuration yet: set spec.paused to false"
        ));
    }
    inject::patch(&cluster, own, pod)
}
