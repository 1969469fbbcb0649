//! The sidecar: the shell around `coterie-core`.
//!
//! | module | job |
//! |---|---|
//! | [`node`] | starts the backend and the services; only `main` and tests see it |
//! | [`services`] | the application API, probes and metrics |
//!
//! The layers below them are in [`coterie_sidecar_backend`], which a change to the API does not compile again.

pub mod node;
pub mod services;

pub use base::deadline::Deadline;
pub use base::state::SidecarState;
pub use coterie_sidecar_backend::{applications, base, cluster, membership, routing, transport};
pub use node::Node;
