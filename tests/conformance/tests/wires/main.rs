//! The application API over unary gRPC, the gRPC operation stream and HTTP, in one shared cluster.
//!
//! `cargo test --test wires -- --skip ::also_` runs each test on one wire only.

mod additions;
mod confirmations;
mod decisions;
mod drain;
mod election;
mod groups;
mod killed_member;
mod lifetimes;
mod limits;
mod locks;
mod maps;
mod messages;
mod schedules;
mod sequences;
mod shards;
mod shares;
mod starts;
mod tasks;
mod transactions;
mod waits;
