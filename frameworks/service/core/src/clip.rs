//! Shortens texts that are stored, so that their room can be reserved.

/// The beginning of `text` that takes at most `bytes` as a string of JSON.
pub fn clip(text: &str, bytes: usize) -> &str {
    let mut taken = 0;
    let is_beyond = |it: char| {
        taken += match it {
            '"' | '\\' | '\n' | '\r' | '\t' => 2,
            ..' ' => 6,
            _ => it.len_utf8(),
        };
        taken > bytes
    };
    &text[..text.find(is_beyond).unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_wide_characters_count_with_their_bytes() {
        for (text, kept) in [
            ("abcdef", "abcdef"),
            ("abcdefg", "abcdef"),
            ("a€€", "a€"),
            ("\"\n\\a", "\"\n\\"),
            ("a\0", "a"),
        ] {
            assert_eq!(clip(text, 6), kept);
        }
    }
}
