//! Connections to the neighbour's sidecar. They pass bytes without decoding them, and read only when asked to.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Shutdown};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::{Buf as _, Bytes, BytesMut};
use coterie_proto::v1;
use futures_util::{StreamExt as _, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::request::{Api, EncodedRequest, encode_length};

/// What one HTTP/2 stream, and one connection, receive before the neighbour reads.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// Bounds the buffers of 10,000 HTTP connections.
const HTTP_BUFFER_BYTES: usize = 32 << 10;
/// A flag for compression, and the length.
const GRPC_HEADER_BYTES: usize = 5;
/// Longer than a burst, so that the sidecar gives nothing up early.
const TIMEOUT_MS: u64 = 30_000;

type Body = UnsyncBoxBody<Bytes, Infallible>;

pub(crate) async fn connect(port: u16) -> Result<TcpStream> {
    let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

pub(crate) async fn connect_unix(path: &Path) -> Result<UnixStream> {
    loop {
        match UnixStream::connect(path).await {
            // The listener's backlog is full.
            Err(error) if error.kind() == ErrorKind::WouldBlock => sleep(Duration::from_millis(100)).await,
            outcome => return Ok(outcome?),
        }
    }
}

/// Sends a request over a new HTTP/1.1 connection, which closes when the response is dropped.
pub(crate) async fn http(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: &EncodedRequest,
) -> Result<Response<Incoming>> {
    let socket = TokioIo::new(socket);
    let (mut sender, connection) = http1::Builder::new().max_buf_size(HTTP_BUFFER_BYTES).handshake(socket).await?;
    tokio::spawn(connection);

    let mut builder = Request::builder().method(request.method).uri(&request.path).header("host", "localhost");
    builder = builder.header("coterie-timeout-ms", TIMEOUT_MS);
    let body = if request.own.is_empty() {
        request.shared.clone()
    } else {
        builder = builder.header("content-type", "application/json");
        request.own.clone()
    };
    Ok(sender.send_request(builder.body(Full::new(body))?).await?)
}

/// An HTTP/2 connection. Dropping it closes the socket, like the exit of an application.
pub(crate) struct GrpcConnection {
    sender: http2::SendRequest<Body>,
    socket: std::net::TcpStream,
}

impl GrpcConnection {
    pub(crate) async fn open(port: u16) -> Result<Self> {
        let socket = connect(port).await?.into_std()?;
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(TokioIo::new(TcpStream::from_std(socket.try_clone()?)?))
            .await?;
        tokio::spawn(connection);
        Ok(Self { sender, socket })
    }

    pub(crate) async fn call(&self, request: &EncodedRequest, is_streaming: bool) -> Result<Response<Incoming>> {
        let body = StreamBody::new(stream::iter(grpc_message(&[], request)).map(|part| Ok(Frame::data(part))));
        self.send(&request.path, body.boxed_unsync(), (!is_streaming).then_some(TIMEOUT_MS)).await
    }

    pub(crate) async fn open_operations(&self) -> Result<(OperationSender, ResultReader)> {
        let (sender, mut parts) = mpsc::unbounded_channel();
        let frames = stream::poll_fn(move |context| parts.poll_recv(context)).map(|part| Ok(Frame::data(part)));
        let response = self.send("/coterie.v1.Operations/Stream", StreamBody::new(frames).boxed_unsync(), None).await?;
        let number = |name| Api::get().result_named(name).context("`Result` lacks a field");
        let reader = ResultReader {
            body: response.into_body(),
            unparsed: BytesMut::new(),
            batch: Bytes::new(),
            fields: [number("failure")?, number("begun")?, number("ended")?],
        };
        Ok((OperationSender(sender), reader))
    }

    async fn send(&self, path: &str, body: Body, timeout_ms: Option<u64>) -> Result<Response<Incoming>> {
        let mut builder = Request::post(format!("http://localhost{path}")).header("content-type", "application/grpc");
        if let Some(timeout_ms) = timeout_ms {
            builder = builder.header("grpc-timeout", format!("{timeout_ms}m"));
        }
        Ok(self.sender.clone().send_request(builder.header("te", "trailers").body(body)?).await?)
    }
}

impl Drop for GrpcConnection {
    fn drop(&mut self) {
        // It fails if the sidecar has closed the socket first.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

/// Returns the parts of a gRPC message that consists of `prefix` and the request.
fn grpc_message(prefix: &[u8], request: &EncodedRequest) -> Vec<Bytes> {
    let length = u32::try_from(prefix.len() + request.body_bytes()).expect("a request has about 1 MiB at most");
    let header = [&[0][..], &length.to_be_bytes(), prefix].concat();
    let parts = [header.into(), request.own.clone(), request.shared.clone()];
    // Small parts would each take a frame.
    if length < 1024 {
        vec![parts.concat().into()]
    } else {
        parts.into_iter().filter(|part| !part.is_empty()).collect()
    }
}

/// The sending half of a stream of operations.
pub(crate) struct OperationSender(mpsc::UnboundedSender<Bytes>);

impl OperationSender {
    /// Queues a batch of one operation, whose request is the field `field` of `Operation`.
    pub(crate) fn send(&self, id: u64, field: u32, request: &EncodedRequest) {
        let mut operation = v1::Operation { id, timeout_ms: TIMEOUT_MS, ..Default::default() }.encode_to_vec();
        encode_length(field, request.body_bytes(), &mut operation);
        let mut batch = Vec::new();
        encode_length(1, operation.len() + request.body_bytes(), &mut batch);
        batch.extend(operation);

        for part in grpc_message(&batch, request) {
            // The reader reports a broken stream.
            let _ = self.0.send(part);
        }
    }

    pub(crate) fn cancel(&self, id: u64) {
        let field = Api::get().operation_named("cancel").expect("`Operation` has this field");
        self.send(
            id,
            field,
            &EncodedRequest { method: "", path: String::new(), own: Bytes::new(), shared: Bytes::new() },
        );
    }
}

/// One result on a stream of operations.
pub(crate) enum OperationResult {
    /// An encoded response or event.
    Response(Bytes),
    Failure(v1::Failure),
    Begun,
    Ended,
}

/// The receiving half of a stream of operations.
pub(crate) struct ResultReader {
    body: Incoming,
    unparsed: BytesMut,
    /// The rest of the current batch.
    batch: Bytes,
    /// The numbers of `failure`, `begun` and `ended` in `Result`.
    fields: [u32; 3],
}

impl ResultReader {
    /// Returns the next result, with the ID of its operation.
    pub(crate) async fn next(&mut self) -> Result<(u64, OperationResult)> {
        while self.batch.is_empty() {
            self.read_at_least(GRPC_HEADER_BYTES).await?;
            let length = self.unparsed.split_to(GRPC_HEADER_BYTES).split_off(1).get_u32() as usize;
            self.read_at_least(length).await?;
            self.batch = self.unparsed.split_to(length).freeze();
        }
        decode_key(&mut self.batch)?;
        let mut encoded = split_content(&mut self.batch)?;

        let [failure, begun, ended] = self.fields;
        let (mut id, mut result) = (0, None);
        while !encoded.is_empty() {
            let (field, wire_type) = decode_key(&mut encoded)?;
            if wire_type == WireType::Varint {
                let number = decode_varint(&mut encoded)?;
                id = if field == 1 { number } else { id };
                continue;
            }
            let content = split_content(&mut encoded)?;
            result = Some(match field {
                _ if field == failure => OperationResult::Failure(v1::Failure::decode(content)?),
                _ if field == begun => OperationResult::Begun,
                _ if field == ended => OperationResult::Ended,
                _ => OperationResult::Response(content),
            });
        }
        Ok((id, result.context("a result is empty")?))
    }

    async fn read_at_least(&mut self, length: usize) -> Result<()> {
        while self.unparsed.len() < length {
            let frame = self.body.frame().await.context("the stream of operations has ended")??;
            self.unparsed.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(())
    }
}

/// Splits off a length and as many bytes.
fn split_content(encoded: &mut Bytes) -> Result<Bytes> {
    let length = usize::try_from(decode_varint(encoded)?)?;
    anyhow::ensure!(length <= encoded.len(), "a result is cut short");
    Ok(encoded.split_to(length))
}
