//! Configuration, and members that start, die and move. Each test has its own cluster.

mod clients;
mod config;
mod data_directories;
mod data_grid;
mod failures;
mod formats;
mod lock_names;
mod members;
mod metrics;
mod partition_groups;
mod presence;
mod primary_backup;
mod primitives;
mod recoveries;
mod replication;
mod snapshots;
mod stream_batches;
mod tasks;
mod traces;
