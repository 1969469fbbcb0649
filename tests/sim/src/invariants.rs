//! Invariants of replicas, independent of what clients observe. Each file checks one property and does no I/O.

pub mod in_sync;
pub mod logs;
pub mod rights;
pub mod states;
pub mod versions;
