//! The defaults and ranges of configuration keys.

/// The number of partitions of a new partition group that names none, also for the groups of profiles. One partition
/// makes the largest batches, and so needs the least CPU (docs/design/placement.md).
pub const PARTITIONS_DEFAULT: u32 = 1;
/// The partition group that the profile `consensus` creates (S124).
pub const CONSENSUS_GROUP: &str = "raft";
/// The partition group that the profile `data-grid` creates (S126).
pub const DATA_GRID_GROUP: &str = "data";
/// The default API port of the first member by name. Each further member's is [`API_PORT_STEP`] higher.
pub const API_PORT_FIRST: u16 = 7300;
/// The distance between default API ports. It leaves space for a member's peer and health ports.
pub const API_PORT_STEP: u16 = 10;
/// The offset of the default health port from the API port.
pub const HEALTH_PORT_OFFSET: u16 = 2;
/// The default probe interval (D20).
pub const PROBE_INTERVAL_MS_DEFAULT: u64 = 500;
/// The range of the probe interval. Each probe opens a connection, and one that is older than a minute says little.
pub const PROBE_INTERVAL_MS: std::ops::RangeInclusive<u64> = 50..=60_000;
/// The default number of consecutive probe failures that end a membership.
pub const PROBE_FAILURES_DEFAULT: u32 = 2;
/// The range of that number.
pub const PROBE_FAILURES: std::ops::RangeInclusive<u64> = 1..=100;
/// The default cluster name.
pub const CLUSTER_NAME_DEFAULT: &str = "default";
