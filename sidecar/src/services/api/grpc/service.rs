//! Serves a table of gRPC methods that each take one request.
//!
//! The servers that tonic generates compile its request handling once for each method. Here the messages are boxed, so all
//! methods share one copy. On the wire, a unary response is a stream of one message.

use std::convert::Infallible;

use axum::Router;
use coterie_core::Rejection;
use futures_util::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use futures_util::stream::{BoxStream, StreamExt as _};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::Grpc;
use tonic::{Request, Response, Status};

use crate::services::api::call::{ParsedMetadata, RequestMetadata};
use crate::services::api::error::to_status;
use crate::services::api::ops::Ops;

type Encode = dyn FnOnce(&mut EncodeBuf<'_>) -> Result<(), prost::EncodeError> + Send;
type Serve = dyn FnOnce(Ops, ParsedMetadata) -> BoxFuture<'static, Result<AnyResponse, Rejection>> + Send;

/// A response message of any type.
pub(super) struct AnyMessage(Box<Encode>);

impl AnyMessage {
    fn new(message: impl prost::Message + 'static) -> Self {
        Self(Box::new(move |buffer| message.encode(buffer)))
    }
}

pub(super) type AnyResponse = Response<BoxStream<'static, Result<AnyMessage, Status>>>;

/// A decoded request with the operation that serves it.
pub(super) struct Call(pub(super) Box<Serve>);

pub(super) struct Method {
    pub(super) name: &'static str,
    /// The names of the request and the response, and whether the response is a stream.
    #[cfg(test)]
    pub(super) signature: (&'static str, &'static str, bool),
    pub(super) decode: fn(&mut DecodeBuf<'_>) -> Result<Call, prost::DecodeError>,
}

pub(super) struct Service {
    pub(super) name: &'static str,
    pub(super) request_bytes_max: usize,
    pub(super) methods: &'static [Method],
}

impl Service {
    pub(super) fn add_to(&'static self, router: Router, ops: Ops) -> Router {
        let service = tower::service_fn(move |request| self.serve(ops.clone(), request));
        router.route_service(&format!("/{}/{{*method}}", self.name), service)
    }

    async fn serve(
        &self,
        ops: Ops,
        request: axum::extract::Request,
    ) -> Result<axum::http::Response<tonic::body::Body>, Infallible> {
        let name = request.uri().path().splitn(3, '/').nth(2);
        let Some(method) = self.methods.iter().find(|method| Some(method.name) == name) else {
            return Ok(Status::unimplemented("").into_http());
        };

        let run = tower::service_fn(|request: Request<Call>| {
            let (metadata, _, Call(call)) = request.into_parts();
            let response = call(ops.clone(), RequestMetadata::from_headers(&metadata.into_headers()));
            response.map_err(to_status).boxed()
        });
        let mut grpc = Grpc::new(MethodCodec(method)).max_decoding_message_size(self.request_bytes_max);
        Ok(grpc.server_streaming(run, request).boxed().await)
    }
}

pub(super) fn respond_once<T: prost::Message + 'static>(message: T) -> AnyResponse {
    Response::new(tokio_stream::once(Ok(AnyMessage::new(message))).boxed())
}

pub(super) fn respond_with_stream<T: prost::Message + 'static>(messages: BoxStream<'static, T>) -> AnyResponse {
    Response::new(messages.map(|message| Ok(AnyMessage::new(message))).boxed())
}

#[derive(Clone, Copy)]
struct MethodCodec(&'static Method);

impl Codec for MethodCodec {
    type Encode = AnyMessage;
    type Decode = Call;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for MethodCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, AnyMessage(encode): AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for MethodCodec {
    type Item = Call;
    type Error = Status;

    /// gRPC specifies `INTERNAL` for a request that cannot be parsed.
    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Call>, Status> {
        (self.0.decode)(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
