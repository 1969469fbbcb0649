//! Traffic between sidecars: HTTP/2 connections to each peer, with mTLS below and gRPC inside.
//!
//! | module | job |
//! |---|---|
//! | [`client`] | calls peers by name and carries replication; chooses a direct or relayed route |
//! | `route`, `order` | the connections to a peer; keeps messages and writes in order when the route changes |
//! | `address` | looks up a peer's name, and remembers its IP address |
//! | `monitor` | what a route has shown: progress, round trips and bulk |
//! | [`liveness`] | when a route is checked |
//! | `link` | the stream that carries all small and frequent messages: client, server and send queue |
//! | [`reverse_links`], `shared_name` | sidecars without an address; several of them under one name |
//! | [`connection`] | accepts connections and identifies their callers |
//! | `turns`, `spread` | a member serves a burst of client sidecars in turns; they spread their reconnects |
//! | [`tls`], `issued` | certificates and their roles; certificates from the operator |
//! | [`fork`] | separates the forks of a management group |

mod address;
pub mod client;
pub mod connection;
mod external;
pub mod fork;
pub(crate) mod issued;
pub(crate) mod link;
pub mod liveness;
mod monitor;
mod order;
pub(crate) mod otlp;
pub mod reverse_links;
mod route;
mod shared_name;
pub(crate) mod spread;
pub mod tls;
mod turns;

pub use link::client::CallError;

/// The paths of the peer service's streams that last. See [`crate::base::grpc_streams`].
pub(crate) const LINK_PATH: &str = "/coterie.peer.v1.Peer/Link";
pub(crate) const REACH_PATH: &str = "/coterie.peer.v1.Peer/Reach";
pub(crate) const WATCH_PATH: &str = "/coterie.peer.v1.Peer/Watch";
