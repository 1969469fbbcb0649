//! The replicas of one partition, in one process.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[path = "../common/mod.rs"]
mod common;
mod leases;
mod memory;
mod reads;
mod reconfiguration;
mod replicas;
mod snapshots;
mod space;
mod timings;
mod versions;
mod watch_scopes;
mod watches;
