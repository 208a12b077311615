//! Reads and writes files of variables as systemd's `EnvironmentFile=` does.

use std::iter::Peekable;
use std::str::Chars;

use super::role::Settings;

/// What a backslash escapes between double quotes.
const SPECIAL: &str = "\"\\`$";

/// Lines that are no assignments are skipped.
pub(super) fn parse(text: &str) -> Settings {
    let text = text.replace("\r\n", "\n");
    let (mut settings, mut rest) = (Settings::default(), text.chars().peekable());
    while rest.peek().is_some() {
        let name =
            String::from_iter(std::iter::from_fn(|| rest.next_if(|it| !"=\n".contains(*it))));
        let name = name.trim();
        if name.starts_with(['#', ';']) {
            rest.find(|it| *it == '\n');
        } else if rest.next() == Some('=') {
            let value = value(&mut rest);
            if !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_') {
                settings.0.insert(name.to_owned(), value);
            }
        }
    }
    settings
}

pub(super) fn render(settings: &Settings) -> String {
    let quoted = |value: &str| {
        let escaped = |it| SPECIAL.contains(it).then_some('\\').into_iter().chain([it]);
        String::from_iter(value.chars().flat_map(escaped))
    };
    settings.0.iter().map(|(name, value)| format!("{name}=\"{}\"\n", quoted(value))).collect()
}

/// Quoted parts, then at most one plain part, in which quotes have no meaning.
fn value(rest: &mut Peekable<Chars<'_>>) -> String {
    let mut value = String::new();
    loop {
        while rest.next_if(|it| " \t".contains(*it)).is_some() {}
        let Some(quote) = rest.next_if(|it| "'\"".contains(*it)) else { break };
        while let Some(next) = rest.next().filter(|it| *it != quote) {
            let is_escape = next == '\\' && quote == '"';
            match rest.next_if(|it| is_escape && (SPECIAL.contains(*it) || *it == '\n')) {
                Some('\n') => {}
                escaped => value.push(escaped.unwrap_or(next)),
            }
        }
    }
    let mut length = value.len();
    while let Some(next) = rest.next().filter(|it| *it != '\n') {
        match next {
            '\\' => value.extend(rest.next().filter(|it| *it != '\n')),
            _ => value.push(next),
        }
        if !" \t".contains(next) {
            length = value.len();
        }
    }
    value.truncate(length);
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_systemd_reads_them() {
        for (text, value) in [
            ("MEROS_A=b", Some("b")),
            ("  MEROS_A = b c \t\r\n", Some("b c")),
            ("MEROS_A=\nMEROS_B=b", Some("")),
            ("MEROS_A=a\nMEROS_A=b", Some("b")),
            (r#"MEROS_A={"a": "b"} # c"#, Some(r#"{"a": "b"} # c"#)),
            (r#"MEROS_A='a \" ' "b \" \n""#, Some(r#"a \" b " \n"#)),
            ("MEROS_A=a\\\nb\\ ", Some("ab ")),
            ("MEROS_A=\"a\nb\\\nc\"", Some("a\nbc")),
            ("# it's\n;MEROS_A=\"a\nno assignment\nMEROS_A=b", Some("b")),
            ("#MEROS_A=b\nexport MEROS_A=c", None),
        ] {
            assert_eq!(parse(text).get("A"), value, "{text}");
        }
    }

    #[test]
    fn what_is_written_is_read_again() {
        let mut settings = Settings::default();
        settings.set("A", " {\"a\": '$b' `c` \\n}\n# é\\");
        settings.set("B", "");
        assert_eq!(parse(&render(&settings)), settings);
    }
}
