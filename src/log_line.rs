//! Keeps each event of the log on one line, whatever users' text is in its message, its fields or its spans.

use std::fmt::{self, Write};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Formats fields as usual, but with control characters escaped as in Rust: `\n`, `\u{1b}`.
pub(crate) struct OneLine;

impl<'writer> FormatFields<'writer> for OneLine {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

struct Escaping<W>(W);

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some((at, control)) = text.char_indices().find(|(_, it)| is_control(*it)) {
            write!(self.0, "{}{}", &text[..at], control.escape_default())?;
            text = &text[at + control.len_utf8()..];
        }
        self.0.write_str(text)
    }
}

/// Includes Unicode's line separators, and the characters that reorder what a terminal shows.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn users_text_stays_on_its_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let writer = Mutex::new(file.reopen().expect("it is ours"));
        let log =
            tracing_subscriber::fmt().fmt_fields(OneLine).with_ansi(false).with_writer(writer);
        let text = "é\nA\rB\u{2028}C";
        tracing::subscriber::with_default(log.finish(), || {
            let error = std::io::Error::other(text);
            let _span = tracing::info_span!("task", id = %text).entered();
            tracing::info!(shown = %text, error = &error as &dyn std::error::Error, "user {text}");
        });
        let log = std::fs::read_to_string(file.path()).expect("it is ours");
        assert_eq!(
            (log.lines().count(), log.matches(r"é\nA\rB\u{2028}C").count()),
            (1, 4),
            "{log}"
        );
    }
}
