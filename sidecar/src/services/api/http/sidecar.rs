//! The routes that concern the sidecar as a whole.

use axum::http::{StatusCode, header};
use axum::response::Response;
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

pub(super) static ROUTES: &[Route] = &[
    Route::new("GET", "/v1/status", "getStatus", "ClusterInfo.Status", custom!(status)),
    Route::new("POST", "/v1/sidecar/drain", "drainSidecar", "", custom!(drain)),
    Route::new("GET", "/openapi.json", "getOpenApi", "", |_| {
        get(async || ([(header::CONTENT_TYPE, "application/json")], OPENAPI))
    }),
];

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
