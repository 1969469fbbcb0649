//! What a member sends to a client sidecar that has too little memory for all answers at once.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use coterie_env::{Env, Listener, Network, Stream};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::result::Response;
use futures_util::future::join_all;
use tokio_stream::StreamExt as _;
use tokio_util::io::InspectReader;

use crate::broken_link::until;
use crate::budgets::{LIMIT_BYTES, channel, limited, patient};
use crate::client_sidecars::ready_member;
use crate::common::begin_client;

const VALUE_BYTES: usize = 256 << 10;
/// Their answers are six times the client sidecar's budget.
const READS: usize = 96;

/// Counts the bytes that arrive on the connections that a sidecar opens.
struct CountingNetwork(Arc<AtomicUsize>);

#[async_trait::async_trait]
impl Network for CountingNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let (socket, received) = (coterie_env::real().network.connect(address).await?, Arc::clone(&self.0));
        Ok(Box::new(InspectReader::new(socket, move |bytes| _ = received.fetch_add(bytes.len(), Ordering::Relaxed))))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        coterie_env::real().network.listen(address).await
    }
}

#[tokio::test]
async fn a_member_encodes_no_answer_for_which_the_reader_has_no_room() {
    let (member, received) = (ready_member().await, Arc::new(AtomicUsize::new(0)));
    let env = Env { network: Arc::new(CountingNetwork(Arc::clone(&received))), ..limited(LIMIT_BYTES) };
    let (client, port) = begin_client(env, "pod", &member.node, 60_000).await;
    until(|| client.ready().is_ok()).await;
    let values_received = || received.swap(0, Ordering::Relaxed) / VALUE_BYTES;

    let maps = MapsClient::new(channel(port).await);
    let value = vec![7; VALUE_BYTES].into();
    maps.clone().put(v1::PutRequest { map: "m".into(), key: "k".into(), value, ..Default::default() }).await.unwrap();
    let get = v1::GetEntryRequest { map: "m".into(), key: "k".into(), ..Default::default() };

    let unary = async |_| maps.clone().get(patient(get.clone())).await.unwrap().into_inner().entry.unwrap().value.len();
    assert_eq!(join_all((0..READS).map(unary)).await, [VALUE_BYTES; READS]);
    assert_eq!(values_received(), READS);

    let request = Some(Request::Get(get));
    let operation = |id| v1::Operation { id, request: request.clone(), timeout_ms: 60_000, ..Default::default() };
    let batch = v1::OperationBatch { operations: (1..=READS as u64).map(operation).collect() };
    let batches = tokio_stream::once(batch).chain(tokio_stream::pending());
    let mut stream = OperationsClient::new(channel(port).await).stream(batches).await.unwrap().into_inner();
    let mut results = Vec::new();
    while results.len() < READS {
        results.extend(stream.message().await.unwrap().unwrap().results);
    }
    assert!(results.iter().all(|result| matches!(result.response, Some(Response::Get(_)))));
    assert_eq!(values_received(), READS);
}
