//! A member's duties in its cluster.
//!
//! ```text
//! voter:      bootstrap (open or form the management group) ─┐
//!                                                            ├─▶ registration ─▶ replicas, duties
//! non-voter:  registry_sync (poll peers for the registry) ───┘
//! ```
//!
//! A duty gets only the parts that it uses. `node/assembly.rs` builds them, and `node/duties.rs` starts the duties.
//!
//! | module | job |
//! |---|---|
//! | [`parts`] | what many duties use, beside the router and its cluster view |
//! | `bootstrap`, `voters` | form or open the management group; remember its voters |
//! | `registration`, `clients` | record this member in the registry; unregister absent client sidecars |
//! | `registry`, `registry_sync`, `registry_changes` | keep the cluster view current, from the local replica or from peers |
//! | `directory`, `topology`, `subscription` | serve the view to other sidecars; push its changes to client sidecars; receive those |
//! | `replicas`, `cleanup`, `reconfiguration` | open, close, delete and move the replicas that the registry assigns |
//! | `duties`, `groups`, `default_group`, `balance`, `versions` | periodic work, mostly of the management group's leader |
//! | `admission`, `declared_rules`, `tenancy` | record the rules of tenants; decide whether this member's copy of them is current |
//! | `names` | keep the registry's records of groups and maps in step with the partitions |
//! | `quotas`, `replica_reports` | hold partition groups to their memory quotas; ask other members about their replicas |
//! | `replacement`, `recovery` | replace a lost data directory; continue after the loss of a majority |
//! | `restore`, `staging` | take over the partitions of a backup |
//! | `copies` | continue from copied volumes |
//! | [`memory_management`] | a management group without disks |
//! | [`status`], `remote_status`, `quorum`, `diagnosis`, `slow_parts`, `wrong_clocks`, `readiness` | what people and probes see |

pub(crate) mod admission;
pub(crate) mod balance;
pub(crate) mod bootstrap;
mod cleanup;
pub(crate) mod clients;
pub(crate) mod copies;
pub(crate) mod declared_rules;
pub(crate) mod default_group;
pub(crate) mod diagnosis;
pub(crate) mod directory;
pub(crate) mod duties;
pub(crate) mod groups;
pub mod memory_management;
pub(crate) mod names;
pub(crate) mod namespace_moves;
pub mod parts;
pub(crate) mod predecessor;
pub(crate) mod quorum;
pub(crate) mod quotas;
pub(crate) mod readiness;
mod reconfiguration;
pub(crate) mod recovery;
pub(crate) mod registration;
mod registry;
pub(crate) mod registry_changes;
pub(crate) mod registry_sync;
pub(crate) mod remote_status;
mod replacement;
mod replica_reports;
pub(crate) mod replicas;
pub(crate) mod restore;
pub(crate) mod slow_parts;
pub(crate) mod staging;
pub mod status;
pub(crate) mod subscription;
pub(crate) mod tenancy;
pub(crate) mod topology;
pub(crate) mod versions;
pub(crate) mod voters;
mod wrong_clocks;
