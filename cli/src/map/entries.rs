//! `coterie map list` and `watch`.

use coterie_client::{Entry, Map, MapEvent, MapEventKind, Part};
use serde_json::{Value, json};

use super::{consistency, entry_json};
use crate::fence::FenceOptions;
use crate::group::json::session;
use crate::output::{self, Format};
use crate::table::{or_dash, table};
use crate::value::{cell, one_line};

/// The largest page that a sidecar returns.
const PAGE_SIZE: u32 = 1_000;

/// Lists the entries of a map in key order, or all maps.
///
/// The table shortens long values. `get` and --json have them in full.
#[derive(clap::Args, Debug)]
pub(super) struct List {
    /// The map's name. Default: lists the maps.
    pub(super) map: Option<String>,
    /// Lists only keys, or maps, that start with this prefix.
    #[arg(long)]
    pub(super) prefix: Option<String>,
    /// Prints only the keys, one on each line.
    #[arg(long, requires = "map")]
    keys: bool,
    /// Reads from the nearest replica. This works without a quorum.
    #[arg(long, requires = "map", conflicts_with = "fence")]
    stale: bool,
    #[command(flatten)]
    pub(super) fence: FenceOptions,
}

/// Prints the entries of a map, and then every change as a line, until Ctrl-C or until the map is dropped.
///
/// A line starts with the event's ID. Of the changes of a transaction, only the last has one.
#[derive(clap::Args, Debug)]
pub(super) struct Watch {
    /// The map's name.
    pub(super) map: String,
    /// Watches only keys that start with this prefix.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Resumes after the event with this ID, instead of starting with the entries.
    #[arg(long, default_value = "", value_name = "ID")]
    after: String,
    #[command(flatten)]
    pub(super) fence: FenceOptions,
}

pub(super) async fn list(map: Map, args: List, format: Format) -> anyhow::Result<()> {
    let pages = map.list(args.prefix.unwrap_or_default()).page_size(PAGE_SIZE).consistency(consistency(args.stale));
    let entries = pages.all().await?;
    let keys = entries.iter().map(|entry| entry.key.as_str());
    match (format, args.keys) {
        (Format::Text, true) => output::names(keys)?,
        (Format::Json, true) => format.result("", &keys.collect())?,
        (Format::Json, false) => format.result("", &entries.iter().map(entry_json).collect())?,
        (Format::Text, false) => {
            let mut table = table(&["KEY", "REVISION", "VALUE"]);
            for Entry { key, value, revision } in &entries {
                table.add_row([one_line(key.as_bytes()), revision.to_string(), cell(value)]);
            }
            format.result(table.trim_fmt(), &Value::Null)?;
        }
    }
    Ok(())
}

pub(super) async fn watch(map: Map, args: Watch, format: Format) -> anyhow::Result<()> {
    // A watch waits for a missing sidecar, which would hide a wrong address.
    map.client().status().await?;
    let mut watch = map.watch_after(args.prefix, args.after);
    while let Some(batch) = watch.next_batch().await {
        let batch = batch?;
        for (index, event) in batch.events.iter().enumerate() {
            let expired = matches!(&event.kind, MapEventKind::Deleted(key) if batch.expired.contains(key));
            let mut json = event_json(event);
            json["more"] = (index + 1 < batch.events.len()).into();
            json["expired"] = expired.into();
            format.watch_event(event_lines(event, expired), &json)?;
        }
    }
    Ok(())
}

fn event_lines(MapEvent { id, revision: _, kind }: &MapEvent, expired: bool) -> String {
    let line = |id: &str, what: String| format!("{:<12} {}", or_dash(id), what.trim_end());
    let pair = |entry: &Entry| format!("{} {}", one_line(entry.key.as_bytes()), one_line(&entry.value));
    // The state ends with a line of its own, which has the ID.
    let state = |name: &str, part: &Part| {
        let entries = part.entries.iter().map(|entry| line("", format!("entry      {}", pair(entry))));
        entries.chain(part.last.then(|| line(id, name.to_owned()))).collect::<Vec<_>>().join("\n")
    };
    match kind {
        MapEventKind::Snapshot(part) => state("snapshot", part),
        MapEventKind::Resync(part) => state("resync", part),
        MapEventKind::Put(entry) => line(id, format!("put        {}", pair(entry))),
        MapEventKind::Deleted(key) if expired => line(id, format!("expired    {}", one_line(key.as_bytes()))),
        MapEventKind::Deleted(key) => line(id, format!("deleted    {}", one_line(key.as_bytes()))),
        MapEventKind::Dropped => line(id, "dropped".to_owned()),
        MapEventKind::Connection(state) => line(id, format!("connection {}", session(*state))),
    }
}

fn event_json(MapEvent { id, revision, kind }: &MapEvent) -> Value {
    let state = |Part { entries, first, last, .. }: &Part| json!({"entries": entries.iter().map(entry_json).collect::<Value>(), "first": first, "last": last});
    let (name, value) = match kind {
        MapEventKind::Snapshot(part) => ("snapshot", state(part)),
        MapEventKind::Resync(part) => ("resync", state(part)),
        MapEventKind::Put(entry) => ("put", entry_json(entry)),
        MapEventKind::Deleted(key) => ("deleted", key.as_str().into()),
        MapEventKind::Dropped => ("dropped", json!({})),
        MapEventKind::Connection(state) => ("connection", json!({"state": session(*state)})),
    };
    json!({"id": id, "revision": revision.to_string(), name: value})
}
