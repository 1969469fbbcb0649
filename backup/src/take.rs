//! Takes a backup, one partition after the other, each from its leader.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use coterie_core::PartitionId;
use coterie_core::machine::snapshot::Restorer;
use coterie_core::registry::ClusterRegistry;
use coterie_proto::admin::{ExportPartitionRequest, ExportPartitionResponse, ExportedState, StatusResponse};
use tonic::{Status, Streaming};

use crate::archive::{CHUNK, Contents, MANIFEST, Manifest, PARTITION, PartitionEntry};
use crate::frames::{FrameWriter, Passphrase, Sink};
use crate::members::{Members, member_error};

/// Writes a backup that has every write that was acknowledged before the call.
///
/// # Errors
/// A partition has no leader, its leader fails during the transfer, the partition groups change meanwhile, or the sink
/// fails. The bytes that were written are then not a valid backup.
pub async fn take(members: &Members, sink: &mut impl Sink, passphrase: Option<&Passphrase>) -> Result<Contents> {
    let StatusResponse { cluster_id, now_ms, partition_groups, .. } = members.status().await?;
    let manifest = Manifest { cluster_id, started_ms: now_ms, release: env!("CARGO_PKG_VERSION").to_owned() };
    let mut writer = FrameWriter::start(sink, passphrase).await?;
    writer.write(MANIFEST, &serde_json::to_vec(&manifest)?).await?;
    let ids = partition_groups.iter().flat_map(|group| {
        group
            .partition_states
            .iter()
            .map(|state| PartitionId { group: group.name.as_str().into(), index: state.partition })
    });
    // A primitive is recorded before its first write. So the registry comes last, and lists all that the partitions hold.
    let ids = ids.filter(|id| !id.group.is_system()).chain([PartitionId::system()]);
    let (mut partitions, mut management) = (Vec::new(), Box::new(Restorer::new()));
    for id in ids {
        let restorer = id.group.is_system().then_some(&mut *management);
        partitions.push(copy(members, &id, &mut writer, restorer).await.with_context(|| format!("partition {id}"))?);
    }
    check_complete(management.finish()?.registry(), &partitions)?;
    Ok(Contents { manifest, partitions, bytes: writer.finish().await? })
}

async fn copy(
    members: &Members,
    id: &PartitionId,
    writer: &mut FrameWriter<'_, impl Sink>,
    mut restorer: Option<&mut Restorer>,
) -> Result<PartitionEntry> {
    let mut messages = members.until_available(async |status| export(members, &status, id).await).await?;
    let state = messages.message().await.map_err(member_error)?.and_then(|first| first.state);
    let ExportedState { generation, revision, machine_version, memory_bytes } =
        state.context("the leader sent no state")?;
    let entry = PartitionEntry { id: id.clone(), generation, revision, machine_version, memory_bytes };
    writer.write(PARTITION, &serde_json::to_vec(&entry)?).await?;
    loop {
        let message = messages.message().await.map_err(member_error)?.context("the leader ended the transfer early")?;
        if message.complete {
            return Ok(entry);
        }
        if let Some(restorer) = &mut restorer {
            restorer.push_chunk(&message.chunk).context("use the `coterie` of the members' release")?;
        }
        writer.write(CHUNK, &message.chunk).await?;
    }
}

async fn export(
    members: &Members,
    status: &StatusResponse,
    id: &PartitionId,
) -> Result<Streaming<ExportPartitionResponse>, Status> {
    let group = status.partition_groups.iter().find(|group| group.name == id.group.0);
    let state = group.and_then(|group| group.partition_states.iter().find(|state| state.partition == id.index));
    let leader = state.and_then(|state| status.members.iter().find(|member| member.name == state.leader));
    let leader =
        leader.ok_or_else(|| Status::unavailable("it has no leader; `coterie status` shows which members are down"))?;
    let mut client = members.backups(&leader.address)?;
    let request = ExportPartitionRequest { partition_group: id.group.0.clone(), partition: id.index };
    Ok(client.export_partition(request).await?.into_inner())
}

/// Checks that the backup has exactly the partitions that its registry lists.
fn check_complete(registry: &ClusterRegistry, partitions: &[PartitionEntry]) -> Result<()> {
    ensure!(registry.restoring.is_none(), "the cluster is in the middle of a restore");
    ensure!(!registry.partition_groups.is_empty(), "the cluster has no partition group, and so no data");
    let holds_data = |(id, _): &(PartitionId, u64)| !id.group.is_system();
    let listed = registry.partitions().map(|(id, group, partition)| (id, group.generation_of(partition)));
    let copied = partitions.iter().map(|entry| (entry.id.clone(), entry.generation));
    ensure!(
        listed.filter(holds_data).collect::<BTreeMap<_, _>>() == copied.filter(holds_data).collect(),
        "partitions were created, deleted or lost meanwhile; take the backup again"
    );
    Ok(())
}
