//! The admission webhooks.
//!
//! ```text
//! API server ──TLS──▶ POST /inject ─▶ the Cluster that the pod names ─▶ a JSON patch, or a rejection of the pod
//!            ──TLS──▶ POST /evict  ─▶ the pod's peers ─▶ an exemption from the budget, or a rejection for now
//! ```

pub(crate) mod evict;
pub(crate) mod inject;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::routing::post;
use axum::{Json, Router};
use coterie_operator_core::cluster::OperatorSettings;
use coterie_operator_core::cluster::eviction::refusal;
use coterie_operator_core::cluster::inject::warnings;
use k8s_openapi::ByteString;
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::eviction;
use crate::identity::OperatorIdentity;
use crate::status::causes;

/// How many pods are injected at a time. A ReplicaSet creates up to 500 at once, and a parsed pod is large.
const INJECTIONS_MAX: usize = 32;

struct Dependencies {
    client: Client,
    identity: Arc<OperatorIdentity>,
    settings: OperatorSettings,
    injections: Semaphore,
}

/// Returns the webhooks' routes.
pub(crate) fn routes(client: Client, identity: Arc<OperatorIdentity>, settings: OperatorSettings) -> Router {
    let dependencies = Dependencies { client, identity, settings, injections: Semaphore::new(INJECTIONS_MAX) };
    Router::new()
        .route("/inject", post(admit_pod))
        .route("/evict", post(admit_eviction))
        .with_state(Arc::new(dependencies))
}

async fn admit_pod(State(state): State<Arc<Dependencies>>, body: Bytes) -> Result<Json<Value>, JsonRejection> {
    let _permit = state.injections.acquire().await;
    let Json(review) = Json::<Value>::from_bytes(&body)?;
    let request = &review["request"];
    let response = match inject::patch(&state.client, &state.settings, request).await {
        Ok(patch) => {
            let mut response = json!({"allowed": true, "warnings": warnings(&request["object"], &patch)});
            if !patch.is_empty() {
                response["patchType"] = "JSONPatch".into();
                response["patch"] = json!(ByteString(Value::Array(patch).to_string().into_bytes()));
            }
            response
        }
        Err(cause) => json!({"allowed": false, "status": {"code": 403, "message": cause}}),
    };
    Ok(respond(request, response))
}

async fn admit_eviction(State(state): State<Arc<Dependencies>>, Json(review): Json<Value>) -> Json<Value> {
    let request = &review["request"];
    let pod = request["name"].as_str().unwrap_or_default();
    let response = match Box::pin(evict::review(&state.client, &state.identity, request)).await {
        Ok(()) => json!({"allowed": true}),
        // A drain retries after this status, as after a budget's refusal.
        Err(eviction::Error::Unsafe(cause)) => {
            let status = json!({"code": 429, "reason": "TooManyRequests", "message": refusal(pod, &cause)});
            json!({"allowed": false, "status": status})
        }
        Err(error) => {
            tracing::warn!(pod, error = causes(&error), "judging an eviction failed, the budget decides");
            json!({"allowed": true})
        }
    };
    respond(request, response)
}

fn respond(request: &Value, mut response: Value) -> Json<Value> {
    response["uid"] = request["uid"].clone();
    Json(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}
