//! Sends the first message of a stream without tonic's encoder.
//!
//! The encoder keeps a buffer as large as its largest message until the stream ends. A join or a watch starts with all members of
//! the group and then sends small events, so the buffers of a group would grow with the square of its members.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::{BufMut as _, Bytes};
use futures_util::FutureExt as _;
use futures_util::stream::{BoxStream, StreamExt as _};
use http_body::Frame;

use super::service::{AnyResponse, respond_with_stream};

/// A gRPC message starts with a compression flag and a length of four bytes.
const PREFIX_BYTES: usize = 5;

/// An encoded message that goes before the body of its response.
#[derive(Clone)]
struct FirstFrame(Bytes);

/// Responds with a stream. If the first message is ready, encodes it for [`prepend`] to send.
pub(super) fn respond<T: prost::Message + 'static>(messages: BoxStream<'static, T>) -> AnyResponse {
    let mut messages = messages.fuse();
    let first = messages.next().now_or_never().flatten();
    let mut response = respond_with_stream(messages.boxed());
    if let Some(first) = first {
        let length = first.encoded_len();
        let mut frame = Vec::with_capacity(PREFIX_BYTES + length);
        frame.put_u8(0);
        frame.put_u32(u32::try_from(length).expect("the limits of a group keep a message far below 4 GiB"));
        first.encode(&mut frame).expect("a vector grows as needed");
        response.extensions_mut().insert(FirstFrame(frame.into()));
    }
    response
}

/// Puts the message that [`respond`] encoded before the response body.
pub(in crate::services::api) fn prepend(mut response: axum::response::Response) -> axum::response::Response {
    match response.extensions_mut().remove::<FirstFrame>() {
        None => response,
        first => response.map(|rest| Body::new(PrefixedBody { first, rest })),
    }
}

struct PrefixedBody {
    first: Option<FirstFrame>,
    rest: Body,
}

impl http_body::Body for PrefixedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        match self.first.take() {
            Some(FirstFrame(bytes)) => Poll::Ready(Some(Ok(Frame::data(bytes)))),
            None => Pin::new(&mut self.rest).poll_frame(cx),
        }
    }
}
