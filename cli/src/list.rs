//! `coterie groups`, `maps`, `locks` and `queues`. JSON fields are named as in the HTTP API.

use coterie_client::{Client, GroupInfo, ListOptions, LockSummary, MapSummary, QueueSummary, ShardFailure};
use futures_util::stream::{self, StreamExt as _};
use serde_json::{Value, json};

use crate::output::Format;
use crate::table::table;
use crate::value::unix_ms;

/// The column of the sequences that wait at a dead letter.
pub(crate) const HALTED_SEQUENCES: &str = "HALTED SEQUENCES";
/// The column that appears once a group has failing shards.
pub(crate) const FAILING_SHARDS: &str = "FAILING SHARDS";
/// How many groups have their shards read at once.
const SHARD_READS_MAX: usize = 32;

/// The filters of a listing.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// Lists only this partition group. Default: all.
    #[arg(long)]
    pub(crate) partition_group: Option<String>,
    /// Lists only names that start with this prefix.
    #[arg(long)]
    pub(crate) prefix: Option<String>,
}

impl From<Args> for ListOptions {
    fn from(Args { partition_group, prefix }: Args) -> Self {
        Self { partition_group: partition_group.unwrap_or_default(), prefix: prefix.unwrap_or_default() }
    }
}

/// Runs `coterie groups`.
pub async fn groups(client: &Client, args: Args, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        let groups = client.list_groups(&args.into()).await?;
        return Ok(format.result("", &groups.iter().map(crate::group::json::group).collect())?);
    }

    let groups = client.list_group_outlines(&args.into()).await?;
    let failing = shard_failures(client, &groups).await;

    let mut table = table(&["NAME", "PARTITION GROUP", "MEMBERS", "LEADER", "TERM", FAILING_SHARDS]);
    for (group, failing) in groups.iter().zip(&failing) {
        let leader = group.leading().map_or("-".to_owned(), |leader| format!("{} on {}", leader.id, leader.sidecar));
        let (members, term) = (group.members.len().to_string(), group.term.to_string());
        let count = failing.as_ref().map_or("-".to_owned(), |failures| failures.len().to_string());
        table.add_row([&group.name, &group.partition_group, &members, &leader, &term, &count]);
    }

    if failing.iter().flatten().all(Vec::is_empty) {
        table.hide_column(FAILING_SHARDS);
    }
    Ok(format.result(table.trim_fmt(), &Value::Null)?)
}

/// Reads the failing shards of each group. `None`: they cannot be read.
pub(crate) async fn shard_failures(client: &Client, groups: &[GroupInfo]) -> Vec<Option<Vec<ShardFailure>>> {
    let reads = stream::iter(groups).map(async |info| {
        let group = client.group(&info.name).in_partition_group(&info.partition_group);
        Some(group.shards().await.ok()?.failures)
    });
    reads.buffered(SHARD_READS_MAX).collect().await
}

/// Runs `coterie maps`.
pub async fn maps(client: &Client, args: Args, format: Format) -> anyhow::Result<()> {
    let maps = client.list_maps(&args.into()).await?;
    let items = maps.iter().map(|MapSummary { name, partition_group, entries, .. }| {
        json!({"name": name, "partition_group": partition_group, "entries": entries.to_string()})
    });
    print(format, &["NAME", "PARTITION GROUP", "ENTRIES"], items.collect())
}

/// Runs `coterie locks`.
pub async fn locks(client: &Client, args: Args, format: Format) -> anyhow::Result<()> {
    let locks = client.list_locks(&args.into()).await?;
    print(format, &["NAME", "PARTITION GROUP", "SIDECAR", "TOKEN", "WAITING"], locks.iter().map(lock).collect())
}

pub(crate) fn lock(LockSummary { name, partition_group, info, shares, permits, .. }: &LockSummary) -> Value {
    json!({
        "name": name, "partition_group": partition_group, "sidecar": info.sidecar,
        "token": info.token.unwrap_or_default().to_string(), "waiting": info.waiting,
        "shares": shares, "permits": permits.to_string(),
    })
}

/// Runs `coterie queues`.
pub async fn queues(client: &Client, group: Option<String>, args: Args, format: Format) -> anyhow::Result<()> {
    let options = ListOptions::from(args);
    let queues = client.list_queues(group.as_deref(), &options).await?;
    if let Some(name) = group.filter(|name| queues.is_empty() && !name.is_empty()) {
        let groups = client.list_group_outlines(&ListOptions { prefix: name.clone(), ..options }).await?;
        anyhow::ensure!(
            groups.iter().any(|group| group.name == name),
            "there is no group `{name}`; `coterie groups` lists them"
        );
    }
    let mut header =
        vec!["NAME", "GROUP", "PARTITION GROUP", "READY", "DELAYED", "HELD", "DEAD", "CONSUMERS", "BLOCKED"];
    header.extend(queues.iter().any(|queue| queue.halted_sequences > 0).then_some(HALTED_SEQUENCES));
    print(format, &header, queues.iter().map(queue).collect())
}

pub(crate) fn queue(summary: &QueueSummary) -> Value {
    let QueueSummary { name, group, partition_group, info, blocked, .. } = summary;
    json!({
        "name": name, "group": group, "ready": info.ready.to_string(), "delayed": info.delayed.to_string(),
        "held": info.held.to_string(), "dead": info.dead.to_string(), "consumers": info.consumers.to_string(),
        "oldest_ms": unix_ms(info.oldest), "blocked": blocked.to_string(), "partition_group": partition_group,
        "halt_on_dead_letter": summary.halt_on_dead_letter, "halted_sequences": summary.halted_sequences.to_string(),
    })
}

/// Prints the items as a table or as an array.
pub(crate) fn print(format: Format, header: &[&str], items: Vec<Value>) -> anyhow::Result<()> {
    Ok(format.result(render(header, &items), &items.into())?)
}

/// Formats the items as a table. Each column shows the JSON field of the same name.
pub(crate) fn render(header: &[&str], items: &[Value]) -> String {
    let mut table = table(header);
    for item in items {
        let fields = header.iter().map(|column| &item[column.to_lowercase().replace(' ', "_")]);
        table.add_row(fields.map(|field| field.as_str().map_or_else(|| field.to_string(), str::to_owned)));
    }
    table.trim_fmt()
}
