//! A minimal HTTP/1.1 server with two routes, for probes and tests.

use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The longest request line that is read.
const LINE_BYTES_MAX: u64 = 1024;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The state that `GET /leader` returns.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaderStatus {
    pub(crate) leads: bool,
    pub(crate) term: u64,
}

/// Starts the server, which runs until the process exits.
pub(crate) async fn serve(port: u16, leader_status: watch::Receiver<LeaderStatus>) -> anyhow::Result<()> {
    let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        Ok(listener) => listener,
        // The machine has no IPv6.
        Err(_) => TcpListener::bind(("0.0.0.0", port)).await.with_context(|| format!("listen on port {port}"))?,
    };
    tokio::spawn(async move {
        loop {
            if let Ok((stream, _)) = listener.accept().await {
                // Errors are ignored, because a client may disconnect without waiting.
                tokio::spawn(tokio::time::timeout(REQUEST_TIMEOUT, respond(stream, leader_status.clone())));
            }
        }
    });
    Ok(())
}

async fn respond(stream: TcpStream, leader_status: watch::Receiver<LeaderStatus>) -> std::io::Result<()> {
    let mut reader = BufReader::new(tokio::io::AsyncReadExt::take(stream, LINE_BYTES_MAX));
    let mut line = String::new();
    reader.read_line(&mut line).await?;
    let LeaderStatus { leads, term } = *leader_status.borrow();
    let (status, body) = match line.split(' ').nth(1) {
        Some("/healthz") => ("200 OK", "{}".to_owned()),
        Some("/leader") => ("200 OK", format!(r#"{{"leads":{leads},"term":"{term}"}}"#)),
        _ => ("404 Not Found", r#"{"paths":["/healthz","/leader"]}"#.to_owned()),
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n", body.len());
    let mut stream = reader.into_inner().into_inner();
    stream.write_all(format!("{head}connection: close\r\n\r\n{body}").as_bytes()).await?;
    stream.shutdown().await
}
