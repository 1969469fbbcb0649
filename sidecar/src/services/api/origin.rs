//! Rejects requests to the TCP port that a web page of another site makes a browser send.
//!
//! | a page can | which shows as | rejected unless |
//! |---|---|---|
//! | submit a form, or call `fetch` | `Origin` | it is on loopback, the API's own, or in `api.allowed-origins` |
//! | embed a URL, and a GET joins a group | `Sec-Fetch-Site` without `Origin` | it is not `cross-site` |
//! | point its own name at 127.0.0.1 (DNS rebinding) | `Host` | it is loopback, or in `api.allowed-hosts` |
//!
//! gRPC may name any host: browsers do not speak HTTP/2 without TLS, and gRPC clients derive the authority in many ways.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Version, header};
use axum::response::{IntoResponse as _, Response};
use coterie_core::{ErrorCode, Rejection};

use super::counters::RequestCounters;
use super::error;

/// The configured hosts and origins; `*` stands for all.
pub(super) struct OriginPolicy {
    pub(super) hosts: Vec<String>,
    pub(super) origins: Vec<String>,
    pub(super) counters: RequestCounters,
}

impl OriginPolicy {
    fn check(&self, request: &Request) -> Result<(), String> {
        let headers = request.headers();
        let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let host = request.uri().authority().map(|authority| authority.as_str().into()).or_else(|| text("host"));
        let is_grpc = request.version() == Version::HTTP_2 && error::is_grpc(headers);
        if let Some(name) = host.as_deref().filter(|_| !is_grpc).map(host_name)
            && !is_loopback(&name)
            && !is_listed(&self.hosts, &name)
        {
            return Err(format!("Host: `{name}` is not allowed; use localhost, or add it to `api.allowed-hosts`"));
        }
        let Some(origin) = text("origin") else {
            if text("sec-fetch-site").as_deref() == Some("cross-site") && !is_listed(&self.origins, "*") {
                return Err("Sec-Fetch-Site: a page of another site links or embeds this URL; type it into the address bar, or \
                            call it with fetch from an origin in `api.allowed-origins`".to_owned());
            }
            return Ok(());
        };
        let authority = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        let is_local =
            authority.is_some_and(|authority| is_loopback(&host_name(authority)) || Some(authority) == host.as_deref());
        if is_local || is_listed(&self.origins, &origin) {
            return Ok(());
        }
        // Browsers send `null` for files and for any site's sandboxed frames, so it cannot be listed.
        let fix =
            if origin == "null" { "serve the page from http://localhost" } else { "add it to `api.allowed-origins`" };
        Err(format!("Origin: `{origin}` is not allowed; {fix}"))
    }

    /// Rejects a cross-site request. Returns the request's origin if it is a configured one.
    pub(super) fn admit(&self, request: &Request) -> Result<Option<AllowedOrigin>, Rejection> {
        if let Err(message) = self.check(request) {
            let rejection = Rejection::new(ErrorCode::Forbidden, message);
            self.counters.count::<()>("none", None, &Err(rejection.clone()));
            return Err(rejection);
        }
        let is_configured =
            |origin: &&HeaderValue| origin.to_str().is_ok_and(|origin| is_listed(&self.origins, origin));
        Ok(request.headers().get(header::ORIGIN).filter(is_configured).cloned().map(AllowedOrigin))
    }
}

/// A configured origin, whose pages may read responses (CORS).
pub(super) struct AllowedOrigin(HeaderValue);

impl AllowedOrigin {
    /// Returns the response to a preflight, or `None` for any other request.
    pub(super) fn preflight(&self, request: &Request) -> Option<Response> {
        if request.method() != Method::OPTIONS {
            return None;
        }
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, PUT, POST, PATCH, DELETE"));
        if let Some(names) = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        Some((StatusCode::NO_CONTENT, headers).into_response())
    }

    /// Adds the CORS headers to a response.
    pub(super) fn allow(self, headers: &mut HeaderMap) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, self.0);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
        headers.append(header::VARY, HeaderValue::from_static("origin"));
    }
}

/// Returns the host in lower case, without port and final dot. The port does not matter, since port forwarding changes it.
fn host_name(authority: &str) -> String {
    let parsed = authority.parse::<Authority>();
    parsed.as_ref().map_or(authority, Authority::host).trim_end_matches('.').to_ascii_lowercase()
}

/// Returns whether a host is loopback. `0.0.0.0` does not count: it reaches loopback, but browsers send it no `Sec-Fetch-Site`.
fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.ends_with(".localhost")
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn is_listed(allowed: &[String], value: &str) -> bool {
    allowed.iter().any(|entry| entry == "*" || entry.eq_ignore_ascii_case(value))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;
    use crate::services::api::gate::Gate;

    async fn send(method: Method, version: Version, headers: &[(&str, &str)]) -> Response {
        let (hosts, origins) = (vec!["proxy.test".to_owned()], vec!["https://ui.test".to_owned()]);
        let policy = OriginPolicy { hosts, origins, counters: RequestCounters::default() };
        let gate = Gate::open(axum::Router::new().fallback(async || "")).with_origins(policy);
        let request = Request::builder().method(method).version(version);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        gate.respond(request.body(Body::empty()).unwrap()).await
    }

    #[tokio::test]
    async fn only_local_and_configured_hosts_and_origins_pass() {
        let cases: [(&str, &[&str], &[&str]); 3] = [
            (
                "host",
                &["LOCALHOST.:1", "127.0.0.2", "[::1]:7300", "a.localhost", "proxy.test:80"],
                &["localhost.other.test", "127.0.0.1.other.test", "0.0.0.0:7300", "ui.test"],
            ),
            (
                "origin",
                &["http://localhost:5173", "https://ui.test"],
                &["null", "http://ui.test", "https://ui.test:1", "http://localhost.other.test"],
            ),
            ("sec-fetch-site", &["none", "same-origin"], &["cross-site"]),
        ];
        for (name, allowed, rejected) in cases {
            for value in allowed.iter().chain(rejected) {
                let status = send(Method::GET, Version::HTTP_11, &[(name, value)]).await.status();
                assert_eq!(status, if allowed.contains(value) { 200 } else { 403 }, "{name}: {value}");
            }
        }
        let same_origin = [("host", "proxy.test"), ("origin", "https://proxy.test")];
        assert_eq!(send(Method::POST, Version::HTTP_11, &same_origin).await.status(), 200);
    }

    #[tokio::test]
    async fn grpc_names_any_host_but_only_over_http_2() {
        let headers = [("host", "other.test"), ("content-type", "application/grpc")];
        assert_eq!(send(Method::POST, Version::HTTP_2, &headers).await.headers().get(error::CODE), None);
        assert_eq!(send(Method::POST, Version::HTTP_11, &headers).await.headers()[error::CODE], "forbidden");
    }

    #[tokio::test]
    async fn only_a_configured_origin_may_read_responses() {
        let headers = [("origin", "https://ui.test"), ("access-control-request-headers", "authorization")];
        let response = send(Method::OPTIONS, Version::HTTP_11, &headers).await;
        assert_eq!(response.status(), 204);
        assert_eq!(response.headers()[header::ACCESS_CONTROL_ALLOW_ORIGIN], "https://ui.test");
        assert_eq!(response.headers()[header::ACCESS_CONTROL_ALLOW_HEADERS], "authorization");
        let local = send(Method::GET, Version::HTTP_11, &[("origin", "http://localhost:5173")]).await;
        assert!(!local.headers().contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN));
    }
}
