//! The name of a blob.

use std::fmt;

use meros_proto::image_name::sha256_digits;
use ring::digest::{Context, SHA256};

use crate::BlobError;

/// The 64 digits of a SHA-256 digest, which are safe in paths. It is shown as `sha256:DIGITS`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(String);

impl Digest {
    pub fn parse(text: &str) -> Result<Self, BlobError> {
        let invalid = || BlobError::WrongDigest(format!("'{text:.80}' is no SHA-256 digest"));
        sha256_digits(text).map(|digits| Self(digits.to_owned())).ok_or_else(invalid)
    }

    /// Reads the name of a file or an object.
    pub(crate) fn named(digits: &str) -> Option<Self> {
        Self::parse(&format!("sha256:{digits}")).ok()
    }

    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self(hex::encode(ring::digest::digest(&SHA256, bytes)))
    }

    pub(crate) fn of_hash(hash: &Context) -> Self {
        Self(hex::encode(hash.clone().finish()))
    }

    pub(crate) fn digits(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.0)
    }
}
