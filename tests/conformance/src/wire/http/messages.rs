//! Direct messages over HTTP.

use bytes::Bytes;
use coterie_proto::v1;
use reqwest::Method;
use serde_json::Value;

use super::{Http, map, segment};
use crate::wire::json::{bytes, field, number, session, shards, text};
use crate::wire::messages::{Inbox, Messaging, ReceiveEvent};
use crate::wire::response::{CallResult, Events};

fn path(Inbox { group, member, connection }: &Inbox) -> String {
    let member = if *member == 0 { "leader".to_owned() } else { member.to_string() };
    format!("groups/{}/members/{member}/messages/{}", segment(group), segment(connection))
}

fn received(name: &str, _: &str, data: &Value) -> ReceiveEvent {
    match name {
        "message" => ReceiveEvent::Message(v1::DirectMessage {
            message: number(data, "message"),
            value: bytes(data, "value"),
            key: text(data, "key"),
            shard: shards::index(field(data, "shard")),
            token: number(data, "token"),
        }),
        "session" => ReceiveEvent::Session(session(field(data, "state")).into()),
        other => panic!("unknown receive event {other:?}"),
    }
}

fn sent(response: &Value) -> v1::SendResponse {
    let reply = (!field(response, "reply").is_null()).then(|| bytes(response, "reply"));
    v1::SendResponse { member: number(response, "member"), reply }
}

impl Messaging for Http {
    async fn send(&self, to: &Inbox, value: Bytes) -> CallResult<v1::SendResponse> {
        Ok(sent(&self.call(self.request(Method::POST, &path(to)).body(value)).await?))
    }

    async fn send_to_owner(
        &self,
        group: &str,
        key: &str,
        connection: &str,
        value: Bytes,
    ) -> CallResult<v1::SendResponse> {
        let path = format!("groups/{}/shards/messages/{}?key={}", segment(group), segment(connection), segment(key));
        Ok(sent(&self.call(self.request(Method::POST, &path).body(value)).await?))
    }

    async fn receive(&self, inbox: &Inbox) -> CallResult<Events<ReceiveEvent>> {
        Ok(map(self.stream(self.request(Method::GET, &path(inbox))).await?, received))
    }

    async fn decline(&self, message: u64) -> CallResult<()> {
        self.call(self.request(Method::POST, &format!("messages/{message}/reply?not-owner=true"))).await.map(|_| ())
    }

    async fn reply(&self, message: u64, value: Option<&'static str>) -> CallResult<()> {
        let request = self.request(Method::POST, &format!("messages/{message}/reply"));
        let request = if let Some(value) = value { request.body(value) } else { request };
        self.call(request).await.map(|_| ())
    }
}
