//! Notices segments that were removed from either end of the log, or all of them.
//!
//! The identity file records the [`Extent`]. A segment enters it after its file is durable and before it holds a batch,
//! and leaves it before its file goes. So after any crash the files cover the extent.
//!
//! A program that knows no extent drops the record when it starts, so a record is never out of date. Without a record,
//! the log must have a segment if the directory was ever used, and the caller judges a log that begins after segment 1.
//! The loss of the newest of several segments may then go unnoticed: the rest looks like a log that crashed earlier.

use std::path::Path;

use super::recover::Recovered;
use super::{Error, Inspected, segment};
use crate::directory::{Directory, Extent};

/// Judges the partitions of a log whose first segments are gone; an error says what they lack.
pub type CheckPartitions = fn(&[Inspected]) -> Result<(), String>;

/// Refuses a log that lacks segments.
pub(super) fn check(directory: &Directory, log: &Recovered, partitions: CheckPartitions) -> Result<(), Error> {
    let gone = |seq| format!("the segment {} is missing", segment::path_of(Path::new("wal"), seq).display());
    let checked = match (directory.extent(), log.extent()) {
        (None, None) if !directory.has_met_cluster() => Ok(()),
        (_, None) => Err("all segments in wal/ are missing".to_owned()),
        (Some(recorded), Some(found)) if found.first > recorded.first => Err(gone(recorded.first)),
        (Some(recorded), Some(found)) if found.last < recorded.last => Err(gone(recorded.last)),
        (None, Some(Extent { first: 2.., .. })) => {
            partitions(&log.inspect()).map_err(|lack| format!("segments in wal/ are missing, so {lack}"))
        }
        (_, Some(_)) => Ok(()),
    };
    checked.map_err(|what| Error::Incomplete { path: directory.path().to_owned(), what })
}
