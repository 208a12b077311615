//! The stored history: a name, the format's number, the history in postcard, and a CRC-32C of all that.
//!
//! Postcard has no field names, so any change to a serialized type of this crate is a new format.

use crate::History;

const NAME: &[u8] = b"meros-usage";
const FORMAT: u8 = 1;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    #[error("it has format {0}, and this release reads format {FORMAT}")]
    Format(u8),
    #[error("it is damaged")]
    Damaged,
}

impl History {
    pub fn encode(&self) -> Vec<u8> {
        let head = [NAME, &[FORMAT]].concat();
        let mut bytes = postcard::to_extend(self, head).expect("all lengths are known");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// # Errors
    /// See [`FileError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, FileError> {
        let (checked, sum) = bytes.split_last_chunk().ok_or(FileError::Damaged)?;
        match checked.strip_prefix(NAME) {
            Some([format, ..]) if *format != FORMAT => Err(FileError::Format(*format)),
            Some([_, body @ ..]) if crc32c::crc32c(checked) == u32::from_le_bytes(*sum) => {
                postcard::from_bytes(body).map_err(|_| FileError::Damaged)
            }
            _ => Err(FileError::Damaged),
        }
    }
}
