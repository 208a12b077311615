//! Reads JSON as people save it: with a byte order mark, in UTF-16, with comments and trailing commas.
//!
//! [`parse`] blanks out what JSON doesn't have instead of removing it, so that the lines and columns of errors
//! are those of the file.

use std::fmt;

use meros_runtime::relaxed_json::{self, without_extensions};
use meros_runtime::text_file;
use serde_json::Value;

/// Why a text isn't JSON, and where.
#[derive(Debug)]
pub(crate) struct JsonError {
    what: String,
    /// The number of the line, from 1, and its text.
    line: Option<(usize, String)>,
}

/// Parses a file's content: any number of JSON values, one after another.
///
/// # Errors
/// The first thing that isn't JSON, or not even text.
pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<Value>, JsonError> {
    let text = text_file::decode(bytes)
        .map_err(|error| JsonError { what: error.to_string(), line: None })?;
    let at_line = |what: String, number: usize| JsonError {
        what,
        line: text.lines().nth(number.saturating_sub(1)).map(|line| (number, line.to_owned())),
    };
    let plain = without_extensions(&text)
        .map_err(|line| at_line("a comment without an end begins".to_owned(), line))?;
    if plain.trim_start().starts_with(|first: char| first.is_alphabetic() || first == '-') {
        let what = r#"not JSON (YAML is not supported): write it as {"id": "web", "cmd": "..."}"#;
        return Err(JsonError { what: what.to_owned(), line: None });
    }
    let values = serde_json::Deserializer::from_str(&plain).into_iter();
    values
        .collect::<Result<Vec<Value>, _>>()
        .map_err(|error| at_line(message(&error), error.line()))
}

/// A warning for each key that an object has twice: only the last one counts. `bytes` must be what
/// [`parse`] accepts.
pub(crate) fn repeated_keys(bytes: &[u8]) -> Vec<String> {
    let text =
        without_extensions(&text_file::decode(bytes).unwrap_or_default()).unwrap_or_default();
    let warning = |(line, key)| format!("line {line}: {key} is repeated; the last one counts");
    relaxed_json::repeated_keys(&text).into_iter().map(warning).collect()
}

/// serde_json's message without its position, which [`JsonError`] shows itself.
fn message(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message).to_owned()
}

impl fmt::Display for JsonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.line {
            Some((number, text)) => {
                let shown: String = text.trim().chars().take(80).collect();
                write!(f, "{} at line {number}: {shown}", self.what)
            }
            None => f.write_str(&self.what),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn json_is_read_in_every_encoding_that_editors_write() {
        let text = "{\"id\": \"/wéb\",\r\n \"cpus\": 1}\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            let read = parse(&bytes).expect("JSON");
            assert_eq!(read, [json!({"id": "/wéb", "cpus": 1})], "{bytes:?}");
        }
    }

    #[test]
    fn comments_and_trailing_commas_are_ignored_outside_of_strings() {
        let text = r#"
            // the shop's é
            [{"id": "a", /* two
                            lines */ "cmd": "echo // # /* ,] \" ,}",},
             # more
             {"id": "b", "args": ["x", ], "env": {}, },
            ]"#;
        let read = parse(text.as_bytes()).expect("JSON");
        let wanted = json!([
            {"id": "a", "cmd": "echo // # /* ,] \" ,}"},
            {"id": "b", "args": ["x"], "env": {}},
        ]);
        assert_eq!(read, [wanted]);
        assert_eq!(parse(b"{} {}\n[]").expect("three values").len(), 3);
    }

    #[test]
    fn the_line_of_a_mistake_is_named_and_shown() {
        for (text, says) in [
            (&b"{\n \"cpus\" 1\n}"[..], "expected `:` at line 2: \"cpus\" 1"),
            (b"{", "EOF while parsing an object at line 1: {"),
            (b"[,]", "expected value at line 1: [,]"),
            (b"{\"a\":,}", "expected value at line 1: "),
            (b"{\"a\":1,,}", " at line 1: "),
            (b"[1]\n/* no end", "a comment without an end begins at line 2: /* no end"),
            (b"{\n\"a\": \"\xFF\"}", "line 2 is not UTF-8"),
            (b"\xFF\xFE{", "not valid UTF-16"),
        ] {
            let error = parse(text).expect_err("not JSON").to_string();
            assert!(error.contains(says), "{says:?} is not in {error:?}");
        }
    }
}
