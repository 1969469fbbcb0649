//! The routes that concern the sidecar as a whole.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use coterie_core::Rejection;
use coterie_proto::v1;

use super::handler::{custom, json_response, respond};
use super::request::HttpRequest;
use super::route::Route;
use crate::services::api::error;
use crate::services::api::ops::Ops;

/// The OpenAPI document. The test in `openapi.rs` generates it and checks that it is fresh.
const OPENAPI: &str = include_str!("../../../../openapi.json");
/// The URL of the server in that document, as a JSON string.
const DEFAULT_SERVER: &str = r#""http://127.0.0.1:7300""#;

pub(super) static ROUTES: &[Route] = &[
    Route::new("GET", "/v1/status", "getStatus", "ClusterInfo.Status", custom!(status)),
    Route::new("POST", "/v1/sidecar/drain", "drainSidecar", "", custom!(drain)),
    Route::new("GET", "/openapi.json", "getOpenApi", "", |_| get(openapi)),
];

/// Responds with the OpenAPI document, whose server is the address that the caller has used.
async fn openapi(uri: Uri, headers: HeaderMap) -> Response {
    let host = headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let document = match uri.authority().or(host.as_ref()) {
        Some(address) => {
            OPENAPI.replacen(DEFAULT_SERVER, &serde_json::json!(format!("http://{address}")).to_string(), 1)
        }
        None => OPENAPI.to_owned(),
    };
    ([(header::CONTENT_TYPE, "application/json")], document).into_response()
}

async fn status(ops: Ops, request: HttpRequest) -> Result<Response, Rejection> {
    let v1::StatusRequest {} = request.decode()?;
    Ok(respond(request.route, Ok(ops.status().await)))
}

async fn drain(ops: Ops, request: HttpRequest) -> Result<Response, Rejection> {
    // A drain has no message of its own. Decoding an empty message rejects any query parameter or body field.
    let v1::StatusRequest {} = request.decode()?;
    Ok(match ops.drain().await {
        Ok(()) => json_response(StatusCode::OK, "{}".to_owned()),
        Err(rejection) => error::problem(&rejection),
    })
}
