//! Which data directories may take part in the cluster, and which peers are reachable.

pub(crate) mod copies;
pub mod formation;
pub mod identity_check;
pub mod peer_monitor;
