//! Where the items of a watch come from.
//!
//! ```text
//!   local replica ──▶ ReplicaWatch ───────────────────────────────────────────────▶ Watch
//!   other member  ──▶ ReplicaWatch ──frames──▶ Upstream ──▶ Inbox of each watcher ──▶ Watch
//! ```
//! At rest no frame is sent, and no timer runs for a watch.

pub(crate) mod frames;
pub(super) mod inbox;
mod incoming_view;
mod map_copy;
pub(super) mod remote;
pub(crate) mod replica;
mod upstream;
pub(super) mod view_rest;
