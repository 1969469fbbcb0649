//! Reads one map out of the chunks of a snapshot, without building the machine.

use std::sync::Arc;

use super::format::Part;
use super::restore::decode_chunk;
use crate::command::{Entry, Error, Lifetime};
use crate::ids::MapName;
use crate::version::MACHINE_VERSION;

/// A key, its entry, and its lifetime, which is the default for a permanent entry.
pub type ScannedEntry = (Arc<str>, Entry, Lifetime);

/// Finds the entries of a map in one snapshot. It keeps none of them, and does not check that the snapshot is complete.
pub struct MapScanner {
    name: MapName,
    /// The partition time and the wall clock of the snapshot. Set once the head is read.
    clocks_ms: Option<(u64, u64)>,
    is_in_map: bool,
}

impl MapScanner {
    /// Returns a scanner that has no chunk yet.
    pub fn new(name: MapName) -> Self {
        Self { name, clocks_ms: None, is_in_map: false }
    }

    /// Returns the map's entries in the next chunk, in key order.
    ///
    /// # Errors
    /// The chunk cannot be decoded, or is of a newer version.
    pub fn scan_chunk(&mut self, chunk: &[u8]) -> Result<Vec<ScannedEntry>, Error> {
        let mut entries = Vec::new();
        decode_chunk(chunk, self.clocks_ms.is_none(), MACHINE_VERSION, |part| {
            match part {
                Part::Head(head) => self.clocks_ms = Some((head.time_ms, head.now_ms)),
                Part::Map(name, _) => self.is_in_map = *name == self.name,
                Part::Entry(key, entry) if self.is_in_map => {
                    entries.push((key.into_owned(), entry.into_owned(), Lifetime::default()));
                }
                Part::EndingEntry(key, entry, mut lifetime) if self.is_in_map => {
                    let (time_ms, wall_ms) = self.clocks_ms?;
                    lifetime.correct_end(time_ms, wall_ms);
                    entries.push((key.into_owned(), entry.into_owned(), lifetime));
                }
                _ => {}
            }
            Some(())
        })?;
        Ok(entries)
    }
}
