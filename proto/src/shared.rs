//! The sidecar's form of the results on the stream of operations: a map event is encoded once for all its watchers.
//!
//! On the wire, a batch is a [`crate::v1::ResultBatch`].

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::v1;

// Field numbers in `v1::ResultBatch` and `v1::Result`.
const RESULTS: u32 = 1;
const ID: u32 = 1;
const EVENT: u32 = 12;

/// See [`v1::ResultBatch`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResultBatch {
    /// The results, in order.
    pub results: Vec<Result>,
}

/// See [`v1::Result`].
#[derive(Clone, Debug, PartialEq)]
pub enum Result {
    /// A result that is encoded for one stream.
    Plain(v1::Result),
    /// An event of a map watch, as an encoded [`v1::MapEvent`].
    Event {
        /// The operation ID of the watch.
        id: u64,
        /// The encoded event, which all its watchers share.
        event: Bytes,
    },
}

impl Result {
    fn encoded_len(&self) -> usize {
        match self {
            Self::Plain(result) => result.encoded_len(),
            Self::Event { id: 0, event } => encoding::bytes::encoded_len(EVENT, event),
            Self::Event { id, event } => {
                encoding::uint64::encoded_len(ID, id) + encoding::bytes::encoded_len(EVENT, event)
            }
        }
    }

    fn encode(&self, buf: &mut impl BufMut) {
        match self {
            Self::Plain(result) => result.encode_raw(buf),
            Self::Event { id, event } => {
                if *id != 0 {
                    encoding::uint64::encode(ID, id, buf);
                }
                encoding::bytes::encode(EVENT, event, buf);
            }
        }
    }
}

impl Message for ResultBatch {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        for result in &self.results {
            encoding::encode_key(RESULTS, WireType::LengthDelimited, buf);
            encoding::encode_varint(result.encoded_len() as u64, buf);
            result.encode(buf);
        }
    }

    /// Skips the field, because a sidecar only sends this message and never receives it.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> std::result::Result<(), DecodeError> {
        encoding::skip_field(wire_type, tag, buf, context)
    }

    fn encoded_len(&self) -> usize {
        let framed_len = |result: &Result| {
            let len = result.encoded_len();
            encoding::key_len(RESULTS) + encoding::encoded_len_varint(len as u64) + len
        };
        self.results.iter().map(framed_len).sum()
    }

    fn clear(&mut self) {
        self.results.clear();
    }
}
