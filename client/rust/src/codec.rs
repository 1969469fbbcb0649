//! Turns the typed values of tasks and replies into bytes, and back.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why a value could not be encoded or decoded.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// The half of a codec that turns a `T` into bytes.
pub trait Encode<T> {
    /// Encodes a value.
    fn encode(&self, value: &T) -> Result<Bytes, CodecError>;
}

/// The half of a codec that turns bytes into a `T`.
pub trait Decode<T> {
    /// Decodes a value. A task that was acknowledged without a reply has an empty one.
    fn decode(&self, bytes: Bytes) -> Result<T, CodecError>;
}

/// The default codec: JSON through `serde`. An empty value reads as `null`, and so as `()` or `None`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Json;

impl<T: Serialize> Encode<T> for Json {
    fn encode(&self, value: &T) -> Result<Bytes, CodecError> {
        Ok(serde_json::to_vec(value)?.into())
    }
}

impl<T: DeserializeOwned> Decode<T> for Json {
    fn decode(&self, bytes: Bytes) -> Result<T, CodecError> {
        Ok(serde_json::from_slice(if bytes.is_empty() { b"null" } else { &bytes })?)
    }
}

/// The codec that passes bytes through unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Raw;

impl Encode<Bytes> for Raw {
    fn encode(&self, value: &Bytes) -> Result<Bytes, CodecError> {
        Ok(value.clone())
    }
}

impl Decode<Bytes> for Raw {
    fn decode(&self, bytes: Bytes) -> Result<Bytes, CodecError> {
        Ok(bytes)
    }
}
