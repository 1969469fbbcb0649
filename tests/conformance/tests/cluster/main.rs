//! Configuration, and members that start, die and move. Each test has its own cluster.

mod additions;
mod clients;
mod config;
mod data_directories;
mod data_grid;
mod failover;
mod failures;
mod formats;
mod lifetimes;
mod lock_names;
mod members;
mod metrics;
mod names;
mod partition_groups;
mod presence;
mod primary_backup;
mod primitives;
mod recoveries;
mod replication;
mod schedules;
mod snapshots;
mod stream_batches;
mod tasks;
mod traces;
mod versions;
