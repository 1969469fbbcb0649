//! The status page. It is one constant file, whose script reads the API like any other client.

use std::sync::LazyLock;

use axum::extract::Request;
use axum::http::{Method, header};
use axum::response::{Html, IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};

pub(super) const PATH: &str = "/";

const HTML: &str = include_str!("page.html");

/// Returns whether a browser asks for the page.
pub(super) fn is_requested(request: &Request) -> bool {
    let accepted = request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok());
    request.method() == Method::GET
        && request.uri().path() == PATH
        && accepted.is_some_and(|it| it.contains("text/html"))
}

/// Allows only the page's own script and style, and requests to this sidecar. Trusted Types keep the script from parsing
/// any text as HTML.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    format!(
        "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
        hash("script"),
        hash("style"),
    )
});

/// Returns the page.
pub(super) fn response() -> Response {
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY.as_str()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // A forwarded port may lead to another release the next time.
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, Html(HTML)).into_response()
}

/// Hashes the content of the page's only element of this name, with line ends as a browser reads them.
fn hash(element: &str) -> String {
    let content =
        HTML.split_once(&format!("<{element}>")).and_then(|(_, rest)| rest.split_once(&format!("</{element}>")));
    let (content, _) = content.expect("page.html has a script and a style");
    STANDARD.encode(digest(&SHA256, content.replace("\r\n", "\n").as_bytes()))
}
