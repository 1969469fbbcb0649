//! From a primitive's name to the leader of its partition, and events on the way back.

pub mod cluster_view;
pub mod location;
pub mod management_client;
pub mod router;
pub mod watch;
pub(crate) mod watch_sources;
