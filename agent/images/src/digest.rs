//! SHA-256 digests, which name and verify everything in an image.

use std::fmt;
use std::io::{self, Read};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "sha256:";
const TAR_BLOCK_BYTES: u64 = 512;

/// `sha256:` and 64 hexadecimal digits, so it is safe in paths and URLs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Digest(String);

impl Digest {
    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self::from_hash(ring::digest::digest(&SHA256, bytes))
    }

    fn from_hash(hash: ring::digest::Digest) -> Self {
        let digits = hex::encode(hash);
        Self(format!("{PREFIX}{digits}"))
    }

    /// The digits.
    pub fn hex(&self) -> &str {
        &self.0[PREFIX.len()..]
    }

    pub(crate) fn verify(&self, actual: &Self) -> io::Result<()> {
        if self == actual {
            return Ok(());
        }
        Err(io::Error::other(format!("its digest is {actual} instead of {self}")))
    }
}

impl TryFrom<String> for Digest {
    type Error = io::Error;

    fn try_from(text: String) -> io::Result<Self> {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        match text.strip_prefix(PREFIX) {
            Some(hex) if hex.len() == 64 && hex.bytes().all(is_digit) => Ok(Self(text)),
            _ => Err(io::Error::other(format!(
                "{:?} is not a SHA-256 digest",
                format!("{text:.80}")
            ))),
        }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Hashes and counts what is read through it.
pub(crate) struct HashingReader<R>(R, Context, u64);

impl<R: Read> HashingReader<R> {
    pub(crate) fn new(reader: R) -> Self {
        Self(reader, Context::new(&SHA256), 0)
    }

    /// Reads the rest, and returns the digest of all.
    pub(crate) fn finish(mut self) -> io::Result<Digest> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(Digest::from_hash(self.1.finish()))
    }

    /// Reads the rest, and compares.
    pub(crate) fn verify(self, expected: &Digest) -> io::Result<()> {
        expected.verify(&self.finish()?)
    }

    /// The same for a layer that isn't unpacked, and so hasn't shown to be an archive.
    ///
    /// A chain id is the digest of a short text of two digests. As a lowest layer, that text would get the id of
    /// another image's layer, and so its files.
    pub(crate) fn verify_layer(mut self, diff_id: &Digest) -> io::Result<()> {
        io::copy(&mut self, &mut io::sink())?;
        if (1..TAR_BLOCK_BYTES).contains(&self.2) {
            return Err(io::Error::other("it is not a tar archive"));
        }
        self.verify(diff_id)
    }
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.update(&buffer[..length]);
        self.2 += length as u64;
        Ok(length)
    }
}
