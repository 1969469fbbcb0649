//! The replicas that the directory gives this member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_core::command::PartitionRecord;
use coterie_core::machine::Directory;
use coterie_core::primary_backup::Configuration;
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Rejection, Run};
use coterie_replication::{Beginning, InMemory, Partition, Registry, Target, generation_of, storage_key};

use super::replaced;
use super::seats::is_elsewhere;
use crate::directory::Leading;
use crate::node::Node;
use crate::volume::{self, Store};

/// The partitions that the directory gives this member a replica of, the management group's included.
pub(crate) fn replicas_of(node: &Node) -> Vec<PartitionId> {
    let wanted = wanted(node).into_iter().filter(|(_, wanted)| !wanted.is_leaving);
    let mut replicas: BTreeSet<PartitionId> = wanted.map(|(id, _)| id).collect();
    if node.partitions().get(&PartitionId::system()).is_some() {
        replicas.insert(PartitionId::system());
    }
    replicas.into_iter().collect()
}

/// A replica that this member should have.
struct Wanted {
    generation: u64,
    /// It is to be elsewhere, and counts as long as not all count that are there.
    is_leaving: bool,
    how: How,
}

enum How {
    /// Formed by these, once; the others are given what those have.
    Raft(Vec<Target>),
    /// What is recorded of it, the processes that have a replica, and how many must be in sync.
    InMemory { recorded: Configuration, replicas: BTreeMap<Run, Target>, min_in_sync: u32, is_asynchronous: bool },
}

fn wanted(node: &Node) -> BTreeMap<PartitionId, Wanted> {
    let own = (node.config().local.name.clone(), NodeId(node.identity().node_id));
    let Ok(view) = node.directory().view() else { return BTreeMap::new() };
    let members = &view.directory.members;
    let mut wanted = BTreeMap::new();
    for (id, record, partition) in view.directory.partitions() {
        let is_leaving = !partition.replicas.contains(&own);
        let has_part = match &partition.configuration {
            None => {
                let generation = record.generation_of(partition);
                let has_data = || node.store().is_some_and(|store| has_data(store, &storage_key(&id, generation)));
                partition.founders().contains(&own) || is_unsure(&view.directory, partition, generation) && has_data()
            }
            Some(recorded) => recorded.in_sync.contains(&Run(node.run())),
        };
        if is_leaving && !has_part {
            continue;
        }
        let target = |(member, node): &(MemberName, NodeId)| Target { node: *node, member: member.clone() };
        let how = match &partition.configuration {
            None => How::Raft(partition.founders().iter().map(target).collect()),
            Some(recorded) => {
                let leaving = partition.leaving(members).into_iter().filter_map(|name| members.get(name));
                let leaving = leaving.map(|member| (member.name.clone(), member.node));
                let replicas = partition.replicas.iter().cloned().chain(leaving);
                let run = |seat: &Target| members.get(&seat.member).map(|record| Run(record.run));
                let replicas = replicas.map(|it| target(&it)).filter_map(|seat| Some((run(&seat)?, seat))).collect();
                let (recorded, min_in_sync) = (recorded.clone(), record.min_in_sync_of(id.index));
                let is_asynchronous = record.replication_of(id.index).is_asynchronous;
                How::InMemory { recorded, replicas, min_in_sync, is_asynchronous }
            }
        };
        wanted.insert(id, Wanted { generation: record.generation_of(partition), is_leaving, how });
    }
    wanted
}

/// Whether a Raft partition may be elsewhere than a directory says that went on without a majority. Whoever has something of it takes
/// part until its leader has said where it is.
fn is_unsure(directory: &Directory, partition: &PartitionRecord, generation: u64) -> bool {
    partition.former.is_some() && directory.is_unsure(generation)
}

fn has_data(store: &Store, key: &str) -> bool {
    store.log.partition(key).state().has_log() || store.snapshots.has(key).unwrap_or(true)
}

/// Opens and removes replicas as the directory says.
pub(super) async fn follow_partitions(node: &Node, store: &Store) {
    if node.partitions().is_closed() {
        return;
    }
    let wanted = wanted(node);
    let is_wanted =
        |id: &PartitionId, open: &Partition| wanted.get(id).is_some_and(|it| it.generation == open.generation());
    let view = node.directory().view().ok();
    let recorded = |id: &PartitionId, open: &Partition| {
        let (group, partition) = view.as_ref()?.directory.partition(id)?;
        partition.configuration.clone().filter(|_| group.generation_of(partition) == open.generation())
    };
    for (id, open) in node.partitions().all() {
        let may_go = !id.group.is_system() || view.as_ref().is_some_and(|view| is_elsewhere(node, &view.directory));
        if may_go && !is_wanted(&id, &open) && open.end(recorded(&id, &open).as_ref()) {
            node.partitions().remove(&id);
            node.keepers().remove(&id);
            open.shutdown().await;
        }
    }
    for (id, Wanted { generation, is_leaving, how }) in &wanted {
        match (node.partitions().get(id), how) {
            (Some(_), How::Raft(_)) => {}
            // What it had went with the replica.
            (None, How::InMemory { .. }) if *is_leaving => {}
            (None, How::Raft(founders)) => {
                let Some(partition) = open_partition(node, store, id, *generation).await else { return };
                if id.group.is_system() {
                    super::feed_directory(node, partition);
                    continue;
                }
                let is_founder = founders.iter().any(|founder| founder.node.0 == node.identity().node_id);
                if is_founder && let Err(error) = partition.form(founders.clone()).await {
                    node.fail(format!("form partition {id}: {error}"));
                    return;
                }
            }
            (open, How::InMemory { recorded, replicas, min_in_sync, is_asynchronous }) => {
                let partition = match open {
                    Some(partition) => partition,
                    None => match open_in_memory(node, id, *generation, *min_in_sync, *is_asynchronous).await {
                        Some(partition) => partition,
                        None => return,
                    },
                };
                partition.configure(recorded, replicas);
                let placed = replicas.keys().filter(|run| **run != Run(node.run()));
                if *is_leaving && placed.into_iter().all(|run| recorded.in_sync.contains(run)) {
                    partition.withdraw();
                }
            }
        }
    }
}

/// The names in the store of all partitions of this directory: those in which this member has a part, and the others.
fn names(node: &Node, directory: &Directory) -> (BTreeSet<String>, BTreeSet<String>) {
    let own = (node.config().local.name.clone(), NodeId(node.identity().node_id));
    let (mut here, mut elsewhere) = (BTreeSet::from([volume::generations()]), BTreeSet::new());
    if directory.management.is_none() {
        here.insert(storage_key(&PartitionId::system(), 0));
    }
    for (id, group, partition) in directory.partitions() {
        let generation = group.generation_of(partition);
        let has_part = partition.replicas.contains(&own) || partition.founders().contains(&own);
        let is_kept = has_part || is_unsure(directory, partition, generation);
        let names = if is_kept { &mut here } else { &mut elsewhere };
        names.insert(storage_key(&id, generation));
    }
    (here, elsewhere)
}

/// The names of all partitions that a directory which went on without a majority has known, and that were deleted since.
fn ended(directory: &Directory) -> BTreeSet<String> {
    let groups = directory.known_ended.iter();
    let keys = groups.flat_map(|((group, generation), count)| {
        (1..=*count).map(|index| storage_key(&PartitionId { group: group.clone(), index }, *generation))
    });
    keys.collect()
}

/// Drops what there is of partitions that are not here. Of one that is elsewhere what was promised stays, since it may come back. It may
/// have come back already, and be counted on: so the directory is asked as of now, while the replica is closed. What a directory cannot
/// know of that went on without a majority stays. False if that has to be done again.
pub(super) async fn drop_data(node: &Node, store: &Store) -> bool {
    let Ok(view) = node.directory().view() else { return true };
    let needless = |directory: &Directory| {
        let keys: Vec<String> = store.log.partitions();
        let (here, elsewhere) = names(node, directory);
        let is_there = |key: &String| !elsewhere.contains(key) || has_data(store, key);
        let ended = ended(directory);
        let is_ended = |key: &String| {
            elsewhere.contains(key)
                || ended.contains(key)
                || generation_of(key).is_some_and(|generation| !directory.is_unsure(generation))
        };
        let keys = keys.into_iter().filter(|key| !here.contains(key) && is_there(key) && is_ended(key));
        keys.map(|key| (elsewhere.contains(&key), key)).collect::<Vec<_>>()
    };
    if needless(&view.directory).is_empty() {
        return true;
    }
    let Ok(directory) = super::directory_now(node).await else { return false };
    let open: BTreeSet<String> =
        node.partitions().all().iter().map(|(id, open)| storage_key(id, open.generation())).collect();
    for (is_elsewhere, key) in needless(&directory).into_iter().filter(|(_, key)| !open.contains(key)) {
        let dropped = match is_elsewhere {
            true => coterie_replication::forget(&store.log, &key).await,
            false => store.log.remove_partition(&key).await,
        };
        if let Err(error) = dropped.and_then(|()| store.snapshots.remove(&key)) {
            tracing::warn!(partition = key, %error, "the data of a partition that is not here was not removed");
        }
    }
    true
}

/// Opens a replica; `None` if that failed, or if this directory is refused: then it holds no replica, whichever came first.
pub(super) async fn open_partition(node: &Node, store: &Store, id: &PartitionId, generation: u64) -> Option<Partition> {
    if node.is_refused() {
        return None;
    }
    let options = coterie_replication::Options {
        env: node.env().clone(),
        id: id.clone(),
        node: NodeId(store.directory.identity().node_id),
        member: node.config().local.name.clone(),
        generation,
        log: store.log.clone(),
        snapshots: store.snapshots.clone(),
        transport: Arc::new(node.peers().clone()),
        ticker: node.ticker().clone(),
        capacity: node.capacity().clone(),
        snapshot_entries: store.sizes.snapshot_entries,
        machine_version: node.versions().machine,
    };
    match Partition::open(options).await {
        Ok(partition) => {
            let partition = take_up(node, id, partition).await?;
            let following = replaced::follow_directories(node.clone(), id.clone(), partition.clone());
            node.env().spawn.spawn("seats", Box::pin(following));
            Some(partition)
        }
        Err(_) if node.partitions().is_closed() => None,
        Err(coterie_replication::Error::Unreadable(why)) => {
            node.greetings().refuse_self(Rejection::new(ErrorCode::NotInThisVersion, why));
            None
        }
        Err(error) => {
            // With what it comes from: a volume without room is no damage.
            node.fail(format!("open the replica of partition {id}: {:#}", anyhow::Error::from(error)));
            None
        }
    }
}

/// Opens a replica of a primary-backup partition, which begins with nothing; `None` if this directory is refused.
async fn open_in_memory(
    node: &Node,
    id: &PartitionId,
    generation: u64,
    min_in_sync: u32,
    is_asynchronous: bool,
) -> Option<Partition> {
    let options = in_memory(node, id, generation, node.registry().clone());
    let options = InMemory { min_in_sync: min_in_sync as usize, is_asynchronous, ..options };
    take_up(node, id, Partition::in_memory(options)).await
}

/// What a replica in memory is opened with here: one that begins with nothing, is synchronous, and goes on alone.
pub(crate) fn in_memory(node: &Node, id: &PartitionId, generation: u64, registry: Arc<dyn Registry>) -> InMemory {
    InMemory {
        env: node.env().clone(),
        id: id.clone(),
        node: NodeId(node.identity().node_id),
        member: node.config().local.name.clone(),
        run: Run(node.run()),
        generation,
        beginning: Beginning::Nothing,
        min_in_sync: 1,
        is_asynchronous: false,
        transport: Arc::new(node.peers().clone()),
        registry,
        ticker: node.ticker().clone(),
        capacity: node.capacity().clone(),
        machine_version: node.versions().machine,
    }
}

/// Uses an open replica from now on, unless this directory is refused or the process ends.
pub(crate) async fn take_up(node: &Node, id: &PartitionId, partition: Partition) -> Option<Partition> {
    if !node.partitions().insert(id.clone(), partition.clone()) || node.is_refused() {
        node.partitions().remove(id);
        partition.shutdown().await;
        return None;
    }
    node.keepers().start(node.env(), id, &partition, node.stopping());
    node.env().spawn.spawn("version", Box::pin(crate::versions::follow(node.clone(), partition.clone())));
    let following = follow_leader(node.clone(), id.clone(), partition.clone());
    node.env().spawn.spawn("leader", Box::pin(following));
    Some(partition)
}

/// Tells the directory who leads a local partition.
async fn follow_leader(node: Node, id: PartitionId, partition: Partition) {
    let mut leadership = partition.leadership();
    loop {
        let now = leadership.borrow_and_update().clone();
        if let Some(member) = now.leader {
            node.directory().lead(&id, Leading { member: member.clone(), term: now.term });
            if now.leading && now.has_quorum {
                // After a recovery, other members may have named a lost leader of a higher term.
                node.directory().note_leader(&id, &member);
            }
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}
