//! Parses JSON text whose tree is known to fit into a small multiple of its size.
//!
//! A value takes up to 100 bytes in a tree and an object 700, however short they are in the text.

use meros_proto::json::Census;
use serde::de::DeserializeOwned;

/// The values that any document may have.
pub const VALUES_FREE: usize = 100_000;
/// A document may have one more value for each so many bytes. Real definitions have fewer.
const BYTES_PER_VALUE: usize = 7;
const VALUES_PER_OBJECT: usize = 7;
const VALUES_PER_ARRAY: usize = 2;

/// Why a text wasn't parsed.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    /// It is no JSON, or doesn't fit the type.
    #[error(transparent)]
    Invalid(#[from] serde_json::Error),
    /// It has more than this number of values.
    #[error("more than {0} values, where an object counts as {VALUES_PER_OBJECT}")]
    TooManyValues(usize),
}

/// The values that a document of `bytes` may have.
pub fn values_max(bytes: usize) -> usize {
    VALUES_FREE + bytes / BYTES_PER_VALUE
}

/// Parses `text`, unless it has more than `values_max` values.
///
/// # Errors
/// See [`ParseError`].
pub fn parse<T: DeserializeOwned>(text: &str, values_max: usize) -> Result<T, ParseError> {
    let Census { objects, arrays, commas } = Census::of(text.as_bytes());
    if commas + VALUES_PER_OBJECT * objects + VALUES_PER_ARRAY * arrays > values_max {
        return Err(ParseError::TooManyValues(values_max));
    }
    Ok(serde_json::from_str(text)?)
}
