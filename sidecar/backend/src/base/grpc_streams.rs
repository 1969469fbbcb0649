//! The framing of gRPC messages, for calls that last or carry values.
//!
//! tonic keeps a buffer for each direction of a stream, which stays as large as the largest message that it has held. So a
//! member would keep a megabyte for each pod that has once read a large value. Here a message has its own memory.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut as _, Bytes};
use coterie_env::budget::SMALL_BYTES;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use prost::Message;
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderMap, HeaderValue, header};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt as _;

/// A message starts with a compression flag and a length of four bytes.
pub const PREFIX_BYTES: usize = 5;

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// The messages that arrive on a call.
pub type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// Encodes a message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("the limits keep a message far below 4 GiB"));
    message.encode_raw(&mut frame);
    frame.into()
}

/// Joins the small pieces that are ready at once, so that they share a write.
pub fn coalesce(pieces: impl Stream<Item = Bytes> + Send + Unpin) -> impl Stream<Item = Bytes> + Send + Unpin {
    let mut pieces = pieces.fuse();
    stream::poll_fn(move |context| {
        let Some(first) = ready!(pieces.poll_next_unpin(context)) else { return Poll::Ready(None) };

        let mut joined = Vec::new();
        while first.len().max(joined.len()) < SMALL_BYTES
            && let Poll::Ready(Some(piece)) = pieces.poll_next_unpin(context)
        {
            if joined.is_empty() {
                joined.extend_from_slice(&first);
            }
            joined.extend_from_slice(&piece);
        }
        Poll::Ready(Some(if joined.is_empty() { first } else { joined.into() }))
    })
}

/// Returns the response that sends these [frames](frame), and then the status.
pub fn respond<S>(frames: S) -> http::Response<ResponseBody<S>> {
    let mut response = http::Response::new(ResponseBody(Some(frames)));
    response.headers_mut().insert(header::CONTENT_TYPE, GRPC);
    response
}

/// See [`respond`].
pub struct ResponseBody<S>(Option<S>);

impl<S: Stream<Item = Result<Bytes, Status>> + Unpin> http_body::Body for ResponseBody<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(frames) = &mut self.0 else { return Poll::Ready(None) };
        let status = match ready!(frames.poll_next_unpin(context)) {
            Some(Ok(frame)) => return Poll::Ready(Some(Ok(Frame::data(frame)))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };

        self.0 = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

/// Calls a method whose response is a stream.
///
/// # Errors
/// The connection has failed, or the server has refused the call.
pub(crate) async fn call<T: Message + Default + 'static>(
    channel: Channel,
    path: &'static str,
    requests: impl Stream<Item: Message> + Send + 'static,
    bytes_max: usize,
) -> Result<Messages<T>, Status> {
    let body = StreamBody::new(requests.map(|request| Ok::<_, Status>(Frame::data(frame(&request)))));
    let request = http::Request::post(path).header(header::CONTENT_TYPE, GRPC).header(header::TE, "trailers");
    let request = request.version(http::Version::HTTP_2).body(Body::new(body)).expect("the path is valid");

    let response = channel.oneshot(request).await.map_err(|error| Status::from_error(error.into()))?;
    check_status(response.headers())?;
    Ok(MessageReader::new(response.into_body(), bytes_max).into_messages())
}

fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}

/// Reads the messages of a request or a response. It tells the length of each before it takes the memory.
pub struct MessageReader {
    body: Body,
    /// What has arrived and is not read yet.
    chunk: Bytes,
    bytes_max: usize,
}

impl MessageReader {
    /// Creates a reader of messages up to this size.
    pub fn new(body: Body, bytes_max: usize) -> Self {
        Self { body, chunk: Bytes::new(), bytes_max }
    }

    /// Returns the length of the next message, or `None` at the end of the body.
    ///
    /// # Errors
    /// The call has failed, or the message is compressed or too large. The codes are those of tonic.
    pub async fn length(&mut self) -> Result<Option<usize>, Status> {
        if !self.has_more().await? {
            return Ok(None);
        }

        let mut prefix = self.take(PREFIX_BYTES).await?;
        let (is_compressed, length) = (prefix.get_u8() != 0, prefix.get_u32() as usize);
        if is_compressed {
            return Err(Status::unimplemented("the message is compressed; turn compression off"));
        }
        if length > self.bytes_max {
            let limit = self.bytes_max;
            return Err(Status::out_of_range(format!("the message has {length} bytes, and the limit is {limit}")));
        }
        Ok(Some(length))
    }

    /// Returns the next so many bytes.
    ///
    /// # Errors
    /// The call has failed or ended.
    pub async fn take(&mut self, length: usize) -> Result<Bytes, Status> {
        if length <= self.chunk.len() {
            return Ok(self.split(length));
        }

        let mut message = Vec::with_capacity(length);
        while message.len() < length {
            if !self.has_more().await? {
                return Err(Status::internal("the call has ended within a message"));
            }
            message.extend_from_slice(&self.split(self.chunk.len().min(length - message.len())));
        }
        Ok(message.into())
    }

    /// Decodes all further messages.
    pub fn into_messages<T: Message + Default + 'static>(self) -> Messages<T> {
        let messages = stream::try_unfold(self, async |mut reader| {
            let Some(length) = reader.length().await? else { return Ok(None) };
            Ok(Some((decode(reader.take(length).await?)?, reader)))
        });
        messages.boxed()
    }

    /// An empty rest would keep the connection's read buffer alive.
    fn split(&mut self, length: usize) -> Bytes {
        if length == self.chunk.len() { std::mem::take(&mut self.chunk) } else { self.chunk.split_to(length) }
    }

    async fn has_more(&mut self) -> Result<bool, Status> {
        while self.chunk.is_empty() {
            let Some(frame) = self.body.frame().await.transpose()? else { return Ok(false) };
            match frame.into_data() {
                Ok(data) => self.chunk = data,
                Err(frame) => frame.trailers_ref().map_or(Ok(()), check_status)?,
            }
        }
        Ok(true)
    }
}

/// Decodes a message without its prefix.
///
/// # Errors
/// `INTERNAL`, which gRPC specifies for a message that cannot be parsed.
pub fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| Status::internal(error.to_string()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
mod tests {
    use futures_util::{FutureExt as _, TryStreamExt as _};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn read(bytes: &[u8], chunk_bytes: usize, bytes_max: usize) -> Result<Vec<Vec<u8>>, Code> {
        let chunks: Vec<_> = bytes.chunks(chunk_bytes).map(Bytes::copy_from_slice).map(Ok).collect();
        let reader = MessageReader::new(Body::new(respond(stream::iter(chunks)).into_body()), bytes_max);
        reader.into_messages().try_collect().now_or_never().unwrap().map_err(|status| status.code())
    }

    proptest! {
        #[test]
        fn messages_arrive_whole_however_their_bytes_are_split(
            messages in vec(vec(any::<u8>(), 0..100), 1..8),
            chunk_bytes in 1..300_usize,
        ) {
            let frames = coalesce(stream::iter(messages.iter().map(frame)));
            let bytes = frames.collect::<Vec<_>>().now_or_never().unwrap().concat();

            prop_assert_eq!(read(&bytes, chunk_bytes, 200), Ok(messages));
            prop_assert_eq!(read(&bytes[..bytes.len() - 1], chunk_bytes, 200), Err(Code::Internal));
        }
    }

    #[test]
    fn a_compressed_or_oversized_message_is_refused_by_its_prefix() {
        assert_eq!(read(&[1, 0, 0, 0, 0], 5, 200), Err(Code::Unimplemented));
        assert_eq!(read(&[0, 0, 0, 0, 201], 5, 200), Err(Code::OutOfRange));
    }
}
