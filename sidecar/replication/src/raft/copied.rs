//! Restarts a partition from the closed replicas on copied volumes.
//!
//! Copies from different moments are not a state of Raft: a majority may lack what another replica has committed. So one
//! replica becomes a snapshot, and the others drop their logs. Either step ends with a vote in the first Raft term of
//! the new timeline, and can be repeated until then.

use std::io;

use coterie_core::machine::Machine;
use coterie_core::timeline::Timeline;
use coterie_store::log::PartitionLog;
use openraft::RaftLogReader as _;

use super::log_storage::{LogStorage, drop_log};
use super::snapshots::SnapshotFile;
use super::{seed, state_machine};
use crate::key::storage_key;
use crate::options::Options;
use crate::replica::{Replica, SnapshotPolicy};
use crate::transport::Target;

/// The bits of a Raft term that count the elections within a timeline.
const ELECTION_BITS: u32 = 32;

/// Returns the timeline in which a replica has last voted. It is 0 unless the partition has continued from copies.
pub fn voted_timeline(log: &PartitionLog) -> io::Result<Timeline> {
    let term = LogStorage::open(log.clone())?.stored_vote().map_or(0, |vote| vote.leader_id.term);
    Ok(Timeline((term >> ELECTION_BITS) as u32))
}

/// Makes this replica the partition's first state in the timeline and generation that `choose` returns for its state, with
/// these voters.
///
/// It applies the whole log, because the stored commit index lags behind acknowledged writes.
pub async fn continue_replica(
    options: Options,
    voters: Vec<Target>,
    choose: &(dyn Fn(&Machine) -> (Timeline, u64) + Sync),
) -> io::Result<(Timeline, u64)> {
    let Options { env, id, node, generation, log, snapshots, capacity, machine_version, .. } = options;
    let (key, wall_ms) = (storage_key(&id, generation), env.clock.wall_ms());
    let mut log = LogStorage::open(log.partition(&key))?;
    let file = SnapshotFile::new(env.clone(), snapshots, &key, machine_version);
    let mut state = super::restore(&id, generation, &file).await.map_err(io::Error::other)?;
    state.machine = state.machine.with_supported_version(machine_version);
    let never = SnapshotPolicy { entries: u64::MAX, bytes: u64::MAX };
    let replica = Replica::new(env, id.group.clone(), node.0, state, never, capacity.meter(true));
    let replayed = replay(&mut log, &replica).await;
    replica.meter.close();
    let (index, machine) = (replayed?, replica.state().machine.clone());
    drop(replica);
    let (timeline, continued) = choose(&machine);
    let machine = machine.into_continued(timeline, continued, wall_ms);
    let machine = machine.map_err(|rejection| io::Error::other(rejection.message))?;
    // openraft purges the log behind this snapshot when it opens the replica.
    seed::write_snapshot(&file, first_term(timeline), index, voters, machine).await?;
    seed::vote_after(&mut log, first_term(timeline)).await?;
    Ok((timeline, continued))
}

/// Empties this replica, once another one has continued the partition in `timeline`.
pub async fn discard_replica(options: Options, timeline: Timeline) -> io::Result<()> {
    let key = storage_key(&options.id, options.generation);
    drop_log(&options.log, &key).await?;
    options.snapshots.remove(&key)?;
    seed::vote_after(&mut LogStorage::open(options.log.partition(&key))?, first_term(timeline)).await
}

/// Applies all entries after the snapshot, and returns the next index.
async fn replay(log: &mut LogStorage, replica: &Replica) -> io::Result<u64> {
    loop {
        let next = replica.state().last.map_or(0, |id| id.index + 1);
        let entries = log.limited_get_log_entries(next, u64::MAX).await?;
        if entries.is_empty() {
            return Ok(next);
        }
        for entry in entries {
            let (id, change, _) = state_machine::prepare(entry).map_err(io::Error::other)?;
            replica.apply(vec![(id, change)]).map_err(io::Error::other)?;
        }
        tokio::task::yield_now().await;
    }
}

fn first_term(timeline: Timeline) -> u64 {
    u64::from(timeline.0) << ELECTION_BITS
}
