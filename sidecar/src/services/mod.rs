//! What this sidecar serves: applications, peers, the operator, probes and metrics.

pub mod admin;
pub mod api;
mod backups;
pub(crate) mod health;
pub(crate) mod peer;
mod rights;
