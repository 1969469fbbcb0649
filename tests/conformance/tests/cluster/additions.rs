//! Additions and transactions while the partition's leader is killed.

use std::fmt::Debug;

use coterie_cli::local::LocalCluster;
use coterie_conformance::harness::{connect, grpc, partition_leader};
use coterie_conformance::wire::CallResult;
use coterie_conformance::wire::primitives::{add, transaction};
use coterie_conformance::{Grpc, Http, Primitives as _, Wire as _};
use coterie_proto::v1;
use futures_util::stream::{self, StreamExt as _};
use uuid::Uuid;

use crate::failover::{Protocol, both_protocols, served};

/// Fewer than the outcomes that a partition keeps for one client.
const ADDITIONS: i64 = 60;
const IN_FLIGHT: usize = 16;
const ANSWERED_BEFORE_KILL: usize = 20;

both_protocols!(
    s149_d11_additions_that_are_retried_through_another_sidecar_after_a_failover_count_once,
    s150_s153_transactions_stay_whole_through_a_failover_and_count_once_when_retried,
);

/// Kills a member when some calls are answered, some are in flight, and some are not yet sent.
async fn kill_during<T: Debug>(
    cluster: &LocalCluster,
    member: usize,
    calls: impl Iterator<Item: Future<Output = CallResult<T>>>,
) -> Vec<CallResult<T>> {
    let mut calls = stream::iter(calls).buffered(IN_FLIGHT);
    let mut responses: Vec<_> = calls.by_ref().take(ANSWERED_BEFORE_KILL).collect().await;
    assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    cluster.kill(member).expect("kill");
    responses.extend(calls.collect::<Vec<_>>().await);
    assert!(responses.iter().any(Result::is_err), "the kill interrupts the calls");
    responses
}

async fn s149_d11_additions_that_are_retried_through_another_sidecar_after_a_failover_count_once(protocol: Protocol) {
    let cluster = protocol.start_cluster().await;
    let leader = partition_leader(&cluster, "map", "m", None).await;
    let (doomed, survivor) = (grpc(&cluster, leader), connect::<Http>(&cluster, (leader + 1) % 3));
    let client = Uuid::now_v7();
    let requests: Vec<Uuid> = (0..ADDITIONS).map(|_| Uuid::now_v7()).collect();
    let calls =
        requests.iter().map(async |request| doomed.with_request_id(client, *request).add(add("m", "k", 1)).await);
    let responses = kill_during(&cluster, leader, calls).await;

    let mut sums = Vec::new();
    for (request, first) in requests.iter().zip(responses) {
        let retrying = survivor.with_request_id(client, *request);
        let retried = served("the retry", || retrying.add(add("m", "k", 1))).await;
        assert!(first.as_ref().ok().is_none_or(|first| *first == retried), "{first:?}, and then {retried:?}");
        sums.push(retried.value);
    }
    sums.sort_unstable();
    assert_eq!(sums, Vec::from_iter(1..=ADDITIONS));
    assert_eq!(served("a read", || survivor.text("m", "k")).await, Some(ADDITIONS.to_string()));
}

async fn s150_s153_transactions_stay_whole_through_a_failover_and_count_once_when_retried(protocol: Protocol) {
    let cluster = protocol.start_cluster().await;
    let leader = partition_leader(&cluster, "map", "m", None).await;
    let doomed = grpc(&cluster, leader);
    let (stream, http) =
        (connect::<Grpc<true>>(&cluster, (leader + 1) % 3), connect::<Http>(&cluster, (leader + 2) % 3));
    let change = |key: &str, by| v1::EntryChange { key: key.to_owned(), add: Some(by), ..v1::EntryChange::default() };
    let transfer = || transaction("m", &[], &[change("from", -1), change("to", 1)]);
    let client = Uuid::now_v7();
    let requests: Vec<Uuid> = (0..ADDITIONS).map(|_| Uuid::now_v7()).collect();
    let calls =
        requests.iter().map(async |request| doomed.with_request_id(client, *request).transact(transfer()).await);
    let responses = kill_during(&cluster, leader, calls).await;

    let mut balances = Vec::new();
    for (request, first) in requests.iter().zip(responses) {
        let (stream, http) = (stream.with_request_id(client, *request), http.with_request_id(client, *request));
        let retried = served("the retry", || stream.transact(transfer())).await;
        assert!(first.as_ref().ok().is_none_or(|first| *first == retried), "{first:?}, and then {retried:?}");
        assert_eq!(served("the second retry", || http.transact(transfer())).await, retried);
        balances.push((retried.results[1].sum, retried.results[0].sum));
    }
    balances.sort_unstable();
    assert_eq!(balances, (1..=ADDITIONS).map(|moved| (moved, -moved)).collect::<Vec<_>>());
    assert_eq!(served("a read", || http.text("m", "to")).await, Some(ADDITIONS.to_string()));
}
