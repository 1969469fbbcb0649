//! The admin service, which the operator and the CLI call.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::RegistryOp;
use coterie_core::config::protocol_label;
use coterie_core::registry::{PartitionGroupRecord, Protocol};
use coterie_core::rights::Action;
use coterie_core::timeline::Timeline;
use coterie_core::{ErrorCode, MemberName, PartitionGroupName, PartitionId, Rejection, placement};
use coterie_proto::admin;
use coterie_proto::admin::admin_server::Admin;
use coterie_proto::v1;
use coterie_replication::Partition;
use futures_util::stream::{BoxStream, StreamExt as _};
use tonic::{Request, Response, Status};

use crate::applications::presence::Presences;
use crate::base::deadline::Deadline;
use crate::base::grpc_status::{RpcResult, to_status};
use crate::base::limits;
use crate::cluster;
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::cluster::recovery;
use crate::cluster::status::StatusCollector;
use crate::routing::router::Router;
use crate::services::rights::{Authorizer, Rights};
use crate::transport::connection::caller;

mod leaders;
mod tenancy;

/// Implements `coterie.admin.v1.Admin`.
pub(crate) struct Service {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) router: Router,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) diagnosis: Arc<Diagnosis>,
    pub(crate) status: Arc<StatusCollector>,
    pub(crate) presences: Presences,
}

impl Service {
    fn deadline(&self) -> Deadline {
        self.router.request_deadline()
    }

    /// Adds to a partition group's status what the registry and the local replicas know.
    fn group_state(&self, group: v1::PartitionGroupStatus) -> admin::PartitionGroupState {
        let v1::PartitionGroupStatus { name, r#type, partitions, state } = group;
        let view = self.router.cluster_view().view().ok();
        let registry = view.as_ref().map(|view| &view.registry);
        let group = PartitionGroupName(name.clone());
        let record = registry.and_then(|registry| registry.group(&group));
        let primitives = registry.map_or(0, |registry| registry.primitive_count(&group));
        let members = record.iter().flat_map(|record| &record.members).map(|member| member.0.clone()).collect();
        let is_in_memory = r#type == protocol_label(Protocol::PrimaryBackup);
        let own = &self.sidecar.name().0;
        let is_absent = |member: &String| !self.network.is_up(&MemberName(member.clone()));
        let partition_states = partitions.into_iter().map(|status| {
            let id = PartitionId { group: group.clone(), index: status.partition };
            let is_behind = |member: &String| {
                if is_in_memory { !status.in_sync.contains(member) } else { !self.votes(&id, member) }
            };
            let coming = record.zip(registry).and_then(|(record, registry)| {
                let joining = record.partition(id.index)?.joining_members(&registry.members);
                Some(joining.into_iter().map(|member| member.0.clone()).collect::<Vec<_>>())
            });
            let coming = coming.unwrap_or_default();
            let lags = |member: &&String| !coming.contains(member) && (is_absent(member) || is_behind(member));
            admin::PartitionState {
                lagging: status.replicas.iter().filter(lags).cloned().collect(),
                stalled: cluster::slow_parts::stall(&self.diagnosis, &id, &status.leader).is_some(),
                read_only: if status.leader == *own { status.read_only } else { String::new() },
                partition: status.partition,
                leader: status.leader,
                term: status.term,
                replicas: status.replicas,
                has_quorum: status.has_quorum,
                in_sync: status.in_sync,
                data_losses: status.data_losses,
                leaving: status.leaving,
                memory_bytes: self.host.partitions.get(&id).map_or(0, |local| local.charged_memory().bytes),
                coming,
            }
        });
        let partition_states: Vec<_> = partition_states.collect();
        admin::PartitionGroupState {
            partitions: record.map_or(u32::try_from(partition_states.len()).unwrap_or(u32::MAX), |record| {
                record.partitions_per_set()
            }),
            replicas: record.map_or(0, |record| record.replicas),
            partition_states,
            name,
            r#type,
            state,
            primitives: primitives as u64,
            client_sidecars: registry.map_or(0, |registry| registry.client_count(&group) as u64),
            min_in_sync: record.map_or(0, |record| record.min_in_sync),
            asynchronous: record.is_some_and(|record| record.is_asynchronous),
            sets: record.map_or(1, |record| record.sets().count() as u32),
            members,
        }
    }

    /// Returns whether a member votes in a partition with its current data directory, as far as the local replica
    /// knows.
    fn votes(&self, partition: &PartitionId, member: &str) -> bool {
        let (Some(local), Ok(view)) = (self.host.partitions.get(partition), self.router.cluster_view().view()) else {
            return true;
        };
        let record = view.registry.members.get(&MemberName(member.to_owned()));
        record.is_none_or(|record| local.membership().is_voter(record.node))
    }

    fn state(&self, name: &str) -> Option<admin::PartitionGroupState> {
        let groups = self.status.partition_groups();
        groups.into_iter().find(|group| group.name == name).map(|group| self.group_state(group))
    }

    async fn apply(&self, spec: admin::PartitionGroupSpec) -> Result<admin::PartitionGroupState, Rejection> {
        let admin::PartitionGroupSpec { name, r#type, partitions, replicas, members, min_in_sync, asynchronous } = spec;
        let protocol = match r#type.as_str() {
            "raft" => Protocol::Raft,
            "primary-backup" => Protocol::PrimaryBackup,
            other => {
                let message = format!("type {other:?} is not known: use `raft` or `primary-backup`");
                return Err(Rejection::new(ErrorCode::InvalidArgument, message));
            }
        };
        let view = self.router.cluster_view().view()?;
        let members: Vec<MemberName> = members.into_iter().map(MemberName).collect();
        let candidates = placement::candidates(&view.registry, &members);
        // Place an existing group too: that checks that there are enough members.
        let placed = placement::place(partitions, replicas, &candidates)?;
        let group = PartitionGroupName(name.clone());
        let present = view.registry.group(&group);
        if group.is_system() {
            check_voters(present, replicas)?;
        }
        let min_in_sync = match (min_in_sync, present) {
            (0, Some(present)) => present.min_in_sync,
            (0, None) => protocol.default_min_in_sync(replicas),
            (requested, _) => requested,
        };
        // A change of an immutable field is rejected below, so nothing else may change before that.
        let is_same = |present: &PartitionGroupRecord| {
            (present.protocol, present.partitions_per_set(), present.min_in_sync, present.is_asynchronous)
                == (protocol, partitions, min_in_sync, asynchronous)
        };
        let is_spread = |present: &PartitionGroupRecord| (present.replicas, &present.members) == (replicas, &members);
        if present.is_some_and(|present| is_same(present) && !is_spread(present)) {
            let (partition_group, members) = (group.clone(), members.clone());
            let op = RegistryOp::SetReplication { partition_group, replicas, members };
            self.router.write_registry(op, self.deadline()).await?;
        }
        let state = self.state(&name);
        if let Some(state) = state.filter(|_| group.is_system()) {
            return Ok(state);
        }
        let record = PartitionGroupRecord {
            name: group,
            protocol,
            partitions: placed,
            replicas,
            is_asynchronous: asynchronous,
            extra_sets: Vec::new(),
            members,
            min_in_sync,
            generation: 0,
        };
        cluster::groups::create_partition_group(&self.sidecar, &self.router, record, self.deadline()).await?;
        let forming = || admin::PartitionGroupState {
            name: name.clone(),
            r#type: r#type.clone(),
            partitions,
            replicas,
            state: "forming".to_owned(),
            ..Default::default()
        };
        Ok(self.state(&name).unwrap_or_else(forming))
    }

    async fn transfer(&self, id: &PartitionId, to: Option<MemberName>) -> Result<MemberName, Rejection> {
        let invalid = |message: String| Rejection::new(ErrorCode::InvalidArgument, message);
        let own = self.sidecar.name();
        let local = self.host.partitions.get(id).filter(Partition::is_leading);
        let local = local.ok_or_else(|| invalid(format!("{own} does not lead {id}: ask the one that does")))?;
        let is_done = match &to {
            Some(to) => local.transfer_leadership_to(to).await,
            None => local.transfer_leadership().await,
        };
        if !is_done {
            let why = match to {
                Some(to) => format!("`{to}` has no replica that keeps up"),
                None => "no other member has a replica that keeps up".to_owned(),
            };
            return Err(Rejection::new(ErrorCode::NoQuorum, format!("{own} still leads {id}: {why}")));
        }
        // The new leader becomes visible a moment after the transfer.
        let mut leadership = local.leadership();
        let other_leads = leadership.wait_for(|now| now.leader.as_ref().is_some_and(|leader| leader != own));
        let shown = tokio::time::timeout(Duration::from_millis(limits::ATTEMPT_MS_MAX), other_leads).await;
        let leader = shown.ok().and_then(|now| now.ok()?.leader.clone());
        let unknown = || format!("{own} has transferred the leadership of {id}, and no new leader is known yet");
        leader.ok_or_else(|| Rejection::new(ErrorCode::NoQuorum, unknown()))
    }
}

/// Checks that the management group can have this many voters.
fn check_voters(present: Option<&PartitionGroupRecord>, replicas: u32) -> Result<(), Rejection> {
    if present.is_none() {
        let message =
            "the management group cannot move: it is in memory, or its leader has not recorded its placement yet";
        return Err(Rejection::new(ErrorCode::WaitingForManagementGroup, message));
    }
    if replicas.is_multiple_of(2) {
        let message = format!(
            "replicas: {replicas} members are to vote in the management group: choose an odd number, since an even one survives no more \
             failures than the odd one below it"
        );
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    }
    Ok(())
}

/// Returns the message of a request, if the caller has the operator's certificate.
pub(super) fn from_operator<T>(authorizer: &Authorizer, request: Request<T>) -> Result<T, Status> {
    Rights::new(authorizer, &caller(&request)).authorize(Action::Operate, String::new).map_err(to_status)?;
    Ok(request.into_inner())
}

/// Like [`from_operator`], for a call that a certificate for backups allows too.
pub(super) fn from_backup_role<T>(authorizer: &Authorizer, request: Request<T>) -> Result<T, Status> {
    Rights::new(authorizer, &caller(&request)).authorize(Action::BackUp, String::new).map_err(to_status)?;
    Ok(request.into_inner())
}

/// Like [`from_operator`], with the audit line of a call that may discard data of any partition group.
pub(super) fn audited_from_operator<T>(authorizer: &Authorizer, request: Request<T>) -> Result<T, Status> {
    Rights::new(authorizer, &caller(&request)).authorize(Action::DiscardData, String::new).map_err(to_status)?;
    Ok(request.into_inner())
}

#[tonic::async_trait]
impl Admin for Service {
    type WatchLeaderStream = BoxStream<'static, Result<admin::Leader, Status>>;

    async fn watch_leader(&self, request: Request<admin::WatchLeaderRequest>) -> RpcResult<Self::WatchLeaderStream> {
        let admin::WatchLeaderRequest { group, partition_group } = from_operator(&self.authorizer, request)?;
        let leaders = leaders::watch(self.router.clone(), self.sidecar.stopping(), &group, &partition_group);
        Ok(Response::new(leaders.map_err(to_status)?.map(Ok).boxed()))
    }

    async fn status(&self, request: Request<admin::StatusRequest>) -> RpcResult<admin::StatusResponse> {
        let admin::StatusRequest { without_clients } = from_backup_role(&self.authorizer, request)?;
        let status = match without_clients {
            true => self.status.collect_without_clients(),
            false => self.status.collect(),
        };
        let known = self.router.cluster_view().view().ok();
        let awaits_restore = known.as_ref().map(|view| cluster::groups::awaited_restore(&self.sidecar, view).is_some());
        let view = known.unwrap_or_default();

        let members = status.members.into_iter().map(|member| {
            let name = MemberName(member.name);
            let record = view.registry.sidecar(&name);
            admin::MemberStatus {
                r#type: member.r#type,
                address: member.address,
                zone: member.zone,
                reachable: member.reachable,
                version: member.version,
                machine_version: record.map_or(0, |record| record.machine_version),
                node_id: record.map_or(0, |record| record.node.0),
                refused: member.refused,
                retired: member.retired,
                name: name.0,
            }
        });
        Ok(Response::new(admin::StatusResponse {
            members: members.collect(),
            member: status.member,
            cluster_id: status.cluster_id,
            state: status.state,
            reason: status.reason,
            partition_groups: status.partition_groups.into_iter().map(|group| self.group_state(group)).collect(),
            certificate_expires_s: self.sidecar.certificate_expires_s().unwrap_or_default(),
            default_partition_group: view.registry.default_group.clone().unwrap_or_default().0,
            machine_version: view.machine_version,
            generation: view.registry.ended_generations,
            timeline: Timeline::of(view.revision).0,
            awaits_restore,
            tenancies: tenancy::states(&view.registry),
            held_defaults: tenancy::held_defaults(&view.registry, view.machine_version),
            client_namespaces: tenancy::client_namespaces(&view.registry),
            open_partition_groups: view.registry.open_groups().map(|name| name.0.clone()).collect(),
            metrics_token: self.sidecar.metrics_token().unwrap_or_default().to_owned(),
            now_ms: self.sidecar.env.clock.wall_ms(),
            leading_applications: u32::try_from(self.presences.leader_count()).unwrap_or(u32::MAX),
        }))
    }

    async fn survey(&self, request: Request<admin::SurveyRequest>) -> RpcResult<admin::SurveyResponse> {
        from_operator(&self.authorizer, request)?;
        recovery::survey(&self.sidecar, &self.host, &self.network).map(Response::new).map_err(to_status)
    }

    async fn recover(&self, request: Request<admin::RecoverRequest>) -> RpcResult<admin::RecoverResponse> {
        recovery::recover(&self.sidecar, &self.host, &self.network, audited_from_operator(&self.authorizer, request)?)
            .map_err(to_status)?;
        Ok(Response::new(admin::RecoverResponse {}))
    }

    async fn apply_partition_group(
        &self,
        request: Request<admin::PartitionGroupSpec>,
    ) -> RpcResult<admin::PartitionGroupState> {
        self.apply(from_operator(&self.authorizer, request)?).await.map(Response::new).map_err(to_status)
    }

    async fn delete_partition_group(
        &self,
        request: Request<admin::DeletePartitionGroupRequest>,
    ) -> RpcResult<admin::DeletePartitionGroupResponse> {
        let caller = caller(&request);
        let admin::DeletePartitionGroupRequest { name, force } = request.into_inner();
        let name = PartitionGroupName(name);
        let rights = Rights::new(&self.authorizer, &caller).in_group(&name);
        rights.authorize(Action::DiscardData, String::new).map_err(to_status)?;

        let existed =
            self.router.cluster_view().view().is_ok_and(|view| view.registry.partition_groups.contains_key(&name));
        let deadline = self.deadline();
        cluster::groups::delete_partition_group(&self.router, name, force, deadline).await.map_err(to_status)?;
        Ok(Response::new(admin::DeletePartitionGroupResponse { existed }))
    }

    async fn set_default_partition_group(
        &self,
        request: Request<admin::SetDefaultPartitionGroupRequest>,
    ) -> RpcResult<admin::SetDefaultPartitionGroupResponse> {
        let admin::SetDefaultPartitionGroupRequest { name, force } = from_operator(&self.authorizer, request)?;
        let set =
            cluster::default_group::set(&self.sidecar, &self.router, &PartitionGroupName(name), force, self.deadline())
                .await;
        set.map(|()| Response::new(admin::SetDefaultPartitionGroupResponse {})).map_err(to_status)
    }

    async fn move_namespace(
        &self,
        request: Request<admin::MoveNamespaceRequest>,
    ) -> RpcResult<admin::MoveNamespaceResponse> {
        let admin::MoveNamespaceRequest { namespace, partition_group, leave_tasks } =
            from_operator(&self.authorizer, request)?;
        let to = PartitionGroupName(partition_group);
        let moved =
            cluster::namespace_moves::move_namespace(&self.router, &namespace, &to, leave_tasks, self.deadline());
        moved.await.map(|()| Response::new(admin::MoveNamespaceResponse {})).map_err(to_status)
    }

    async fn set_tenancy(&self, request: Request<admin::SetTenancyRequest>) -> RpcResult<admin::SetTenancyResponse> {
        let admin::SetTenancyRequest { partition_group, tenancy } = from_operator(&self.authorizer, request)?;
        let (name, tenancy) = (PartitionGroupName(partition_group), tenancy::from_wire(tenancy).map_err(to_status)?);
        cluster::declared_rules::set(&self.sidecar, &self.router, &name, tenancy).await.map_err(to_status)?;
        Ok(Response::new(admin::SetTenancyResponse {}))
    }

    async fn set_open(&self, request: Request<admin::SetOpenRequest>) -> RpcResult<admin::SetOpenResponse> {
        let admin::SetOpenRequest { partition_group, open } = from_operator(&self.authorizer, request)?;
        let set = cluster::admission::set_open(&self.router, &PartitionGroupName(partition_group), open).await;
        set.map(|()| Response::new(admin::SetOpenResponse {})).map_err(to_status)
    }

    async fn set_client_namespaces(
        &self,
        request: Request<admin::ClientNamespaces>,
    ) -> RpcResult<admin::SetClientNamespacesResponse> {
        let namespaces = tenancy::namespaces_from_wire(from_operator(&self.authorizer, request)?).map_err(to_status)?;
        cluster::admission::set_namespaces(&self.router, namespaces).await.map_err(to_status)?;
        Ok(Response::new(admin::SetClientNamespacesResponse {}))
    }

    async fn retire_member(
        &self,
        request: Request<admin::RetireMemberRequest>,
    ) -> RpcResult<admin::RetireMemberResponse> {
        let admin::RetireMemberRequest { member, retired } = from_operator(&self.authorizer, request)?;
        let op = RegistryOp::Retire { member: MemberName(member), is_retired: retired };
        self.router.write_registry(op, self.deadline()).await.map_err(to_status)?;
        Ok(Response::new(admin::RetireMemberResponse {}))
    }

    async fn locate_member(
        &self,
        request: Request<admin::LocateMemberRequest>,
    ) -> RpcResult<admin::LocateMemberResponse> {
        let admin::LocateMemberRequest { member, zone } = from_operator(&self.authorizer, request)?;
        let op = RegistryOp::SetZone { member: MemberName(member), zone };
        self.router.write_registry(op, self.deadline()).await.map_err(to_status)?;
        Ok(Response::new(admin::LocateMemberResponse {}))
    }

    async fn transfer_partition(
        &self,
        request: Request<admin::TransferPartitionRequest>,
    ) -> RpcResult<admin::TransferPartitionResponse> {
        let admin::TransferPartitionRequest { partition_group, partition: index, to } =
            from_operator(&self.authorizer, request)?;
        let id = PartitionId { group: PartitionGroupName(partition_group), index };
        let to = Some(to).filter(|to| !to.is_empty()).map(MemberName);
        let leader = self.transfer(&id, to).await.map_err(to_status)?.0;
        Ok(Response::new(admin::TransferPartitionResponse { leader }))
    }
}
