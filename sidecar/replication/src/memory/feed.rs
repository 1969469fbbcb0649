//! Replicates from the primary to one backup.
//!
//! Heartbeats are appends on the same stream. While large entries of any partition hold the stream up, further ones travel
//! beside it, so that neither side takes the other for dead.

use std::collections::VecDeque;
use std::sync::Arc;

use coterie_core::Run;
use coterie_core::primary_backup::{LogPosition, OutgoingMessage};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::message::{Route, StateHeader, StateMessage, decode_response, encode_append};
use super::{Dependencies, MemoryEngine};
use crate::codec::{self, Kind};
use crate::timing::{PIPELINE_BYTES_MAX, PIPELINE_MAX, SNAPSHOT_IDLE_TIMEOUT, STALL_TIMEOUT, append_timeout};
use crate::transport::{AppendStream, Error, Target};
use crate::types::LogId;

/// Why an append stream ended.
enum StreamEnd {
    /// The backup was removed, or this replica was closed.
    Gone,
    /// The stream broke. Unacknowledged appends may not have arrived.
    Broken,
    /// The backup needs a state transfer first.
    State,
}

/// Sends pending entries whenever `wake` changes, until its sender is dropped.
pub(super) async fn run(memory: Arc<MemoryEngine>, to: Run, target: Target, mut wake: watch::Receiver<()>) {
    let Dependencies { id, transport, timing, .. } = &memory.deps;
    loop {
        // Only the primary sends.
        while !memory.is_primary() {
            if wake.changed().await.is_err() {
                return;
            }
        }
        let end = match transport.open_append_stream(&target, id) {
            Ok(mut stream) => feed(&memory, to, &target, &mut *stream, &mut wake).await,
            Err(_) => StreamEnd::Broken,
        };
        memory.state().protocol.resend_unacknowledged(to);
        let is_broken = match end {
            StreamEnd::Gone => return,
            StreamEnd::Broken => true,
            StreamEnd::State => {
                let sent = send_state(&memory, to, &target).await;
                if let Err(error) = &sent {
                    tracing::info!(partition = %id, to = %target.member, %error, "state transfer failed");
                }
                sent.is_err()
            }
        };
        if is_broken {
            if let Some(peer) = memory.state().peers.get_mut(&to) {
                peer.state_sent_index = None;
            }
            let backoff = tokio::time::sleep(timing.heartbeat());
            tokio::pin!(backoff);
            // Stop at once if the backup is removed during the backoff.
            loop {
                tokio::select! {
                    biased;
                    () = &mut backoff => break,
                    woken = wake.changed() => if woken.is_err() { return },
                }
            }
        }
    }
}

async fn feed(
    memory: &MemoryEngine,
    to: Run,
    target: &Target,
    stream: &mut dyn AppendStream,
    wake: &mut watch::Receiver<()>,
) -> StreamEnd {
    let Dependencies { run, generation, timing, .. } = &memory.deps;
    let route = Route { from: *run, to };
    // The sizes of the appends in flight.
    let mut in_flight = VecDeque::new();
    // Since when the next response is awaited.
    let mut awaited = Instant::now();
    let (mut heartbeats, mut last_heartbeat) = (FuturesUnordered::new(), awaited);
    loop {
        while in_flight.len() < PIPELINE_MAX && in_flight.iter().sum::<usize>() < PIPELINE_BYTES_MAX {
            match memory.next_message(to) {
                Some(OutgoingMessage::Append(append)) => {
                    let payload = encode_append(*generation, route, &append);
                    if in_flight.is_empty() {
                        awaited = Instant::now();
                    }
                    in_flight.push_back(payload.len());
                    if stream.send(payload).is_err() {
                        return StreamEnd::Broken;
                    }
                }
                Some(OutgoingMessage::Snapshot) => return StreamEnd::State,
                None => break,
            }
        }

        // Every tick wakes this task. A stream that stays stuck gets no help, so its backup leaves the in-sync set.
        let is_held_up = !in_flight.is_empty() && awaited.max(last_heartbeat).elapsed() > timing.heartbeat() / 2;
        if is_held_up && awaited.elapsed() < STALL_TIMEOUT / 2 {
            last_heartbeat = Instant::now();
            heartbeats.push(send_heartbeat(memory, route, target));
        }

        let response = async {
            match in_flight.front() {
                None => std::future::pending().await,
                Some(bytes) => timeout_at(awaited + append_timeout(*bytes), stream.next_response()).await,
            }
        };
        tokio::select! {
            biased;
            response = response => {
                let Ok(Ok(payload)) = response else { return StreamEnd::Broken };
                let Ok((response, free_space)) = decode_response(*generation, &payload) else { return StreamEnd::Broken };
                memory.deps.follower_space.note(target, free_space, memory.now_ms());
                in_flight.pop_front();
                awaited = Instant::now();
                memory.on_response(to, &response);
            }
            Some(_) = heartbeats.next() => {}
            woken = wake.changed() => if woken.is_err() { return StreamEnd::Gone },
        }
    }
}

/// Sends a heartbeat beside the stream.
async fn send_heartbeat(memory: &MemoryEngine, route: Route, target: &Target) -> Option<()> {
    let Dependencies { id, generation, transport, .. } = &memory.deps;
    let heartbeat = memory.state().protocol.unordered_heartbeat(memory.now_ms())?;
    let request = encode_append(*generation, route, &heartbeat);
    let response = transport.send(target, id, Kind::Append as u32, request, STALL_TIMEOUT).await.ok()?;
    memory.on_response(route.to, &decode_response(*generation, &response).ok()?.0);
    Some(())
}

/// Sends the current state, and waits until the backup has installed it.
async fn send_state(memory: &MemoryEngine, to: Run, target: &Target) -> Result<(), Error> {
    let Dependencies { id, run, generation, transport, replica, .. } = &memory.deps;
    let unreachable = |reason| Error::Unreachable { member: target.member.clone(), reason };
    let silent = |_| unreachable(format!("the state transfer made no progress for {SNAPSHOT_IDLE_TIMEOUT:?}"));
    let deposed = || unreachable("this replica has stopped being the primary".to_owned());
    let mut stream =
        timeout(SNAPSHOT_IDLE_TIMEOUT, transport.open_snapshot_stream(target, id)).await.map_err(silent)??;
    let (source, last, epoch) = {
        let state = &mut *memory.state();
        let barrier = state.protocol.epoch_barrier().ok_or_else(deposed)?;
        // From here on, the log keeps the entries that follow this state.
        let source = replica.snapshot_source();
        let position = |id: LogId| LogPosition { epoch: id.leader_id.term, index: id.index };
        let last = source.meta.last_log_id.map(position).unwrap_or_default();
        if let Some(peer) = state.peers.get_mut(&to) {
            peer.state_sent_index = Some(last.index);
        }
        (source, last, barrier.epoch)
    };
    // A backup cannot undo part of a state, so only a committed state is sent.
    if !timeout(SNAPSHOT_IDLE_TIMEOUT, memory.wait_for_commit(epoch, last.index)).await.map_err(silent)? {
        return Err(deposed());
    }
    let header = StateHeader { route: Route { from: *run, to }, epoch, last };
    tracing::info!(partition = %id, to = %target.member, index = last.index, "state transfer started");
    let header = codec::encode_message(*generation, &header);
    timeout(SNAPSHOT_IDLE_TIMEOUT, stream.send(header)).await.map_err(silent)??;
    for chunk in source.image.chunks() {
        let chunk = StateMessage::Chunk(chunk.into()).encode();
        timeout(SNAPSHOT_IDLE_TIMEOUT, stream.send(chunk)).await.map_err(silent)??;
    }
    timeout(SNAPSHOT_IDLE_TIMEOUT, stream.send(StateMessage::Done.encode())).await.map_err(silent)??;
    timeout(SNAPSHOT_IDLE_TIMEOUT, stream.next_response()).await.map_err(silent)??;
    memory.state().protocol.record_snapshot_sent(to, last.index);
    Ok(())
}
