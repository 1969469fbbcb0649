//! The encoding of commands, queries and results: a version byte, then postcard.

use serde::{Deserialize, Serialize};

use crate::version;

/// A failure to decode bytes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A binary of another version wrote the bytes.
    #[error("{what} has version {version}; this binary supports up to {known}")]
    Version {
        /// The kind of value.
        what: &'static str,
        /// The version of the bytes.
        version: u8,
        /// The newest version that this binary supports.
        known: u8,
    },
    /// The bytes are malformed.
    #[error("decode {what}")]
    Decode {
        /// The kind of value.
        what: &'static str,
        /// The decoder's error.
        #[source]
        source: Malformed,
    },
    /// The bytes decode, but parts are missing or contradict each other.
    #[error("{what} has missing or contradictory parts")]
    Inconsistent {
        /// The kind of value.
        what: &'static str,
    },
    /// The snapshot has an active machine version that this binary does not support.
    #[error(transparent)]
    MachineVersion(#[from] version::UnknownMachineVersion),
    /// The input is empty.
    #[error("{what} is empty")]
    Empty {
        /// The kind of value.
        what: &'static str,
    },
}

impl Error {
    /// Returns whether the bytes need a version that this binary does not support. A replica must never skip such
    /// bytes, because newer replicas apply them.
    pub fn is_unknown_version(&self) -> bool {
        match self {
            Self::Version { .. } | Self::MachineVersion(_) => true,
            Self::Decode { .. } | Self::Inconsistent { .. } | Self::Empty { .. } => false,
        }
    }
}

/// Why postcard cannot decode a slice of bytes.
pub type Malformed = postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>;

/// The highest version byte that this binary accepts in front of an encoded value.
pub const CODEC_VERSION: u8 = 14;

const _: () = assert!(CODEC_VERSION as u32 == version::MACHINE_VERSION);

/// Encodes a value, prefixed with version 1, which every binary reads. The caller must send a newer variant only to
/// binaries that support it. For commands, `Envelope::encode` lets the leader check that.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(version::FIRST, value)
}

pub(super) fn encode_as<T: Serialize>(version: u32, value: &T) -> Vec<u8> {
    // Most values fit, so the buffer rarely grows.
    let mut bytes = Vec::with_capacity(128);
    bytes.push(u8::try_from(version).expect("no version is above CODEC_VERSION"));
    postcard::serialize_with_flavor(value, bytes).expect("values of this module have no unencodable parts")
}

/// Decodes the output of [`encode`]. Trailing bytes are an error.
pub fn decode<T: for<'a> Deserialize<'a>>(what: &'static str, bytes: &[u8]) -> Result<T, Error> {
    let (version, rest) = bytes.split_first().ok_or(Error::Empty { what })?;
    if !(1..=CODEC_VERSION).contains(version) {
        return Err(Error::Version { what, version: *version, known: CODEC_VERSION });
    }
    postcard::from_bytes_exact(rest).map_err(|source| Error::Decode { what, source })
}
