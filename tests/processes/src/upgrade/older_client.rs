//! A released client sidecar, which may know neither shards nor sequences, in a group that uses both.

use anyhow::{Context as _, Result, ensure};
use reqwest::{Method, Response};
use serde_json::Value;

use super::{CLIENT, Upgrade};

/// A member that runs this build.
const CURRENT: usize = 0;

/// A stream of server-sent events.
struct EventStream {
    response: Response,
    unread: String,
}

impl EventStream {
    /// Returns the data of the next event with this name.
    async fn next(&mut self, name: &str) -> Result<Value> {
        loop {
            let Some(end) = self.unread.find("\n\n") else {
                let chunk =
                    self.response.chunk().await?.with_context(|| format!("the stream ended before `{name}`"))?;
                self.unread.push_str(std::str::from_utf8(&chunk)?);
                continue;
            };

            let event: String = self.unread.drain(..end + 2).collect();
            let field = |prefix| event.lines().find_map(|line| line.strip_prefix(prefix));
            if field("event: ") == Some(name) {
                return Ok(serde_json::from_str(field("data: ").context("an event has no data")?)?);
            }
        }
    }
}

impl Upgrade<'_> {
    /// Checks that the released client joins, watches and consumes as before, and decodes all that it is sent.
    pub(super) async fn check_older_client(&self) -> Result<()> {
        let mut joined = self.stream("members?presence=stream").await?;
        joined.next("joined").await?;
        self.call(CURRENT, Method::POST, "members", r#"{"shards": 8, "ttl_ms": 600000}"#).await?;
        self.call(CURRENT, Method::POST, "members", r#"{"shards": 8, "rebalance_delay_ms": 0}"#).await?;
        self.call(CURRENT, Method::POST, "members", "{}").await?;
        for _ in 0..3 {
            joined.next("joined").await?;
        }

        let mut submitted = Vec::new();
        for _ in 0..2 {
            let response = self.call(CURRENT, Method::POST, "queues/mail/tasks?sequence=s&detached=true", "x").await?;
            submitted.push(response.json::<Value>().await?["task"].take());
        }
        for listing in ["queues", "queues/mail", "queues/mail/waiting"] {
            self.call(CLIENT, Method::GET, listing, "").await?;
        }

        let mut tasks = self.stream("queues/mail/tasks?credit=2").await?;
        for expected in submitted {
            let task = tasks.next("task").await?;
            ensure!(task["task"] == expected, "task {expected} is next in its sequence, not {task}");
            let id = expected.as_str().context("a task's ID is a string")?;
            self.call(CLIENT, Method::POST, &format!("queues/mail/tasks/{id}/ack?attempt=1"), "").await?;
        }

        ensure!(!self.cluster.logs(CLIENT).contains("could not be decoded"), "the client was sent a newer format");
        self.report("a client of the earlier release works in a group with shards and sequences");
        Ok(())
    }

    async fn stream(&self, path: &str) -> Result<EventStream> {
        Ok(EventStream { response: self.call(CLIENT, Method::GET, path, "").await?, unread: String::new() })
    }

    async fn call(&self, sidecar: usize, method: Method, path: &str, body: &'static str) -> Result<Response> {
        let url = format!("{}/v1/groups/mixed/{path}", self.cluster.endpoint(sidecar));
        let response = self.http.request(method, url).body(body).send().await?;
        ensure!(response.status().is_success(), "{path}: {}", response.text().await?);
        Ok(response)
    }
}
