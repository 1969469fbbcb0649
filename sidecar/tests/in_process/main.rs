//! Clusters of sidecars that run in the test's process.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod api_grpc;
mod api_primitives;
mod api_stream;
mod broken_link;
mod budgets;
mod client_sidecars;
#[path = "../common/mod.rs"]
mod common;
mod departed_members;
mod large_groups;
mod leader_balance;
mod orphaned_locks;
mod re_creation;
mod removed_files;
mod slow_disk;
mod slow_upload;
mod storage_full;
mod task_results;
mod wrong_clocks;
