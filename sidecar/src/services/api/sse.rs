//! Streams over HTTP, as server-sent events (HTML Living Standard, section 9.2).
//!
//! An event is named after the field that is set in its message's oneof, and its data is JSON on one line. The `id` of a
//! group or map event resumes a watch, as `Last-Event-ID`. A comment every 15 s shows that the connection is open.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse as _, Response};
use coterie_core::Rejection;
use coterie_core::code::Retry;
use coterie_proto::reflect::{Reflect, Value};
use coterie_replication::Encoding;
use futures_util::stream::{self, BoxStream, StreamExt as _};

use super::call::text_header;
use super::map_feed::MapMessage;
use super::{error, json};
use crate::base::grpc_streams::coalesce;
use crate::base::metering::OnStall;

/// The media type of server-sent events.
pub const EVENT_STREAM: &str = "text/event-stream";
/// How often a comment is sent.
pub const HEARTBEAT: Duration = Duration::from_secs(15);

/// How long an `EventSource` waits before it reconnects: about one election.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// A stream lets other tasks run after this much JSON. On a sidecar that is short of CPU, streams with a backlog would
/// otherwise hold up keep-alives until their sockets are full.
const TURN_BYTES: usize = 32 * 1024;

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// A server-sent event before it is framed.
#[derive(Debug)]
struct JsonEvent<'a> {
    name: &'static str,
    /// Empty if the event has no ID.
    id: &'a str,
    data: String,
}

impl<'a> JsonEvent<'a> {
    /// Returns the event for a message of a stream.
    ///
    /// | message | data |
    /// |---|---|
    /// | has an `id` (a group or map event) | the whole message |
    /// | wraps such an event | the wrapped event, under that event's name |
    /// | wraps a session state | `{"state": ...}` |
    /// | wraps anything else | the wrapped message |
    fn from_message(message: &'a dyn Reflect) -> Self {
        let (name, payload) = message.oneof().unwrap_or(("unknown", Value::Unset));
        if let Some(Value::String(id)) = message.descriptor().index_of("id").and_then(|index| message.value(index)) {
            return Self { name, id, data: json::write::message(message, &[]) };
        }
        match payload {
            Value::Message(event) if event.oneof().is_some() => Self::from_message(event),
            Value::Enum(state) => Self { name, id: "", data: format!(r#"{{"state":"{state}"}}"#) },
            payload => Self { name, id: "", data: json::write::value(payload) },
        }
    }

    /// Returns the event's lines, followed by `more_lines`. Neither JSON nor a header's value has a line break.
    fn frame(&self, more_lines: &str) -> Bytes {
        let (id_start, id_end) = if self.id.is_empty() { ("", "") } else { ("id: ", "\n") };
        ["event: ", self.name, "\ndata: ", &self.data, "\n", id_start, self.id, id_end, more_lines, "\n"]
            .concat()
            .into()
    }
}

/// A message of a stream.
pub trait SseMessage: Send + 'static {
    /// Returns it as a server-sent event.
    fn into_event(self) -> Bytes;
}

impl<T: Reflect + Send + 'static> SseMessage for T {
    fn into_event(self) -> Bytes {
        JsonEvent::from_message(&self).frame("")
    }
}

impl SseMessage for MapMessage {
    fn into_event(self) -> Bytes {
        self.encode(Encoding::Json, |event| JsonEvent::from_message(event).frame(""))
    }
}

/// Responds with a stream of messages.
pub fn respond<T: SseMessage>(messages: BoxStream<'static, T>, on_stall: OnStall) -> Response {
    let events = stream::unfold((messages, 0), |(mut messages, mut turn_bytes)| async move {
        if turn_bytes >= TURN_BYTES {
            tokio::task::yield_now().await;
            turn_bytes = 0;
        }

        let event = match tokio::time::timeout(HEARTBEAT, messages.next()).await {
            Ok(message) => message?.into_event(),
            Err(_) => Bytes::from_static(b":\n\n"),
        };
        turn_bytes += event.len();
        Some((event, (messages, turn_bytes)))
    });

    let mut response = event_stream(Body::from_stream(coalesce(events.boxed()).map(Ok::<_, Infallible>)));
    response.extensions_mut().insert(on_stall);
    response
}

fn event_stream(body: Body) -> Response {
    ([(header::CONTENT_TYPE, EVENT_STREAM), (header::CACHE_CONTROL, "no-cache")], body).into_response()
}

/// Responds to a GET with a stream, or with the error that prevented it.
///
/// An `EventSource` never reconnects after a status other than 200, but does after a stream that ends. It therefore gets a
/// temporary failure as a stream of one event.
pub fn respond_to_get<T: SseMessage>(
    headers: &HeaderMap,
    opened: Result<BoxStream<'static, T>, Rejection>,
    on_stall: OnStall,
) -> Response {
    match opened {
        Ok(messages) => respond(messages, on_stall),
        Err(rejection) if rejection.code.retry() == Retry::Later && is_event_source(headers) => {
            // The event repeats the client's last ID, so that it cannot reset the client's position.
            let id = last_event_id(headers).ok().flatten().unwrap_or_default();
            let data = error::problem_json(&rejection).to_string();
            let retry = format!("retry: {}\n", RECONNECT_DELAY.as_millis());
            let mut response = event_stream(JsonEvent { name: "unavailable", id: &id, data }.frame(&retry).into());
            error::annotate(response.headers_mut(), rejection.code);
            response
        }
        Err(rejection) => error::problem(&rejection),
    }
}

/// Returns whether the client is an `EventSource`, which fetches with the cache turned off. Other clients that accept
/// events rely on the status code.
fn is_event_source(headers: &HeaderMap) -> bool {
    is_accepted(headers) && ["cache-control", "sec-fetch-mode"].into_iter().any(|name| headers.contains_key(name))
}

/// Returns the `Last-Event-ID` header, which a browser sends when it reconnects. It takes precedence over `?after=`.
///
/// # Errors
/// `invalid_argument` if the header is not ASCII text.
pub fn last_event_id(headers: &HeaderMap) -> Result<Option<String>, Rejection> {
    Ok(text_header(headers, &LAST_EVENT_ID)?.map(str::to_owned))
}

/// Returns whether the `Accept` header names server-sent events.
pub fn is_accepted(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    accept.split(',').any(|range| range.split(';').next().is_some_and(|range| range.trim() == EVENT_STREAM))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use coterie_proto::v1;
    use serde_json::json;

    use super::*;

    async fn body(events: Vec<v1::GroupEvent>) -> String {
        let response = respond(stream::iter(events).boxed(), OnStall::Evict);
        assert_eq!(response.headers()["content-type"], EVENT_STREAM);
        let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn an_event_has_name_id_and_data_on_one_line() {
        let kind = v1::group_event::Kind::Left(v1::MemberLeft {
            member: 4,
            reason: "two\nlines".to_owned(),
            note: String::new(),
        });
        let text = body(vec![v1::GroupEvent { id: "7.1".to_owned(), revision: 7, kind: Some(kind) }]).await;
        assert!(text.starts_with("event: left\n"), "{text}");
        assert!(text.contains("\nid: 7.1\n"), "{text}");
        assert_eq!(text.lines().filter(|line| line.starts_with("data: ")).count(), 1, "{text}");
        assert!(text.ends_with("\n\n"), "{text}");
    }

    #[tokio::test]
    async fn s18_a_connection_event_has_no_id() {
        let state = v1::SessionState::Suspended.into();
        let kind = v1::group_event::Kind::Connection(v1::Connection { state });
        let text = body(vec![v1::GroupEvent { id: String::new(), revision: 0, kind: Some(kind) }]).await;
        assert!(text.starts_with("event: connection\n") && !text.contains("id: "), "{text}");
    }

    fn name_and_data(message: &dyn Reflect) -> (&'static str, serde_json::Value) {
        let event = JsonEvent::from_message(message);
        (event.name, serde_json::from_str(&event.data).unwrap())
    }

    #[test]
    fn s31_events_are_named_by_their_kind() {
        use v1::group_event::Kind;
        let event = |kind| name_and_data(&v1::GroupEvent { id: "7.1".to_owned(), revision: 7, kind: Some(kind) });
        let (name, data) = event(Kind::Elected(v1::Elected { term: 2, leader: 5 }));
        assert_eq!(name, "elected");
        assert_eq!(data, json!({"id": "7.1", "revision": "7", "elected": {"term": "2", "leader": "5"}}));
        let (name, data) = event(Kind::Term(3));
        assert_eq!((name, &data["term"]), ("term", &json!("3")));
        let suspended = v1::Connection { state: v1::SessionState::Suspended.into() };
        let (name, data) = event(Kind::Connection(suspended));
        assert_eq!((name, &data["connection"]), ("connection", &json!({"state": "suspended"})));
    }

    #[test]
    fn the_first_message_of_a_join_is_named_joined() {
        use v1::join_stream_response::Kind;
        let event = |kind| name_and_data(&v1::JoinStreamResponse { kind: Some(kind) });
        let (name, data) = event(Kind::Joined(v1::JoinResponse { member: None, group: None, ttl_ms: 5 }));
        assert_eq!((name, &data["ttl_ms"]), ("joined", &json!("5")));
        assert_eq!(event(Kind::Session(v1::SessionState::Lost.into())), ("session", json!({"state": "lost"})));
    }

    #[test]
    fn the_last_event_id_is_optional() {
        let mut headers = HeaderMap::new();
        assert_eq!(last_event_id(&headers).unwrap(), None);
        headers.insert(LAST_EVENT_ID, "7.1".parse().unwrap());
        assert_eq!(last_event_id(&headers).unwrap().as_deref(), Some("7.1"));
    }

    #[test]
    fn events_are_accepted_only_by_name() {
        let accepted = |accept: &str| is_accepted(&HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]));
        assert!(accepted("text/event-stream"));
        assert!(accepted("application/json, text/event-stream;q=0.9"));
        assert!(!accepted("*/*"));
        assert!(!is_accepted(&HeaderMap::new()));
    }
}
