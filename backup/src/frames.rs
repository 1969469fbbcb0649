//! The bytes of a backup.
//!
//! ```text
//!   header   magic 8 | version 1 | is encrypted 1 | salt 16 | the first 4 bytes of their SHA-256
//!   frames   each: length of the body, u32 little-endian | body | tag 16
//! ```
//! Each frame is sealed with AES-256-GCM, and its number is the nonce. So a frame that is changed, missing, moved or from
//! another backup fails its tag. The key comes from the header and the passphrase, by PBKDF2. Without a passphrase the
//! body stays readable, and the tag is only a checksum. An empty frame ends the backup.

use std::io;
use std::num::NonZeroU32;

use bytes::Bytes;
use coterie_core::machine::snapshot::CHUNK_BYTES_MAX;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, pbkdf2};
use tokio::io::{AsyncRead, AsyncReadExt as _};

const MAGIC: [u8; 8] = *b"cotbackp";
const VERSION: u8 = 1;
const VERSION_AT: usize = 8;
const ENCRYPTED_AT: usize = 9;
const SALT_AT: usize = 10;
const CHECKSUM_AT: usize = 26;
const TAG_BYTES: usize = 16;
/// A record's kind, and the largest chunk.
const BODY_BYTES_MAX: usize = 1 + CHUNK_BYTES_MAX;
/// Makes guessing a passphrase slow.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("it is not zero");
const PASSPHRASE_CHARACTERS_MIN: usize = 16;

/// The salt makes it unique to its backup.
pub(crate) type Header = [u8; CHECKSUM_AT + 4];

/// Why a backup cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The bytes are something else.
    #[error("it is not a backup of Coterie")]
    NotABackup,
    /// A newer release has written it.
    #[error("it has format {0}, and this release reads up to {VERSION}; use a newer `coterie`")]
    Version(u8),
    /// The end is missing.
    #[error("it is cut off after byte {0}; use another copy or an earlier backup")]
    Truncated(u64),
    /// A checksum or a record is wrong.
    #[error("it is damaged after byte {0}; use another copy or an earlier backup")]
    Damaged(u64),
    /// It is encrypted, and there is no passphrase.
    #[error("it is encrypted; pass --passphrase-file")]
    PassphraseMissing,
    /// Anyone could have written it, although the caller expects a backup from someone with the passphrase.
    #[error("it is not encrypted; if you expect that, leave out --passphrase-file and its variable")]
    NotEncrypted,
    /// The first frame does not open.
    #[error("the passphrase is wrong, or the start of the backup is damaged")]
    PassphraseWrong,
    /// The storage failed.
    #[error(transparent)]
    Read(io::Error),
}

/// The secret of an encrypted backup.
pub struct Passphrase(String);

impl Passphrase {
    /// Takes the text of a file, without the byte order mark and the white space that editors add around it.
    ///
    /// # Errors
    /// It is too short, or has several lines.
    pub fn new(text: &str) -> anyhow::Result<Self> {
        let text = text.trim_start_matches('\u{feff}').trim();
        anyhow::ensure!(
            text.chars().count() >= PASSPHRASE_CHARACTERS_MIN && !text.contains(['\r', '\n']),
            "a passphrase is one line of at least {PASSPHRASE_CHARACTERS_MIN} characters; `openssl rand -hex 32` makes one"
        );
        Ok(Self(text.to_owned()))
    }
}

/// Receives the bytes of a backup, in order.
pub trait Sink {
    /// Appends bytes.
    fn write(&mut self, bytes: Bytes) -> impl Future<Output = anyhow::Result<()>>;
}

impl Sink for Vec<u8> {
    async fn write(&mut self, bytes: Bytes) -> anyhow::Result<()> {
        self.extend_from_slice(&bytes);
        Ok(())
    }
}

struct Cipher {
    key: Box<LessSafeKey>,
    is_encrypted: bool,
    frames: u64,
}

impl Cipher {
    fn new(header: &Header, passphrase: Option<&Passphrase>) -> Self {
        let (secret, iterations) = passphrase.map_or(("", NonZeroU32::MIN), |passphrase| (&passphrase.0, ITERATIONS));
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, header, secret.as_bytes(), &mut key);
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("the key has 256 bits");
        Self { key: Box::new(LessSafeKey::new(key)), is_encrypted: passphrase.is_some(), frames: 0 }
    }

    /// Returns the nonce of the next frame, and how many bytes of its body are readable.
    fn advance(&mut self, body_bytes: usize) -> (Nonce, usize) {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.frames.to_le_bytes());
        self.frames += 1;
        (Nonce::assume_unique_for_key(nonce), if self.is_encrypted { 0 } else { body_bytes })
    }
}

fn with_checksum(mut header: Header) -> Header {
    let (fields, checksum) = header.split_at_mut(CHECKSUM_AT);
    checksum.copy_from_slice(&digest::digest(&digest::SHA256, fields).as_ref()[..4]);
    header
}

pub(crate) struct FrameWriter<'a, S> {
    sink: &'a mut S,
    cipher: Cipher,
    bytes: u64,
}

impl<'a, S: Sink> FrameWriter<'a, S> {
    pub(crate) async fn start(sink: &'a mut S, passphrase: Option<&Passphrase>) -> anyhow::Result<Self> {
        let mut header = Header::default();
        header[..VERSION_AT].copy_from_slice(&MAGIC);
        (header[VERSION_AT], header[ENCRYPTED_AT]) = (VERSION, passphrase.is_some().into());
        let salted = SystemRandom::new().fill(&mut header[SALT_AT..CHECKSUM_AT]);
        anyhow::ensure!(salted.is_ok(), "the system gives no random bytes");
        let header = with_checksum(header);
        sink.write(Bytes::copy_from_slice(&header)).await?;
        Ok(Self { sink, cipher: Cipher::new(&header, passphrase), bytes: header.len() as u64 })
    }

    /// Writes a frame whose body is a kind and a payload.
    pub(crate) async fn write(&mut self, kind: u8, payload: &[u8]) -> anyhow::Result<()> {
        self.write_body(&[kind], payload).await
    }

    /// Ends the backup, and returns its size.
    pub(crate) async fn finish(mut self) -> anyhow::Result<u64> {
        self.write_body(&[], &[]).await?;
        Ok(self.bytes)
    }

    async fn write_body(&mut self, kind: &[u8], payload: &[u8]) -> anyhow::Result<()> {
        let length = kind.len() + payload.len();
        anyhow::ensure!(length <= BODY_BYTES_MAX, "a record has {length} bytes, and the limit is {BODY_BYTES_MAX}");
        let mut frame = [&(length as u32).to_le_bytes(), kind, payload, &[0; TAG_BYTES]].concat();
        let (body, tag) = frame[4..].split_at_mut(length);
        let (nonce, readable_bytes) = self.cipher.advance(length);
        let (readable, secret) = body.split_at_mut(readable_bytes);
        let sealed = self.cipher.key.seal_in_place_separate_tag(nonce, Aad::from(readable), secret);
        tag.copy_from_slice(sealed.expect("a frame is far below the cipher's limit").as_ref());
        self.bytes += frame.len() as u64;
        self.sink.write(frame.into()).await
    }
}

pub(crate) struct FrameReader<R> {
    source: R,
    pub(crate) header: Header,
    cipher: Cipher,
    /// The bytes that are verified.
    pub(crate) offset: u64,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) async fn open(mut source: R, passphrase: Option<&Passphrase>) -> Result<Self, Error> {
        let mut header = Header::default();
        fill(&mut source, &mut header[..VERSION_AT], 0).await?;
        if header[..VERSION_AT] != MAGIC {
            return Err(Error::NotABackup);
        }
        fill(&mut source, &mut header[VERSION_AT..], 0).await?;
        match (header[VERSION_AT], header[ENCRYPTED_AT], passphrase) {
            _ if header != with_checksum(header) => Err(Error::Damaged(0)),
            (VERSION, 0, Some(_)) => Err(Error::NotEncrypted),
            (VERSION, 1.., None) => Err(Error::PassphraseMissing),
            (VERSION, ..) => {
                Ok(Self { source, header, cipher: Cipher::new(&header, passphrase), offset: header.len() as u64 })
            }
            (version, ..) => Err(Error::Version(version)),
        }
    }

    /// Returns the kind and the payload of the next frame, or `None` at the end.
    pub(crate) async fn read(&mut self) -> Result<Option<(u8, Bytes)>, Error> {
        let mut length = [0; 4];
        fill(&mut self.source, &mut length, self.offset).await?;
        let length = u32::from_le_bytes(length) as usize;
        if length > BODY_BYTES_MAX {
            return Err(Error::Damaged(self.offset));
        }
        let mut frame = vec![0; length + TAG_BYTES];
        fill(&mut self.source, &mut frame, self.offset).await?;
        let (nonce, readable_bytes) = self.cipher.advance(length);
        let (readable, sealed) = frame.split_at_mut(readable_bytes);
        if self.cipher.key.open_in_place(nonce, Aad::from(readable), sealed).is_err() {
            let is_key_unproven = self.cipher.is_encrypted && self.cipher.frames == 1;
            return Err(if is_key_unproven { Error::PassphraseWrong } else { Error::Damaged(self.offset) });
        }
        self.offset += 4 + frame.len() as u64;
        if length > 0 {
            return Ok(Some((frame[0], Bytes::from(frame).slice(1..length))));
        }
        match self.source.read(&mut [0]).await.map_err(Error::Read)? {
            0 => Ok(None),
            _ => Err(Error::Damaged(self.offset)),
        }
    }
}

async fn fill(source: &mut (impl AsyncRead + Unpin), buffer: &mut [u8], offset: u64) -> Result<(), Error> {
    source.read_exact(buffer).await.map(drop).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => Error::Truncated(offset),
        _ => Error::Read(error),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use super::*;

    const PAYLOADS: [&[u8]; 2] = [b"first secret", b"other secret"];
    const FRAME_BYTES: usize = 4 + 1 + PAYLOADS[0].len() + TAG_BYTES;

    async fn write(passphrase: Option<&Passphrase>) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = FrameWriter::start(&mut bytes, passphrase).await.unwrap();
        for payload in PAYLOADS {
            writer.write(7, payload).await.unwrap();
        }
        let size = writer.finish().await.unwrap();
        assert_eq!(size, bytes.len() as u64);
        bytes
    }

    async fn read(bytes: &[u8], passphrase: Option<&Passphrase>) -> Result<Vec<Bytes>, Error> {
        let (mut reader, mut payloads) = (FrameReader::open(bytes, passphrase).await?, Vec::new());
        while let Some((_, payload)) = reader.read().await? {
            payloads.push(payload);
        }
        Ok(payloads)
    }

    #[tokio::test]
    async fn every_cut_and_every_flipped_bit_is_refused() {
        let whole = write(None).await;
        assert_eq!(read(&whole, None).await.unwrap(), PAYLOADS);
        for at in 0..whole.len() {
            assert!(matches!(read(&whole[..at], None).await, Err(Error::Truncated(_))), "cut at {at}");
            for bit in 0..8 {
                let mut flipped = whole.clone();
                flipped[at] ^= 1 << bit;
                let error = read(&flipped, None).await.unwrap_err();
                assert!(matches!(error, Error::NotABackup | Error::Damaged(_) | Error::Truncated(_)), "{at}: {error}");
            }
        }
    }

    #[tokio::test]
    async fn a_frame_that_is_moved_missing_foreign_or_after_the_end_is_refused() {
        let (whole, other) = (write(None).await, write(None).await);
        let (header, frames) = whole.split_at(size_of::<Header>());
        let [first, second, end] = frames.chunks(FRAME_BYTES).collect::<Vec<_>>()[..] else { panic!("three frames") };
        let foreign = &other[header.len()..][..FRAME_BYTES];
        for frames in [&[second, first, end][..], &[first, end], &[foreign, second, end], &[first, second, end, end]] {
            assert!(matches!(read(&[header, &frames.concat()].concat(), None).await, Err(Error::Damaged(_))));
        }
    }

    #[tokio::test]
    async fn only_its_passphrase_opens_an_encrypted_backup() {
        let [key, as_saved_on_windows, wrong] =
            ["a long enough passphrase", "\u{feff}a long enough passphrase \r\n", "another long passphrase"]
                .map(|text| Passphrase::new(text).unwrap());
        let (encrypted, plain) = (write(Some(&key)).await, write(None).await);
        assert_eq!([&encrypted, &plain].map(|bytes| bytes.windows(6).any(|it| it == b"secret")), [false, true]);
        assert_eq!(read(&encrypted, Some(&as_saved_on_windows)).await.unwrap(), PAYLOADS);
        assert!(matches!(read(&encrypted, Some(&wrong)).await, Err(Error::PassphraseWrong)));
        assert!(matches!(read(&encrypted, None).await, Err(Error::PassphraseMissing)));
        assert!(matches!(read(&plain, Some(&key)).await, Err(Error::NotEncrypted)));
        assert!(Passphrase::new("short").is_err());
    }

    #[tokio::test]
    async fn a_newer_format_is_not_called_damaged() {
        let mut header: Header = *write(None).await.first_chunk().unwrap();
        header[VERSION_AT] = 2;
        assert!(matches!(read(&with_checksum(header), None).await, Err(Error::Version(2))));
    }
}
