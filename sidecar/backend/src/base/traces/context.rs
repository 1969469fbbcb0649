//! The identity of a span, as applications and peers send it.

use std::num::NonZeroU64;

/// The trace ID and the span ID of a sampled span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanContext {
    pub(crate) trace_id: [u8; 16],
    pub(crate) span_id: NonZeroU64,
}

impl SpanContext {
    /// The size of a context between sidecars: the trace ID, then the span ID.
    pub(super) const BYTES: usize = 24;

    /// Parses a `traceparent` of W3C Trace Context. Returns `None` if it is malformed or its trace is not sampled.
    pub fn from_traceparent(text: &[u8]) -> Option<Self> {
        let mut fields = text.trim_ascii().split(|byte| *byte == b'-');
        let mut next = |digits| fields.next().filter(|field| field.len() == digits).and_then(lower_hex);
        let (version, trace_id, span_id, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        // Later versions may add fields.
        if version == 0xff || (version == 0 && fields.next().is_some()) || flags & 1 == 0 {
            return None;
        }
        Self::new(trace_id.to_be_bytes(), span_id.try_into().ok()?)
    }

    pub(super) fn decode(bytes: &[u8; Self::BYTES]) -> Option<Self> {
        Self::new(*bytes.first_chunk()?, u64::from_be_bytes(*bytes.last_chunk()?))
    }

    pub(super) fn encode(self, to: &mut Vec<u8>) {
        to.extend_from_slice(&self.trace_id);
        to.extend_from_slice(&self.span_id.get().to_be_bytes());
    }

    fn new(trace_id: [u8; 16], span_id: u64) -> Option<Self> {
        (trace_id != [0; 16]).then_some(Self { trace_id, span_id: NonZeroU64::new(span_id)? })
    }
}

fn lower_hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number: u128, digit| {
        let value = char::from(*digit).to_digit(16).filter(|_| !digit.is_ascii_uppercase())?;
        Some(number << 4 | u128::from(value))
    })
}
