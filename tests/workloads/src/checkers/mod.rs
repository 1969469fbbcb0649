//! Checkers of the clients' history, one module for each guarantee. They are pure functions.

pub mod broadcasts;
pub mod election_events;
pub mod elections;
pub mod exactly_once;
pub mod fences;
pub mod identities;
pub mod leaders;
pub mod lifetimes;
pub mod linearizability;
pub mod locks;
pub mod messages;
pub mod removals;
pub mod schedules;
mod search;
pub mod sequences;
pub mod sessions;
pub mod shards;
pub mod tasks;
pub mod terms;
pub mod transactions;
pub mod watches;
