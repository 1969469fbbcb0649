//! Implements openraft's network on the [`Transport`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{MemberName, NodeId, PartitionId};
use coterie_env::Env;
use coterie_mutants::{Mutant, is_on};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, Stream, StreamExt as _};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::network::stream_append_sequential;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse};
use openraft::type_config::TypeConfigExt as _;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2, StorageError};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::acks::AckKind;
use super::lease::Lease;
use super::log_storage::LogStorage;
use super::pipeline::Pipeline;
use super::quorum_override::QuorumOverride;
use super::response_observer::{ResponseObserver, unreachable};
use super::snapshots::{Offer, SendError, SnapshotData, SnapshotFile, SnapshotSender};
use super::state_machine::Snapshot;
use crate::codec::{self, Kind};
use crate::free_space::FollowerSpace;
use crate::layout::{Encoded, HasLayout};
use crate::timing::{STALL_TIMEOUT, Timing};
use crate::transport::{Target, Transport};
use crate::types::{AppendResult, RaftNode, TypeConfig, Vote, VoteRequest, VoteResponse};

mod heartbeat;

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Creates a [`PeerClient`] for each other replica.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) partition: PartitionId,
    pub(crate) generation: u64,
    pub(crate) timing: Timing,
    pub(crate) log: LogStorage,
    /// Collects the free space that the followers report.
    pub(crate) follower_space: Arc<FollowerSpace>,
    /// Is revoked by a leadership transfer.
    pub(crate) lease: Arc<Lease>,
    /// The snapshot for followers that are too far behind.
    pub(crate) file: SnapshotFile,
    pub(crate) quorum_override: QuorumOverride,
    pub(crate) env: Env,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &RaftNode) -> PeerClient {
        self.peer(target, node, AppendMode::Pipelined)
    }

    /// Heartbeats never queue behind entries.
    async fn new_heartbeat_client(&mut self, target: u64, node: &RaftNode) -> PeerClient {
        self.peer(target, node, AppendMode::Unary)
    }
}

impl Network {
    fn peer(&self, target: u64, node: &RaftNode, appends: AppendMode) -> PeerClient {
        let observer = ResponseObserver {
            from: Target { node: NodeId(target), member: MemberName(node.member.clone()) },
            follower_space: self.follower_space.clone(),
            lease: self.lease.clone(),
            env: self.env.clone(),
        };
        PeerClient { network: Arc::new(self.clone()), appends, observer, late_rejection: Arc::default() }
    }
}

/// How a stream of appends is sent.
#[derive(Clone, Copy)]
enum AppendMode {
    /// On an append stream, with many in flight.
    Pipelined,
    /// Each as a separate request.
    Unary,
}

/// The client for one other replica.
#[derive(Clone)]
pub(crate) struct PeerClient {
    network: Arc<Network>,
    appends: AppendMode,
    observer: ResponseObserver,
    late_rejection: heartbeat::LateRejection,
}

impl PeerClient {
    fn overrides(&self) -> bool {
        self.network.quorum_override.overrides(self.observer.from.node.0)
    }

    async fn exchange<A: DeserializeOwned>(&self, kind: Kind, payload: Bytes, timeout: Duration) -> RpcResult<A> {
        let Network { transport, partition, generation, .. } = &*self.network;
        let response = transport.send(&self.observer.from, partition, kind as u32, payload, timeout).await;
        codec::decode_message(*generation, &response.map_err(unreachable)?).map_err(unreachable)
    }

    async fn call<Q: HasLayout, A: HasLayout>(&self, kind: Kind, request: Q, option: &RPCOption) -> RpcResult<A> {
        let payload = codec::encode_message(self.network.generation, &Encoded(request));
        // openraft counts a response that comes after its own timeout.
        let timeout = if is_on(Mutant::DropLateVote) { option.soft_ttl() } else { STALL_TIMEOUT };
        let Encoded(response) = self.exchange(kind, payload, timeout).await?;
        Ok(response)
    }

    /// Requests a vote or a pre-vote. A replica that is declared lost grants it without being asked.
    async fn request_vote(&self, kind: Kind, request: VoteRequest, option: &RPCOption) -> RpcResult<VoteResponse> {
        if self.overrides() {
            return Ok(VoteResponse::new(request.vote, request.last_log_id, true));
        }
        self.call(kind, request, option).await
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotData;

    /// Sends a heartbeat. Entries arrive here only for a replica that is declared lost.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult> {
        self.observer.record_send(&request);
        if self.overrides() {
            self.observer.record_ack(request.vote.leader_id.term, AckKind::Heartbeat, Instant::now());
            return Ok(Ok(request.last_log_id()));
        }
        match self.appends {
            AppendMode::Unary => self.heartbeat(request).await,
            AppendMode::Pipelined => Err(unreachable("the replica is lost, and the others are a majority")),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        match self.appends {
            _ if self.overrides() => stream_append_sequential(self, requests, option),
            AppendMode::Unary => stream_append_sequential(self, requests, option),
            AppendMode::Pipelined => {
                let Network { ref transport, ref partition, generation, .. } = *self.network;
                let stream = transport.open_append_stream(&self.observer.from, partition).map_err(unreachable);
                let observer = self.observer.clone();
                Box::pin(async move {
                    if stream.is_err() {
                        // openraft backs off inside the request stream. Without taking a request it would retry in a
                        // busy loop.
                        requests.next().await;
                    }
                    Ok(Pipeline::new(stream?, requests, generation, observer).into_stream().boxed())
                })
            }
        }
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> RpcResult<VoteResponse> {
        let (term, sent) = (request.vote.leader_id.term, Instant::now());
        let response = self.request_vote(Kind::Vote, request, &option).await?;
        if response.vote_granted {
            self.observer.record_ack(term, AckKind::Vote { last_log_id: response.last_log_id }, sent);
        }
        Ok(response)
    }

    async fn pre_vote(&mut self, request: VoteRequest, option: RPCOption) -> RpcResult<VoteResponse> {
        if self.network.log.is_electing(&self.network.timing, self.network.transport.round_trip()) {
            return Err(unreachable("the last election may still succeed"));
        }
        self.request_vote(Kind::PreVote, request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if self.overrides() {
            return Ok(SnapshotResponse::new(vote));
        }
        let SnapshotData::Saved(stored) = snapshot.snapshot else {
            return Err(unreachable("only an installed snapshot can be sent").into());
        };
        let offer = Offer::new(vote, snapshot.meta, &stored);
        let Network { env, file, transport, partition, generation, .. } = &*self.network;
        let (transport, to) = (&**transport, &self.observer.from);
        let sender = SnapshotSender { env, file, transport, to, partition, generation: *generation };
        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            sent = sender.run(&offer, stored) => sent,
        };
        sent.map_err(|error| match error {
            // The local snapshot is damaged or missing, so a retry cannot help.
            SendError::Read(error) => {
                StorageError::read_snapshot(None, TypeConfig::err_from_string(error.to_string())).into()
            }
            error @ (SendError::Transport(_) | SendError::Decode(_) | SendError::Timeout(_)) => {
                unreachable(error).into()
            }
        })
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        // Revoke the lease first: voters that receive this request stop waiting for it to expire.
        self.network.lease.revoke(request.from_leader().leader_id.term);
        self.call(Kind::TransferLeader, request, &option).await
    }
}
