//! Connects routes to operations: decodes the request, calls [`Ops`] and encodes the response.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use coterie_core::Rejection;
use coterie_proto::reflect::Reflect;
use futures_util::future::BoxFuture;

use super::request::HttpRequest;
use super::route::Route;
use crate::services::api::call::{ParsedMetadata, RequestMetadata};
use crate::services::api::ops::Ops;
use crate::services::api::{error, json};

/// The handler of a unary operation: `unary!(method of Ops)`. An optional second argument is a function that decodes the
/// request in place of [`HttpRequest::decode`].
macro_rules! unary {
    ($operation:ident) => {
        unary!($operation, $crate::services::api::http::request::HttpRequest::decode)
    };
    ($operation:ident, $decode:expr) => {
        custom!(|ops, request: $crate::services::api::http::request::HttpRequest| async move {
            let (route, message) = (request.route, $decode(&request)?);
            let (ops, call, _) = $crate::services::api::http::handler::prepare(ops, request);
            Ok($crate::services::api::http::handler::respond(route, ops.$operation(call, message).await))
        })
    };
}

/// The handler of a streaming operation, which responds to a GET with server-sent events. It takes the arguments of
/// `unary!`.
macro_rules! streaming {
    ($operation:ident) => {
        streaming!($operation, $crate::services::api::http::request::HttpRequest::decode)
    };
    ($operation:ident, $decode:expr) => {
        custom!(|ops, request: $crate::services::api::http::request::HttpRequest| async move {
            let (on_stall, message) = (request.route.on_stall(), $decode(&request)?);
            let (ops, call, headers) = $crate::services::api::http::handler::prepare(ops, request);
            Ok($crate::services::api::sse::respond_to_get(&headers, ops.$operation(call, message).await, on_stall))
        })
    };
}

/// A handler that is written out as a function for [`serve`].
macro_rules! custom {
    ($function:expr) => {
        |route| $crate::services::api::http::handler::serve(route, |ops, request| Box::pin($function(ops, request)))
    };
}

pub(super) use {custom, streaming, unary};

/// Returns an axum handler that reads the request and passes it to `function`.
///
/// `function` returns `Err` only for a request that it cannot decode, and that error is counted here. An operation counts
/// its own errors, so `function` turns those into responses. Its future is boxed so that all routes share one copy of
/// axum's generic code, which an idle sidecar holds in memory.
pub(super) fn serve(
    route: &'static Route,
    function: fn(Ops, HttpRequest) -> BoxFuture<'static, Result<Response, Rejection>>,
) -> MethodRouter<Ops> {
    let method =
        Method::from_bytes(route.method.as_bytes()).ok().and_then(|method| MethodFilter::try_from(method).ok());
    on(method.expect("routes use standard methods"), move |State(ops): State<Ops>, request: Request| async move {
        let take_permit = |timeout_ms| ops.admit_request(route.class, timeout_ms);
        let handled = match HttpRequest::read(route, request, &ops.backend().env.budgets.requests, take_permit).await {
            Ok((request, charge)) => function(ops.clone().with_body(charge), request).await,
            Err(rejection) => Err(rejection),
        };
        handled.unwrap_or_else(|rejection| {
            ops.count_rejection(&rejection);
            error::problem(&rejection)
        })
    })
}

/// Moves the request's permit into the operations and drops its body. An operation that waits for a long time can then
/// release both.
pub(super) fn prepare(ops: Ops, request: HttpRequest) -> (Ops, ParsedMetadata, HeaderMap) {
    (ops.with_permit(request.permit), RequestMetadata::from_headers(&request.headers), request.headers)
}

/// Returns the result of an operation as JSON or as a problem document.
pub(super) fn respond(route: &Route, result: Result<impl Reflect, Rejection>) -> Response {
    match result {
        Ok(message) => json_response(route.status, json::write::message(&message, route.omitted)),
        Err(rejection) => error::problem(&rejection),
    }
}

/// Returns a JSON response. The body ends with a newline, for terminals.
pub(super) fn json_response(status: StatusCode, json: String) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], json + "\n").into_response()
}
