//! A test client for the operations stream.

use std::collections::BTreeMap;

use coterie_proto::v1;
use coterie_proto::v1::map_event::Kind;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::result::Response;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::Sidecar;

/// Returns copies of a request that do not time out while a test fills a limit.
pub fn patient_batch(ids: impl IntoIterator<Item = u64>, request: &Request) -> v1::OperationBatch {
    let operation = |id| v1::Operation { id, timeout_ms: 60_000, request: Some(request.clone()), ..Default::default() };
    v1::OperationBatch { operations: ids.into_iter().map(operation).collect() }
}

/// An operations stream, with a buffer of the results that the test has not read yet.
pub struct Operations {
    pub sender: mpsc::Sender<v1::OperationBatch>,
    results: Streaming<v1::ResultBatch>,
    buffered: BTreeMap<u64, Vec<Response>>,
}

impl Operations {
    pub async fn open(sidecar: &Sidecar) -> Self {
        let (sender, receiver) = mpsc::channel(64);
        let mut client = OperationsClient::new(sidecar.channel().await);
        let results = client.stream(ReceiverStream::new(receiver)).await.unwrap().into_inner();
        Self { sender, results, buffered: BTreeMap::new() }
    }

    pub async fn send(&self, operations: impl IntoIterator<Item = (u64, Request)>) {
        let operation = |(id, request)| v1::Operation { id, request: Some(request), ..v1::Operation::default() };
        let operations = operations.into_iter().map(operation).collect();
        self.sender.send(v1::OperationBatch { operations }).await.unwrap();
    }

    /// Returns the next result of an operation.
    pub async fn next(&mut self, id: u64) -> Response {
        loop {
            if let Some(buffered) = self.buffered.get_mut(&id).filter(|buffered| !buffered.is_empty()) {
                return buffered.remove(0);
            }
            for result in self.results.message().await.unwrap().expect("the stream stays open").results {
                match result.response.unwrap() {
                    Response::Begun(_) => {}
                    response => self.buffered.entry(result.id).or_default().push(response),
                }
            }
        }
    }

    pub async fn call(&mut self, id: u64, request: Request) -> Response {
        self.send([(id, request)]).await;
        self.next(id).await
    }

    pub async fn event(&mut self, id: u64) -> Kind {
        match self.next(id).await {
            Response::Event(event) => event.kind.unwrap(),
            other => panic!("{other:?} is not an event"),
        }
    }
}
