//! What `coterie` is made of.
//!
//! | module | command |
//! |---|---|
//! | [`local`] | `coterie up`: real sidecar processes on this machine; also the harness of the demo and of the tests |
//! | [`up`] | `coterie up` itself |
//! | [`admin`] | `coterie drain`, `coterie transfer`, `coterie voters` |
//! | [`group`] | `coterie group` |
//! | [`lead`] | `coterie lead` |
//! | [`probe`] | `coterie probe` |
//! | [`list`] | `coterie groups`, `coterie maps`, `coterie locks`, `coterie queues` |
//! | [`status`] | `coterie status`, `coterie members`, `coterie partitions` |

pub mod admin;
pub mod group;
pub mod lead;
pub mod list;
pub mod local;
pub mod output;
pub mod parse;
pub mod probe;
pub mod status;
pub mod up;

mod http;
mod signals;
mod table;
