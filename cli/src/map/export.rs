//! `coterie map export`.

use anyhow::Context as _;
use coterie_client::{Client, Consistency, Entry, Expiry, ListOptions, Map, Revision};
use coterie_core::limits::PAGE_ENTRIES_MAX;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::marks::Mark;
use super::{consistency, entry_json};
use crate::output::{Format, log};
use crate::{backup, exit, value};

/// Enough to hide the round trips. Each response may have a value of 1 MiB.
const READS_IN_FLIGHT: usize = 64;

/// Prints a map as JSON Lines for `import`: a start mark, one entry on each line in key order, and an end mark.
///
/// The export shows the map at one revision. An entry keeps its time to live, and the time at which it expires. Ephemeral
/// entries are left out, and an export carries no fences.
#[derive(clap::Args, Debug)]
pub(super) struct Args {
    /// The map's name.
    pub(super) map: String,
    /// Exports only keys that start with this prefix.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Reads from the nearest replica. This works without a quorum, unless it finds no entry.
    #[arg(long)]
    stale: bool,
    /// Reads the map out of this backup, a path or a URL, without a cluster. If several partition groups have a map of
    /// that name, give --partition-group.
    #[arg(long, conflicts_with = "stale")]
    backup: Option<String>,
    #[command(flatten)]
    encryption: backup::Encryption,
}

/// Prints entries, and counts them.
#[derive(Default)]
struct EntryPrinter {
    exported: u64,
    ephemeral: u64,
    /// Whether the entries were read at different revisions.
    is_torn: bool,
}

impl EntryPrinter {
    /// `expires_ms` is `None` for an entry without a time to live. `ttl_ms` is 0 then, and where it is unknown.
    fn print(
        &mut self,
        entry: &Entry,
        expires_ms: Option<String>,
        ttl_ms: u128,
        is_ephemeral: bool,
    ) -> anyhow::Result<()> {
        if is_ephemeral {
            self.ephemeral += 1;
            return Ok(());
        }

        self.start()?;
        let mut line = entry_json(entry);
        if let Some(expires_ms) = expires_ms {
            line["expires_ms"] = expires_ms.into();
        }
        if ttl_ms > 0 {
            line["ttl_ms"] = ttl_ms.to_string().into();
        }
        Format::Json.watch_event("", &line)?;
        self.exported += 1;
        Ok(())
    }

    fn print_live(&mut self, entry: &Entry, expiry: Expiry) -> anyhow::Result<()> {
        let ttl_ms = expiry.ttl.unwrap_or_default().as_millis();
        self.print(entry, expiry.at.is_some().then(|| value::unix_ms(expiry.at)), ttl_ms, expiry.ephemeral)
    }

    /// Prints the start mark before the first other line, so that an export that fails at once prints nothing.
    fn start(&self) -> anyhow::Result<()> {
        if self.exported == 0 { Format::Json.watch_event("", &Mark::Start.line()) } else { Ok(()) }
    }

    fn finish(&self) -> anyhow::Result<()> {
        self.start()?;
        Format::Json.watch_event("", &Mark::End.line())
    }
}

pub(super) async fn run(client: &Client, partition_group: Option<&str>, args: Args) -> anyhow::Result<()> {
    let map = client.map(&args.map).in_partition_group(partition_group.unwrap_or_default());
    let mut printer = EntryPrinter::default();
    let result = match &args.backup {
        Some(path) => from_backup(path, partition_group, &args, &mut printer).await,
        None => from_cluster(&map, &args.prefix, consistency(args.stale), &mut printer).await,
    };

    let EntryPrinter { exported, ephemeral, is_torn } = printer;
    result.map_err(|error| if exported > 0 { error.context("the export is incomplete") } else { error })?;
    if exported + ephemeral == 0 && args.backup.is_none() {
        require_map(client, partition_group, &args.map).await?;
    }
    printer.finish()?;

    log(format_args!("exported {exported}, left out {ephemeral} ephemeral"));
    if exported + ephemeral == 0 {
        log("warning: no entry was found; check the map's name, --prefix and --partition-group");
    }
    log("fencing tokens are not exported, so an imported map accepts a former leader until it sees a newer token");
    if is_torn {
        log("warning: this export is not a snapshot, because the sidecar or its cluster is not upgraded yet");
    }
    Ok(())
}

/// Fails unless a map exists. Reads take any name for an empty map, so a misspelled one would export as a whole map.
async fn require_map(client: &Client, partition_group: Option<&str>, map: &str) -> anyhow::Result<()> {
    let partition_group = match partition_group {
        Some(given) => given.to_owned(),
        None => client.default_partition_group().await?,
    };
    let maps = client.list_maps(&ListOptions { partition_group, prefix: map.to_owned() }).await?;
    if maps.iter().any(|listed| listed.name == map) {
        return Ok(());
    }
    Err(exit::with(exit::NOT_FOUND, format!("there is no map `{map}`; check the name and --partition-group")))
}

async fn from_cluster(
    map: &Map,
    prefix: &str,
    consistency: Consistency,
    printer: &mut EntryPrinter,
) -> anyhow::Result<()> {
    let mut pages = map.list(prefix).page_size(PAGE_ENTRIES_MAX).consistency(consistency).with_expiries();
    while let Some(page) = pages.next().await {
        let page = page?;
        if let Some(expiries) = &page.expiries {
            for entry in &page.entries {
                printer.print_live(entry, expiries.get(&entry.key).copied().unwrap_or_default())?;
            }
            continue;
        }

        // The value is taken from the second read too, so that it and its expiry are of one write.
        printer.is_torn = true;
        let read = |Entry { key, .. }| async move { map.read_with_expiry(&key, consistency).await };
        let mut reads = stream::iter(page.entries).map(read).buffered(READS_IN_FLIGHT);
        while let Some((found, expiry)) = reads.try_next().await? {
            if let Some(entry) = found.entry {
                printer.print_live(&entry, expiry)?;
            }
        }
    }
    Ok(())
}

async fn from_backup(
    path: &str,
    partition_group: Option<&str>,
    args: &Args,
    printer: &mut EntryPrinter,
) -> anyhow::Result<()> {
    let read = backup::read_map(path, &args.encryption, partition_group, &args.map, |(key, entry, lifetime)| {
        if !key.starts_with(&args.prefix) {
            return Ok(());
        }
        let entry = Entry { key: key.to_string(), value: entry.value, revision: Revision(entry.revision.0) };
        printer.print(
            &entry,
            (lifetime.ttl_ms > 0).then(|| lifetime.expires_ms.to_string()),
            lifetime.ttl_ms.into(),
            lifetime.session.is_some(),
        )
    });
    read.await.with_context(|| format!("export from {path}"))
}
