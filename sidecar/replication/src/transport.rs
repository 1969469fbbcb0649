//! How replicas reach each other. The sidecar implements [`Transport`] over its peer connections, and tests implement
//! it over channels.

use std::time::Duration;

use bytes::Bytes;
use coterie_core::{MemberName, NodeId, PartitionId};

/// The address of a replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// The identity that the receiver must have. A message never reaches another identity (D14).
    pub node: NodeId,
    /// The member that hosts the replica. The transport resolves its network address.
    pub member: MemberName,
}

/// Why a message got no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The message did not arrive, or the response was late. The receiver may have processed the message.
    #[error("reach {member}: {reason}")]
    Unreachable {
        /// The addressee.
        member: MemberName,
        /// The cause.
        reason: String,
    },
    /// The receiver rejected the message, for example because of a wrong identity, an unknown partition or a newer
    /// version.
    #[error("{member} rejected the message: {reason}")]
    Rejected {
        /// The receiver.
        member: MemberName,
        /// The cause.
        reason: String,
    },
}

/// Carries messages between the replicas of a partition.
///
/// The receiver checks that it is `to.node`, finds its replica of `partition`, and passes the message to
/// [`crate::Partition::handle`], [`crate::Partition::handle_append_stream`] or [`crate::Partition::handle_snapshot`]. Messages
/// outside of streams may be lost, delayed, duplicated or reordered. A payload is opaque and has at most a few
/// megabytes.
#[async_trait::async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Sends one message, and waits at most `timeout` for the response.
    async fn send(
        &self,
        to: &Target,
        partition: &PartitionId,
        kind: u32,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, Error>;

    /// Returns the longest recent round trip to a member that answers.
    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// Opens an append stream to a replica. Its messages arrive in order and at most once, and are responded to in that
    /// order. This does not wait for a connection: a failure to connect is returned as the first response.
    fn open_append_stream(&self, to: &Target, partition: &PartitionId) -> Result<Box<dyn AppendStream>, Error>;

    /// Opens a snapshot stream to a replica. Its messages arrive in order and at most once, and no other traffic queues
    /// behind them.
    async fn open_snapshot_stream(
        &self,
        to: &Target,
        partition: &PartitionId,
    ) -> Result<Box<dyn SnapshotStream>, Error>;
}

/// The stream of one snapshot to one replica. Dropping it closes it.
#[async_trait::async_trait]
pub trait SnapshotStream: Send {
    /// Sends the next message. Waits while the receiver is more than a few messages behind.
    async fn send(&mut self, payload: Bytes) -> Result<(), Error>;

    /// Waits for the next response. Responses do not correspond to messages one to one. An error is the last response.
    /// Cancel-safe.
    async fn next_response(&mut self) -> Result<Bytes, Error>;
}

/// An ordered stream of appends to one replica, with many in flight. Dropping it closes it.
#[async_trait::async_trait]
pub trait AppendStream: Send {
    /// Sends the next message without waiting for earlier responses.
    fn send(&mut self, payload: Bytes) -> Result<(), Error>;

    /// Waits for the next response. Every message gets one, and an error is the last. Has no timeout of its own.
    /// Cancel-safe.
    async fn next_response(&mut self) -> Result<Bytes, Error>;
}
