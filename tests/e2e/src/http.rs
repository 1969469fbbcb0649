//! JSON requests and event streams for scenarios, which are not asynchronous.

use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use reqwest::header::ACCEPT;
use serde_json::Value;
use tokio::runtime::Runtime;

/// Drives the connections of all clients.
pub(crate) static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Runtime::new().expect("this process can start threads"));

/// An HTTP response.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The body; `null` when it is empty.
    pub(crate) body: Value,
}

impl Response {
    /// Returns the body if the status is 2xx, and otherwise an error with status and body.
    pub(crate) fn ok(self) -> Result<Value> {
        match self.status {
            200..=299 => Ok(self.body),
            status => bail!("HTTP {status}: {}", self.body),
        }
    }
}

/// One event of a stream.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    /// The event's type, for example `elected`.
    pub(crate) kind: String,
    pub(crate) data: Value,
}

/// A client of one local port. It reuses its own connection, and shares none with another client.
pub(crate) struct Client {
    http: reqwest::Client,
    endpoint: String,
}

impl Client {
    /// `timeout` applies to every read.
    pub(crate) fn new(port: u16, timeout: Duration) -> Self {
        let http = coterie_workloads::http::builder().connect_timeout(timeout).read_timeout(timeout).build();
        Self { http: http.expect("the settings are valid"), endpoint: format!("http://127.0.0.1:{port}") }
    }

    /// Sends one request, and reads its response.
    pub(crate) fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Response> {
        let url = format!("{}{path}", self.endpoint);
        let mut request = self.http.request(method.parse()?, url).header(ACCEPT, "application/json");
        if let Some(body) = body {
            request = request.json(body);
        }

        RUNTIME.block_on(async {
            let response = request.send().await?;
            let status = response.status().as_u16();
            let text = response.text().await.context("read the body")?;
            let body = if text.trim().is_empty() { Value::Null } else { json_or_text(text) };
            Ok(Response { status, body })
        })
    }

    /// Opens an event stream.
    pub(crate) fn events(&self, path: &str) -> Result<Events> {
        let request = self.http.get(format!("{}{path}", self.endpoint)).header(ACCEPT, "text/event-stream");
        RUNTIME.block_on(async {
            let response = request.send().await?;
            let status = response.status();
            if !status.is_success() {
                bail!("GET {path}: HTTP {status}: {}", response.text().await?);
            }
            Ok(Events { response, pending: String::new() })
        })
    }
}

/// A stream of events.
pub(crate) struct Events {
    response: reqwest::Response,
    pending: String,
}

impl Events {
    /// Returns the next event, skipping comments. Fails when the stream ends or times out.
    pub(crate) fn next(&mut self) -> Result<Event> {
        loop {
            while let Some((block, rest)) = self.pending.split_once("\n\n").map(|(b, r)| (b.to_owned(), r.to_owned())) {
                self.pending = rest;
                if let Some(event) = parse(&block) {
                    return Ok(event);
                }
            }

            let bytes = RUNTIME.block_on(self.response.chunk())?.context("the stream of events ended")?;
            self.pending.push_str(&String::from_utf8_lossy(&bytes));
        }
    }
}

fn json_or_text(text: String) -> Value {
    serde_json::from_str(&text).unwrap_or(Value::String(text))
}

/// Parses one block of an event stream. Returns `None` if it has no data.
fn parse(block: &str) -> Option<Event> {
    let mut event = Event { kind: "message".to_owned(), data: Value::Null };
    let mut data = Vec::new();
    for line in block.lines() {
        match line.split_once(':').map(|(name, value)| (name, value.strip_prefix(' ').unwrap_or(value))) {
            Some(("event", value)) => value.clone_into(&mut event.kind),
            Some(("data", value)) => data.push(value),
            _ => {}
        }
    }
    if data.is_empty() {
        return None;
    }
    event.data = json_or_text(data.join("\n"));
    Some(event)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_block_parses_as_an_event_and_a_comment_does_not() {
        let event = parse("id: 7.0\nevent: elected\ndata: {\"term\":\"3\"}").unwrap();
        assert_eq!((event.kind.as_str(), event.data["term"].as_str()), ("elected", Some("3")));
        assert!(parse(": heartbeat").is_none());
    }

    #[test]
    fn an_event_that_spans_chunks_is_read_whole() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            let text = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nevent\r\n17\r\n: joined\ndata: {}\n\n: hear\r\n6\r\ntbeat\n\r\n0\r\n\r\n";
            stream.write_all(text.as_bytes()).unwrap();
        });
        let mut events = Client::new(port, Duration::from_secs(5)).events("/").unwrap();
        assert_eq!(events.next().unwrap().kind, "joined");
        assert!(events.next().is_err());
        server.join().unwrap();
    }
}
