//! Text of others on a terminal: ids, messages and commands come from users, and must not control it.

use std::borrow::Cow;

/// Replaces control characters, and those that change the direction of text, by their escapes.
pub fn escape(text: &str) -> Cow<'_, str> {
    escape_if(text, is_control)
}

/// The same for text of several lines: line breaks stay.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    escape_if(text, |character| character != '\n' && is_control(character))
}

fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape_if(text: &str, is_escaped: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_escaped) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match is_escaped(character) {
            true => escaped.extend(character.escape_default()),
            false => escaped.push(character),
        }
    }
    escaped.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_would_control_a_terminal_is_shown_instead() {
        for (text, shown, lines) in [
            ("plain é ✓", "plain é ✓", "plain é ✓"),
            ("a\x1b[2Jb\r\nc\u{9b}", "a\\u{1b}[2Jb\\r\\nc\\u{9b}", "a\\u{1b}[2Jb\\r\nc\\u{9b}"),
            ("\u{202e}txt.exe", "\\u{202e}txt.exe", "\\u{202e}txt.exe"),
        ] {
            assert_eq!((&*escape(text), &*escape_lines(text)), (shown, lines));
        }
    }
}
