//! Operations on direct messages.

use std::time::Duration;

use coterie_core::{MemberId, validate};
use coterie_proto::v1;
use coterie_proto::v1::receive_response::Kind;
use futures_util::stream::BoxStream;

use super::{OperationClass, Ops, Result};
use crate::applications::messages::{Message, MessageStream, ReceiverAddress, Recipient};
use crate::base::limits::PEER_CONNECT_MS_MAX;
use crate::base::rejections::invalid;
use crate::services::api::call::ParsedMetadata;

/// The label of a reply in metrics.
const REPLY: &str = "reply_message";

impl Ops {
    /// Sends a message to a group member and waits for the reply.
    pub async fn send(&self, call: ParsedMetadata, request: v1::SendRequest) -> Result<v1::SendResponse> {
        self.run("send_message", call, OperationClass::Ordinary, async |caller| {
            let v1::SendRequest { group, partition_group, member, connection, value } = request;
            let location = self.locate_group(&group, &partition_group, caller.deadline).await?;
            let (group, partition) = (location.group_name(), location.partition);
            validate::name("connection", &connection)?;
            validate::value(value.len())?;
            let to = if member == 0 { Recipient::Leader } else { Recipient::Member(MemberId(member)) };
            let messages = &self.backend().messages;
            let sent = messages.send((&partition, &group), to, &connection, &value, caller.deadline);
            let (member, reply) = sent.await?;
            Ok(v1::SendResponse { member: member.0, reply })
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
            let permit = self.watch_permit()?;
            let v1::ReceiveRequest { group, partition_group, member, connection } = request;
            let location = self.locate_group(&group, &partition_group, caller.deadline).await?;
            let (group, partition) = (location.group_name(), location.partition);
            validate::name("connection", &connection)?;
            if member == 0 {
                return Err(invalid("member", "is missing; give the member ID that the join returned"));
            }
            let address = ReceiverAddress { partition, group, member: MemberId(member), connection };
            let receiving = self.backend().messages.receive(address)?;
            if let Some(reverse_links) = &self.backend().reverse_links {
                // Wait only briefly: senders on this sidecar need no reverse link.
                let left = caller.deadline.remaining(&self.backend().env);
                reverse_links.wait_until_open((left / 2).min(Duration::from_millis(PEER_CONNECT_MS_MAX))).await;
            }
            Ok((receiving, permit))
        });
        let (receiving, permit) = receiving.await?;
        let wrap = |kind| v1::ReceiveResponse { kind: Some(kind) };
        let messages = futures_util::stream::unfold(receiving, move |mut receiving: MessageStream| async move {
            let Message { id, value } = receiving.next().await?;
            Some((wrap(Kind::Message(v1::DirectMessage { message: id, value })), receiving))
        });
        let lost = wrap(Kind::Session(v1::SessionState::Lost.into()));
        Ok(self.stream_until_lost(messages, lost, permit))
    }

    /// Replies to a message.
    pub async fn reply(&self, call: ParsedMetadata, request: v1::ReplyRequest) -> Result<v1::ReplyResponse> {
        self.run(REPLY, call, OperationClass::Ordinary, async |_| self.send_reply(request)).await
    }

    /// Replies to a message, as an operation of a stream. It never waits, so it needs no permit and no deadline.
    pub(in crate::services::api) fn reply_at_once(&self, request: v1::ReplyRequest) -> Result<v1::ReplyResponse> {
        let replied = self.check_state(OperationClass::Ordinary).and_then(|()| self.send_reply(request));
        self.count(REPLY, &replied);
        replied
    }

    fn send_reply(&self, v1::ReplyRequest { message, value }: v1::ReplyRequest) -> Result<v1::ReplyResponse> {
        validate::value(value.as_ref().map_or(0, |value| value.len()))?;
        self.backend().messages.reply(message, value)?;
        Ok(v1::ReplyResponse {})
    }
}
