//! What this sidecar serves to its pod: the application API, probes and metrics.

pub mod api;
pub(crate) mod health;
