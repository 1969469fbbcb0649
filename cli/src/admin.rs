//! The commands that need an operator's certificate, such as `coterie drain`.
//!
//! They speak to the members' port for peers, not to the application's API, which anybody beside a sidecar may use.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use coterie_proto::admin::admin_client::AdminClient;
use coterie_proto::admin::{
    DeletePartitionGroupRequest, PartitionGroupSpec, PartitionGroupState, PartitionState, RetireMemberRequest,
    SetDefaultPartitionGroupRequest, StatusRequest, StatusResponse, TransferPartitionRequest,
};
use serde_json::json;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::local::certificates::MEMBER;
use crate::output::{Format, log};

/// The partition group that records all others.
const MANAGEMENT: &str = "system";
/// Between two looks at how far a member is.
const LOOK: Duration = Duration::from_millis(500);
/// How long a member may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Which cluster, and who asks.
#[derive(clap::Args, Clone, Debug)]
pub struct Access {
    /// Any member's port for peers, `host:port`.
    #[arg(long, env = "COTERIE_ADMIN_MEMBER")]
    pub member: String,
    /// The directory with `ca.pem`, `tls.pem` and `tls.key`, the certificate of the name `operator.coterie.internal`. That of a local
    /// cluster is `tls` in its directory.
    #[arg(long, env = "COTERIE_ADMIN_IDENTITY")]
    pub identity: PathBuf,
}

/// Moves everything off a member, and waits until that is done: it can be stopped for good then, and nothing has one failure less to
/// spare. What is moved goes on being served.
#[derive(clap::Args, Debug)]
pub struct Drain {
    /// Its name.
    name: String,
    /// Gives it its share again, and does not wait.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    access: Access,
}

/// Gives the lead of a partition to another member. Members share the leads out among themselves: it may go on from there later.
#[derive(clap::Args, Debug)]
pub struct Transfer {
    /// Which, as `coterie status` shows it, for example `data/2`.
    partition: String,
    /// To whom. Without it the one that has most of it.
    #[arg(long)]
    to: Option<String>,
    #[command(flatten)]
    access: Access,
}

/// Changes how many members vote in the management group, and waits until they do. Which ones, the cluster decides: in as many zones as
/// there are.
#[derive(clap::Args, Debug)]
pub struct Voters {
    /// 1, or to survive failures 3 or 5.
    count: u32,
    #[command(flatten)]
    access: Access,
}

/// Sets the partition group of requests that name none.
#[derive(clap::Args, Debug)]
pub struct DefaultPartitionGroup {
    /// Its name.
    name: String,
    /// Also if the current default holds something. That does not move, so a group's name can have a leader in both.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    access: Access,
}

/// Deletes a partition group. Take it out of the members' files as well: one that starts later makes it again.
#[derive(clap::Args, Debug)]
pub struct DeletePartitionGroup {
    /// Its name.
    name: String,
    /// Also if it holds something.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    access: Access,
}

impl Access {
    /// A connection to the member.
    pub async fn connect(&self) -> anyhow::Result<AdminClient<Channel>> {
        self.connect_to(&self.member).await
    }

    async fn connect_to(&self, address: &str) -> anyhow::Result<AdminClient<Channel>> {
        let file = |name: &str| read(&self.identity.join(name));
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(file("ca.pem")?))
            .identity(Identity::from_pem(file("tls.pem")?, file("tls.key")?))
            // Every member verifies as this, wherever it is.
            .domain_name(MEMBER);
        let address = address.trim_start_matches("https://").trim_end_matches('/');
        let endpoint = Endpoint::from_shared(format!("https://{address}"))
            .with_context(|| format!("`{address}` is no `host:port`"))?
            .tls_config(tls)?;
        let channel = endpoint.connect_timeout(TIMEOUT).timeout(TIMEOUT).connect().await;
        Ok(AdminClient::new(channel.with_context(|| format!("connect to the member at {address}"))?))
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("read {}", path.display()))
}

/// `coterie drain`.
pub async fn drain(args: Drain, format: Format) -> anyhow::Result<()> {
    let Drain { name, undo, access } = args;
    let mut client = access.connect().await?;
    let request = RetireMemberRequest { member: name.clone(), retired: !undo };
    client.retire_member(request).await.map_err(said)?;
    if undo {
        return Ok(format
            .result(format_args!("{name} is given its share again"), &json!({"member": name, "retired": false}))?);
    }
    let (mut before, mut is_retired) = (None, false);
    loop {
        let status = client.status(StatusRequest {}).await.map_err(said)?.into_inner();
        let was_retired = is_retired;
        is_retired = status.members.iter().any(|member| member.name == name && member.retired);
        anyhow::ensure!(
            is_retired || !was_retired,
            "{name} is given its share again: somebody else has asked for that"
        );
        let left = carried(&status, &name);
        let is_new = before.as_ref() != Some(&left);
        if let Some(why) = nobody_else(&status).filter(|_| is_retired && is_new && !left.is_empty()) {
            format.progress(why)?;
        }
        // The member that was asked may not have heard of it yet.
        if is_retired && left.is_empty() {
            let result = json!({"member": name, "retired": true});
            return Ok(format.result(format_args!("{name} carries nothing; it can be stopped"), &result)?);
        }
        if is_new && !left.is_empty() {
            format.progress(format_args!("{name} still has a part in {}", left.join(", ")))?;
            before = Some(left);
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Why something may have to stay where it is.
fn nobody_else(status: &StatusResponse) -> Option<String> {
    let others: Vec<_> =
        status.members.iter().filter(|member| member.r#type == "persistent" && !member.retired).collect();
    status.partition_groups.iter().find_map(|group| {
        let may_have = |name: &String| group.members.is_empty() || group.members.contains(name);
        let left = others.iter().filter(|member| may_have(&member.name)).count();
        let replicas = group.partition_states.iter().map(|state| state.replicas.len()).max().unwrap_or_default();
        (replicas > left).then(|| {
            format!(
                "partitions of `{}` have {replicas} replicas, and {left} members are left for them: what has nowhere to go stays until \
                 there is one more",
                group.name
            )
        })
    })
}

/// The partitions that a member has a part in.
pub fn carried(status: &StatusResponse, member: &str) -> Vec<String> {
    let is_on = |state: &PartitionState| state.replicas.iter().chain(&state.leaving).any(|name| name == member);
    let partitions = status.partition_groups.iter().flat_map(|group| {
        group.partition_states.iter().map(move |state| (format!("{}/{}", group.name, state.partition), state))
    });
    partitions.filter(|(_, state)| is_on(state)).map(|(name, _)| name).collect()
}

/// `coterie transfer`.
pub async fn transfer(args: Transfer, format: Format) -> anyhow::Result<()> {
    let Transfer { partition, to, access } = args;
    let (group, index) = partition
        .rsplit_once('/')
        .and_then(|(group, index)| Some((group.to_owned(), index.parse().ok()?)))
        .with_context(|| format!("`{partition}` is no partition; name one as in `data/2`"))?;
    let request = TransferPartitionRequest { partition_group: group, partition: index, to: to.unwrap_or_default() };
    let mut client = access.connect().await?;
    let status = client.status(StatusRequest {}).await.map_err(said)?.into_inner();
    let led = status.partition_groups.iter().find(|group| group.name == request.partition_group);
    let led = led.and_then(|group| group.partition_states.iter().find(|state| state.partition == index));
    let leader = led.with_context(|| format!("there is no partition {partition}"))?.leader.clone();
    let known = status.members.iter().find(|member| member.name == leader);
    let address = known.map(|member| member.address.clone());
    // Only the one that leads can give the lead away.
    let mut client = access.connect_to(&address.with_context(|| format!("{partition} has no leader now"))?).await?;
    let next = client.transfer_partition(request).await.map_err(said)?.into_inner().leader;
    let result = json!({"partition": partition, "leader": next, "previous_leader": leader});
    Ok(format.result(format_args!("{next} leads {partition} instead of {leader}"), &result)?)
}

/// `coterie voters`.
pub async fn voters(args: Voters, format: Format) -> anyhow::Result<()> {
    let Voters { count, access } = args;
    let mut client = access.connect().await?;
    let group = |status: StatusResponse| status.partition_groups.into_iter().find(|group| group.name == MANAGEMENT);
    let present = group(client.status(StatusRequest {}).await.map_err(said)?.into_inner());
    let PartitionGroupState { r#type, members, .. } = present.context("this member has not found the cluster yet")?;
    let (name, partitions) = (MANAGEMENT.to_owned(), 1);
    let wanted =
        PartitionGroupSpec { name, r#type, partitions, replicas: count, members, min_in_sync: 1, asynchronous: false };
    client.apply_partition_group(wanted).await.map_err(said)?;
    let mut before = None;
    loop {
        let group = group(client.status(StatusRequest {}).await.map_err(said)?.into_inner());
        let state = group.and_then(|group| group.partition_states.into_iter().next()).unwrap_or_default();
        let is_done = state.replicas.len() == count as usize && state.leaving.is_empty() && state.coming.is_empty();
        let now = format!("{} vote{}", state.replicas.join(", "), if state.replicas.len() == 1 { "s" } else { "" });
        if is_done {
            return Ok(format.result(now, &json!({"voters": state.replicas}))?);
        }
        if before.as_ref() != Some(&now) {
            format.progress(&now)?;
            before = Some(now);
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// `coterie default-partition-group`.
pub async fn default_partition_group(args: DefaultPartitionGroup, format: Format) -> anyhow::Result<()> {
    let DefaultPartitionGroup { name, force, access } = args;
    let mut client = access.connect().await?;
    // The cluster accepts a partition group that is yet to be created. From a person, that is a typo.
    let status = client.status(StatusRequest {}).await.map_err(said)?.into_inner();
    let exists = status.partition_groups.iter().any(|group| group.name == name);
    anyhow::ensure!(exists, "there is no partition group `{name}`; `coterie partitions` lists them");
    client
        .set_default_partition_group(SetDefaultPartitionGroupRequest { name: name.clone(), force })
        .await
        .map_err(said)?;
    log("a sidecar whose hand-written file sets another default-partition-group keeps it: change that file too");
    let result = json!({"default_partition_group": name});
    Ok(format.result(format_args!("{name} is the default partition group"), &result)?)
}

/// `coterie delete-partition-group`.
pub async fn delete_partition_group(args: DeletePartitionGroup, format: Format) -> anyhow::Result<()> {
    let DeletePartitionGroup { name, force, access } = args;
    let request = DeletePartitionGroupRequest { name: name.clone(), force };
    let deleted = access.connect().await?.delete_partition_group(request).await.map_err(said)?.into_inner();
    anyhow::ensure!(deleted.existed, "there is no partition group `{name}`");
    Ok(format.result(format_args!("{name} is deleted"), &json!({"partition_group": name, "deleted": true}))?)
}

/// What a member answered, without what tonic says around it.
fn said(status: tonic::Status) -> anyhow::Error {
    match status.code() {
        tonic::Code::Unimplemented if status.message().is_empty() => {
            anyhow::anyhow!("the member is too old for this; upgrade it")
        }
        _ => anyhow::anyhow!(status.message().to_owned()),
    }
}
