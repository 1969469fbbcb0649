//! Prints backups.

use std::io;

use coterie_backup::{Contents, Manifest, PartitionEntry};
use serde_json::{Value, json};

use super::names::time;
use crate::output::Format;
use crate::table::table;

/// Says where and when a backup was taken.
pub(super) fn origin(contents: &Contents) -> String {
    let Manifest { cluster_id, started_ms, .. } = &contents.manifest;
    format!("cluster {}, timeline {}, at {:.0}", cluster_id.escape_debug(), contents.timeline(), time(*started_ms))
}

pub(super) fn contents(path: &str, contents: &Contents, is_encrypted: bool, format: Format) -> io::Result<()> {
    let (mut table, mut partitions) = (table(&["PARTITION", "REVISION", "IN MEMORY"]), Vec::new());
    for PartitionEntry { id, revision, machine_version, memory_bytes, .. } in &contents.partitions {
        table.add_row([id.to_string(), revision.to_string(), size(*memory_bytes)]);
        partitions.push(json!({
            "partition": id.to_string(), "revision": revision.to_string(), "machine_version": machine_version,
            "memory_bytes": memory_bytes.to_string(),
        }));
    }
    let Manifest { cluster_id, started_ms, release, .. } = &contents.manifest;
    let json = json!({
        "backup": path, "bytes": contents.bytes.to_string(), "encrypted": is_encrypted, "cluster_id": cluster_id,
        "timeline": contents.timeline().0, "started": time(*started_ms).to_string(), "release": release,
        "partitions": partitions,
    });
    let (size, encryption) = (size(contents.bytes), if is_encrypted { "encrypted" } else { "not encrypted" });
    format.result(
        format_args!("{path}: complete, {size}, {encryption}\n{}\n{}", origin(contents), table.trim_fmt()),
        &json,
    )
}

pub(super) fn listing(backups: impl Iterator<Item = (String, u64)>, format: Format) -> io::Result<()> {
    let (mut table, mut json) = (table(&["BACKUP", "SIZE"]), Vec::new());
    for (path, bytes) in backups {
        json.push(json!({"backup": path, "bytes": bytes.to_string()}));
        table.add_row([path, size(bytes)]);
    }
    format.result(table.trim_fmt(), &Value::Array(json))
}

fn size(bytes: u64) -> String {
    match bytes.div_ceil(1 << 10) {
        kib @ ..10_240 => format!("{kib} KiB"),
        _ => format!("{} MiB", bytes.div_ceil(1 << 20)),
    }
}
