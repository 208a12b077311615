//! Makes messages of RFC 5424, each preceded by its length (RFC 6587, octet counting). Pure.
//!
//! No text of a user can end a field or a message, also after a relay that ends messages with a newline or a zero.
//!
//! Control characters other than the tab, and bytes that aren't UTF-8, are written in octal, as in
//! `#033`. The app's name and the process id are the app and the task, cut to 48 and 128
//! characters. Meros has no enterprise number of its own, and 32473 is the one for examples.

use std::fmt::Write as _;

use meros_proto::time::Timestamp;

use crate::origin::Origin;

/// Meros has no enterprise number of its own. RFC 5612 reserves this one for examples.
const DATA_ID: &str = "meros@32473";
const PARTIAL: &str = " partial=\"true\"";
/// The most of a message that isn't its text or [`Format::fields`]: priority, version, time, offset and `PARTIAL`.
const VARYING_BYTES: usize = 96;
const VALUE_BYTES_MAX: usize = 255;
/// Of one character in UTF-8.
const CHAR_BYTES_MAX: usize = 4;

/// What all messages of an agent share.
#[derive(Debug)]
pub(crate) struct Envelope {
    pub(crate) hostname: String,
    pub(crate) facility: u8,
    pub(crate) message_bytes: usize,
}

/// What a message carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Stdout,
    Stderr,
    /// The agent's own words about a task's output.
    Notice,
}

/// What the messages of one kind and origin share.
#[derive(Debug)]
pub(crate) struct Format {
    priority: u8,
    /// From the host's name to the last parameter that never changes.
    fields: String,
    text_bytes_max: usize,
}

/// A line of output, or as much of it as fits into a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) text: String,
    /// The bytes of output that it stands for.
    pub(crate) length: usize,
    /// The line goes on in the next message.
    pub(crate) is_partial: bool,
}

impl Format {
    pub(crate) fn new(envelope: &Envelope, origin: &Origin, kind: Kind) -> Self {
        let (id, severity) = match kind {
            Kind::Stdout => ("stdout", 6),
            Kind::Stderr => ("stderr", 3),
            Kind::Notice => ("meros", 4),
        };
        let fields = format!(
            "{} {} {} {id} [{DATA_ID} namespace=\"{}\" app=\"{}\" task=\"{}\"",
            header_field(&envelope.hostname, 255),
            header_field(origin.app.trim_start_matches('/'), 48),
            header_field(&origin.task, 128),
            parameter(&origin.namespace),
            parameter(&origin.app),
            parameter(&origin.task),
        );
        let text_bytes_max = envelope.message_bytes - fields.len() - VARYING_BYTES;
        Self { priority: envelope.facility * 8 + severity, fields, text_bytes_max }
    }

    /// The first line of `output`. `None`: its end is yet to come, which never holds if `is_all`.
    pub(crate) fn first_line(&self, output: &[u8], is_all: bool) -> Option<Line> {
        let enough = self.text_bytes_max + CHAR_BYTES_MAX;
        let ahead = &output[..output.len().min(enough)];
        let (line, whole_length) = match ahead.iter().position(|byte| *byte == b'\n') {
            Some(end) => (ahead[..end].strip_suffix(b"\r").unwrap_or(&ahead[..end]), end + 1),
            None if ahead.is_empty() || (ahead.len() < enough && !is_all) => return None,
            None => (ahead, ahead.len()),
        };
        let (text, used) = printable(line, self.text_bytes_max);
        let is_partial = used < line.len();
        Some(Line { text, length: if is_partial { used } else { whole_length }, is_partial })
    }

    /// Appends the message for a line that begins at `offset` of its stream.
    pub(crate) fn append(&self, out: &mut Vec<u8>, time: Timestamp, offset: u64, line: &Line) {
        let (Self { priority, fields, .. }, text) = (self, &line.text);
        let partial = if line.is_partial { PARTIAL } else { "" };
        let message = format!("<{priority}>1 {time} {fields} offset=\"{offset}\"{partial}] {text}");
        out.extend_from_slice(format!("{} ", message.len()).as_bytes());
        out.extend_from_slice(message.as_bytes());
    }
}

/// Receivers make names of files from these fields, so they have no `/` and don't begin with a dot.
fn header_field(text: &str, chars_max: usize) -> String {
    let is_safe = |index, it: char| {
        it.is_ascii_alphanumeric() || "-:".contains(it) || (it == '.' && index > 0)
    };
    let chars = text.chars().take(chars_max).enumerate();
    let field =
        String::from_iter(chars.map(|(index, it)| if is_safe(index, it) { it } else { '_' }));
    if field.is_empty() { "-".to_owned() } else { field }
}

/// Replaces what RFC 5424 would escape, since receivers disagree on those escapes.
fn parameter(text: &str) -> String {
    let text = &text[..text.floor_char_boundary(VALUE_BYTES_MAX)];
    text.replace(|it: char| it.is_control() || "\"\\]".contains(it), "_")
}

/// Writes control characters but the tab, and bytes that aren't UTF-8, as rsyslog does: `#033`. Returns at most
/// `bytes_max` of text, and how many of `bytes` that is. The text is never shorter than those.
fn printable(bytes: &[u8], bytes_max: usize) -> (String, usize) {
    let (mut text, mut used) = (String::with_capacity(bytes.len()), 0);
    for chunk in bytes.utf8_chunks() {
        let valid =
            chunk.valid().chars().map(|it| (it, it.len_utf8(), it.is_control() && it != '\t'));
        let invalid = chunk.invalid().iter().map(|byte| (char::from(*byte), 1, true));
        for (character, length, is_escaped) in valid.chain(invalid) {
            if text.len() + if is_escaped { "#000".len() } else { length } > bytes_max {
                return (text, used);
            }
            match is_escaped {
                true => _ = write!(text, "#{:03o}", u32::from(character)),
                false => text.push(character),
            }
            used += length;
        }
    }
    (text, used)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::MESSAGE_BYTES_MIN;

    fn format(hostname: &str, [namespace, app, task]: [&str; 3]) -> Format {
        let envelope =
            Envelope { hostname: hostname.into(), facility: 23, message_bytes: MESSAGE_BYTES_MIN };
        let (namespace, app, task) = (namespace.into(), app.into(), task.into());
        Format::new(&envelope, &Origin { namespace, app, task, sandbox: "".into() }, Kind::Stderr)
    }

    fn message(format: &Format, offset: u64, output: &[u8]) -> String {
        let (mut out, line) = (Vec::new(), format.first_line(output, true).expect("a line"));
        format.append(&mut out, Timestamp::from_millis(1_500), offset, &line);
        let framed = String::from_utf8(out).expect("it is text");
        let (length, message) = framed.split_once(' ').expect("a length");
        assert_eq!(length.parse(), Ok(message.len()));
        message.to_owned()
    }

    #[test]
    fn a_message_names_its_origin() {
        assert_eq!(
            message(&format("node1", ["shop", "/shop/web", "shop_web.1"]), 7, "é\n".as_bytes()),
            "<187>1 1970-01-01T00:00:01.500Z node1 shop_web shop_web.1 stderr [meros@32473 \
             namespace=\"shop\" app=\"/shop/web\" task=\"shop_web.1\" offset=\"7\"] é"
        );
    }

    #[test]
    fn names_end_no_field() {
        assert_eq!(
            message(&format("", ["a", "../x y\n", r#"\" namespace="b"] "#]), 0, b"."),
            "<187>1 1970-01-01T00:00:01.500Z - _._x_y_ ___namespace__b___ stderr [meros@32473 \
             namespace=\"a\" app=\"../x y_\" task=\"__ namespace=_b__ \" offset=\"0\"] ."
        );
    }

    #[test]
    fn the_longest_names_and_lines_fit() {
        let long = "é".repeat(3_000);
        let message = message(&format(&long, [&long; 3]), u64::MAX, long.as_bytes());
        assert!(message.len() <= MESSAGE_BYTES_MIN && message.contains("partial=\"true\"] éé"));
    }

    #[test]
    fn output_is_cut_into_printable_lines() {
        let format = Format { text_bytes_max: 8, ..format("", [""; 3]) };
        for (output, is_all, expected) in [
            (&b"a\tb\r\nc\n"[..], false, Some(("a\tb", 5, false))),
            (b"\n", false, Some(("", 1, false))),
            (b"\r\0\n", false, Some(("#015#000", 3, false))),
            (b"\xff\xc3\n", false, Some(("#377#303", 3, false))),
            (b"12345678\r\n", false, Some(("12345678", 10, false))),
            (b"123456789\n", false, Some(("12345678", 8, true))),
            (b"12345\x1b\n", false, Some(("12345", 5, true))),
            ("1234567🙂🙂".as_bytes(), false, Some(("1234567", 7, true))),
            (b"open", false, None),
            (b"open", true, Some(("open", 4, false))),
            (b"", true, None),
        ] {
            let expected = expected.map(|(text, length, is_partial)| Line {
                text: text.into(),
                length,
                is_partial,
            });
            assert_eq!(format.first_line(output, is_all), expected, "{output:?}");
        }
    }
}
