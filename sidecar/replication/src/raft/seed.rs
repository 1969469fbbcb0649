//! Gives a replica that does not exist yet its first state, as if it had installed a snapshot.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use coterie_core::machine::Machine;
use coterie_env::Env;
use coterie_store::{Log, Snapshots};
use openraft::storage::RaftLogStorage as _;

use super::log_storage::LogStorage;
use super::snapshots::SnapshotFile;
use crate::replica::{LogGrowth, SnapshotSource};
use crate::transport::Target;
use crate::types::{Membership, RaftNode, SnapshotMeta, StoredMembership, Vote, log_id};

/// The term of the seeded state. A replica that formed the partition from nothing has term 0, so it cannot win a vote.
const TERM: u64 = 1;
/// No data directory has this node ID, so no real leader has written the same log ID.
const NO_NODE: u64 = 0;

/// Durably stores `machine` as the state of the replica with this [storage key](crate::storage_key). Every voter must
/// get the same state and voters before the first opens its replica. They then elect a leader.
pub async fn seed_replica(
    env: &Env,
    log: &Log,
    snapshots: Arc<Snapshots>,
    key: &str,
    voters: Vec<Target>,
    machine: Machine,
) -> io::Result<()> {
    let mut storage = LogStorage::open(log.partition(key))?;
    if !storage.is_pristine() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the replica already exists"));
    }
    // The vote comes first, because unused data is found through the log.
    vote_after(&mut storage, TERM).await?;
    let file = SnapshotFile::new(env.clone(), snapshots, key, machine.version());
    write_snapshot(&file, TERM, 1, voters, machine).await
}

/// Stores a vote for no replica in the term after `term`.
pub(super) async fn vote_after(storage: &mut LogStorage, term: u64) -> io::Result<()> {
    storage.save_vote(&Vote::new(term + 1, NO_NODE)).await
}

/// Writes `machine` as a snapshot at this position of the log.
pub(super) async fn write_snapshot(
    file: &SnapshotFile,
    term: u64,
    index: u64,
    voters: Vec<Target>,
    machine: Machine,
) -> io::Result<()> {
    let nodes: BTreeMap<u64, RaftNode> =
        voters.into_iter().map(|voter| (voter.node.0, RaftNode { member: voter.member.0 })).collect();
    let last_log_id = Some(log_id(term, NO_NODE, index));
    let meta =
        SnapshotMeta { last_log_id, last_membership: StoredMembership::new(last_log_id, Membership::from(nodes)) };
    let source = SnapshotSource { meta, image: machine.image(), counted: LogGrowth::default() };
    // The image then owns the data alone, so the snapshot's thread frees it.
    drop(machine);
    file.create(source).await
}
