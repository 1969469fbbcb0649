//! Handles Raft messages from other replicas.

use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::NodeId;
use coterie_core::limits::REQUEST_BYTES_MAX;
use coterie_mutants::{Mutant, Point, is_on, rarely};
use coterie_store::log::Demand;
use futures_util::stream::{BoxStream, StreamExt as _, poll_fn, unfold};
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError, SnapshotResponse};
use serde::Serialize;
use tokio::sync::mpsc;

use super::RaftEngine;
use super::snapshots::{LoadError, Offer, ReceiveError, ResponseSender, SnapshotData, SnapshotReceiver, done};
use super::state_machine::Snapshot;
use crate::codec::{self, Kind};
use crate::engine::ResponseStream;
use crate::free_space::WithFreeSpace;
use crate::layout::{Encoded, UnaryAppendResponse};
use crate::runtime::seeded;
use crate::timing::SNAPSHOT_RESPONSES_MAX;
use crate::types::{AppendResult, TypeConfig, Vote, VoteRequest};

/// Why a message is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Decode(#[from] codec::Error),
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("the sender of the snapshot has disconnected")]
    SenderGone,
    #[error("the snapshot does not fit into the memory limit of this member")]
    MemoryLimit,
    #[error("the log rejects the append: {0}")]
    Log(#[from] std::io::Error),
    #[error("this replica has just restarted, and does not vote until any lease that it granted has expired")]
    VoteHoldoff,
    #[error("this replica has just voted, and that election may still succeed")]
    Electing,
    #[error("this replica leads, and is in contact with a quorum")]
    Leading,
    #[error("the candidate's log is shorter than the log that this replica dropped, so it may lack committed entries")]
    CandidateLogTooShort,
    #[error("raft: {0}")]
    Raft(String),
}

fn raft_error(error: impl std::fmt::Display) -> Error {
    Error::Raft(error.to_string())
}

impl RaftEngine {
    /// Handles one message that arrived outside a stream.
    pub(super) async fn dispatch(&self, kind: u32, payload: Bytes) -> Result<Bytes, Error> {
        let (raft, generation) = (&self.raft, self.generation);
        match Kind::try_from(kind)? {
            Kind::Append => {
                let request = self.append_request(&payload)?;
                let result = raft.append_entries(request).await.map_err(raft_error)?;
                self.note_append(&result);
                Ok(self.encode_append_response(UnaryAppendResponse::new(&result)))
            }
            Kind::Configuration => Err(codec::Error::Kind(kind).into()),
            Kind::StoredVote => {
                codec::decode_message::<()>(generation, &payload)?;
                Ok(codec::encode_message(generation, &Encoded(self.log.stored_vote())))
            }
            Kind::ReadIndex => {
                let index = self.index_for_follower(codec::decode_message(generation, &payload)?).await;
                Ok(codec::encode_message(generation, &index))
            }
            Kind::Vote => {
                let Encoded(request) = codec::decode_message(generation, &payload)?;
                if self.holdoff.is_active() && !self.is_current_transfer(&request) {
                    return Err(Error::VoteHoldoff);
                }
                self.check_candidate_log(&request)?;
                let response = raft.vote(request).await.map_err(raft_error)?;
                Ok(codec::encode_message(generation, &Encoded(response)))
            }
            Kind::PreVote if self.holdoff.is_active() => Err(Error::VoteHoldoff),
            Kind::PreVote if self.log.is_electing(&self.timing, Duration::ZERO) => Err(Error::Electing),
            // openraft's leader refuses only within its lease, which it does not have until a round trip after the election.
            Kind::PreVote
                if raft.is_leader() && self.measure_silence_ms() > 0 && self.leadership.borrow().has_quorum =>
            {
                Err(Error::Leading)
            }
            Kind::PreVote => {
                let Encoded(request) = codec::decode_message(generation, &payload)?;
                self.check_candidate_log(&request)?;
                let response = raft.pre_vote(request).await.map_err(raft_error)?;
                Ok(codec::encode_message(generation, &Encoded(response)))
            }
            Kind::TransferLeader => {
                let Encoded(request) = codec::decode_message(generation, &payload)?;
                let response = raft.handle_transfer_leader(request).await.map_err(raft_error)?;
                Ok(codec::encode_message(generation, &Encoded(response)))
            }
        }
    }

    /// Handles the appends of a stream, and responds in order.
    pub(super) async fn serve_append_stream(self: &Arc<Self>, messages: mpsc::Receiver<Bytes>) -> ResponseStream {
        // The error for a bad message is sent after the responses to all earlier messages.
        let rejection: Arc<OnceLock<String>> = Arc::default();
        let (engine, error_slot) = (self.clone(), rejection.clone());
        let requests = unfold((messages, engine, error_slot), |(mut messages, engine, error_slot)| async {
            let payload = messages.recv().await?;
            match engine.append_request(&payload) {
                Ok(request) => Some((request, (messages, engine, error_slot))),
                Err(error) => {
                    let _ = error_slot.set(error.to_string());
                    None
                }
            }
        });
        let responses = seeded(&self.env, async { self.raft.stream_append(requests) }).await;
        let engine = self.clone();
        let responses = responses.map(move |response| match response {
            Ok(result) => {
                engine.note_append(&result);
                Ok(engine.encode_append_response(Encoded(result)))
            }
            Err(fatal) => Err(fatal.to_string()),
        });
        responses.chain(poll_fn(move |_| Poll::Ready(rejection.get().cloned().map(Err))).take(1)).boxed()
    }

    /// Starts a task that receives and installs a snapshot, and returns its responses.
    pub(super) fn receive_snapshot(self: &Arc<Self>, messages: BoxStream<'static, Bytes>) -> ResponseStream {
        let (sender, mut responses) = mpsc::channel(SNAPSHOT_RESPONSES_MAX);
        let engine = self.clone();
        let task = async move {
            let (env, file) = (&engine.env, &engine.file);
            let receiver = file
                .accept_transfer(messages, ResponseSender { generation: engine.generation, sender: sender.clone() });
            let installed = tokio::select! {
                biased;
                installed = seeded(env, Box::pin(engine.install(receiver))) => installed,
                () = sender.closed() => Err(Error::SenderGone),
            };
            if let Err(error) = &installed {
                tracing::info!(partition = %engine.id, %error, "snapshot receive failed");
            }
            // The sender may have disconnected.
            let _ = sender.send(installed.map_err(|error| error.to_string())).await;
            drop(sender);
            let mut closed = engine.closed.clone();
            tokio::select! {
                _ = closed.wait_for(|closed| *closed) => {}
                () = file.expire_partial() => {}
            }
        };
        self.env.spawn.spawn("snapshot", Box::pin(task));
        poll_fn(move |context| responses.poll_recv(context)).boxed()
    }

    /// See [`crate::Partition::note_peer_alive`].
    pub(crate) fn note_peer_alive(&self, node: NodeId) {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        if is_on(Mutant::HideDeadPartition) && leader == Some(node.0) {
            self.replica.note_leader_contact();
        }
    }

    /// Records the contact with a leader, unless Raft has rejected the sender of an append.
    fn note_append(&self, result: &AppendResult) {
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            self.replica.note_leader_contact();
        }
    }

    /// Encodes the response to an append, with this replica's free space. The report assumes the largest command, so
    /// that a replica that gets leadership for its free space does not pass it on at once.
    fn encode_append_response(&self, response: impl Serialize) -> Bytes {
        let free_space = self.replica.meter.free_space(REQUEST_BYTES_MAX);
        codec::encode_message(self.generation, &WithFreeSpace { response, free_space })
    }

    fn flushed_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Returns whether a candidate campaigns at the request of a leader, and this replica has acknowledged no later one.
    fn is_current_transfer(&self, request: &VoteRequest) -> bool {
        request.leadership_transfer_from.is_some_and(|leader| !is_higher(&self.flushed_vote(), &leader))
    }

    /// Rejects a candidate whose log is shorter than the log that this replica dropped. Such a candidate may lack committed
    /// entries.
    fn check_candidate_log(&self, request: &VoteRequest) -> Result<(), Error> {
        match self.log.missing_dropped_log()? {
            Some(dropped) if request.last_log_id < Some(dropped) => Err(Error::CandidateLogTooShort),
            Some(_) | None => Ok(()),
        }
    }

    fn append_request(&self, payload: &Bytes) -> Result<AppendEntriesRequest<TypeConfig>, Error> {
        let request = codec::decode_append(self.generation, payload)?;
        if !request.entries.is_empty() {
            if rarely(Point::AppendRejected) {
                return Err(Error::Log(ErrorKind::Interrupted.into()));
            }
            // The leader has checked its own free space and that of a majority, so followers use their reserve for what
            // it accepted.
            self.log.check_space(Demand::Reserve, payload.len())?;
        }
        // A leader knows the true commit index only once an entry of its own term is committed.
        let committed = request.leader_commit.filter(|id| id.leader_id == request.vote.leader_id);
        if let Some(committed) = committed.filter(|_| !is_higher(&self.flushed_vote(), &request.vote)) {
            self.replica.note_committed(committed.index);
        }
        Ok(request)
    }

    async fn install(&self, mut receiver: SnapshotReceiver) -> Result<Bytes, Error> {
        let Self { replica, generation, raft, file, .. } = self;
        let offer: Offer = codec::decode_message(*generation, &receiver.next().await?)?;
        let ours = self.flushed_vote();
        if is_higher(&ours, &offer.vote) {
            return Ok(done(*generation, SnapshotResponse::new(ours)));
        }
        // The response to an installed snapshot may have been lost. Raft gets the offer in any case, because the sender
        // counts the response as an acknowledgement of its leadership.
        let is_applied = replica.state().last >= offer.meta.last_log_id;
        let data = match is_applied {
            true => SnapshotData::NotNeeded,
            false if !replica.meter.capacity.memory().can_restore(offer.label().bytes) => {
                return Err(Error::MemoryLimit);
            }
            false => {
                SnapshotData::Received(file.receive(&mut receiver, &offer).await.inspect_err(|error| match error {
                    ReceiveError::Restore(LoadError::Restore(error)) if error.is_unknown_version() => {
                        replica.note_unreadable(error);
                    }
                    _ => {}
                })?)
            }
        };
        let Offer { vote, meta, .. } = offer;
        let snapshot = Snapshot { meta, snapshot: data };
        let response = raft.install_full_snapshot(vote, snapshot).await.map_err(raft_error)?;
        if !is_higher(&response.vote, &vote) {
            replica.note_leader_contact();
        }
        Ok(done(*generation, response))
    }
}

/// Returns whether a replica with the vote `ours` rejects a leader with the vote `theirs`.
fn is_higher(ours: &Vote, theirs: &Vote) -> bool {
    ours.leader_id > theirs.leader_id
}
