//! `kubectl coterie leader`: the pods that lead the application's groups.

use anyhow::{Context as _, Result, bail};
use coterie_client::{Client, Consistency, Error, GroupInfo, ListOptions};
use serde_json::{Value, json};

use super::Target;
use super::fetch::{self, Sidecars};
use super::kubectl::{Kubectl, Options};
use super::object::{self, SIDECAR};
use crate::output::Format;
use crate::table::table;

/// How many members are tried. Even five voters that have a quorum lack at most two.
const ATTEMPTS_MAX: usize = 3;

/// Shows which pod leads each group of a Cluster on Kubernetes.
///
/// These are the groups of your application. `status` shows the leaders of partitions.
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Prints only the pod that leads this group, and fails if none does.
    #[arg(long, short)]
    group: Option<String>,
    /// The partition group. Default: all, or the cluster's default with --group.
    #[arg(long)]
    partition_group: Option<String>,
}

pub(super) async fn run(args: Args, outer: &Options, format: Format) -> Result<()> {
    let kubectl = Kubectl::connect(&args.target.options, outer).await?;
    let cluster = fetch::cluster(&kubectl, args.target.cluster.as_deref()).await?;
    let groups = ask_members(&kubectl, &cluster, &args).await?;
    if let (Some(name), [group]) = (&args.group, groups.as_slice()) {
        let leader = group.leading().with_context(|| format!("the group {name} has no leader"))?;
        return Ok(format.result(&leader.sidecar, &to_json(group))?);
    }
    let mut table = table(&["GROUP", "PARTITION GROUP", "POD", "TERM", "MEMBERS"]);
    for group in &groups {
        let pod = group.leading().map_or("-", |leader| &leader.sidecar);
        let (term, members) = (group.term.to_string(), group.members.len().to_string());
        table.add_row([&group.name, &group.partition_group, pod, &term, &members]);
    }
    Ok(format.result(table.trim_fmt(), &groups.iter().map(to_json).collect())?)
}

fn to_json(group: &GroupInfo) -> Value {
    json!({
        "group": group.name, "partition_group": group.partition_group, "term": group.term.to_string(),
        "pod": group.leading().map(|leader| &leader.sidecar), "members": group.members.len(),
    })
}

/// Returns the response of the first member that can give one.
async fn ask_members(kubectl: &Kubectl, cluster: &Value, args: &Args) -> Result<Vec<GroupInfo>> {
    let mut pods = fetch::member_pods(kubectl, cluster).await?;
    pods.retain(|pod| object::is_running(pod, SIDECAR));
    pods.sort_by_key(|pod| !object::is_true(pod, "Ready"));
    let sidecars = Sidecars::new(kubectl, &pods).await;
    let mut cause = "no sidecar runs".to_owned();
    for pod in pods.iter().take(ATTEMPTS_MAX) {
        let attempt = async {
            let forward = sidecars.forward(pod).await?;
            anyhow::Ok(read(&sidecars.client(pod, &forward)?, args).await?)
        };
        match attempt.await {
            Err(error) if !error.downcast_ref().is_some_and(is_about_request) => {
                cause = format!("{}: {error:#}", object::name(pod));
            }
            result => return result,
        }
    }
    bail!("no member can name a leader ({cause}); see `kubectl coterie status`")
}

/// Returns whether every member would respond with this error.
fn is_about_request(error: &Error) -> bool {
    ["group_unknown", "partition_group_unknown", "partition_group_ambiguous", "invalid_argument"]
        .contains(&error.code())
}

async fn read(client: &Client, args: &Args) -> Result<Vec<GroupInfo>, Error> {
    let partition_group = args.partition_group.clone().unwrap_or_default();
    match &args.group {
        Some(name) => {
            Ok(vec![client.group(name).in_partition_group(&partition_group).get(Consistency::Linearizable).await?])
        }
        None => client.list_groups(&ListOptions { partition_group, prefix: String::new() }).await,
    }
}
