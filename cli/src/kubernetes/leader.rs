//! `kubectl coterie leader`: the pods that lead the application's groups.

use anyhow::{Context as _, Result, bail};
use coterie_client::{Client, Consistency, Error, GroupInfo, ListOptions};
use serde_json::{Value, json};

use super::access::{self, ClusterAccess};
use super::kubectl::{Kubectl, Options};
use super::{Target, fetch};
use crate::output::Format;
use crate::table::table;

/// Shows which pod leads each group of a Cluster on Kubernetes.
///
/// These are the groups of your application. `status` shows the leaders of partitions. In a namespace without a Cluster
/// that you may read, it asks the client sidecar of a pod there.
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
    let groups = ask_sidecars(&kubectl, &args).await?;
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

async fn ask_sidecars(kubectl: &Kubectl, args: &Args) -> Result<Vec<GroupInfo>> {
    let (pods, kind) = match access::find(kubectl, args.target.cluster.as_deref()).await? {
        ClusterAccess::Cluster(cluster) => (fetch::member_pods(kubectl, &cluster).await?, "member"),
        ClusterAccess::ClientPods(pods) => (pods, "client sidecar"),
    };
    match Box::pin(access::ask(kubectl, pods, async |client| read(client, args).await)).await {
        Ok(response) => Ok(response.items),
        Err(error) if access::is_about_request(&error) => Err(error),
        Err(cause) => bail!("no {kind} can name a leader ({cause}); see `kubectl coterie status`"),
    }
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
