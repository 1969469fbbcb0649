//! The link: one stream to a peer that carries all small and frequent messages of all partitions.

pub(super) mod client;
pub(crate) mod failures;
mod queue;
pub(crate) mod server;
pub(super) mod upload;
