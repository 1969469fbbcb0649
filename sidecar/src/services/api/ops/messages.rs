//! Operations on direct messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{ErrorCode, GroupName, MemberId, validate};
use coterie_proto::v1;
use coterie_proto::v1::receive_response::Kind;
use futures_util::stream::BoxStream;
use tokio::time::Instant;

use super::{OperationClass, Ops, Result};
use crate::applications::messages::{Message, MessageStream, OutgoingMessage, ReceiverAddress, Recipient, ShardKey};
use crate::base::limits::PEER_CONNECT_MS_MAX;
use crate::base::rejections::invalid;
use crate::base::traces::SpanContext;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::convert;

/// The label of a reply in metrics.
const REPLY: &str = "reply_message";

/// A request to send a message, to any kind of recipient.
pub(in crate::services::api) struct SendParams {
    group: String,
    partition_group: String,
    to: Recipient,
    connection: String,
    value: Bytes,
}

impl From<v1::SendRequest> for SendParams {
    fn from(v1::SendRequest { group, partition_group, member, connection, value }: v1::SendRequest) -> Self {
        let to = member.map_or(Recipient::Leader, |member| Recipient::Member(MemberId(member)));
        Self { group, partition_group, to, connection, value }
    }
}

impl From<v1::SendToOwnerRequest> for SendParams {
    fn from(v1::SendToOwnerRequest { group, partition_group, key, connection, value }: v1::SendToOwnerRequest) -> Self {
        Self { group, partition_group, to: Recipient::Owner(key), connection, value }
    }
}

impl Ops {
    /// Sends a message to a group member and waits for the reply.
    pub async fn send(&self, call: ParsedMetadata, request: v1::SendRequest) -> Result<v1::SendResponse> {
        self.send_at(call, None, request.into()).await
    }

    /// Sends a message to the owner of a key's shard and waits for the reply.
    pub async fn send_to_owner(
        &self,
        call: ParsedMetadata,
        request: v1::SendToOwnerRequest,
    ) -> Result<v1::SendResponse> {
        self.send_at(call, None, request.into()).await
    }

    /// Like [`Ops::send`], for a caller that may know the group's location already.
    pub(in crate::services::api) async fn send_at(
        &self,
        call: ParsedMetadata,
        known: Option<Arc<PrimitiveLocation>>,
        request: SendParams,
    ) -> Result<v1::SendResponse> {
        self.run_without_id("send_message", call, OperationClass::Ordinary, async |_, deadline| {
            let SendParams { group, partition_group, to, connection, value } = request;
            let mut location =
                known.map_or_else(|| self.known_group_location(&group, &partition_group).map(Arc::new), Ok)?;
            validate::name("connection", &connection)?;
            validate::value(value.len())?;
            if let Recipient::Member(member) = &to {
                convert::nonzero("member", Some(member.0))?;
            }
            if let Recipient::Owner(key) = &to {
                validate::key("key", key)?;
            }
            let (group, to, connection, value) = (&GroupName(group), &to, &*connection, &value);

            // Lookups of a record end in any order, so a message waits for one only if its group is not where expected.
            loop {
                let message =
                    OutgoingMessage { partition: &location.partition, group, to, connection, value, deadline };
                let rejection = match self.backend().messages.send(message).await {
                    Err(rejection) if rejection.code == ErrorCode::GroupUnknown && !location.is_settled => rejection,
                    sent => return sent.map(|(member, reply)| v1::SendResponse { member: member.0, reply }),
                };

                // Boxed, because every message of a stream would otherwise carry the size of this path.
                let confirmed = Box::pin(self.backend().router.confirm_location((*location).clone(), deadline)).await?;
                if confirmed.partition == location.partition {
                    return Err(rejection);
                }
                location = Arc::new(confirmed);
            }
        })
        .await
    }

    /// Receives a member's messages until the returned stream is dropped.
    pub async fn receive(
        &self,
        call: ParsedMetadata,
        request: v1::ReceiveRequest,
    ) -> Result<BoxStream<'static, v1::ReceiveResponse>> {
        let receiving = self.run("receive_messages", call, OperationClass::Ordinary, async |caller| {
            let permit = self.claim_permit()?;
            let v1::ReceiveRequest { group, partition_group, member, connection } = request;
            let location = self.locate_group(&group, &partition_group, caller.deadline).await?;
            let (group, partition) = (location.group_name(), location.partition);
            validate::name("connection", &connection)?;
            if member == 0 {
                return Err(invalid("member", "is missing; give the member ID that the join returned"));
            }
            let address = ReceiverAddress { partition, group, member: MemberId(member), connection };
            let receiving = self.backend().messages.receive(address)?;

            // Counting the receiver makes a closed reverse link reopen sooner.
            let counted = self.backend().reverse_links.as_ref().map(|links| links.count_receiver());
            if let Some(reverse_links) = &self.backend().reverse_links {
                // Wait only briefly: senders on this sidecar need no reverse link.
                let left = caller.deadline.remaining(&self.backend().env);
                reverse_links.wait_until_open((left / 2).min(Duration::from_millis(PEER_CONNECT_MS_MAX))).await;
            }
            Ok((receiving, counted, permit))
        });
        let (receiving, counted, permit) = receiving.await?;
        let wrap = |kind| v1::ReceiveResponse { kind: Some(kind) };
        let messages = futures_util::stream::unfold(
            (receiving, counted),
            move |(mut receiving, counted): (MessageStream, _)| async move {
                let message = direct_message(receiving.next().await?);
                Some((wrap(Kind::Message(message)), (receiving, counted)))
            },
        );
        let lost = wrap(Kind::Session(v1::SessionState::Lost.into()));
        Ok(self.stream_until_lost(messages, lost, permit))
    }

    /// Replies to a message.
    pub async fn reply(&self, call: ParsedMetadata, request: v1::ReplyRequest) -> Result<v1::ReplyResponse> {
        self.run(REPLY, call, OperationClass::Upkeep, async |_| self.send_reply(request)).await
    }

    /// Replies to a message, as an operation of a stream. It never waits, so it needs no permit and no deadline.
    pub(in crate::services::api) fn reply_at_once(
        &self,
        trace: Option<SpanContext>,
        request: v1::ReplyRequest,
    ) -> Result<v1::ReplyResponse> {
        let started = Instant::now();
        let span = self.tracer().request(REPLY, trace);
        let replied = self.check_state(OperationClass::Ordinary).and_then(|()| self.send_reply(request));
        span.finish(&replied);
        self.count(REPLY, started.elapsed(), &replied);
        replied
    }

    fn send_reply(
        &self,
        v1::ReplyRequest { message, value, not_owner }: v1::ReplyRequest,
    ) -> Result<v1::ReplyResponse> {
        validate::value(value.as_ref().map_or(0, |value| value.len()))?;
        match (not_owner, value) {
            (false, value) => self.backend().messages.reply(message, value)?,
            (true, Some(value)) if !value.is_empty() => {
                return Err(invalid("not_owner", "excludes a reply; leave out one of them"));
            }
            (true, _) => self.backend().messages.decline(message)?,
        }
        Ok(v1::ReplyResponse {})
    }
}

fn direct_message(Message { id, value, ownership }: Message) -> v1::DirectMessage {
    let message = v1::DirectMessage { message: id, value, ..Default::default() };
    let Some((key, token)) = ownership else { return message };
    let ShardKey { key, shard } = Arc::unwrap_or_clone(key);
    v1::DirectMessage { key, shard, token: token.0, ..message }
}
