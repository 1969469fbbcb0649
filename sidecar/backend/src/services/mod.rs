//! What this sidecar serves to peers, the operator and the command line.

pub(crate) mod admin;
mod backups;
pub(crate) mod peer;
mod rights;
