//! The spans that sidecars export. The snippets of docs/guides/traces.md test those of the SDKs.

use coterie_cli::local::{LocalCluster, PARTITION_GROUP, Plan};
use coterie_conformance::harness::{connect, run_alone, start};
use coterie_conformance::traces::{Collector, MEMORY_GROUP, attribute, prepare_forwarding_cluster};
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::{acquire, get, put};
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Grpc, Http, Primitives as _, Wire, eventually, run};
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use futures_util::{TryStreamExt as _, stream};
use tonic::transport::Identity;

const ENDPOINT: &str = "COTERIE_TRACES_ENDPOINT";

/// Returns a sampled context whose trace ID and span ID are both `id`.
fn traceparent(id: usize) -> String {
    format!("00-{id:032x}-{id:016x}-01")
}

async fn put_over_http(cluster: &LocalCluster, index: usize, traceparent: &str) {
    connect::<Http>(cluster, index).with_traceparent(traceparent).put(put("map", "key", "value")).await.expect("put");
}

/// Sends puts in one message of a stream, and waits for their results.
async fn put_together(cluster: &LocalCluster, puts: Vec<(String, v1::PutRequest)>) {
    let operation = |(id, (traceparent, put))| v1::Operation {
        id,
        traceparent,
        timeout_ms: 30_000,
        request: Some(Request::Put(put)),
        ..Default::default()
    };
    let batch = v1::OperationBatch { operations: (0..).zip(puts).map(operation).collect() };
    let mut client = OperationsClient::connect(cluster.endpoint(0)).await.expect("connect");
    let results = client.stream(stream::iter([batch])).await.expect("open the stream").into_inner();
    results.try_collect::<Vec<_>>().await.expect("read the stream");
}

async fn start_one_member(variables: &[(&str, &str)]) -> LocalCluster {
    let mut cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
    variables.iter().for_each(|(name, value)| cluster.set_variable(name, value));
    start(&cluster, [0]).await;
    cluster
}

async fn trace_all_primitives<W: Wire>(cluster: &LocalCluster, collector: &Collector, group: &str, id: usize) {
    let (plain, name) = (connect::<W>(cluster, 0).in_partition_group(group), format!("secret-{id}"));
    let queue = Queue { group: name.clone(), name: name.clone() };
    // The first use of a name also writes to the registry, and the first claim opens a session.
    plain.put(put(&name, "secret", "secret")).await.expect("put");
    let token = plain.acquire(acquire(&name, 0, 60_000)).await.expect("acquire").token;
    plain.create(&name, None).await.expect("create");
    let mut tasks = plain.consume(&queue, 1).await.expect("consume");

    let traced = plain.with_traceparent(&traceparent(id));
    traced.put(put(&name, "secret", "secret")).await.expect("put");
    traced.entry(get(&name, "secret")).await.expect("get");
    traced.release_lock(&name, token).await.expect("release");
    traced.acquire(acquire(&name, 0, 60_000)).await.expect("acquire");
    traced.acquire(acquire(&name, 0, 60_000)).await.expect_err("the lock is held");
    traced.join(&name, JoinParams::lease(60_000)).await.expect("join");
    traced.submit(v1::SubmitRequest { detached: true, ..queue.task("secret") }).await.expect("submit");
    traced.ack(&queue, &tasks.task().await, None).await.expect("ack");

    collector.expect(&format!("{id:x} > get_entry > forward > read")).await;
    collector.expect(&format!("{id:x} > acquire (lock_held)")).await;
    for operation in ["put_entry", "release_lock", "acquire", "join", "submit_task", "ack_task"] {
        let (local, request) = collector.expect(&format!("{id:x} > {operation}")).await;
        let (leader, proposal) = collector.expect(&format!("{id:x} > {operation} > forward > propose")).await;
        assert!(local == "member-1" && leader != local, "{operation}: {local}, {leader}");
        assert_eq!(proposal.trace_id, (id as u128).to_be_bytes());
        assert_eq!(attribute(&proposal.attributes, "coterie.partition"), format!("{group}/1"), "{operation}");
        let times = [
            request.start_time_unix_nano,
            proposal.start_time_unix_nano,
            proposal.end_time_unix_nano,
            request.end_time_unix_nano,
        ];
        assert!(times.is_sorted_by(|a, b| a < b), "{operation}: {times:?}");
    }
}

#[test]
fn a_trace_reaches_the_leaders_proposal_on_every_wire_and_protocol_without_the_users_data() {
    run(async {
        let collector = Collector::start(None);
        let cluster = prepare_forwarding_cluster(&collector.endpoint);
        start(&cluster, 0..4).await;
        for (group, id) in [(PARTITION_GROUP, 1), (MEMORY_GROUP, 4)] {
            trace_all_primitives::<Http>(&cluster, &collector, group, id).await;
            trace_all_primitives::<Grpc>(&cluster, &collector, group, id + 1).await;
            trace_all_primitives::<Grpc<true>>(&cluster, &collector, group, id + 2).await;
        }

        let succeeds = put("secret-1", "secret", "secret");
        let fails = v1::PutRequest { if_absent: true, ..succeeds.clone() };
        let batch = vec![(String::new(), fails.clone()), (traceparent(7), succeeds), (traceparent(8), fails)];
        put_together(&cluster, batch).await;
        for chain in ["7 > put_entry > forward > propose", "8 > put_entry (revision_mismatch) > forward > propose"] {
            assert_eq!(attribute(&collector.expect(chain).await.1.attributes, "coterie.batch.size"), "3");
        }
        assert!(!format!("{:?}", collector.state()).contains("secret"));
    });
}

#[test]
fn a_sidecar_whose_traces_are_off_exports_nothing_and_passes_no_context_on() {
    run(async {
        let collector = Collector::start(None);
        let mut cluster = prepare_forwarding_cluster(&collector.endpoint);
        start(&cluster, 0..4).await;
        let standard = collector.endpoint.as_str();
        for (own, standard, protocol) in
            [("", "", ""), ("off", standard, ""), ("", standard, "http/protobuf"), ("", "$(UNSET)", "")]
        {
            cluster.set_variable(ENDPOINT, own);
            cluster.set_variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "");
            cluster.set_variable("OTEL_EXPORTER_OTLP_ENDPOINT", standard);
            cluster.set_variable("OTEL_EXPORTER_OTLP_PROTOCOL", protocol);
            cluster.stop(0).await.expect("stop");
            start(&cluster, [0]).await;
            put_over_http(&cluster, 0, &traceparent(1)).await;
        }
        // A member exports in order, so its earlier spans would arrive before these.
        for index in 1..4 {
            put_over_http(&cluster, index, &traceparent(index + 1)).await;
            collector.expect(&format!("{} > put_entry", index + 1)).await;
        }
        assert!(collector.state().spans.iter().all(|(_, span)| span.trace_id != 1_u128.to_be_bytes()));
        assert_eq!(cluster.logs(0).matches("unusable setting, traces are off").count(), 2);
    });
}

#[test]
fn a_malformed_or_unsampled_traceparent_is_ignored() {
    run(async {
        let collector = Collector::start(None);
        let cluster =
            start_one_member(&[(ENDPOINT, ""), ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &collector.endpoint)]).await;
        let (trace, span) = ("0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331");
        for ignored in [
            "nonsense".to_owned(),
            format!("00-{trace}-{span}-00"),
            format!("00-{trace}-{span}"),
            format!("00-{trace}-{span}-+1"),
            format!("00-{trace}-{span}-01-more"),
            format!("ff-{trace}-{span}-01"),
            format!("00-{trace}0-{span}-01"),
            format!("00-{}-{span}-01", trace.to_uppercase()),
            format!("00-{:032}-{span}-01", 0),
            format!("00-{trace}-{:016}-01", 0),
        ] {
            put_over_http(&cluster, 0, &ignored).await;
        }
        put_over_http(&cluster, 0, &format!("cc-{trace}-{:016}-03-of-a-later-version", 1)).await;
        collector.expect("1 > put_entry").await;
        assert_eq!(Vec::from_iter(collector.chains()), ["1 > put_entry", "1 > put_entry > propose"]);
    });
}

#[test]
fn a_failing_collector_is_logged_once_and_gets_spans_over_tls_when_it_is_back() {
    run(async {
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        let ca = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&ca, issued.cert.pem()).expect("write");
        let collector =
            Collector::start(Some(Identity::from_pem(issued.cert.pem(), issued.signing_key.serialize_pem())));
        collector.state().rejections = Some(0);
        let ca = ca.path().to_str().expect("UTF-8");
        let cluster = start_one_member(&[(ENDPOINT, &collector.endpoint), ("COTERIE_TRACES_CA", ca)]).await;
        eventually("two exports have failed", || async {
            put_over_http(&cluster, 0, &traceparent(1)).await;
            collector.state().rejections.take_if(|count| *count >= 2).ok_or_else(|| cluster.logs(0))
        })
        .await;
        put_over_http(&cluster, 0, &traceparent(2)).await;
        collector.expect("2 > put_entry > propose").await;
        assert_eq!(cluster.logs(0).matches("out of order").count(), 1, "{}", cluster.logs(0));
    });
}

#[test]
fn a_collector_that_never_answers_holds_up_neither_requests_nor_the_stop() {
    run_alone(async {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("listen");
        let cluster = start_one_member(&[(ENDPOINT, &silent.local_addr().expect("bound").to_string())]).await;
        put_over_http(&cluster, 0, &traceparent(1)).await;
        // More spans than the queue holds.
        put_together(&cluster, vec![(traceparent(2), put("map", "key", "value")); 5_000]).await;
        assert!(cluster.stop(0).await.expect("stop").expect("it was running").success());
        // The first export was still waiting for its timeout.
        let logs = cluster.logs(0);
        assert!(
            logs.contains("exporting traces") && !logs.contains("no response") && !logs.contains("timed out"),
            "{logs}"
        );
    });
}
