//! The API of direct messages.

use bytes::Bytes;
use coterie_proto::v1;

use super::response::{CallResult, Events};

/// An event of a receive stream.
pub type ReceiveEvent = v1::receive_response::Kind;

/// Direct messages. Requests go to the client's partition group.
#[allow(async_fn_in_trait)]
pub trait Messaging {
    /// Sends a message and waits for the response.
    async fn send(&self, to: &Inbox, value: Bytes) -> CallResult<v1::SendResponse>;
    /// Sends a message to the owner of a key and waits for the response.
    async fn send_to_owner(
        &self,
        group: &str,
        key: &str,
        connection: &str,
        value: Bytes,
    ) -> CallResult<v1::SendResponse>;
    /// Opens a receive stream.
    async fn receive(&self, inbox: &Inbox) -> CallResult<Events<ReceiveEvent>>;
    /// Responds to a message with `not_owner`.
    async fn decline(&self, message: u64) -> CallResult<()>;
    /// Replies to a message, or acks it if there is no value.
    async fn reply(&self, message: u64, value: Option<&'static str>) -> CallResult<()>;
}

/// The address of a receiver.
#[derive(Clone, Debug)]
pub struct Inbox {
    /// The group.
    pub group: String,
    /// The group member, or 0 for the current leader.
    pub member: u64,
    /// The connection name that sender and receiver share.
    pub connection: String,
}

impl Events<ReceiveEvent> {
    /// Waits for the next message.
    ///
    /// # Panics
    /// If the next event is not a message.
    pub async fn message(&mut self) -> v1::DirectMessage {
        match self.next().await {
            Some(ReceiveEvent::Message(message)) => message,
            other => panic!("expected a message, got {other:?}"),
        }
    }
}
