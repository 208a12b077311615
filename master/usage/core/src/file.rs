//! The stored history: a name, the format's number, the history in postcard, the ledger, and a CRC-32C of all that.
//!
//! Postcard has no field names, so any change to a serialized type of this crate is a new format. The ledger is a
//! version and its lines in JSON. Release 0.3.0 passes over it, and its own files have none.

use crate::History;

const NAME: &[u8] = b"meros-usage";
const FORMAT: u8 = 1;
const LEDGER_FORMAT: u8 = 1;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    #[error("it has format {0}, and this release reads format {FORMAT}")]
    Format(u8),
    #[error("it is damaged")]
    Damaged,
}

impl History {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [NAME, &[FORMAT]].concat();
        postcard::to_extend(self, &mut bytes).expect("all lengths are known");
        let ledger = (LEDGER_FORMAT, Vec::from_iter(self.ledger.lines()));
        if !ledger.1.is_empty() {
            serde_json::to_writer(&mut bytes, &ledger).expect("it has no maps");
        }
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
                let (mut history, rest): (Self, _) =
                    postcard::take_from_bytes(body).map_err(|_| FileError::Damaged)?;
                if let Ok((LEDGER_FORMAT, lines)) = serde_json::from_slice::<(u8, Vec<_>)>(rest) {
                    lines.into_iter().for_each(|line| history.ledger.restore(line));
                }
                Ok(history)
            }
            _ => Err(FileError::Damaged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sums_by_month_follow_the_history() {
        let sample = include_bytes!("../../../../tests/formats/0.4.0/usage-months.json");
        let mut file = History::default().encode();
        file.truncate(file.len() - 4);
        file.extend(sample.trim_ascii_end());
        file.extend(crc32c::crc32c(&file).to_le_bytes());
        let history = History::decode(&file).unwrap();
        assert_eq!(history.ledger.lines().next().unwrap().account.namespace, "shop");
        assert_eq!(history.encode(), file);
    }
}
