//! The application API: gRPC and HTTP/JSON on one loopback port, and on a Unix socket.
//!
//! ```text
//!   serve ── origin ── token ─┬─ grpc ─┬─ (stream) ─┬─ ops ── applications, routing ── partition
//!                             └─ http ─┴────────────┘
//! ```
//!
//! | module | job |
//! |---|---|
//! | [`serve`](mod@serve), [`gate`], `origin`, `token` | accept connections; reject cross-site requests and missing tokens |
//! | [`grpc`], [`http`] | turn requests into protobuf messages, and messages into responses |
//! | [`json`], [`sse`], `openapi` | the JSON form of messages, server-sent events, the OpenAPI generator |
//! | `page` | the status page for browsers |
//! | [`stream`] | runs many operations over one gRPC stream |
//! | [`ops`] | implements each operation once, for all protocols |
//! | [`feed`], [`map_feed`], `shard_feed`, [`fan_out`] | produce the events of joins and watches |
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

use coterie_core::config::Config;
use coterie_env::Listener;

use crate::base::descriptors::Callers;
use crate::base::shutdown::Shutdown;

pub mod call;
pub mod convert;
pub mod counters;
pub mod error;
pub mod fan_out;
pub mod feed;
pub mod gate;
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
mod shard_feed;
pub mod sse;
pub mod stream;
pub(super) mod token;
pub mod watch_permit;

use backend::Backend;
pub use coterie_sidecar_backend::api_backend as backend;
use counters::RequestCounters;
use gate::Gate;
use ops::Ops;
use origin::OriginPolicy;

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
    let policy = OriginPolicy { hosts, origins, counters: counters.clone() };
    let ops = Ops::new(backend, counters.clone());
    let gate = Gate::open(grpc::add(http::router(ops.clone()), &ops)).with_token(token);
    let gate = gate.with_budgets(&env.budgets);

    serve::tcp(&env, listeners, Callers::Applications, &gate.clone().with_origins(policy), shutdown);
    if let Some(path) = socket {
        // No browser reaches the Unix socket.
        serve::socket(&env, &path, &gate, shutdown)?;
    }
    Ok(counters)
}
