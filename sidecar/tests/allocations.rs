//! What a member allocates for its answers. This is a program of its own, because counting slows every allocation down.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod common;

use std::sync::Arc;
use std::time::Duration;

use coterie_env::{Env, FixedMemory};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::result::Response;
use coterie_sidecar::Node;
use futures_util::stream::{self, StreamExt as _};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::common::operations::patient_batch;
use crate::common::{Sidecar, begin_client};

const VALUE_BYTES: usize = 256 << 10;
/// Their answers are six times the budget of a client sidecar with `LIMIT_BYTES`.
const READS: u64 = 96;
const LIMIT_BYTES: u64 = 64 << 20;

/// Starts a client sidecar, and stores the value. Returns the node and the address of its API.
async fn begin_pod(member: Arc<Sidecar>) -> (Node, String) {
    let env = Env { memory: Arc::new(FixedMemory(Some(LIMIT_BYTES))), ..coterie_env::real() };
    let (client, port) = begin_client(env, "pod", &member.node, 60_000).await;
    while client.ready().is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }

    let (api, value) = (format!("http://127.0.0.1:{port}"), vec![7; VALUE_BYTES].into());
    let put = v1::PutRequest { map: "m".into(), key: "k".into(), value, ..Default::default() };
    MapsClient::connect(api.clone()).await.unwrap().put(put).await.unwrap();
    (client, api)
}

/// Reads the value `READS` times, so many at once.
async fn read(api: String, at_once: u64) {
    let get = v1::GetEntryRequest { map: "m".into(), key: "k".into(), ..Default::default() };
    let batch = patient_batch(1..=at_once, &Request::Get(get));
    let (sender, batches) = mpsc::channel(1);
    let results = OperationsClient::connect(api).await.unwrap().stream(ReceiverStream::new(batches)).await.unwrap();
    let mut results = results.into_inner().flat_map(|batch| stream::iter(batch.unwrap().results));

    for _ in 0..READS / at_once {
        sender.send(batch.clone()).await.unwrap();
        for _ in 0..at_once {
            let result = results.next().await.unwrap();
            assert!(matches!(result.response, Some(Response::Get(_))), "{result:?}");
        }
    }
}

#[test]
fn a_member_encodes_no_answer_for_which_the_reader_has_no_room() {
    // Only the member runs on this thread, whose allocations are counted.
    let (here, elsewhere) = (Builder::new_current_thread().enable_all().build().unwrap(), Runtime::new().unwrap());
    let member = Arc::new(here.block_on(Sidecar::start()));
    let (_client, api) = here.block_on(elsewhere.spawn(begin_pod(Arc::clone(&member)))).unwrap();

    let [one_by_one, all_at_once] = [1, READS].map(|at_once| {
        allocation_counter::measure(|| here.block_on(elsewhere.spawn(read(api.clone(), at_once))).unwrap()).bytes_total
    });
    let one_more_copy = READS * VALUE_BYTES as u64;
    assert!(one_by_one >= one_more_copy, "the member has encoded each answer");
    assert!(all_at_once < one_by_one + one_more_copy / 2, "{all_at_once} bytes, and {one_by_one} one by one");
}
