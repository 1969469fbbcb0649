//! Bad input is rejected with a code and a message, and the sidecar keeps running.

use std::collections::{BTreeMap, BTreeSet};

use coterie_conformance::harness::{clients, shared_sidecars, uses_client_sidecars};
use coterie_conformance::wait::WAIT_TIMEOUT;
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::put;
use coterie_conformance::{Grpc, Http, Primitives as _, Wire, all_wires, run_shared, unique_name};
use coterie_proto::v1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Asserts that the sidecar responds and has never restarted.
async fn assert_still_running<W: Wire>(wire: &W) {
    let status = wire.status().await.expect("the sidecar still responds");
    assert_eq!(status.start_counter, u64::from(!uses_client_sidecars()), "the sidecar never restarted");
}

all_wires! {
    async fn metadata_above_its_limit_is_rejected_with_the_limit<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let params = JoinParams { metadata: BTreeMap::from([("x".to_owned(), "x".repeat(17 << 10))]), ..JoinParams::default() };
        let failure = a.join(&unique_name("metadata"), params).await.expect_err("16 KiB at most");
        failure.assert_rejects("too_large", "metadata", &["within 16384 bytes"]);
    }

    async fn an_unknown_group_is_named<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let group = unique_name("absent");
        let failures = [
            a.get(&group).await.expect_err("get").to_owned(),
            a.leave(&group, 7).await.expect_err("leave"),
            a.delete(&group).await.expect_err("delete"),
            a.step_down(&group, 0).await.expect_err("step down"),
            match a.watch(&group, "").await {
                Err(failure) => failure,
                Ok(mut watch) => watch.end().await.expect("the watch fails"),
            },
        ];
        for failure in failures {
            assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("group_unknown", "never"), "{failure}");
            assert!(failure.message.contains(&group), "{failure}");
        }
    }

    async fn a_name_of_10_kb_is_rejected_with_the_limit<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let long = "n".repeat(10_000);
        for failure in [a.create(&long, None).await.expect_err("create"), a.get(&long).await.expect_err("get")] {
            assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("invalid_argument", "never"), "{failure}");
            assert!(failure.message.contains("253"), "the error names the limit: {failure}");
            assert!(failure.message.len() < 1_000, "the error does not repeat the name: {failure}");
        }
        assert_still_running(&a).await;
    }

    async fn values_out_of_range_are_rejected_with_the_range<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let group = unique_name("range");
        let config = v1::GroupConfig { release_timeout_ms: Some(3_600_001), max_members: None };
        let failures = [
            a.join(&group, JoinParams::lease(1)).await.expect_err("a lease of a millisecond"),
            a.join(&group, JoinParams::lease(u64::MAX)).await.expect_err("an unbounded lease"),
            a.create(&group, Some(config)).await.expect_err("more than an hour"),
            a.create(&group, Some(v1::GroupConfig { release_timeout_ms: None, max_members: Some(16_001) }))
                .await
                .expect_err("too many members"),
        ];
        for failure in failures {
            assert_eq!(failure.code, "invalid_argument", "{failure}");
            assert!(!failure.message.is_empty());
        }
        let failure = a.get(&group).await.expect_err("the group was not created");
        assert_eq!(failure.code, "group_unknown", "{failure}");
    }

    async fn unusual_names_are_preserved_and_invalid_names_are_rejected<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        for odd in ["a.b_c-d~", "two words", "Größe", "%2F"] {
            let odd = unique_name(odd);
            assert_eq!(a.create(&odd, None).await.expect("create").name, odd);
            assert_eq!(b.get(&odd).await.expect("get").name, odd);
        }
        for wrong in ["", "a/b", "a\nb"] {
            let failure = a.create(wrong, None).await.expect_err("an invalid name");
            // Over HTTP, an empty name makes a different path.
            assert!(matches!(failure.code.as_str(), "invalid_argument" | "not_found"), "{wrong:?}: {failure}");
        }
    }
}

/// One size above the limit, and one far above it.
const TOO_LARGE: [usize; 2] = [2 << 20, 100_000_000];

#[test]
fn grpc_a_request_of_2_or_100_mb_is_rejected_and_the_process_survives() {
    run_shared(|| async {
        let [a, ..] = clients::<Grpc>().await;
        for bytes in TOO_LARGE {
            let metadata = BTreeMap::from([("x".to_owned(), "x".repeat(bytes))]);
            // The sidecar rejects the request by its length, and then resets the rest of the stream.
            let params = JoinParams { metadata, ..JoinParams::default() };
            let failure = a.join(&unique_name("large"), params).await.expect_err("too large");
            assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("too_large", "never"), "{failure}");
            assert_eq!(failure.status, "OutOfRange", "{failure}");
            assert!(failure.message.contains("limit") && failure.message.contains("1048576"), "{failure}");
            assert_still_running(&a).await;
        }
    });
}

#[test]
fn http_a_request_of_2_or_100_mb_is_rejected_before_its_body_and_the_process_survives() {
    run_shared(|| async {
        let [a, ..] = clients::<Http>().await;
        for bytes in TOO_LARGE {
            let (head, problem) = send_oversized_head(bytes).await;
            assert!(head.starts_with("http/1.1 413 "), "{head}");
            assert!(head.contains("content-type: application/problem+json"), "{head}");
            assert!(head.contains("connection: close"), "{head}");
            let words = (problem["code"].as_str(), problem["retry"].as_str());
            assert_eq!(words, (Some("too_large"), Some("never")), "{problem}");
            assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains("1048576 bytes")), "{problem}");
            assert_still_running(&a).await;
        }
    });
}

/// Announces a body of `bytes` and sends only its first few kB, because a client that sends all of it may see a broken
/// connection instead of the response. Returns the response head in lower case, and the body.
async fn send_oversized_head(bytes: usize) -> (String, serde_json::Value) {
    let endpoint = shared_sidecars().await[0].endpoint();
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://")).await.expect("connect");
    let head = format!(
        "POST /v1/groups/x/members HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         content-length: {bytes}\r\n\r\n{{\"metadata\":{{\"x\":\"{}",
        "x".repeat(4_000)
    );
    stream.write_all(head.as_bytes()).await.expect("send");
    let mut response = String::new();
    let read = async {
        let mut bytes = [0; 4096];
        loop {
            let count = stream.read(&mut bytes).await.expect("a response");
            response.push_str(str::from_utf8(&bytes[..count]).expect("text"));
            let whole = response.split_once("\r\n\r\n").map(|(head, body)| (head, serde_json::from_str(body)));
            if let Some((head, Ok(problem))) = whole {
                return (head.to_ascii_lowercase(), problem);
            }
            assert!(count > 0, "the connection ended after {response:?}");
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, read).await.expect("the sidecar does not wait for the body")
}

/// Sends a raw HTTP request. Returns the status, the content type and the body.
async fn raw_request(
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> (u16, String, serde_json::Value) {
    let endpoint = shared_sidecars().await[0].endpoint();
    let method = method.parse().expect("a method");
    let mut request =
        coterie_workloads::http::client().request(method, format!("{endpoint}{path}")).body(body.to_owned());
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.expect("a response");
    let status = response.status().as_u16();
    let kind =
        response.headers().get("content-type").and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let text = response.text().await.expect("a body");
    (status, kind, serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error} in {text:?}")))
}

#[test]
fn http_bad_input_gets_a_problem_with_a_code_and_a_sentence() {
    const JSON: (&str, &str) = ("content-type", "application/json");
    type Case = (&'static str, &'static str, &'static [(&'static str, &'static str)], &'static str, u16, &'static str);
    // Method, path, headers, body, expected status, expected code.
    const CASES: [Case; 13] = [
        ("PUT", "/v1/groups/http-bad", &[JSON], "{", 400, "invalid_argument"),
        ("PUT", "/v1/groups/http-bad", &[JSON], "[1,2]", 400, "invalid_argument"),
        ("PUT", "/v1/groups/http-bad", &[JSON], r#"{"confog":{}}"#, 400, "invalid_argument"),
        ("POST", "/v1/groups/http-bad/members", &[JSON], r#"{"ttl_ms":"soon"}"#, 400, "invalid_argument"),
        ("POST", "/v1/groups/http-bad/step-down", &[JSON], r#"{"if_term":0}"#, 400, "invalid_argument"),
        ("POST", "/v1/groups/http-bad/step-down", &[JSON], r#"{"if_term":null}"#, 400, "invalid_argument"),
        ("POST", "/v1/groups/http-bad/queues/q/tasks?retention-ms=0", &[], "", 400, "invalid_argument"),
        ("PATCH", "/v1/groups/http-bad", &[JSON], r#"{"config":{},"if_config_revision":0}"#, 400, "invalid_argument"),
        ("DELETE", "/v1/groups/http-bad/members/seven", &[], "", 400, "invalid_argument"),
        ("GET", "/v1/groups/http-bad?consistency=maybe", &[], "", 400, "invalid_argument"),
        ("GET", "/v1/groups/http-bad", &[("coterie-client-id", "me")], "", 400, "invalid_argument"),
        ("GET", "/v1/nothing", &[], "", 404, "not_found"),
        ("GET", "/v1/groups/no-such-group", &[], "", 404, "group_unknown"),
    ];
    run_shared(|| async {
        for (method, path, headers, body, status, code) in CASES {
            let (got, kind, problem) = raw_request(method, path, headers, body).await;
            let shown = format!("{method} {path} {body}: {got} {problem}");
            assert_eq!((got, kind.as_str()), (status, "application/problem+json"), "{shown}");
            assert_eq!(problem["code"], code, "{shown}");
            assert!(problem["detail"].as_str().is_some_and(|detail| detail.len() > 10), "{shown}");
        }
    });
}

#[test]
fn a_deletion_whose_client_has_resolved_two_dots_leaves_the_map_and_the_group() {
    run_shared(|| async {
        let ([wire, ..], name) = (clients::<Http>().await, unique_name("dots"));
        wire.put(put(&name, "ada", "signed in")).await.expect("put");
        wire.create(&name, None).await.expect("create");

        // These are left of `/v1/maps/NAME/entries/..` and `/v1/groups/NAME/members/..`.
        for parent in [format!("/v1/maps/{name}"), format!("/v1/groups/{name}")] {
            for query in ["", "?confirm=", "?confirm=true"] {
                let (status, _, problem) = raw_request("DELETE", &format!("{parent}{query}"), &[], "").await;
                let names_fix = problem["detail"].as_str().is_some_and(|it| it.contains(&format!("`confirm={name}`")));
                assert!(status == 400 && names_fix, "{parent}{query}: {status} {problem}");
            }
            assert_eq!(raw_request("DELETE", &format!("{parent}/"), &[], "").await.0, 404);
        }
        assert_eq!(wire.text(&name, "ada").await.expect("get").as_deref(), Some("signed in"));
        wire.get(&name).await.expect("the group exists");
    });
}

/// Every path of the HTTP API.
const PATHS: &[&str] = &[
    "/v1/maps",
    "/v1/locks",
    "/v1/queues",
    "/v1/groups/{group}/queues",
    "/openapi.json",
    "/v1/consumers/{tag}/drain",
    "/v1/consumers/{tag}/heartbeat",
    "/v1/groups",
    "/v1/groups/{group}",
    "/v1/groups/{group}/members",
    "/v1/groups/{group}/members/{member}",
    "/v1/groups/{group}/members/{member}/candidate",
    "/v1/groups/{group}/members/{member}/evict",
    "/v1/groups/{group}/members/{member}/messages/{connection}",
    "/v1/groups/{group}/members/{member}/metadata",
    "/v1/groups/{group}/members/{member}/promote",
    "/v1/groups/{group}/members/{member}/renew",
    "/v1/groups/{group}/members/{member}/shards",
    "/v1/groups/{group}/members/{member}/shards/fail",
    "/v1/groups/{group}/members/{member}/shards/release",
    "/v1/groups/{group}/queues/{queue}",
    "/v1/groups/{group}/queues/{queue}/dead",
    "/v1/groups/{group}/queues/{queue}/dead/purge",
    "/v1/groups/{group}/queues/{queue}/dead/redrive",
    "/v1/groups/{group}/queues/{queue}/schedules",
    "/v1/groups/{group}/queues/{queue}/schedules/{schedule}",
    "/v1/groups/{group}/queues/{queue}/tasks",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}/ack",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}/cancel",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}/extend",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}/fail",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}/requeue",
    "/v1/groups/{group}/queues/{queue}/tasks/{task}/start",
    "/v1/groups/{group}/queues/{queue}/waiting",
    "/v1/groups/{group}/queues/{queue}/waiting/purge",
    "/v1/groups/{group}/release",
    "/v1/groups/{group}/self",
    "/v1/groups/{group}/shards",
    "/v1/groups/{group}/shards/messages/{connection}",
    "/v1/groups/{group}/shards/watch",
    "/v1/groups/{group}/step-down",
    "/v1/groups/{group}/terms",
    "/v1/groups/{group}/wait",
    "/v1/groups/{group}/watch",
    "/v1/locks/{lock}",
    "/v1/locks/{lock}/acquire",
    "/v1/locks/{lock}/release",
    "/v1/locks/{lock}/renew",
    "/v1/maps/{map}",
    "/v1/maps/{map}/entries",
    "/v1/maps/{map}/entries/{key}",
    "/v1/maps/{map}/entries/{key}/add",
    "/v1/maps/{map}/entries/{key}/get",
    "/v1/maps/{map}/entries/{key}/touch",
    "/v1/maps/{map}/entry",
    "/v1/maps/{map}/entry/add",
    "/v1/maps/{map}/entry/get",
    "/v1/maps/{map}/entry/take",
    "/v1/maps/{map}/entry/touch",
    "/v1/maps/{map}/entry/wait",
    "/v1/maps/{map}/transaction",
    "/v1/maps/{map}/watch",
    "/v1/messages/{message}/reply",
    "/v1/sidecar/drain",
    "/v1/status",
];

#[test]
fn http_describes_itself_as_openapi() {
    run_shared(|| async {
        let (status, _, document) = raw_request("GET", "/openapi.json", &[], "").await;
        assert_eq!(status, 200);
        assert!(document["openapi"].as_str().is_some_and(|version| version.starts_with('3')), "{document}");
        let known: BTreeSet<&str> = document["paths"].as_object().expect("paths").keys().map(String::as_str).collect();
        assert_eq!(known, PATHS.iter().copied().collect());
        // Every path is routed: an unsupported method returns 405, not 404.
        for &path in PATHS {
            let names = [
                ("{group}", "g"),
                ("{member}", "7"),
                ("{connection}", "c"),
                ("{message}", "7"),
                ("{queue}", "q"),
                ("{schedule}", "s"),
                ("{task}", "7"),
                ("{map}", "m"),
                ("{key}", "k"),
                ("{lock}", "l"),
            ];
            let path = names.iter().fold(path.to_owned(), |path, (name, of)| path.replace(name, of));
            let (status, _, problem) = raw_request("OPTIONS", &path, &[], "").await;
            assert_eq!(status, 405, "{path}: {problem}");
        }
    });
}
