//! Reads one map out of a backup, a chunk at a time.

use anyhow::{Context as _, Result};
use coterie_core::PartitionGroupName;
use coterie_core::machine::snapshot::{MapScanner, ScannedEntry};
use tokio::io::AsyncRead;

use crate::archive::ArchiveReader;
use crate::frames::Passphrase;

/// Reads a whole backup, and passes each entry of the maps of this name to `visit`, with its partition group.
///
/// # Errors
/// As for [`crate::verify`], possibly after some entries; a newer release has written the state; or `visit` fails.
pub async fn scan_map(
    source: impl AsyncRead + Unpin,
    passphrase: Option<&Passphrase>,
    map: &str,
    mut visit: impl FnMut(&PartitionGroupName, ScannedEntry) -> Result<()>,
) -> Result<()> {
    let mut reader = ArchiveReader::open(source, passphrase).await?;
    while let Some(partition) = reader.partition().await? {
        let mut scanner = MapScanner::new(map.into());
        while let Some(chunk) = reader.chunk().await? {
            let entries = scanner.scan_chunk(&chunk).context("use the `coterie` of the backup's release")?;
            entries.into_iter().try_for_each(|entry| visit(&partition.id.group, entry))?;
        }
    }
    Ok(())
}
