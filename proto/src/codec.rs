//! The codec of the peer service. tonic's own starts each direction of a stream with 8 KiB, and a member holds several
//! idle streams for each client sidecar.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// A keep-alive fits.
const INITIAL_BYTES: usize = 128;
/// Encoded messages are passed on at this size, as in tonic's codec.
const YIELD_BYTES: usize = 32 * 1024;

/// Encodes `T` and decodes `U` in buffers that grow with the messages.
#[derive(Default)]
pub(crate) struct SmallBufferCodec<T, U>(PhantomData<(T, U)>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for SmallBufferCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self {
        Self(PhantomData)
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::new(self.buffer_settings())
    }
}

impl<T: Message, U> Encoder for SmallBufferCodec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(INITIAL_BYTES, YIELD_BYTES)
    }
}
