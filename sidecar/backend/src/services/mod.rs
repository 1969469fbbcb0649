//! What this sidecar serves to peers, the operator and the command line.

pub(crate) mod admin;
pub(crate) mod backups;
pub(crate) mod peer;
pub(crate) mod rights;
