//! Handles appends and state transfers from the primary.

use std::sync::Arc;

use bytes::Bytes;
use coterie_core::command;
use coterie_core::machine::snapshot::Restorer;
use coterie_core::primary_backup::{APPEND_ENTRIES_MAX, InstallOutcome};
use coterie_env::thread::Worker;
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, once, unfold};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::message::{Route, StateHeader, StateMessage, decode_append, encode_response};
use super::{Dependencies, MemoryEngine};
use crate::codec::{self, Kind};
use crate::engine::ResponseStream;
use crate::replica::State;
use crate::timing::{APPEND_BYTES_MAX, SNAPSHOT_IDLE_TIMEOUT};
use crate::types::{StoredMembership, log_id};

/// Why a message is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Decode(#[from] codec::Error),
    #[error("the message is for another run of this member: its process has restarted")]
    WrongRun,
    #[error("the state transfer ended early")]
    Short,
    #[error("the state does not fit into the memory limit of this member")]
    MemoryLimit,
    #[error("restore the state: {0}")]
    Restore(#[from] command::Error),
    #[error("restore the state: {0}")]
    Thread(#[from] std::io::Error),
    #[error("this replica knows a newer primary")]
    Superseded,
    #[error("this replica is closed, because the partition has moved")]
    Retired,
}

impl MemoryEngine {
    /// Handles a message outside a stream: a heartbeat, or a configuration that another replica forwards.
    pub(super) async fn dispatch(&self, kind: u32, payload: &Bytes) -> Result<Bytes, Error> {
        match Kind::try_from(kind)? {
            Kind::Append => self.handle_append(payload).await,
            Kind::Configuration => {
                self.apply_configuration(&codec::decode_message(self.deps.generation, payload)?);
                Ok(Bytes::new())
            }
            Kind::Vote | Kind::PreVote | Kind::TransferLeader | Kind::StoredVote | Kind::ReadIndex => {
                Err(codec::Error::Kind(kind).into())
            }
        }
    }

    /// Handles the appends of a stream and responds in order. An error is the last response.
    pub(super) fn serve_append_stream(self: Arc<Self>, messages: mpsc::Receiver<Bytes>) -> ResponseStream {
        let responses = unfold(Some((self, messages)), |state| async {
            let (memory, mut messages) = state?;
            let payload = messages.recv().await?;
            match memory.handle_append(&payload).await {
                Ok(response) => Some((Ok(response), Some((memory, messages)))),
                Err(error) => Some((Err(error.to_string()), None)),
            }
        });
        responses.boxed()
    }

    async fn handle_append(&self, payload: &Bytes) -> Result<Bytes, Error> {
        let Dependencies { generation, run, replica, .. } = &self.deps;
        let (Route { from, to }, append) = decode_append(*generation, payload)?;
        if to != *run {
            return Err(Error::WrongRun);
        }
        let is_full = append.entries.len() >= APPEND_ENTRIES_MAX || payload.len() >= APPEND_BYTES_MAX;
        let response = self.append(from, append).ok_or(Error::Retired)?;
        // While a backup catches up, the next append is always ready, so yield explicitly.
        if is_full {
            tokio::task::yield_now().await;
        }
        Ok(encode_response(*generation, &response, &replica.meter.free_space(0)))
    }

    /// Receives a state transfer, and responds once the state is installed.
    pub(super) fn receive_state(self: Arc<Self>, messages: BoxStream<'static, Bytes>) -> ResponseStream {
        // Runs as a task, so that it progresses even while the caller does not poll for the response.
        let (sender, response) = oneshot::channel();
        let env = self.deps.env.clone();
        let task = async move {
            let installed = self.install_state(messages).await.map_err(|error| error.to_string());
            let _ = sender.send(installed);
        };
        env.spawn.spawn("state", Box::pin(task));
        once(async { response.await.unwrap_or_else(|_| Err("the replica has stopped".to_owned())) }).boxed()
    }

    async fn install_state(&self, mut messages: BoxStream<'static, Bytes>) -> Result<Bytes, Error> {
        let Dependencies { env, id, generation, run, machine_version, replica, .. } = &self.deps;
        let mut next =
            async || timeout(SNAPSHOT_IDLE_TIMEOUT, messages.next()).await.ok().flatten().ok_or(Error::Short);
        let first = next().await?;
        let StateHeader { route: Route { from, to }, epoch, last } = codec::decode_message(*generation, &first)?;
        if to != *run {
            return Err(Error::WrongRun);
        }
        // Requests must not wait while a large state is decoded, or dropped after a failure.
        let restorer = Worker::start(env, "state-receive", Restorer::with_supported_version(*machine_version));
        let mut received_bytes = 0;
        loop {
            let payload = next().await?;
            received_bytes += payload.len() as u64;
            if !replica.meter.capacity.memory().can_restore(received_bytes) {
                return Err(Error::MemoryLimit);
            }
            let StateMessage::Chunk(chunk) = StateMessage::decode(&payload)? else { break };
            restorer.run(move |restorer| restorer.push_chunk(&chunk)).await?.inspect_err(|error| {
                if error.is_unknown_version() {
                    replica.note_unreadable(error);
                }
            })?;
        }
        let machine = restorer.run(|restorer| std::mem::take(restorer).finish()).await??;
        let old = {
            let _applying = self.applying.lock().expect("a replica whose state machine panicked must stop");
            let mut state = self.state();
            if state.is_retired {
                return Err(Error::Retired);
            }
            match state.protocol.install(epoch, last, self.now_ms()) {
                InstallOutcome::Installed => {}
                InstallOutcome::AlreadyCurrent => return Ok(Bytes::new()),
                InstallOutcome::StaleEpoch => return Err(Error::Superseded),
            }
            drop(state);
            let last = Some(log_id(last.epoch, 0, last.index));
            replica.install(State { machine, last, membership: StoredMembership::default() })
        };
        // Dropping a large state takes long.
        env.spawn.dedicated("drop-state", Box::pin(async move { drop(old) }));
        tracing::info!(partition = %id, index = last.index, %from, "state transfer installed");
        self.on_protocol_event();
        Ok(Bytes::new())
    }
}
