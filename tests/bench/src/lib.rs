//! `coterie-bench`: the same load on Coterie, etcd and NATS, in the same run, on this machine.
//!
//! ```text
//! for TLS between peers off, on:
//!   for each round: for each system, taking turns at being first:
//!     three fresh members ─▶ cold start ─▶ idle ─▶ loads ─▶ memory after load
//!   for each system: three fresh members ─▶ kills of the leader ─▶ stops of the leader
//! for each round: for Coterie and etcd, taking turns at being first:
//!   three fresh members ─▶ writes and reads through each client
//! ```
//! | module | subject |
//! |---|---|
//! | [`rounds`] | the order of the measurements |
//! | [`load`] | keys, values, concurrency and latency samples |
//! | [`system`] | one interface to the processes and clients of all systems |
//! | [`clients`] | the SDKs and protocols, and their load generators |
//! | [`fanout`] | the delivery of puts to watchers |
//! | [`measure`] | one function for each measurement |
//! | [`machine`] | memory, CPU time and flushes |
//! | [`results`], [`table`], [`plot`] | the output |

pub mod authority;
pub mod clients;
pub mod fanout;
pub mod load;
pub mod machine;
pub mod measure;
pub mod memory;
pub mod options;
pub mod plot;
pub mod progress;
pub mod results;
pub mod rounds;
pub mod system;
pub mod table;
