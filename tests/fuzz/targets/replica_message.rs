//! Messages between replicas, and the records in their logs: `coterie_replication`.
//!
//! ```text
//! which u8 | bytes
//! ```
#![cfg_attr(fuzzing, no_main)]

use bytes::Bytes;
use coterie_fuzz::Input;
use coterie_replication::fuzz;

coterie_fuzz::fuzz_target!(init: coterie_fuzz::seeds(fuzz::seeds), |bytes: &[u8]| {
    let mut input = Input(bytes);
    fuzz::decode(input.byte(), &Bytes::copy_from_slice(input.0));
});
