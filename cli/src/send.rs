//! `coterie send`.

use std::ffi::OsString;

use coterie_client::{Client, MemberId};
use serde_json::json;

use crate::output::Format;
use crate::value;

/// Sends a message to a key's owner, a member or the leader, and prints the reply unchanged.
///
/// It waits up to 5 s for the recipient and its reply. A message that timed out may have been delivered.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The group's name.
    group: String,
    /// The connection name on which the recipient receives.
    connection: String,
    /// The payload. Default, or `-`: standard input.
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    #[command(flatten)]
    recipient: Recipient,
    /// The partition group. Default: the cluster's.
    #[arg(long)]
    partition_group: Option<String>,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
struct Recipient {
    /// Sends to the owner of this key's shard.
    #[arg(long)]
    key: Option<String>,
    /// Sends to the member with this ID.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    member: Option<u64>,
    /// Sends to the leader.
    #[arg(long)]
    leader: bool,
}

/// Runs `coterie send`.
pub async fn run(client: &Client, args: Args, format: Format) -> anyhow::Result<()> {
    let group = client.group(args.group).in_partition_group(args.partition_group.as_deref().unwrap_or_default());
    let (messages, payload) = (group.messages(args.connection), value::read(args.value)?);
    let reply = match args.recipient {
        Recipient { key: Some(key), .. } => messages.send_to_owner(&key, payload).await?,
        Recipient { member: Some(member), .. } => messages.send(MemberId(member), payload).await?,
        Recipient { .. } => messages.send_to_leader(payload).await?,
    };

    let json = reply.as_ref().map_or(json!({}), |reply| json!({"reply": value::with_value(json!({}), reply)}));
    Ok(format.value(&reply.unwrap_or_default(), &json)?)
}
