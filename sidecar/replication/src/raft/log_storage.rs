//! Implements openraft's log storage on one partition of the shared write-ahead log.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::time::Duration;

use bytes::Bytes;
use coterie_mutants::{Mutant, is_on};
use coterie_store::log::{Demand, Log, PartitionLog, half_open};
use futures_util::{Stream, StreamExt, stream};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::campaign::CampaignBackoff;
use crate::codec;
use crate::layout::{self, Encoded};
use crate::timing::{APPEND_BYTES_MAX, Timing};
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// The log of one partition, and its reader. Clones share their state.
#[derive(Clone)]
pub(crate) struct LogStorage {
    log: PartitionLog,
    /// A decoded copy of the durable record, because readers compare the vote for every batch.
    vote_record: Arc<RwLock<VoteRecord>>,
    backoff: Arc<Mutex<CampaignBackoff>>,
}

/// The state that a replica keeps even when it drops its log.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct VoteRecord {
    #[serde(with = "layout")]
    vote: Option<Vote>,
    /// The last log ID at the time the replica dropped its log ([`drop_log`]). Commits may have counted on that log, so
    /// the ID is kept until the replica has caught up with it.
    #[serde(with = "layout")]
    dropped_last_id: Option<LogId>,
}

/// Drops the log of a partition that has moved away. Keeps the vote and the last log ID, so that this member can host a
/// replica again under the same identity.
pub async fn drop_log(log: &Log, key: &str) -> io::Result<()> {
    let storage = LogStorage::open(log.partition(key))?;
    let vote_record = storage.vote_record();
    let vote_record =
        VoteRecord { dropped_last_id: vote_record.dropped_last_id.max(storage.last_id()?), ..vote_record };
    storage.log.save_vote(codec::encode_metadata(&vote_record)).await?;
    log.forget_partition(key).await
}

/// Saves the generation that an in-memory management group has reached, so that the next one starts above it. The
/// generation is stored as the vote of an otherwise empty log.
pub async fn save_generation(log: &Log, key: &str, generation: u64) -> io::Result<()> {
    let vote_record = VoteRecord { vote: Some(Vote::new(generation, 0)), dropped_last_id: None };
    log.partition(key).save_vote(codec::encode_metadata(&vote_record)).await
}

/// Returns the generation that was saved last, or 0 if there is none.
pub fn load_generation(log: &Log, key: &str) -> io::Result<u64> {
    let storage = LogStorage::open(log.partition(key))?;
    Ok(storage.vote_record().vote.map_or(0, |vote| vote.leader_id.term))
}

/// Returns the highest log index that this replica may have acknowledged, including that of a dropped log.
pub fn highest_log_index(log: &PartitionLog) -> io::Result<Option<u64>> {
    let storage = LogStorage::open(log.clone())?;
    let last_id = storage.vote_record().dropped_last_id.max(storage.last_id()?);
    Ok(last_id.map(|id| id.index))
}

/// The position of the last entry in a replica's log. Positions are ordered by term, then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftLogPosition {
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
}

/// Returns the position of the last entry of a log, whether or not its replica is open. Returns `None` for an empty
/// log.
pub fn last_log_position(log: &PartitionLog) -> io::Result<Option<RaftLogPosition>> {
    let last = LogStorage::open(log.clone())?.last_id()?;
    Ok(last.map(|id| RaftLogPosition { term: id.leader_id.term, index: id.index }))
}

impl LogStorage {
    /// Opens the log and reads its vote.
    pub(crate) fn open(log: PartitionLog) -> io::Result<Self> {
        let vote_record = log.state().vote.map(|bytes| codec::decode_metadata("vote", &bytes));
        let vote_record = vote_record.transpose()?.unwrap_or_default();
        Ok(Self { log, vote_record: Arc::new(RwLock::new(vote_record)), backoff: Arc::default() })
    }

    fn vote_record(&self) -> VoteRecord {
        *self.vote_record.read().expect("the lock is not poisoned")
    }

    fn backoff(&self) -> MutexGuard<'_, CampaignBackoff> {
        self.backoff.lock().expect("the lock is not poisoned")
    }

    /// Returns whether the election in which this replica has last voted may still succeed.
    pub(crate) fn is_electing(&self, timing: &Timing, round_trip: Duration) -> bool {
        self.backoff().is_active(timing.election_min(), round_trip, Instant::now())
    }

    /// Returns the vote on disk. It changes before Raft acts on a new vote.
    pub(crate) fn stored_vote(&self) -> Option<Vote> {
        self.vote_record().vote
    }

    /// Returns the ID of the last entry, even if that entry is purged.
    pub(crate) fn last_id(&self) -> io::Result<Option<LogId>> {
        let state = self.log.state();
        let purged = decode_log_id("purged log id", state.purged.map(|(_, mark)| mark))?;
        let last = state.last.map(|last| self.entries(last, last + 1, usize::MAX)).transpose()?;
        Ok(last.and_then(|mut entries| entries.pop()).map(|entry| entry.log_id).or(purged))
    }

    /// Returns the last ID of a dropped log that this replica has not caught up with yet. Until it has, the replica
    /// must not campaign, and must not vote for a candidate with a shorter log.
    pub(crate) fn missing_dropped_log(&self) -> io::Result<Option<LogId>> {
        let Some(last_id) = self.vote_record().dropped_last_id else { return Ok(None) };
        if self.last_id()? < Some(last_id) {
            return Ok(Some(last_id));
        }
        self.vote_record.write().expect("the lock is not poisoned").dropped_last_id = None;
        Ok(None)
    }

    /// Returns whether the log is readable and has caught up with any log that this replica dropped.
    pub(crate) fn has_regained_dropped_log(&self) -> bool {
        self.missing_dropped_log().is_ok_and(|missing| missing.is_none())
    }

    /// Returns whether nothing was ever written.
    pub(crate) fn is_pristine(&self) -> bool {
        let state = self.log.state();
        state.vote.is_none() && state.last.is_none() && state.purged.is_none()
    }

    /// Returns whether the log has or had an entry. A replica that dropped its log has a vote but no entry.
    pub(crate) fn has_log(&self) -> bool {
        self.log.state().has_log()
    }

    /// Checks that the log accepts this many bytes. Call it before passing entries to Raft, because an append that the
    /// log rejects stops the replica.
    pub(crate) fn check_space(&self, demand: Demand, bytes: usize) -> io::Result<()> {
        self.log.check_space(demand, bytes)
    }

    /// See [`PartitionLog::last_sealed_index`].
    pub(crate) fn last_sealed_index(&self) -> Option<u64> {
        self.log.last_sealed_index()
    }

    /// Returns up to `most` of the last entries, in their stored encoding.
    #[cfg(feature = "sim")]
    pub(crate) fn last(&self, most: u64) -> io::Result<Vec<(u64, Bytes)>> {
        let Some(last) = self.log.state().last else { return Ok(Vec::new()) };
        self.log.read((last + 1).saturating_sub(most)..=last, usize::MAX)
    }

    fn entries(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        if start >= end {
            return Ok(Vec::new());
        }
        let records = self.log.read(start..end, bytes_max)?;
        let entries = records.iter().map(|(index, record)| Ok(codec::decode_record(*index, record)?));
        entries.collect()
    }
}

fn decode_log_id(what: &'static str, mark: Option<Bytes>) -> io::Result<Option<LogId>> {
    let decoded = mark.map(|bytes| codec::decode_metadata(what, &bytes)).transpose()?;
    Ok(decoded.map(|Encoded(id)| id))
}

impl RaftLogReader<TypeConfig> for LogStorage {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = half_open(&range);
        self.entries(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.entries(start, end, APPEND_BYTES_MAX)
    }

    /// Reads in batches, because a restarted replica may have a long log to apply.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = half_open(&range);
        let reader = self.clone();
        let batches = stream::unfold(Some(start), move |start| {
            let batch = start.map(|start| reader.entries(start, end, APPEND_BYTES_MAX));
            async move {
                match batch? {
                    Ok(entries) => {
                        let next = entries.last()?.index() + 1;
                        Some((entries.into_iter().map(Ok).collect(), Some(next)))
                    }
                    Err(error) => Some((vec![Err(error)], None)),
                }
            }
        });
        batches.map(stream::iter).flatten()
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote_record().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let last_purged_log_id = decode_log_id("purged log id", self.log.state().purged.map(|(_, mark)| mark))?;
        Ok(LogState { last_purged_log_id, last_log_id: self.last_id()? })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote_record = VoteRecord { vote: Some(*vote), ..self.vote_record() };
        match self.stored_vote() {
            _ if is_on(Mutant::ForgetVote) => {}
            // The vote itself is durable, and this only says that it has won. After a crash the leader says so again, and
            // `VoteHoldoff` covers its lease. Waiting would add two flushes to every election.
            Some(stored) if stored.leader_id == vote.leader_id => {
                self.log.defer_vote(codec::encode_metadata(&vote_record))?
            }
            Some(_) | None => {
                self.backoff().begin_flush();
                self.log.save_vote(codec::encode_metadata(&vote_record)).await?;
            }
        }

        self.backoff().record_vote(vote.leader_id.term, vote.committed, Instant::now());
        self.vote_record.write().expect("the lock is not poisoned").vote = vote_record.vote;
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.log.save_committed(codec::encode_metadata(&Encoded(committed)));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        decode_log_id("committed log id", self.log.state().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records = entries.into_iter().map(|entry| (entry.log_id.index, codec::encode_record(&entry))).collect();
        self.log.append(records, Box::new(move |result| callback.io_completed(result)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.log.truncate_after(last.map(|id| id.index)).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        // Raft's core neither sends nor answers heartbeats until this returns.
        self.log.compact(upto.index, codec::encode_metadata(&Encoded(upto))).await
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod suite_tests;
