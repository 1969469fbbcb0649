//! The sidecar without its application API. It is an internal part of `coterie-sidecar`, and has no stable interface.
//!
//! A module imports only those below it in this table, and a request travels downwards through them.
//!
//! | module | job |
//! |---|---|
//! | [`node`] | builds the parts, starts and stops them |
//! | [`api_backend`] | the parts that the application API runs on |
//! | `services` | the peer, admin and backup services |
//! | [`cluster`] | a member's duties: form or join the cluster, register, open and move replicas |
//! | [`applications`] | sessions, group memberships, locks, consumers and receivers of the local applications |
//! | [`routing`] | finds the leader of a primitive's partition; watches; the cached cluster view |
//! | [`membership`] | checks the identity of peers and tracks which are reachable |
//! | [`transport`] | connections, links and TLS between sidecars |
//! | [`storage`] | the data directory, the log and snapshots of this member |
//! | [`base`] | limits, deadlines, versions and other small shared types |

pub mod api_backend;
pub mod applications;
pub mod base;
pub mod cluster;
pub mod membership;
pub mod node;
pub mod routing;
mod services;
pub mod storage;
pub mod transport;
