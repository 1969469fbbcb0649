//! The HTTP API as browsers and users of curl see it.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_of_another_site_changes_nothing() {
    let sidecar = start().await;
    for headers in ["Host: other.test", "Host: localhost\r\nOrigin: https://other.test"] {
        let (head, _) = http_with(&sidecar, "POST", "/v1/groups/g/members", headers, b"").await;
        assert!(head.starts_with("http/1.1 403"), "{head}");
    }
    assert!(rejection(&sidecar, "GET", "/v1/groups/g").await.contains("no group"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_source_gets_a_temporary_failure_as_an_event() {
    let sidecar = start().await;
    let program = "Host: localhost\r\nAccept: text/event-stream";
    let browser = format!("{program}\r\nCache-Control: no-cache");
    let (head, _) = http_with(&sidecar, "GET", "/v1/groups/g/watch", &browser, b"").await;
    assert!(head.starts_with("http/1.1 404"), "a permanent failure stops an EventSource: {head}");
    sidecar.node.drain().await;
    for path in ["/v1/groups/g/members", "/v1/groups/g/queues/q/tasks"] {
        let (head, body) = http_with(&sidecar, "GET", path, &format!("{browser}\r\nLast-Event-ID: 7.1"), b"").await;
        assert!(head.starts_with("http/1.1 200") && head.contains("text/event-stream"), "{head}");
        let body = String::from_utf8(body).unwrap();
        for part in ["event: unavailable\n", "shutting_down", "id: 7.1\n", "retry: 1000\n"] {
            assert!(body.contains(part), "{body}");
        }
        assert!(http_with(&sidecar, "GET", path, program, b"").await.0.starts_with("http/1.1 503"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistyped_url_gets_an_error_with_the_fix() {
    let sidecar = start().await;
    assert!(rejection(&sidecar, "GET", "/v1/groups/g/").await.contains("remove the trailing slash (`/v1/groups/g`)"));
    assert!(rejection(&sidecar, "GET", "//v1/status").await.contains("remove the doubled slash (`/v1/status`)"));
    assert!(rejection(&sidecar, "GET", "/v1/maps/m/entries/a/b").await.contains("as `%2F` (`a%2Fb`)"));
    assert!(rejection(&sidecar, "POST", "/v1/maps/m/entries/a/b/add").await.contains("as `%2F` (`a%2Fb/add`)"));
    let detail = rejection(&sidecar, "POST", "/v1/groups/g/queues/q/tasks?delay-ms=5s").await;
    assert_eq!(detail, "delay-ms: is `5s`; give milliseconds without a unit: 5000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_in_the_wrong_place_gets_an_error_with_the_right_one() {
    let sidecar = start().await;
    for (path, body, fix) in [
        ("entries/k/add", r#"{"by": 5}"#, "send none, and use the query: "),
        ("transaction", r#"{"changes": [{"key": "k", "value": "a b"}]}"#, "or use `text`"),
        ("transaction", r#"{"changes": [{"key": "k", "value": 1000}]}"#, "is 1000; give base64, or use `text`"),
        ("transaction", r#"{"conditions": [{"key": "k", "if_value": "a b"}]}"#, "or use `if_text`"),
    ] {
        let (head, problem) = http(&sidecar, "POST", &format!("/v1/maps/m/{path}"), body.as_bytes()).await;
        let problem = String::from_utf8(problem).unwrap();
        assert!(head.starts_with("http/1.1 400") && problem.contains(fix), "{problem}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_ends_with_a_newline_and_a_raw_value_is_unchanged() {
    let sidecar = start().await;
    for path in ["/v1/status", "/v1/groups/unknown", "/openapi.json"] {
        assert!(http(&sidecar, "GET", path, b"").await.1.ends_with(b"}\n"), "{path}");
    }
    let value = "\u{feff}{}".as_bytes();
    http(&sidecar, "PUT", "/v1/maps/m/entries/k", value).await;
    assert_eq!(http(&sidecar, "GET", "/v1/maps/m/entries/k", b"").await.1, value);
}
