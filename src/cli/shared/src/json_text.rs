//! Reads JSON as people write it: with comments and trailing commas.
//!
//! [`parse`] blanks out what JSON doesn't have instead of removing it, so that the lines and columns of errors
//! are those of the file.

use std::fmt;

use meros_runtime::relaxed_json::{self, without_extensions};
use serde_json::Value;

/// Why a text isn't JSON, and where.
#[derive(Debug)]
pub struct JsonError {
    what: String,
    /// The number of the line, from 1, and its text.
    line: Option<(usize, String)>,
    /// From 1; 0 if it isn't known.
    column: usize,
}

/// Whether an object, a list or one of JSON's own comments comes first.
pub(crate) fn begins_like_json(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim_start);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or_default();
    ["{", "[", "//", "/*"].iter().any(|start| first.starts_with(start))
}

/// Parses any number of JSON values, one after another.
///
/// # Errors
/// The first thing that isn't JSON.
pub fn parse(text: &str) -> Result<Vec<Value>, JsonError> {
    let at = |what: String, number: usize, column| JsonError {
        what,
        line: text.lines().nth(number.saturating_sub(1)).map(|line| (number, line.to_owned())),
        column,
    };
    let plain = without_extensions(text)
        .map_err(|line| at("a comment without an end begins".to_owned(), line, 0))?;
    let values = serde_json::Deserializer::from_str(&plain).into_iter();
    values
        .collect::<Result<Vec<Value>, _>>()
        .map_err(|error| at(message(&error), error.line(), error.column()))
}

/// A warning for each key that an object has twice: only the last one counts. `text` must be what
/// [`parse`] accepts.
pub(crate) fn repeated_keys(text: &str) -> impl Iterator<Item = String> {
    let plain = without_extensions(text).unwrap_or_default();
    let warning = |(line, key)| format!("line {line}: {key} is repeated; the last one counts");
    Vec::from_iter(relaxed_json::repeated_keys(&plain).into_iter().map(warning)).into_iter()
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
                write!(f, "{} at line {number}", self.what)?;
                if self.column > 0 {
                    write!(f, ", column {}", self.column)?;
                }
                write!(f, ": {shown}")
            }
            None => f.write_str(&self.what),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn comments_and_trailing_commas_are_ignored_outside_of_strings() {
        let text = r#"
            // the shop's é
            [{"id": "a", /* two
                            lines */ "cmd": "echo // # /* ,] \" ,}",},
             # more
             {"id": "b", "args": ["x", ], "env": {}, },
            ]"#;
        let read = parse(text).expect("JSON");
        let wanted = json!([
            {"id": "a", "cmd": "echo // # /* ,] \" ,}"},
            {"id": "b", "args": ["x"], "env": {}},
        ]);
        assert_eq!(read, [wanted]);
        assert_eq!(parse("{} {}\n[]").expect("three values").len(), 3);
    }

    #[test]
    fn the_line_of_a_mistake_is_named_and_shown() {
        for (text, says) in [
            ("{\n \"cpus\" 1\n}", "expected `:` at line 2, column 9: \"cpus\" 1"),
            ("{", "EOF while parsing an object at line 1, column 1: {"),
            ("[,]", "expected value at line 1, column 2: [,]"),
            ("{\"a\":,}", "expected value at line 1, "),
            ("{\"a\":1,,}", " at line 1, "),
            ("[1]\n/* no end", "a comment without an end begins at line 2: /* no end"),
        ] {
            let error = parse(text).expect_err("not JSON").to_string();
            assert!(error.contains(says), "{says:?} is not in {error:?}");
        }
    }
}
