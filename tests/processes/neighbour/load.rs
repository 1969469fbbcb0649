//! Makes all calls of a load at once, and counts their outcomes.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use coterie_cli::local::LocalMember;
use futures_util::future::join_all;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::{HeaderMap, Response};
use tokio::time::{sleep, timeout};

use crate::bursts::{Load, Reader};
use crate::connection::{self, GrpcConnection, OperationResult};
use crate::request::{Api, EncodedRequest, Variables, Wire, encode};

/// The memory for requests that differ in more than a shared value. Further calls repeat them.
const REQUESTS_BYTES_MAX: usize = 16 << 20;
/// The pause of a slow reader after each frame or result.
const SLOW_PAUSE: Duration = Duration::from_millis(50);
/// When an impatient reader gives up.
const IMPATIENCE: Duration = Duration::from_millis(200);
/// Stands for an error code where the connection broke.
const BROKEN: &str = "broken";

/// The outcomes of a load's calls. A stream succeeds when it begins, and may fail later too.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) successes: usize,
    /// By error code.
    pub(crate) refusals: BTreeMap<String, usize>,
    /// The text of the first refusal.
    pub(crate) first_refusal: Option<String>,
}

/// A load whose requests are ready.
pub(crate) struct Generator {
    sidecar: Arc<LocalMember>,
    pub(crate) load: Load,
    is_streaming: bool,
    requests: Vec<EncodedRequest>,
    pub(crate) tally: RefCell<Tally>,
}

impl Generator {
    pub(crate) fn new(sidecar: Arc<LocalMember>, load: Load, variables: &Variables) -> Result<Self> {
        let (mut requests, mut bytes) = (Vec::new(), 0);
        while requests.len() < load.count && bytes < REQUESTS_BYTES_MAX {
            let request = encode(load.call, load.wire, variables.request(load.call, requests.len())?)?;
            bytes += request.own.len();
            requests.push(request);
        }
        let is_streaming = Api::get().method(load.call).is_server_streaming();
        Ok(Self { sidecar, load, is_streaming, requests, tally: RefCell::default() })
    }

    /// Returns whether the load keeps calls or connections open until it is dropped.
    pub(crate) fn is_endless(&self) -> bool {
        match self.load.reader {
            Reader::Prompt => self.is_streaming,
            Reader::Impatient => false,
            Reader::Slow | Reader::Stalled | Reader::Idle => true,
        }
    }

    /// Makes the first call alone, and reads its answer or the start of its stream.
    pub(crate) async fn call_once(&self) {
        self.make(1, Reader::Prompt, true).await;
    }

    /// Makes all calls.
    pub(crate) async fn run(&self) {
        self.make(self.load.count, self.load.reader, false).await;
    }

    async fn make(&self, count: usize, reader: Reader, ends_once_begun: bool) {
        let connections = if self.load.wire == Wire::Http { count } else { self.load.connections.min(count) };
        let shares = (0..connections).map(|first| async move {
            let indexes: Vec<usize> = (first..count).step_by(connections).collect();
            if let Err(error) = self.over_connection(&indexes, reader, ends_once_begun).await {
                self.refused(BROKEN, &format!("{error:#}"));
            }
        });
        join_all(shares).await;
    }

    async fn over_connection(&self, indexes: &[usize], reader: Reader, ends_once_begun: bool) -> Result<()> {
        if reader == Reader::Idle {
            let _socket = connection::connect(self.sidecar.api_port).await?;
            return pending().await;
        }
        match self.load.wire {
            Wire::Stream => self.over_stream(indexes, reader, ends_once_begun).await,
            Wire::Http => {
                let response = self.call_over_http(self.request(indexes[0]), reader);
                self.exchange(response, reader, ends_once_begun).await;
                Ok(())
            }
            Wire::Grpc => {
                let connection = GrpcConnection::open(self.sidecar.api_port).await?;
                let responses = indexes.iter().map(|index| connection.call(self.request(*index), self.is_streaming));
                join_all(responses.map(|response| self.exchange(response, reader, ends_once_begun))).await;
                Ok(())
            }
        }
    }

    async fn call_over_http(&self, request: &EncodedRequest, reader: Reader) -> Result<Response<Incoming>> {
        // The kernel takes megabytes of unread answers off the sidecar for each loopback connection. A Unix socket
        // leaves them with the sidecar, which has none if its path is too long.
        if reader == Reader::Stalled && self.sidecar.socket().exists() {
            return connection::http(connection::connect_unix(&self.sidecar.socket()).await?, request).await;
        }
        connection::http(connection::connect(self.sidecar.api_port).await?, request).await
    }

    async fn over_stream(&self, indexes: &[usize], reader: Reader, ends_once_begun: bool) -> Result<()> {
        let connection = GrpcConnection::open(self.sidecar.api_port).await?;
        let (sender, mut results) = connection.open_operations().await?;
        let field = Api::get().operation(self.load.call).expect("only operations are drawn for this wire");
        let ids = || indexes.iter().map(|index| *index as u64 + 1);
        for (id, index) in ids().zip(indexes) {
            sender.send(id, field, self.request(*index));
        }

        let read = async {
            let mut open: HashSet<u64> = ids().collect();
            while !open.is_empty() {
                let (id, result) = results.next().await?;
                let is_last = match &result {
                    OperationResult::Response(_) => !self.is_streaming,
                    OperationResult::Begun => ends_once_begun,
                    OperationResult::Failure(_) | OperationResult::Ended => true,
                };
                match result {
                    OperationResult::Response(_) if self.is_streaming => {}
                    OperationResult::Response(_) | OperationResult::Begun => self.succeeded(),
                    OperationResult::Failure(failure) => self.refused(&failure.code, &failure.message),
                    OperationResult::Ended => {}
                }
                if is_last {
                    open.remove(&id);
                }
                pause(reader).await;
            }
            Ok(())
        };

        match reader {
            Reader::Prompt | Reader::Slow => read.await,
            Reader::Stalled | Reader::Idle => pending().await,
            Reader::Impatient => {
                let outcome = timeout(IMPATIENCE, read).await.unwrap_or(Ok(()));
                ids().for_each(|id| sender.cancel(id));
                sleep(IMPATIENCE).await;
                outcome
            }
        }
    }

    /// Completes one gRPC or HTTP call, as far as the reader does.
    async fn exchange(&self, response: impl Future<Output = Result<Response<Incoming>>>, reader: Reader, brief: bool) {
        let read = async { self.read(response.await?, reader, brief).await };
        let outcome = match reader {
            Reader::Impatient => timeout(IMPATIENCE, read).await.unwrap_or(Ok(())),
            Reader::Prompt | Reader::Slow | Reader::Stalled | Reader::Idle => read.await,
        };
        if let Err(error) = outcome {
            self.refused(BROKEN, &format!("{error:#}"));
        }
    }

    async fn read(&self, response: Response<Incoming>, reader: Reader, ends_once_begun: bool) -> Result<()> {
        let (head, mut body) = response.into_parts();
        if !head.status.is_success() {
            let problem: serde_json::Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
            self.refused(problem["code"].as_str().unwrap_or(head.status.as_str()), &problem.to_string());
            return Ok(());
        }
        if self.counts_grpc_error(&head.headers) {
            return Ok(());
        }

        let succeeds_early = self.is_streaming || reader == Reader::Stalled;
        if succeeds_early {
            self.succeeded();
        }
        if reader == Reader::Stalled {
            return pending().await;
        }
        if self.is_streaming && ends_once_begun {
            return Ok(());
        }

        while let Some(frame) = body.frame().await {
            if frame?.trailers_ref().is_some_and(|trailers| self.counts_grpc_error(trailers)) {
                return Ok(());
            }
            pause(reader).await;
        }
        if !succeeds_early {
            self.succeeded();
        }
        Ok(())
    }

    /// Counts the error in these headers or trailers, and returns whether they have one.
    fn counts_grpc_error(&self, headers: &HeaderMap) -> bool {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let Some(status) = text("grpc-status").filter(|status| *status != "0") else { return false };
        self.refused(
            text("coterie-code").unwrap_or(&format!("grpc-{status}")),
            text("grpc-message").unwrap_or_default(),
        );
        true
    }

    fn request(&self, index: usize) -> &EncodedRequest {
        &self.requests[index % self.requests.len()]
    }

    fn succeeded(&self) {
        self.tally.borrow_mut().successes += 1;
    }

    fn refused(&self, code: &str, message: &str) {
        let mut tally = self.tally.borrow_mut();
        *tally.refusals.entry(code.to_owned()).or_default() += 1;
        tally.first_refusal.get_or_insert_with(|| format!("{code}: {message}"));
    }
}

async fn pause(reader: Reader) {
    if reader == Reader::Slow {
        sleep(SLOW_PAUSE).await;
    }
}
