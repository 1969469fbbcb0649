//! A member's part in restoring a backup. The caller of the admin service drives the steps; see
//! docs/design/backup-and-recovery.md.

use coterie_core::command::{self, RegistryOp, Reply, RestoreOp, RestorePlan, RestoredTenants};
use coterie_core::machine::Machine;
use coterie_core::registry::{ClusterRegistry, PartitionGroupRecord, Protocol};
use coterie_core::timeline::Timeline;
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Rejection, Run, placement, routing, validate, version};
use coterie_proto::admin::{BeginRestoreRequest, BeginRestoreResponse, PlannedPartition, PlannedReplica};
use coterie_replication::{Target, seed_replica, storage_key};

use super::declared_rules::Declarations;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::staging::Staging;
use super::{groups, voters};
use crate::base::limits;
use crate::base::rejections::{invalid, unexpected_reply};
use crate::routing::router::Router;

/// Places the partition groups that a backup's management group lists. Unless it is a dry run, it also begins the restore.
pub(crate) async fn begin(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    router: &Router,
    declarations: &Declarations,
    backup: &Machine,
    request: BeginRestoreRequest,
) -> Result<BeginRestoreResponse, Rejection> {
    let view = router.cluster_view().view()?;
    version::require("a restore", backup.version().max(version::DATED_GENERATIONS), view.machine_version)?;
    let timeline = Timeline(request.timeline);
    let timeline_min = Timeline::of(backup.revision()).max(Timeline::of(view.revision)).next();
    let Some(known) = request.known_generation else {
        let message = "this command line would make expired entries valid again; use that of the cluster's release";
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    };
    validate::known_generation(known)?;
    let floor = backup.generation_of_successor(known, sidecar.env.majority_wall_ms());

    let users = backup.registry().users_to_restore(backup.version());
    let backup = backup.registry();
    if voters::management_protocol(sidecar, router.cluster_view()) != Protocol::Raft {
        let message = "a restore needs a management group on disks: put the profile `consensus` before `data-grid`";
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    }
    let registry = super::registry::read_linearizable(router).await?;
    check_unused(router, &registry).await?;
    declarations.record_file().await;
    if let Some(reason) = backup.partition_groups.keys().find_map(|name| declarations.pending(&view, name)) {
        return Err(Rejection::new(ErrorCode::Overloaded, reason));
    }
    let groups = backup.partition_groups.values().map(|group| place(sidecar, &registry, group.clone()));
    let groups = groups.collect::<Result<Vec<_>, _>>()?;
    let partitions: Vec<_> = groups.iter().flat_map(|group| planned_partitions(&registry, group)).collect();
    let replicas = partitions.iter().flat_map(|partition| &partition.replicas);
    let runs = replicas.map(|replica| (MemberName(replica.member.clone()), Run(replica.run))).collect();
    let mut plan = RestorePlan { generation: 0, groups, runs, default_group: backup.default_group.clone() };
    if let Some(member) = plan.runs.keys().find(|member| !network.is_up(member)) {
        return Err(Rejection::new(ErrorCode::NoQuorum, format!("member `{member}` is unreachable; start it first")));
    }
    let moved = moved_warning(&view.registry.moved_by_restore(backup, &users));
    let warnings = default_group_warning(sidecar, backup).into_iter().chain(moved).collect();
    let response = BeginRestoreResponse { timeline_min: timeline_min.0, partitions, warnings, ..Default::default() };
    if request.dry_run {
        return Ok(response);
    }

    validate::timeline(timeline, timeline_min)?;
    let Reply::Count(generation) = propose(router, RestoreOp::BeginDated(floor)).await? else {
        return Err(unexpected_reply("beginning a restore"));
    };
    tracing::info!(%timeline, generation, "restore began");
    // Holders in the cluster that this one replaces may not have noticed its end. A later wait would prolong the entries.
    network.peer_monitor.outwait_promises().await;

    let primitives: Vec<_> = backup.primitives.iter().map(|(address, record)| (address.clone(), *record)).collect();
    for batch in primitives.chunks(limits::RESTORED_PRIMITIVES_PER_COMMAND) {
        propose(router, RestoreOp::AddPrimitives { generation, primitives: batch.to_vec() }).await?;
    }
    plan.generation = generation;
    let tenants =
        RestoredTenants { tenancies: backup.tenancies.clone(), held_defaults: backup.held_defaults.clone(), users };
    let plan = command::encode(&(timeline, plan, tenants));
    Ok(BeginRestoreResponse { generation, plan: plan.into(), ..response })
}

/// Warns if requests that name no partition group would not find the backup's data.
fn default_group_warning(sidecar: &LocalSidecar, backup: &ClusterRegistry) -> Option<String> {
    let (file, former) =
        (super::default_group::from_config(&sidecar.config), routing::resolve(backup, None, None).ok()?);
    let used = routing::default_group(backup, file.as_ref()).filter(|used| **used != former)?;
    Some(format!(
        "the backup's default partition group is `{former}`, but the file of {} makes it `{used}`, so applications will not find \
         their data: set `default-partition-group: {former}` in every file, or name that group in each request",
        sidecar.name()
    ))
}

fn moved_warning(namespaces: &[&str]) -> Option<String> {
    (!namespaces.is_empty()).then(|| {
        format!(
            "rules that are newer than the backup give the namespaces {namespaces:?} another default partition group, so their \
             applications will not find their data: copy their maps after the restore"
        )
    })
}

async fn check_unused(router: &Router, registry: &ClusterRegistry) -> Result<(), Rejection> {
    for name in registry.partition_groups.keys() {
        if super::default_group::is_in_use(router, name, router.request_deadline()).await? {
            let message =
                format!("the partition group `{name}` holds groups, maps or locks; restore into a new cluster");
            return Err(Rejection::new(ErrorCode::NotEmpty, message));
        }
    }
    Ok(())
}

/// Places a partition group. If this member's file declares it, the file says how many replicas go where.
fn place(
    sidecar: &LocalSidecar,
    registry: &ClusterRegistry,
    mut group: PartitionGroupRecord,
) -> Result<PartitionGroupRecord, Rejection> {
    let name = group.name.clone();
    let failed = |code, cause: &str| Rejection::new(code, format!("the backup's partition group `{name}`: {cause}"));
    let declared = sidecar.config.partition_groups.get(&name);
    let awaited = sidecar.listed_voters().iter().chain(declared.iter().flat_map(|declared| &declared.members));
    if let Some(member) = awaited.into_iter().find(|member| !registry.members.contains_key(*member)) {
        return Err(failed(ErrorCode::NoQuorum, &format!("member `{member}` has not joined yet; start it first")));
    }
    if let Some(declared) = declared {
        (group.replicas, group.min_in_sync) = (declared.replicas, declared.min_in_sync.unwrap_or(group.min_in_sync));
        group.members = if declared.is_pinned { declared.members.clone() } else { Vec::new() };
        if let Some(conflict) = groups::describe_conflict(&name, declared, &group, "backup") {
            return Err(Rejection::new(ErrorCode::ExistsDifferently, conflict));
        }
    }
    placement::place_restored(registry, group).map_err(|rejection| failed(rejection.code, &rejection.message))
}

fn planned_partitions(registry: &ClusterRegistry, group: &PartitionGroupRecord) -> Vec<PlannedPartition> {
    let replica = |(name, node): &(MemberName, NodeId)| {
        let member = &registry.members[name];
        PlannedReplica { member: name.0.clone(), address: member.address.clone(), node_id: node.0, run: member.run }
    };
    let planned = (1..).zip(&group.partitions).map(|(partition, record)| PlannedPartition {
        partition_group: group.name.0.clone(),
        partition,
        in_memory: group.protocol == Protocol::PrimaryBackup,
        replicas: record.replicas.iter().map(replica).collect(),
    });
    planned.collect()
}

/// Checks that a replica is planned for this process, and fits into its memory beside the earlier ones.
pub(crate) fn reserve(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    staging: &Staging,
    planned: &PlannedPartition,
    generation: u64,
    memory_bytes: u64,
) -> Result<(), Rejection> {
    if !planned.replicas.iter().any(|replica| replica.run == sidecar.run) {
        let message = format!("member `{}` has restarted during the restore; restore again", sidecar.name());
        return Err(Rejection::new(ErrorCode::ExistsDifferently, message));
    }
    let staged_bytes = staging.lock().reserve(generation, memory_bytes)?;
    let memory = host.capacity.memory();
    if memory.can_restore(staged_bytes) {
        return Ok(());
    }
    let [needed, limit] = [staged_bytes, memory.limit_bytes.unwrap_or_default()].map(|bytes| bytes >> 20);
    let message =
        format!("the replicas take at least {needed} MiB, too much for the memory limit of {limit} MiB; raise it");
    Err(Rejection::new(ErrorCode::StorageFull, message))
}

/// Keeps the first state of a replica until the restore finishes.
pub(crate) async fn stage(
    sidecar: &LocalSidecar,
    staging: &Staging,
    planned: PlannedPartition,
    generation: u64,
    machine: Machine,
) -> Result<(), Rejection> {
    let id = PartitionId { group: planned.partition_group.as_str().into(), index: planned.partition };
    if planned.in_memory {
        let machine = machine.with_supported_version(sidecar.versions.machine);
        return staging.lock().insert(id, generation, machine);
    }
    let store =
        sidecar.store().ok_or_else(|| Rejection::new(ErrorCode::InvalidArgument, "this sidecar has no volume"))?;
    let voter = |replica: PlannedReplica| Target { node: NodeId(replica.node_id), member: MemberName(replica.member) };
    let (key, voters) = (storage_key(&id, generation), planned.replicas.into_iter().map(voter).collect());
    let seeded = seed_replica(&sidecar.env, &store.log, store.snapshots.clone(), &key, voters, machine).await;
    seeded.map_err(|error| match error.kind() {
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
            Rejection::new(ErrorCode::StorageFull, "the replica does not fit the volume; enlarge it")
        }
        _ => Rejection::new(ErrorCode::Internal, format!("store the replica: {error}")),
    })
}

/// Puts the restored partitions into service, together with their rules. `plan` is from [`begin`].
pub(crate) async fn finish(router: &Router, plan: &[u8]) -> Result<(), Rejection> {
    let (timeline, plan, tenants): (_, RestorePlan, _) =
        command::decode("plan", plan).map_err(|error| invalid("plan", error))?;
    let generation = plan.generation;

    propose(router, RestoreOp::FinishDated(timeline, plan, tenants)).await?;
    tracing::info!(generation, "restore finished");
    Ok(())
}

async fn propose(router: &Router, op: RestoreOp) -> Result<Reply, Rejection> {
    Ok(router.write_registry(RegistryOp::Restore(op), router.request_deadline()).await?.1)
}
