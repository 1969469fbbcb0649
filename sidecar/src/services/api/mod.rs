//! The application API: gRPC and HTTP/JSON on one loopback port, and on a Unix socket.
//!
//! ```text
//!   serve ── origin ── token ─┬─ grpc ─┬─ (stream) ─┬─ ops ── applications, routing ── partition
//!                             └─ http ─┴────────────┘
//! ```
//!
//! | module | job |
//! |---|---|
//! | [`serve`](mod@serve), `origin`, `token` | accept connections; reject cross-site requests and missing tokens |
//! | [`grpc`], [`http`] | turn requests into protobuf messages, and messages into responses |
//! | [`json`], [`sse`], `openapi` | the JSON form of messages, server-sent events, the OpenAPI generator |
//! | `page` | the status page for browsers |
//! | [`stream`] | runs many operations over one gRPC stream |
//! | [`ops`] | implements each operation once, for all protocols |
//! | [`feed`], [`map_feed`], [`fan_out`] | produce the events of joins and watches |
//! | [`call`], [`convert`], [`error`] | request metadata; core types as messages; rejections as statuses |
//!
//! **Bounds.** A unary request takes one of a bounded number of permits and has a deadline. A stream holds a permit of
//! another kind until it ends: when its group is deleted, its membership ends, its client disconnects, or the process stops.
//!
//! **Presence.** A join by stream stores the membership in the stream. When the connection closes, the server drops the
//! stream and with it the membership. The server never closes a connection for being silent: it sends no keep-alive
//! pings and has no idle timeout.
//!
//! docs/design/api.md gives the reasons, and the steps to add a field or an operation.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use coterie_core::config::Config;
use coterie_env::Listener;

use crate::base::shutdown::Shutdown;

pub mod backend;
pub mod call;
pub mod convert;
pub mod counters;
pub mod error;
pub mod fan_out;
pub mod feed;
pub mod grpc;
pub mod http;
pub mod json;
mod look_alikes;
pub mod map_feed;
#[cfg(test)]
mod openapi;
pub mod ops;
mod origin;
mod page;
pub mod serve;
pub mod sse;
pub mod stream;
mod token;

use backend::Backend;
use counters::RequestCounters;
use ops::Ops;
use origin::OriginPolicy;
use token::Token;

/// Serves the application API on bound listeners, and on a Unix socket if there is a path, until the process stops. The API
/// responds in every state of the node. If there is a token, every request must have it. Returns the request counters.
///
/// # Errors
/// The socket cannot be created, or another process serves it.
pub fn serve(
    backend: Backend,
    config: &Config,
    shutdown: &Shutdown,
    listeners: Vec<Box<dyn Listener>>,
    socket: Option<PathBuf>,
    token: Option<&str>,
) -> io::Result<RequestCounters> {
    let counters = RequestCounters::default();
    let env = backend.env.clone();
    let (hosts, origins) = (config.api_allowed_hosts.clone(), config.api_allowed_origins.clone());
    let policy = Arc::new(OriginPolicy { hosts, origins, counters: counters.clone() });
    let ops = Ops::new(backend, counters.clone());
    let routes =
        grpc::add(http::router(ops.clone()), &ops).layer(axum::middleware::map_response(error::annotate_tonic_error));
    let routes = match token {
        Some(token) => routes.layer(axum::middleware::from_fn_with_state(Token::new(token), token::check)),
        None => routes,
    };
    // The origin check comes before the token check, because a CORS preflight carries no token. No browser reaches the Unix socket.
    let guarded = routes.clone().layer(axum::middleware::from_fn_with_state(policy, origin::guard));
    serve::tcp(&env, listeners, &guarded, shutdown);
    if let Some(path) = socket {
        serve::socket(&env, &path, &routes, shutdown)?;
    }
    Ok(counters)
}
