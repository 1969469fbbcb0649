//! A connection between two sidecars that a third one, the relay, carries.
//!
//! ```text
//!  caller ══ Tunnel call ══▶ relay ── TCP ──▶ the target's peer port
//!     └───────────── TLS, HTTP/2, gRPC ─────────────┘
//! ```
//!
//! The relay copies bytes. TLS runs from end to end, so the target checks the caller's own certificate, and a relay lends
//! no rights. A relay dials only a member that answers it directly, so tunnels neither chain nor lead out of the cluster.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use coterie_core::MemberName;
use coterie_env::{Env, Stream};
use coterie_proto::peer::TunnelChunk;
use coterie_proto::peer::peer_client::PeerClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::base::limits;
use crate::transport::client::Peers;

/// The caller's side: connects to `target` through `relay`.
pub(super) async fn open(
    env: &Env,
    mut relay: PeerClient<Channel>,
    target: &MemberName,
) -> io::Result<Box<dyn Stream>> {
    let (outbound, chunks) = mpsc::channel(1);
    let first = TunnelChunk { target: target.0.clone(), ..TunnelChunk::default() };
    outbound.try_send(first).expect("the queue has capacity for the first chunk");
    let inbound = relay.tunnel(ReceiverStream::new(chunks)).await.map_err(io::Error::other)?.into_inner();
    let (near, far) = tokio::io::duplex(limits::TUNNEL_CHUNK_BYTES);
    let copying = async move {
        splice(far, inbound, outbound).await;
        drop(relay);
    };
    env.spawn.spawn("tunnel", Box::pin(copying));
    Ok(Box::new(near))
}

/// The relay's side: dials the target that the first chunk names, and returns what the target sends.
pub(crate) async fn serve(
    peers: &Peers,
    mut inbound: Streaming<TunnelChunk>,
) -> Result<ReceiverStream<TunnelChunk>, Status> {
    let connecting = async {
        let target = inbound.message().await?.map(|first| first.target).filter(|target| !target.is_empty());
        let missing = || Status::invalid_argument("`target` is missing: name a member in the first chunk");
        peers.dial_for_tunnel(&MemberName(target.ok_or_else(missing)?)).await
    };
    let connected = timeout(Duration::from_millis(limits::HANDSHAKE_MS_MAX), connecting).await;
    let (stream, permit) = connected.map_err(|_| Status::unavailable("the tunnel was not connected in time"))??;
    let (outbound, chunks) = mpsc::channel(1);
    let copying = async move {
        splice(stream, inbound, outbound).await;
        drop(permit);
    };
    peers.spawn_until_stop("tunnel", Box::pin(copying));
    Ok(ReceiverStream::new(chunks))
}

/// Copies bytes both ways until either side ends or stalls.
async fn splice(stream: impl Stream, mut inbound: Streaming<TunnelChunk>, outbound: mpsc::Sender<TunnelChunk>) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let sending = async {
        let mut buffer = BytesMut::new();
        loop {
            buffer.reserve(limits::TUNNEL_CHUNK_BYTES);
            let Ok(1..) = reader.read_buf(&mut buffer).await else { return };
            if outbound.send(TunnelChunk { target: String::new(), data: buffer.split().freeze() }).await.is_err() {
                return;
            }
        }
    };
    let receiving = async {
        let stall = Duration::from_millis(limits::TUNNEL_STALL_MS);
        while let Ok(Ok(Some(chunk))) = timeout(stall, inbound.message()).await {
            let Ok(Ok(())) = timeout(stall, writer.write_all(&chunk.data)).await else { return };
        }
    };
    tokio::select! {
        biased;
        () = receiving => {}
        () = sending => {}
    }
}
