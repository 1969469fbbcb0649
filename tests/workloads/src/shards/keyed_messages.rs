//! Messages to the owners of keys. A message's key is its number.

use std::sync::Arc;

use coterie_core::command::shard_of;
use coterie_proto::v1;
use coterie_proto::v1::messages_client::MessagesClient;
use coterie_proto::v1::receive_response::Kind;
use tonic::transport::Channel;

use super::GROUP;
use crate::call::{TIMEOUT, pace, request, text};
use crate::checkers::messages::SendOutcome;
use crate::checkers::shards::{SHARDS, ShardGrant};
use crate::context::Actor;

const CONNECTION: &str = "commands";

/// Sends one message after the other until the run stops.
pub(super) async fn send(actor: Arc<Actor>, channel: Channel) {
    let mut messages = MessagesClient::new(channel);
    while !actor.observations().is_stopping {
        pace(actor.rng.millis(20, 600)).await;
        let number = actor.context.history.next();
        let (group, connection) = (GROUP.to_owned(), CONNECTION.to_owned());
        let message = v1::SendToOwnerRequest { group, connection, key: number.to_string(), ..Default::default() };

        let call = messages.send_to_owner(request(message, TIMEOUT));
        let Ok(response) = tokio::time::timeout(2 * TIMEOUT, call).await else { continue };
        let outcome = match response.map(tonic::Response::into_inner) {
            Ok(sent) => SendOutcome::Replied(sent.member, sent.reply.map(|reply| text(&reply))),
            Err(status) => match status.metadata().get("coterie-code") {
                Some(code) if code != "unknown" => SendOutcome::Rejected(text(code.as_encoded_bytes())),
                Some(_) | None => SendOutcome::Unknown,
            },
        };
        actor.note(&format!("message {number}: {outcome:?}"));
        actor.observations().shards.messages.sent.entry(number).or_default().outcome = outcome;
    }
}

/// Receives a member's messages until the stream ends. It declines some, as an owner does that has just stopped.
pub(super) async fn receive(actor: &Actor, channel: Channel, member: u64) {
    let mut messages = MessagesClient::new(channel);
    let (group, connection) = (GROUP.to_owned(), CONNECTION.to_owned());
    let call =
        messages.receive(request(v1::ReceiveRequest { group, member, connection, ..Default::default() }, TIMEOUT));
    let Some(mut stream) = actor.call(&format!("receive {member}"), TIMEOUT, call).await else { return };

    while let Ok(Some(v1::ReceiveResponse { kind: Some(Kind::Message(received)) })) = stream.message().await {
        let v1::DirectMessage { message, key, shard, token, value: _ } = received;
        let Some(number) = key.parse().ok().filter(|_| shard == shard_of(&key, SHARDS)) else {
            let violation = format!("a message for key {key:?} arrived for shard {shard}");
            return actor.context.history.record_violation(&actor.name, violation);
        };
        actor.observations().shards.grants.insert(ShardGrant { shard, token, member });

        let not_owner = actor.rng.below(8) == 0;
        actor.note(&format!("received message {number} member={member} shard={shard} not_owner={not_owner}"));
        if !not_owner {
            let mut observations = actor.observations();
            let record = observations.shards.messages.sent.entry(number).or_default();
            record.delivered.push(member);
            record.replies.push(None);
        }

        let call = messages.reply(request(v1::ReplyRequest { message, value: None, not_owner }, TIMEOUT));
        actor.call(&format!("reply {number}"), TIMEOUT, call).await;
    }
}
