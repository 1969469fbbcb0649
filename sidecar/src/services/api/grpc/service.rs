//! Serves a table of gRPC methods that each take one request.
//!
//! The servers that tonic generates compile its request handling once for each method, and read a request before it can be
//! refused. Here all methods share one copy. On the wire, a unary response is a stream of one message.

use std::convert::Infallible;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use coterie_core::Rejection;
use coterie_core::limits::DEADLINE_MS_DEFAULT;
use coterie_env::budget::SMALL_BYTES;
use coterie_proto::v1;
use coterie_replication::Encoding;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use tonic::Status;

use crate::base::grpc_streams::{self, MessageReader, coalesce, frame};
use crate::base::metering::OnStall;
use crate::services::api::call::{ParsedMetadata, RequestMetadata};
use crate::services::api::error::to_status;
use crate::services::api::map_feed::MapMessage;
use crate::services::api::ops::{Ops, admit_body};

/// The operation that serves a request.
pub(super) type Call = BoxFuture<'static, Result<Response, Rejection>>;

pub(super) struct Method {
    pub(super) name: &'static str,
    /// The names of the request and the response, and whether the response is a stream.
    #[cfg(test)]
    pub(super) signature: (&'static str, &'static str, bool),
    pub(super) start: fn(Ops, ParsedMetadata, Bytes) -> Result<Call, Status>,
}

pub(super) struct Service {
    pub(super) name: &'static str,
    pub(super) request_bytes_max: usize,
    pub(super) methods: &'static [Method],
}

impl Service {
    pub(super) fn add_to(&'static self, router: Router, ops: Ops) -> Router {
        let service = tower::service_fn(move |request| {
            let served = self.serve(ops.clone(), request);
            async { Ok::<_, Infallible>(served.await.unwrap_or_else(Status::into_http)) }
        });
        router.route_service(&format!("/{}/{{*method}}", self.name), service)
    }

    async fn serve(&self, ops: Ops, request: Request) -> Result<Response, Status> {
        let name = request.uri().path().splitn(3, '/').nth(2);
        let method = self.methods.iter().find(|method| Some(method.name) == name);
        let method = method.ok_or_else(|| Status::unimplemented(""))?;
        let call = RequestMetadata::from_headers(request.headers());

        let mut reader = MessageReader::new(tonic::body::Body::new(request.into_body()), self.request_bytes_max);
        let length = reader.length().await?.ok_or_else(|| Status::internal("the request has no message"))?;
        let requests = &ops.backend().env.budgets.requests;
        let mut charge = requests.charge(0);
        admit_body(requests, &mut charge, length).inspect_err(|it| ops.count_rejection(it)).map_err(to_status)?;
        let timeout_ms = call.as_ref().map_or(DEADLINE_MS_DEFAULT, |call| call.timeout_ms);
        let message = tokio::time::timeout(Duration::from_millis(timeout_ms), reader.take(length)).await;
        let message = message
            .map_err(|_| Status::deadline_exceeded("the request did not arrive in time; nothing was applied"))??;

        // A response before the end of its request would make the server reset the stream.
        if reader.length().await?.is_some() {
            return Err(Status::internal("the request has more than one message"));
        }
        drop(reader);
        (method.start)(ops.with_body(charge), call, message)?.await.map_err(to_status)
    }
}

/// An item of a stream that is sent as a `T`.
pub(super) trait StreamItem<T>: Send + 'static {
    fn into_frame(self) -> Bytes;
}

impl<T: prost::Message + 'static> StreamItem<T> for T {
    fn into_frame(self) -> Bytes {
        frame(&self)
    }
}

impl StreamItem<v1::MapEvent> for MapMessage {
    fn into_frame(self) -> Bytes {
        self.encode(Encoding::Protobuf, frame)
    }
}

pub(super) fn respond_once<T: prost::Message>(message: T) -> Response {
    let frame = frame(&message);
    let on_stall = (frame.len() > SMALL_BYTES).then_some(OnStall::Evict);
    respond(stream::iter([Ok(frame)]), on_stall)
}

pub(super) fn respond_with_stream<T: 'static>(
    items: BoxStream<'static, impl StreamItem<T>>,
    on_stall: OnStall,
) -> Response {
    respond_with_frames(items.map(StreamItem::into_frame).boxed(), on_stall)
}

fn respond_with_frames(frames: BoxStream<'static, Bytes>, on_stall: OnStall) -> Response {
    respond(coalesce(frames).map(Ok), Some(on_stall))
}

pub(super) fn respond(
    frames: impl Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
    on_stall: Option<OnStall>,
) -> Response {
    let mut response = grpc_streams::respond(frames).map(Body::new);
    if let Some(on_stall) = on_stall {
        response.extensions_mut().insert(on_stall);
    }
    response
}
