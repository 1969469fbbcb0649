//! Implements openraft's network on the [`Transport`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{MemberName, NodeId, PartitionId};
use coterie_env::Env;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, Stream, StreamExt as _};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::network::stream_append_sequential;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse};
use openraft::type_config::TypeConfigExt as _;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2, StorageError};
use serde::de::DeserializeOwned;

use super::lease::Lease;
use super::pipeline::Pipeline;
use super::quorum_override::QuorumOverride;
use super::response_observer::{ResponseObserver, unreachable};
use super::snapshots::{Offer, SendError, SnapshotData, SnapshotFile, SnapshotSender};
use super::state_machine::Snapshot;
use crate::codec::{self, Kind};
use crate::free_space::FollowerSpace;
use crate::layout::{Encoded, HasLayout, UnaryAppendResponse};
use crate::transport::{Target, Transport};
use crate::types::{AppendResult, RaftNode, TypeConfig, Vote, VoteRequest, VoteResponse};

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Creates a [`PeerClient`] for each other replica.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) partition: PartitionId,
    pub(crate) generation: u64,
    /// The timeout of an append. The receiver flushes its entries before it responds.
    pub(crate) append_timeout: Duration,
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
        PeerClient { network: self.clone(), appends, observer }
    }
}

/// How a stream of appends is sent.
enum AppendMode {
    /// On an append stream, with many in flight.
    Pipelined,
    /// Each as a separate request.
    Unary,
}

/// The client for one other replica.
pub(crate) struct PeerClient {
    network: Network,
    appends: AppendMode,
    observer: ResponseObserver,
}

impl PeerClient {
    fn overrides(&self) -> bool {
        self.network.quorum_override.overrides(self.observer.from.node.0)
    }

    async fn exchange<A: DeserializeOwned>(&self, kind: Kind, payload: Bytes, timeout: Duration) -> RpcResult<A> {
        let Network { transport, partition, generation, .. } = &self.network;
        let response = transport.send(&self.observer.from, partition, kind as u32, payload, timeout).await;
        codec::decode_message(*generation, &response.map_err(unreachable)?).map_err(unreachable)
    }

    async fn call<Q: HasLayout, A: HasLayout>(&self, kind: Kind, request: Q, option: &RPCOption) -> RpcResult<A> {
        let payload = codec::encode_message(self.network.generation, &Encoded(request));
        let Encoded(response) = self.exchange(kind, payload, option.soft_ttl()).await?;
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

    /// Sends a heartbeat. It has the timeout of an append, because a late response still renews the lease.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult> {
        let Network { generation, append_timeout, ref lease, .. } = self.network;
        self.observer.record_send(&request);
        if self.overrides() {
            return Ok(Ok(request.last_log_id()));
        }

        // A heartbeat that still waits for a connection when a pause begins would renew the follower's lease.
        let mut pauses = lease.are_heartbeats_paused.subscribe();
        let paused = async { drop(pauses.wait_for(|is_paused| *is_paused).await) };
        let response = tokio::select! {
            biased;
            () = paused => return Err(unreachable("heartbeats pause while the leader has no quorum")),
            response = self.exchange(Kind::Append, codec::encode_append(generation, &request), append_timeout) => response?,
        };

        let response: UnaryAppendResponse = self.observer.record_free_space(response);
        let result = response.into_result(request.prev_log_id, request.last_log_id());
        result.ok_or_else(|| unreachable("the response does not fit the append"))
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
                let Network { ref transport, ref partition, generation, append_timeout, .. } = self.network;
                let stream = transport.open_append_stream(&self.observer.from, partition).map_err(unreachable);
                let observer = self.observer.clone();
                Box::pin(async move {
                    if stream.is_err() {
                        // openraft backs off inside the request stream. Without taking a request it would retry in a
                        // busy loop.
                        requests.next().await;
                    }
                    Ok(Pipeline::new(stream?, requests, generation, append_timeout, observer).into_stream().boxed())
                })
            }
        }
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> RpcResult<VoteResponse> {
        self.request_vote(Kind::Vote, request, &option).await
    }

    async fn pre_vote(&mut self, request: VoteRequest, option: RPCOption) -> RpcResult<VoteResponse> {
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
        let Network { env, file, transport, partition, generation, .. } = &self.network;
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
