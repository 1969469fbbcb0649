//! Reads one map out of a stored backup.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use coterie_backup::scan_map;
use coterie_core::machine::snapshot::ScannedEntry;

use super::args::Encryption;
use super::store::Location;
use crate::exit;
use crate::output::log;

/// Passes each entry of a map to `visit`. The backup is read twice, so that a damaged one, or a name that several
/// tenants use, gives no entry.
pub(crate) async fn read_map(
    backup: &str,
    encryption: &Encryption,
    partition_group: Option<&str>,
    map: &str,
    mut visit: impl FnMut(ScannedEntry) -> Result<()>,
) -> Result<()> {
    let (Location { store, name }, passphrase) = (Location::parse(backup)?, encryption.passphrase()?);
    let name = name.context("it is not a backup's name; `coterie inspect DIRECTORY` lists them")?;

    let mut groups = BTreeSet::new();
    scan_map(store.open(&name).await?, passphrase.as_ref(), map, |group, _| {
        groups.insert(group.0.clone());
        Ok(())
    })
    .await?;

    let groups: Vec<_> =
        groups.into_iter().filter(|group| partition_group.is_none_or(|given| given == group)).collect();
    let chosen = match groups.as_slice() {
        [only] => only,
        [] => {
            let message = format!("it has no entry of the map `{map}`; check the name and --partition-group");
            return Err(exit::with(exit::NOT_FOUND, message));
        }
        several => bail!("the partition groups {} each have a map `{map}`; give --partition-group", several.join(", ")),
    };
    log(format_args!("reading {map:?} of the partition group {chosen:?}"));

    scan_map(
        store.open(&name).await?,
        passphrase.as_ref(),
        map,
        |group, entry| {
            if group.0 == *chosen { visit(entry) } else { Ok(()) }
        },
    )
    .await
}
