//! The HTTP calls of health checks and of the reading of metrics.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use http_body_util::{BodyExt as _, Limited};
use reqwest::{Body, Client, Error};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};

/// How much of a response is read. The kubelet reads as much of a body.
const RESPONSE_BYTES_MAX: u64 = 10 * 1024;
/// How long the rest of a response is read after its status. Servers log an error if a client hangs up sooner.
const DRAIN: Duration = Duration::from_millis(100);
/// The largest response of [`get`]. The metrics of thousands of queues stay below it.
const PAGE_BYTES_MAX: usize = 32 << 20;
/// How long [`get`] may take.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the body of a page. An error leaves out the query, which may hold a token.
pub(crate) async fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let _ = crate::crypto::provider().install_default();
    let read = async {
        let client = Client::builder().no_proxy().tls_certs_only([]).timeout(PAGE_TIMEOUT).build()?;
        let response = client.get(format!("http://{address}{path}")).send().await;
        let response = response.and_then(|response| response.error_for_status()).map_err(Error::without_url)?;

        let page =
            Limited::new(Body::from(response), PAGE_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
        anyhow::Ok(String::from_utf8(page.to_bytes().into())?)
    };
    read.await.with_context(|| format!("GET {}", path.split('?').next().unwrap_or(path)))
}

/// Sends a GET with headers of the form `Name: value`, and returns the status code.
///
/// An HTTP library would refuse health endpoints that answer before they read, or only with a status line, as `nc` does.
pub(crate) async fn status(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
    headers: &[String],
) -> io::Result<u16> {
    let path = path.strip_prefix('/').unwrap_or(path).replace(' ', "%20");
    let request = format!("GET /{path} HTTP/1.1\r\n{}\r\nConnection: close\r\n\r\n", headers.join("\r\n"));
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut lines = BufReader::new(stream.take(RESPONSE_BYTES_MAX)).lines();
    while let Some(line) = lines.next_line().await? {
        let status = line.strip_prefix("HTTP/").and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
        // Informational responses precede the final one.
        if let Some(status @ 200..) = status {
            let _ = tokio::time::timeout(DRAIN, lines.into_inner().read_to_end(&mut Vec::new())).await;
            return Ok(status);
        }
    }
    Err(io::Error::other("the response has no HTTP status"))
}
