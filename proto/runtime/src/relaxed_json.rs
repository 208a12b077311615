//! JSON as people type it: with comments and trailing commas.
//!
//! They are blanked out instead of removed, so that the lines and columns of errors are those of the file.

use std::collections::BTreeSet;

/// Plain JSON for a security setting. Whether it is valid is left to the caller's parser.
///
/// # Errors
/// A comment has no end, or a key is repeated: parsers would silently drop its first value.
pub fn unambiguous(text: &str) -> Result<String, String> {
    let plain =
        without_extensions(text).map_err(|line| format!("line {line}: a comment has no end"))?;
    match repeated_keys(&plain).first() {
        Some((line, key)) => Err(format!("line {line}: {key} is repeated: keep one of the two")),
        None => Ok(plain),
    }
}

/// The keys that an object of plain JSON has twice, with their lines and quotes.
pub fn repeated_keys(text: &str) -> Vec<(usize, &str)> {
    let (mut objects, mut repeated) = (Vec::new(), Vec::new());
    let (mut at, mut line, mut string) = (0, 1, "");
    while let Some(byte) = text.as_bytes().get(at) {
        match byte {
            b'"' => {
                string = &text[at..end_of_string(text.as_bytes(), at)];
                at += string.len() - 1;
            }
            b'\n' => line += 1,
            b'{' => objects.push(BTreeSet::new()),
            b'}' => drop(objects.pop()),
            b':' if objects.last_mut().is_some_and(|keys| !keys.insert(string)) => {
                repeated.push((line, string));
            }
            _ => {}
        }
        at += 1;
    }
    repeated
}

/// Replaces comments (`//`, `#` and `/* */`) and trailing commas by as many spaces.
///
/// # Errors
/// The line of a comment without an end.
pub fn without_extensions(text: &str) -> Result<String, usize> {
    let bytes = text.as_bytes();
    let mut plain = bytes.to_vec();
    // The last bytes outside of spaces and comments: a comma may only go if a value is before it.
    let (mut last, mut before) = ((0, b'['), b'[');
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        let end = match (byte, bytes.get(at + 1)) {
            (b'"', _) => end_of_string(bytes, at),
            (b'#', _) | (b'/', Some(b'/')) => {
                at + bytes[at..].iter().position(|byte| *byte == b'\n').unwrap_or(bytes.len() - at)
            }
            (b'/', Some(b'*')) => {
                let end = text[at + 2..].find("*/");
                let line = || bytes[..at].iter().filter(|byte| **byte == b'\n').count() + 1;
                at + 2 + end.ok_or_else(line)? + 2
            }
            _ => at + 1,
        };
        if *byte == b'#' || (*byte == b'/' && end > at + 1) {
            plain[at..end].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
        } else if !byte.is_ascii_whitespace() {
            if matches!(byte, b']' | b'}')
                && last.1 == b','
                && !matches!(before, b'[' | b'{' | b',' | b':')
            {
                plain[last.0] = b' ';
            }
            (before, last) = (last.1, (at, *byte));
        }
        at = end;
    }
    // Only ASCII characters and whole comments were replaced.
    Ok(String::from_utf8(plain).unwrap_or_else(|_| text.to_owned()))
}

/// The place after the string that begins at `start`.
fn end_of_string(bytes: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_blanked_out_and_repeated_keys_are_refused() {
        assert_eq!(unambiguous("#\n{\"a\":[1,],}// é").unwrap(), " \n{\"a\":[1 ] }     ");
        for (text, error) in [
            ("{\"a\":{\"a\":1},\n\"a\":2}", "line 2: \"a\" is repeated"),
            ("{}\n/* x", "line 2: a comment has no end"),
        ] {
            assert!(unambiguous(text).unwrap_err().starts_with(error), "{text}");
        }
    }
}
