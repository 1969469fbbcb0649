//! The minimal HTTP client that health checks and the reading of metrics need.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};

/// How much of a response is read. The kubelet reads as much of a body.
const RESPONSE_BYTES_MAX: u64 = 10 * 1024;
/// How long the rest of a response is read after its status. Servers log an error if a client hangs up sooner.
const DRAIN: Duration = Duration::from_millis(100);
/// The largest response of [`get`]. The metrics of thousands of queues stay below it.
const PAGE_BYTES_MAX: u64 = 32 << 20;
/// How long [`get`] may take.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the body of a page. With HTTP/1.0 it is not chunked, and ends with the connection.
pub(crate) async fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut response = String::new();
    let exchange = async {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
        stream.take(PAGE_BYTES_MAX).read_to_string(&mut response).await
    };
    let read = tokio::time::timeout(PAGE_TIMEOUT, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let bytes = read.with_context(|| format!("GET {path}"))?;
    ensure!((bytes as u64) < PAGE_BYTES_MAX, "GET {path}: the response exceeds {PAGE_BYTES_MAX} bytes");
    let (head, body) = response.split_once("\r\n\r\n").with_context(|| format!("GET {path}: no response"))?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    ensure!(status == "200", "GET {path}: status {status}");
    Ok(body.to_owned())
}

/// Sends a GET with headers of the form `Name: value`, and returns the status code.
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
