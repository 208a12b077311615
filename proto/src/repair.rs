//! Repairs text that isn't valid Unicode, so that a call isn't lost because of it.
//!
//! Mesos passes such bytes on, and clients rely on it: an executor cuts a message in the middle of a
//! character, or copies a program's output in Latin-1. Rust's strings can't hold them, so each
//! invalid sequence becomes U+FFFD. Fields of the type `bytes` are never changed.

use std::borrow::Cow;

use prost::encoding::{WireType, encode_key, encode_varint};

use crate::bulk::{DEPTH_MAX, Shape, Shaped, next_field};
use crate::wire::Encoding;

/// The message with valid text, and JSON without a byte order mark. `None`: nothing to repair.
pub fn text<T: Shaped>(encoding: Encoding, body: &[u8]) -> Option<Vec<u8>> {
    match encoding {
        Encoding::Json => Some(json(body)).filter(|repaired| repaired != body),
        Encoding::Protobuf => protobuf(T::SHAPE, body, DEPTH_MAX),
    }
}

/// Also replaces halves of surrogate pairs, which Java and JavaScript write for a cut string.
fn json(body: &[u8]) -> Vec<u8> {
    let valid = String::from_utf8_lossy(body);
    let valid = valid.trim_start_matches('\u{feff}');
    let (mut text, mut escape_end) = (Vec::from(valid), 0);
    for (at, _) in valid.match_indices('\\') {
        if at < escape_end {
            continue;
        }
        escape_end = match (escaped_unit(&text, at), escaped_unit(&text, at + 6)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => at + 12,
            (Some(0xd800..0xe000), _) => {
                text[at + 2..at + 6].copy_from_slice(b"fffd");
                at + 6
            }
            _ => at + 2,
        };
    }
    text
}

/// The UTF-16 code unit of an escape that begins at `at`.
fn escaped_unit(text: &[u8], at: usize) -> Option<u16> {
    let digits = text.get(at..at + 6)?.strip_prefix(br"\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

fn protobuf(shape: &Shape, message: &[u8], depth: u32) -> Option<Vec<u8>> {
    let depth = depth.checked_sub(1)?;
    let (mut repaired, mut copied, mut rest) = (Vec::new(), 0, message);
    while !rest.is_empty() {
        let start = message.len() - rest.len();
        let (number, Some(content)) = next_field(&mut rest)? else { continue };
        let content = match shape.messages.iter().find(|field| field.number == number) {
            Some(field) => protobuf((field.shape)(), content, depth),
            None if shape.texts.contains(&number) => match String::from_utf8_lossy(content) {
                Cow::Owned(text) => Some(text.into_bytes()),
                Cow::Borrowed(_) => None,
            },
            None => None,
        };
        if let Some(content) = content {
            repaired.extend_from_slice(&message[copied..start]);
            encode_key(number, WireType::LengthDelimited, &mut repaired);
            encode_varint(content.len() as u64, &mut repaired);
            repaired.extend(content);
            copied = message.len() - rest.len();
        }
    }
    (copied > 0).then(|| [&repaired, &message[copied..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::TaskStatus;

    #[test]
    fn strings_are_repaired_at_any_depth_and_bytes_are_kept() {
        // task_id { value }, data, message, state
        let body = b"\x0a\x04\x0a\x02t\xe9\x1a\x01\xe9\x22\x03na\xc3\x10\x02";
        let repaired = text::<TaskStatus>(Encoding::Protobuf, body).unwrap();
        let status: TaskStatus = crate::wire::decode(Encoding::Protobuf, &repaired).unwrap();
        assert_eq!((status.message(), status.data()), ("na\u{fffd}", &b"\xe9"[..]));
        assert_eq!(status.task_id.unwrap().value(), "t\u{fffd}");
        assert_eq!(text::<TaskStatus>(Encoding::Protobuf, &repaired), None);
    }

    #[test]
    fn json_keeps_all_that_is_valid() {
        for (given, read) in [
            (&b"\"caf\xe9\""[..], "caf\u{fffd}"),
            (b"\xef\xbb\xbf\"a\"", "a"),
            (b"\"\\ud83d\\ude00 \\ud83d\"", "\u{1f600} \u{fffd}"),
            (b"\"\\ude00 \\\\ud83d\"", "\u{fffd} \\ud83d"),
        ] {
            assert_eq!(serde_json::from_slice::<String>(&json(given)).unwrap(), read);
        }
    }
}
