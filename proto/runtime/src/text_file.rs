//! Reads text as editors save it: UTF-8 or UTF-16, with or without a byte order mark.

use std::borrow::Cow;
use std::path::Path;
use std::{fs, io};

/// Bytes that are no text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    #[error("line {0} is not UTF-8: save the file in that encoding")]
    Utf8(usize),
    #[error("not valid UTF-16: save the file as UTF-8")]
    Utf16,
}

/// Decodes text. Without a byte order mark, a zero in the first two bytes means UTF-16.
///
/// # Errors
/// See [`EncodingError`].
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => decode_utf8(rest),
        [0xFF, 0xFE, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0, 1..=u8::MAX, ..] => decode_utf16(bytes, u16::from_be_bytes),
        [1..=u8::MAX, 0, ..] => decode_utf16(bytes, u16::from_le_bytes),
        _ => decode_utf8(bytes),
    }
}

/// Reads a file. Its lines end with `\n`, whatever ends them in the file.
///
/// # Errors
/// It can't be read, or is no text.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let bytes = fs::read(path)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// The value of a flag that takes JSON or a list, or else the text of the file that it names: as
/// `file://PATH`, or as an absolute or relative path.
///
/// # Errors
/// The file can't be read.
pub fn value_or_file(value: &str) -> Result<String, String> {
    let Some(path) = named_file(value) else { return Ok(value.to_owned()) };
    read(path).map_err(|error| format!("read {path}: {error}"))
}

/// The file that [`value_or_file`] reads; `None` if the flag has the value itself.
pub fn named_file(value: &str) -> Option<&str> {
    let is_path = ["/", "./", "../", "~/"].iter().any(|start| value.starts_with(start))
        && !value.contains(['{', '\n']);
    let is_value = value.is_empty() || value.contains(['{', '[', ':', ' ', '\t', '\n']);
    let is_file = is_path || !is_value || Path::new(value).is_file();
    value.strip_prefix("file://").or(is_file.then_some(value))
}

fn decode_utf8(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
        EncodingError::Utf8(bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count())
    })
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, EncodingError> {
    let (pairs, rest) = bytes.as_chunks();
    let units = pairs.iter().map(|pair| unit(*pair));
    match char::decode_utf16(units).collect::<Result<String, _>>() {
        Ok(text) if rest.is_empty() => Ok(text.into()),
        _ => Err(EncodingError::Utf16),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_reads_the_same_however_it_was_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in
            [&b"a\nb"[..], b"\xef\xbb\xbfa\r\nb", b"a\rb", b"\xff\xfea\0\n\0b\0", b"\0a\0\n\0b"]
        {
            fs::write(&file, saved).unwrap();
            assert_eq!(read(&file).unwrap(), "a\nb");
        }
        assert_eq!(decode(b"a\ncaf\xe9"), Err(EncodingError::Utf8(2)));
    }

    #[test]
    fn a_flag_has_a_value_or_names_a_file() {
        assert_eq!(value_or_file("{}").unwrap(), "{}");
        for name in ["Cargo.toml", "./Cargo.toml", "file://Cargo.toml"] {
            assert!(value_or_file(name).unwrap().starts_with("[package]"), "{name}");
        }
        for name in ["missing.json", "/missing/my users"] {
            assert!(value_or_file(name).unwrap_err().starts_with(&format!("read {name}: ")));
        }
    }
}
