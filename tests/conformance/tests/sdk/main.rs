//! Groups, leadership, maps, locks, task queues and messages in the Rust SDK (D21).
//!
//! A case that the shared scenarios of `tests/sdks` show for Rust needs no test here.

mod barriers;
mod cancellation;
mod connect;
mod counters;
mod expiry;
mod groups;
mod lead;
mod locks;
mod map_reads;
mod maps;
mod messages;
mod runs;
mod schedules;
mod shards;
mod shares;
mod tasks;
mod testing;
mod transactions;
mod worker;
