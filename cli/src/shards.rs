//! `coterie shards`. JSON fields are named as in the HTTP API.

use std::collections::BTreeMap;

use coterie_client::{Client, Group, ShardFailure, ShardOwner, Shards, ShardsEvent};
use serde_json::{Value, json};

use crate::group::json::session;
use crate::output::Format;
use crate::table::table;
use crate::{escape, value};

/// Lists the owners of a group's shards, and the failing shards with their last errors.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The group's name.
    group: String,
    /// Lists only the shard of this key.
    #[arg(long, conflicts_with = "watch")]
    key: Option<String>,
    /// Prints each shard and then every change as a line, until Ctrl-C.
    #[arg(long, short)]
    watch: bool,
    /// The partition group. Default: the cluster's.
    #[arg(long)]
    partition_group: Option<String>,
}

/// Runs `coterie shards`.
pub async fn run(client: &Client, args: Args, format: Format) -> anyhow::Result<()> {
    let group = client.group(args.group).in_partition_group(args.partition_group.as_deref().unwrap_or_default());
    if args.watch {
        return watch(&group, format).await;
    }
    if let Some(key) = args.key {
        let owners = [group.owner(&key).await?];
        return Ok(format.result(render(&owners), &owners_json(&owners))?);
    }

    let shards = group.shards().await?;
    let mut text = headline(&group, &shards);
    if shards.count > 0 {
        text += &format!("\n{}", render(&shards.owners));
    }
    if !shards.failures.is_empty() {
        text += &format!("\n\n{}", render_failures(&shards.failures));
    }

    let mut json = shards_json(&shards);
    json["failures"] = shards.failures.iter().map(failure_json).collect();
    Ok(format.result(text, &json)?)
}

async fn watch(group: &Group, format: Format) -> anyhow::Result<()> {
    let mut watch = group.watch_shards();
    while let Some(event) = watch.next().await {
        let (text, json) = match event? {
            ShardsEvent::Owners(shards) => (change_lines(group, &shards), json!({"shards": shards_json(&shards)})),
            ShardsEvent::Connection(state) => {
                (format!("connection {}", session(state)), json!({"connection": {"state": session(state)}}))
            }
            ShardsEvent::Deleted => ("deleted".to_owned(), json!({"deleted": {}})),
            _ => continue,
        };
        format.watch_event(text, &json)?;
    }
    Ok(())
}

fn headline(group: &Group, shards: &Shards) -> String {
    let (name, count) = (group.name(), shards.count);
    if count == 0 {
        return format!("{name} has no shards; `coterie own` or an SDK takes them");
    }

    let part = |count: usize, state: &str| if count == 0 { String::new() } else { format!(", {count} {state}") };
    let unowned = part(shards.owners.iter().filter(|owner| owner.member.is_none()).count(), "unowned");
    let failing = part(shards.failures.len(), "failing");
    let (plural, delay) = (if count == 1 { "" } else { "s" }, value::duration(shards.rebalance_delay));
    format!("{name}: {count} shard{plural}{unowned}{failing}, rebalance delay {delay}, revision {}", shards.revision)
}

fn render(owners: &[ShardOwner]) -> String {
    let mut table = table(&["SHARD", "OWNER", "SIDECAR", "TOKEN", "STATE"]);
    for owner in owners {
        let [id, sidecar, token] = match &owner.member {
            Some(member) => [member.id.to_string(), member.sidecar.clone(), owner.token.to_string()],
            None => ["-"; 3].map(str::to_owned),
        };
        table.add_row([owner.shard.to_string(), id, sidecar, token, state(owner).to_owned()]);
    }
    table.trim_fmt()
}

fn render_failures(failures: &[ShardFailure]) -> String {
    let mut table = table(&["FAILING", "TIMES", "GIVEN UP", "BY", "LAST ERROR"]);
    for ShardFailure { shard, member, sidecar, error, count, failed, .. } in failures {
        let owner = format!("{member} on {sidecar}");
        table.add_row([&shard.to_string(), &count.to_string(), &value::time(Some(*failed)), &owner, error]);
    }
    table.trim_fmt()
}

fn change_lines(group: &Group, shards: &Shards) -> String {
    let headline = (shards.whole || shards.owners.is_empty()).then(|| headline(group, shards));
    let changes = shards.owners.iter().map(|owner| {
        let member = owner.member.as_ref();
        let member = member.map(|member| format!(": {} on {}, token {}", member.id, member.sidecar, owner.token));
        escape::line(&format!("shard {} {}{}", owner.shard, state(owner), member.unwrap_or_default()))
    });
    headline.into_iter().chain(changes).collect::<Vec<_>>().join("\n")
}

fn state(owner: &ShardOwner) -> &'static str {
    match owner.member {
        None => "unowned",
        Some(_) if owner.releasing => "releasing",
        Some(_) => "owned",
    }
}

fn shards_json(shards: &Shards) -> Value {
    let mut json = owners_json(&shards.owners);
    json["count"] = shards.count.into();
    json["rebalance_delay_ms"] = value::ms(Some(shards.rebalance_delay)).into();
    json["whole"] = shards.whole.into();
    json["revision"] = shards.revision.to_string().into();
    json
}

fn failure_json(ShardFailure { shard, member, sidecar, error, count, failed, .. }: &ShardFailure) -> Value {
    json!({
        "shard": shard, "member": member.to_string(), "sidecar": sidecar, "error": error, "count": count,
        "failed_ms": value::unix_ms(Some(*failed)),
    })
}

fn owners_json(owners: &[ShardOwner]) -> Value {
    let by_id: BTreeMap<_, _> =
        owners.iter().flat_map(|owner| &owner.member).map(|member| (member.id, member)).collect();
    let members = by_id
        .values()
        .map(|member| json!({"id": member.id.to_string(), "sidecar": member.sidecar, "metadata": member.metadata}));

    let owners = owners.iter().map(|ShardOwner { shard, member, token, releasing, .. }| {
        let member = member.as_ref().map(|member| member.id).unwrap_or_default();
        json!({"shard": shard, "member": member.to_string(), "token": token.to_string(), "releasing": releasing})
    });
    json!({"owners": owners.collect::<Value>(), "members": members.collect::<Value>()})
}
