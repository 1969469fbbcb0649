//! Sends the calls of the generated clients as operations of `Operations.Stream`, each on its own stream. The responses
//! must equal those of unary calls.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::task::{Context, Poll};

use bytes::{BufMut as _, Bytes, BytesMut};
use coterie_core::ErrorCode;
use coterie_proto::v1;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::result::Response;
use futures_util::future::{BoxFuture, TryFutureExt as _};
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use prost::Message as _;
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt as _;
use uuid::Uuid;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// How gRPC calls reach the sidecar.
#[derive(Clone, Debug)]
pub(super) enum Transport {
    /// As ordinary gRPC requests.
    Unary(Channel),
    /// As operations of a stream. A call that has no operation is sent as an ordinary request.
    Streamed(Channel),
}

/// The field numbers in `v1::Operation`, by the gRPC path of the method that each field's comment names.
static FIELDS: LazyLock<HashMap<String, u32>> = LazyLock::new(|| {
    let lines: Vec<_> = include_str!("../../../../proto/coterie/v1/coterie.proto").lines().collect();
    let field = |start: usize| {
        let method = lines[start].split_once("// Calls `")?.1.split_once('`')?.0;
        let number =
            lines[start..].iter().find_map(|line| line.split_once(" = ")?.1.split_once(';')?.0.parse().ok())?;
        Some((format!("/coterie.v1.{}", method.replace('.', "/")), number))
    };
    (0..lines.len()).filter_map(field).collect()
});

impl Service<http::Request<Body>> for Transport {
    type Response = http::Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        match self {
            Self::Unary(channel) => channel.poll_ready(cx).map_err(Into::into),
            Self::Streamed(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match (self, FIELDS.get(request.uri().path())) {
            (Self::Streamed(channel), Some(&field)) => {
                let response = send_as_operation(channel.clone(), field, request);
                Box::pin(async move { Ok(response.await.unwrap_or_else(Status::into_http)) })
            }
            (Self::Streamed(channel), None) => Box::pin(channel.clone().oneshot(request).err_into()),
            (Self::Unary(channel), _) => Box::pin(channel.call(request).err_into()),
        }
    }
}

async fn send_as_operation(
    channel: Channel,
    field: u32,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Status> {
    let (parts, body) = request.into_parts();
    // Skips the gRPC frame header: the compression flag and the length.
    let message = body.collect().await?.to_bytes().slice(5..);
    let mut encoded = BytesMut::new();
    encode_key(field, WireType::LengthDelimited, &mut encoded);
    encode_varint(message.len() as u64, &mut encoded);
    encoded.put(message);
    let mut operation = v1::Operation::decode(encoded).expect("the field has the type of the request");
    let header = |name: &str| parts.headers.get(name).map(|value| value.to_str().expect("test headers are ASCII"));
    let id = |name| {
        header(name).map_or(Bytes::new(), |id| Bytes::copy_from_slice(id.parse::<Uuid>().expect("a UUID").as_bytes()))
    };
    operation.id = 1;
    operation.traceparent = header("traceparent").unwrap_or_default().to_owned();
    operation.timeout_ms = header("coterie-timeout-ms").map_or(0, |ms| ms.parse().expect("a number"));
    (operation.client_id, operation.request_id) = (id("coterie-client-id"), id("coterie-request-id"));
    // A streamed acquire waits for all of `wait_ms`, but a unary call waits only until its deadline.
    if let Some(v1::operation::Request::Acquire(acquire)) = &mut operation.request {
        acquire.wait_ms = acquire.wait_ms.min(operation.timeout_ms);
    }
    let batch = v1::OperationBatch { operations: vec![operation] };
    let mut client =
        OperationsClient::new(channel).max_decoding_message_size(64 << 20).max_encoding_message_size(256 << 20);
    let responses = client.stream(stream::iter([batch])).await?.into_inner();
    let mut results = responses.map_ok(|batch| stream::iter(batch.results).map(Ok)).try_flatten().boxed();
    let first = results.next().await.ok_or_else(|| Status::unavailable("the stream ended"))??;
    let responses: BoxStream<'static, Result<Bytes, Status>> = match first.response {
        Some(Response::Begun(v1::Begun {})) => {
            let events = results.try_take_while(|result| {
                let continues = !matches!(result.response, Some(Response::Ended(_)));
                async move { Ok(continues) }
            });
            events.and_then(|result| async move { content(result) }).boxed()
        }
        _ => stream::iter([Ok(content(first)?)]).boxed(),
    };
    let frame = |message: Bytes| {
        let mut frame = BytesMut::with_capacity(5 + message.len());
        frame.put_u8(0);
        frame.put_u32(u32::try_from(message.len()).expect("below the limit of a batch"));
        frame.put(message);
        Frame::data(frame.freeze())
    };
    let end = Frame::trailers(http::HeaderMap::from_iter([(
        http::HeaderName::from_static("grpc-status"),
        http::HeaderValue::from_static("0"),
    )]));
    let frames = responses.map_ok(frame).chain(stream::iter([Ok(end)]));
    let response = http::Response::builder().header("content-type", "application/grpc");
    Ok(response.body(Body::new(StreamBody::new(frames))).expect("a valid header"))
}

/// Returns the encoded response in a result, or its error as a status.
fn content(result: v1::Result) -> Result<Bytes, Status> {
    if let Some(Response::Failure(v1::Failure { code, message, retry, next_number: _ })) = result.response {
        let known = ErrorCode::from_label(&code).expect("a known error code");
        let mut status = Status::new(Code::from_i32(known.grpc()), message);
        for (key, value) in [("coterie-code", code), ("coterie-retry", retry)] {
            status.metadata_mut().insert(key, value.parse().expect("a word"));
        }
        return Err(status);
    }
    let mut encoded = Bytes::from(v1::Result { id: 0, ..result }.encode_to_vec());
    for what in ["the field key", "the field length"] {
        decode_varint(&mut encoded).expect(what);
    }
    Ok(encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_by_a_comment_beside_it_or_above_it() {
        assert_eq!([FIELDS["/coterie.v1.Maps/Put"], FIELDS["/coterie.v1.Groups/JoinStream"]], [8, 39]);
    }
}
