//! Operations that share a message of a stream.

use std::collections::BTreeMap;

use coterie_cli::local::LocalCluster;
use coterie_client::Client;
use coterie_conformance::harness::start_cluster;
use coterie_conformance::run;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::result::Response;
use futures_util::stream;

const GROUP: &str = "crew";
const QUEUE: &str = "mail";

/// Sends the requests in one message of a stream, and returns their results in the same order.
async fn send_together(cluster: &LocalCluster, requests: impl IntoIterator<Item = Request>) -> Vec<Response> {
    // Only operations with the same timeout share a batch.
    let timeout_ms = |id| if id == 2 { 29_000 } else { 30_000 };
    let operation =
        |(id, request)| v1::Operation { id, timeout_ms: timeout_ms(id), request: Some(request), ..Default::default() };
    let batch = v1::OperationBatch { operations: (0..).zip(requests).map(operation).collect() };
    let mut client = OperationsClient::connect(cluster.endpoint(0)).await.expect("connect");
    let mut batches = client.stream(stream::iter([batch])).await.expect("open the stream").into_inner();
    let mut results = BTreeMap::new();
    while let Some(batch) = batches.message().await.expect("read the stream") {
        results.extend(batch.results.into_iter().map(|result| (result.id, result.response.expect("a response"))));
    }
    results.into_values().collect()
}

fn submit(value: impl Into<bytes::Bytes>, key: &str, priority: u32) -> Request {
    let (group, queue, key, value) = (GROUP.to_owned(), QUEUE.to_owned(), key.to_owned(), value.into());
    Request::Submit(v1::SubmitRequest { group, queue, value, key, priority, detached: true, ..Default::default() })
}

fn ack(task: u64, attempt: u32) -> Request {
    let (group, queue) = (GROUP.to_owned(), QUEUE.to_owned());
    Request::Ack(v1::AckRequest { group, queue, task, attempt, ..Default::default() })
}

/// Returns the task of a submission, 0 for an ack, or the code of a failure.
fn outcome(response: &Response) -> Result<u64, &str> {
    match response {
        Response::Submit(state) => Ok(state.task),
        Response::Ack(_) => Ok(0),
        Response::Failure(failure) => Err(&failure.code),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_task_operations_of_one_message_keep_their_order_and_have_their_own_results() {
    run(async {
        let cluster = start_cluster().await;
        let group = Client::connect(&cluster.endpoint(1)).expect("a valid endpoint").group(GROUP);
        group.create(None).await.expect("create");
        // The third operation has a batch of its own, which the later ones must not overtake.
        let large = || submit(vec![0; 200_000], "", 0);
        let requests = [submit("a", "once", 0), submit("b", "", 256), large(), submit("c", "once", 0), large()];
        let submitted = send_together(&cluster, requests.into_iter().chain([submit("d", "", 0)])).await;
        let outcomes: Vec<_> = submitted.iter().map(outcome).collect();
        assert_eq!((outcomes[1], outcomes[3]), (Err("invalid_argument"), outcomes[0]));
        let tasks = [0, 2, 4, 5].map(|at| outcomes[at].expect("accepted"));
        assert!(tasks.is_sorted_by(|earlier, later| earlier < later), "{tasks:?}");

        let mut consumer = group.queue(QUEUE).consume(2);
        let mut held = Vec::new();
        for _ in 0..2 {
            held.push(consumer.next().await.expect("a task").expect("a task"));
        }
        let acks = [ack(tasks[0], 1), ack(tasks[0], 1), ack(tasks[1], 0), ack(tasks[1], 1)];
        let acked = send_together(&cluster, acks).await;
        let outcomes: Vec<_> = acked.iter().map(outcome).collect();
        assert_eq!(outcomes, [Ok(0), Err("task_unknown"), Err("invalid_argument"), Ok(0)]);
    });
}

#[test]
fn a_release_does_not_overtake_the_puts_before_it_in_its_message() {
    run(async {
        let cluster = LocalCluster::start(1).await.expect("start a cluster with one partition");
        let put = || Request::Put(v1::PutRequest { map: "work".to_owned(), key: "a".to_owned(), ..Default::default() });
        let lock = "nightly".to_owned();
        let acquire = Request::Acquire(v1::AcquireRequest { lock: lock.clone(), ttl_ms: 30_000, ..Default::default() });
        // The first put creates the map, so that the second joins a batch.
        let first = send_together(&cluster, [put(), acquire]).await;
        let [Response::Put(_), Response::Acquire(acquired)] = &first[..] else { panic!("{first:?}") };

        let release =
            Request::ReleaseLock(v1::ReleaseLockRequest { lock, token: acquired.token, ..Default::default() });
        let second = send_together(&cluster, [put(), release]).await;
        let [Response::Put(written), Response::ReleaseLock(released)] = &second[..] else { panic!("{second:?}") };
        assert!(written.revision < released.revision, "{second:?}");
    });
}
