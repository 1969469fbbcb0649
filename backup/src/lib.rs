//! Takes, verifies and restores backups. It opens no file or socket itself, so the simulator runs it too.
//!
//! | module | job |
//! |---|---|
//! | `frames` | the bytes of a backup: checksums and encryption |
//! | `archive` | its records: a manifest, and the chunks of each partition |
//! | `maps` | the entries of one map, without a restore |
//! | `take`, `restore` | the calls to the `members` |
//!
//! docs/design/backup-and-recovery.md gives the reasons.

mod archive;
mod frames;
mod maps;
mod members;
mod restore;
mod take;

pub use archive::{Contents, Manifest, PartitionEntry, verify};
pub use frames::{Error, Passphrase, Sink};
pub use maps::scan_map;
pub use members::{Members, member_error};
pub use restore::{Restore, Restored};
pub use take::take;
