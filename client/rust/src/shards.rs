//! The shards of a group: the work on those that this process owns, and the owners of all.
//!
//! | module | job |
//! |---|---|
//! | `worker` | the public call; joins again after each loss |
//! | `membership` | one membership: its streams, its `SelfShards` calls and its one timer |
//! | `owned` | the table of that member's shards, which the responses change |
//! | `run` | the work and the message handlers of one shard, and its release |
//! | `shard` | one ownership, and what each run sees of it |
//! | `owners` | reads and watches the owners |

mod membership;
mod owned;
pub(crate) mod owners;
mod run;
pub(crate) mod shard;
pub(crate) mod worker;

/// Returns the shard of a key among `count` shards: the CRC-32 of the key's bytes, modulo `count`. The sidecar and all
/// SDKs compute the same.
///
/// ```
/// assert_eq!(coterie_client::shard_of("123456789", 1_000), 262);
/// ```
///
/// # Panics
/// If `count` is 0.
pub fn shard_of(key: &str, count: u32) -> u32 {
    assert!(count > 0, "count: is 0; give the group's number of shards");
    crc32fast::hash(key.as_bytes()) % count
}
