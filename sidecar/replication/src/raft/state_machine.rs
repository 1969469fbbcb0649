//! openraft's view of the replicated state machine.

use std::io;
use std::sync::Arc;

use coterie_core::command;
use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};

use super::snapshots::{SnapshotData, SnapshotFile};
use crate::replica::{ApplyError, COMMANDS_PER_LOCK, Change, Replica, SnapshotSource, State};
use crate::types::{Entry, LogId, Response, SnapshotMeta, StoredMembership, TypeConfig};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;
pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// The most entries that are decoded before they are applied. Each has up to several hundred commands.
const APPLY_CHUNK: usize = 16;

/// Applies entries to the shared replica, and creates and installs snapshots.
pub(crate) struct StateMachine {
    replica: Arc<Replica>,
    file: SnapshotFile,
}

impl StateMachine {
    pub(crate) fn new(replica: Arc<Replica>, file: SnapshotFile) -> Self {
        Self { replica, file }
    }
}

/// Decodes an entry for [`Replica::apply`], and returns it with the size of its commands.
pub(super) fn prepare(entry: Entry) -> Result<(LogId, Change, u64), command::Error> {
    let id = entry.log_id;
    Ok(match entry.payload {
        EntryPayload::Blank => (id, Change::Blank, 0),
        EntryPayload::Membership(membership) => {
            (id, Change::Membership(StoredMembership::new(Some(id), membership)), 0)
        }
        EntryPayload::Normal(proposal) => (id, Change::decode(id, &proposal)?, proposal.commands.len() as u64),
    })
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.replica.state();
        Ok((state.last, state.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(APPLY_CHUNK);
        while let Some(chunk) = chunks.next().await {
            let mut changes = Vec::with_capacity(chunk.len());
            let mut responders: Vec<Option<ApplyResponder<TypeConfig>>> = Vec::with_capacity(chunk.len());
            let (mut commands, mut bytes) = (0, 0);
            for item in chunk {
                let (entry, responder) = item?;
                let prepared = prepare(entry).inspect_err(|error| self.replica.note_unreadable(error));
                let (id, change, len) = prepared.map_err(io::Error::other)?;
                commands += change.commands().max(1) as u64;
                bytes += len;
                changes.push((id, change));
                responders.push(responder);
            }
            // Count before applying: commands that a snapshot covers must not count towards the next one.
            self.replica.count_applied(commands, bytes);
            let outcomes = self.replica.apply(changes).map_err(|error| {
                if let ApplyError::Version(unknown) = error {
                    self.replica.note_unreadable(&unknown.into());
                }
                io::Error::other(error)
            })?;
            for (responder, outcomes) in responders.into_iter().zip(outcomes) {
                if let Some(responder) = responder {
                    responder.send(Response(outcomes));
                }
            }
            // During a replay, entries are always ready, so yield explicitly.
            if commands as usize >= COMMANDS_PER_LOCK {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let write_result = self.file.take_write_result();
        let source = write_result.is_none().then(|| self.replica.snapshot_source());
        Builder { write_result, source, replica: self.replica.clone(), file: self.file.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> Result<(), io::Error> {
        let received = match data {
            SnapshotData::Received(received) => received,
            SnapshotData::Saved(stored) => self.file.copy(stored).await.map_err(io::Error::other)?,
            SnapshotData::NotNeeded => return Err(io::Error::other("cannot install a snapshot that was not received")),
        };
        // Publish first: openraft drops the log that the snapshot covers once this call returns.
        let (machine, bytes) = received.publish().await?;
        self.replica.note_snapshot(bytes);
        let new = State { machine, last: meta.last_log_id, membership: meta.last_membership.clone() };
        received.drop_in_background(self.replica.install(new));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.file.current().map(|(meta, stored)| Snapshot { meta, snapshot: SnapshotData::Saved(stored) }))
    }
}

/// Gives openraft the snapshot that was just written. If there is none, writes one from a copy of the state while
/// entries continue to be applied.
pub(crate) struct Builder {
    write_result: Option<io::Result<()>>,
    source: Option<SnapshotSource>,
    replica: Arc<Replica>,
    file: SnapshotFile,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        if let Some(write_result) = self.write_result.take() {
            write_result?;
        }
        if let Some(source) = self.source.take() {
            let counted = source.counted;
            self.file.create(source).await?;
            self.replica.note_snapshot_written(counted, self.file.bytes());
        }
        let (meta, stored) =
            self.file.current().ok_or_else(|| io::Error::other("the snapshot that was just written is missing"))?;
        Ok(Snapshot { meta, snapshot: SnapshotData::Saved(stored) })
    }
}
