//! The calls of `coterie recover` to the members.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use coterie_backup::member_error;
use coterie_core::recovery::{MemberSurvey, ReplicaSurvey};
use coterie_core::recovery_plan::RecoveryPlan;
use coterie_core::{MemberName, NodeId, PartitionGroupName, PartitionId};
use coterie_proto::admin::admin_client::AdminClient;
use coterie_proto::admin::{
    HeldReplica, RecoverRequest, RecoveredPartition, StatusRequest, StatusResponse, SurveyRequest, Voters,
};
use futures_util::future::{join_all, try_join_all};
use tonic::transport::Channel;

use crate::admin::AdminAccess;

#[derive(clap::Args, Debug)]
pub(super) struct Survivors {
    /// The peer address of every member that still has its data, as `host:port`. One is not enough, because a survivor
    /// may not know the members that joined last.
    #[arg(value_name = "SURVIVOR", required = true)]
    addresses: Vec<String>,
    /// The directory with `ca.pem`, `tls.pem` and `tls.key`. The certificate must be for `operator.coterie.internal`.
    #[arg(long, env = "COTERIE_ADMIN_IDENTITY")]
    identity: PathBuf,
}

/// The reports of the members that respond.
pub(super) struct ClusterSurvey {
    pub(super) cluster_id: String,
    members: BTreeMap<NodeId, MemberReport>,
}

struct MemberReport {
    client: AdminClient<Channel>,
    status: StatusResponse,
    survey: MemberSurvey,
}

impl Survivors {
    /// Asks the survivors, which must all respond, and every other member that they know.
    pub(super) async fn survey(&self, confirmed: &[RecoveryPlan]) -> Result<ClusterSurvey> {
        let mut reports = try_join_all(self.addresses.iter().map(|address| self.ask(address))).await?;
        let mut ids = reports.iter().map(|report| &report.status.cluster_id).filter(|id| !id.is_empty());
        let cluster_id = ids
            .next()
            .context("SURVIVOR: none has the data of a cluster; name the members that kept their data")?
            .clone();
        ensure!(ids.all(|id| *id == cluster_id), "SURVIVOR: they belong to different clusters; check the addresses");

        let mut asked: BTreeSet<String> = self.addresses.iter().cloned().collect();
        loop {
            let known = reports.iter().flat_map(|report| &report.status.members);
            let known = known.filter(|member| member.r#type == "persistent" && !member.address.is_empty());
            let further: Vec<_> = known.map(|it| it.address.clone()).filter(|it| asked.insert(it.clone())).collect();
            if further.is_empty() {
                break;
            }
            // Another cluster may have taken a lost member's address. An empty data directory has no cluster ID.
            let responses = join_all(further.iter().map(|address| self.ask(address))).await.into_iter().flatten();
            reports
                .extend(responses.filter(|it| it.status.cluster_id.is_empty() || it.status.cluster_id == cluster_id));
        }

        let members = reports.into_iter().map(|report| (report.survey.node, report)).collect();
        Ok(ClusterSurvey { cluster_id, members }.without_discarded(confirmed))
    }

    async fn ask(&self, address: &str) -> Result<MemberReport> {
        let access = AdminAccess { member: address.to_owned(), identity: self.identity.clone() };
        let mut client = access.connect().await?;
        let failed = |status| member_error(status).context(format!("ask the member at {address}"));
        let status = client.status(StatusRequest { without_clients: true }).await.map_err(failed)?.into_inner();
        let response = client.survey(SurveyRequest {}).await.map_err(failed)?.into_inner();

        let replicas = response.replicas.into_iter().map(replica).collect();
        let survey = MemberSurvey { member: status.member.as_str().into(), node: NodeId(response.node_id), replicas };
        Ok(MemberReport { client, status, survey })
    }
}

fn replica(replica: HeldReplica) -> ReplicaSurvey {
    let HeldReplica { partition_group, partition, generation, last_term, last_index, voters, recoveries } = replica;
    let set = |set: Voters| set.voters.into_iter().map(|it| (NodeId(it.node_id), MemberName(it.member))).collect();
    let partition = PartitionId { group: PartitionGroupName(partition_group), index: partition };
    let voters = voters.into_iter().map(set).collect();
    ReplicaSurvey { partition, generation, last: (last_term, last_index), voters, recoveries }
}

impl ClusterSurvey {
    /// Leaves out the lost data directories that have returned and are refused. They would count towards a majority.
    pub(super) fn without_discarded(mut self, confirmed: &[RecoveryPlan]) -> Self {
        let is_lost = |node: &NodeId| confirmed.iter().any(|plan| plan.lost.contains_key(node));
        self.members.retain(|node, report| !is_lost(node) || report.status.state != "refused");
        self
    }

    pub(super) fn surveys(&self) -> Vec<MemberSurvey> {
        self.members.values().map(|report| report.survey.clone()).collect()
    }

    /// Returns why a member that the plan discards does not seem to be lost.
    pub(super) fn sign_of_life(&self, plan: &RecoveryPlan) -> Option<String> {
        if let Some((_, member)) = plan.lost.iter().find(|(node, _)| self.members.contains_key(node)) {
            return Some(format!(
                "{member} runs on the data directory that the plan discards; stop that member, or run the command \
                 without --confirm to see whether a recovery is still needed"
            ));
        }

        let silent = plan.silent_members(&self.surveys());
        self.members.values().find_map(|MemberReport { status, .. }| {
            let heard =
                status.members.iter().find(|it| it.reachable && silent.contains(&MemberName(it.name.clone())))?;
            Some(format!(
                "{} does not respond at {}, but {} still hears from it; if it has just stopped, try again in a few \
                 seconds, and otherwise name it as a SURVIVOR with an address that this machine can reach",
                heard.name, heard.address, status.member
            ))
        })
    }

    /// Returns the Raft partitions that the management group's leader knows, if there is one with a quorum.
    pub(super) fn registered_partitions(&self) -> Option<Vec<PartitionId>> {
        let leader = self.members.values().map(|report| &report.status).find(|status| {
            let management = status.partition_groups.iter().filter(|group| group.name == PartitionGroupName::SYSTEM);
            let mut states = management.flat_map(|group| &group.partition_states);
            status.state == "running" && states.any(|state| state.has_quorum && state.leader == status.member)
        })?;
        let partitions = leader.partition_groups.iter().filter(|group| group.r#type == "raft").flat_map(|group| {
            group
                .partition_states
                .iter()
                .map(|it| PartitionId { group: group.name.as_str().into(), index: it.partition })
        });
        Some(partitions.collect())
    }

    /// Tells every member which data directories are lost, and which partitions resume from its replicas.
    pub(super) async fn request_recovery(&self, plan: &RecoveryPlan) -> Result<()> {
        let resumptions = &plan.resumptions(&self.surveys());
        let calls = self.members.values().map(|MemberReport { client, status, .. }| async move {
            let own = resumptions.iter().filter(|it| it.source == status.member).map(|it| RecoveredPartition {
                partition_group: it.partition_group.clone(),
                partition: it.partition,
                recovery: it.recovery,
            });
            let request =
                RecoverRequest { lost: plan.lost.keys().map(|node| node.0).collect(), partitions: own.collect() };
            let response = client.clone().recover(request).await.map_err(member_error);
            response.map(drop).with_context(|| format!("send the plan to {}", status.member))
        });
        join_all(calls).await.into_iter().collect()
    }
}
