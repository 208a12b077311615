//! Files of variables, with the syntax of Docker Compose's `.env`: `NAME=VALUE`, quotes, comments and `export`.
//!
//! No error repeats a value, since values may be secret.

/// One variable of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment<'a> {
    pub line: usize,
    pub name: &'a str,
    /// A name alone has none.
    pub value: Option<String>,
    /// Single quotes keep a `$` from referring to another variable.
    pub is_literal: bool,
}

/// What `$` means to the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dollars {
    Plain,
    /// The caller replaces references in values that aren't literal, and gets `$$` for an escaped `$`.
    References,
}

/// A line that can't be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyntaxError {
    pub line: usize,
    pub why: &'static str,
}

/// Reads all variables, in their order.
///
/// # Errors
/// The first wrong line.
pub fn read(text: &str, dollars: Dollars) -> Result<Vec<Assignment<'_>>, SyntaxError> {
    let (mut rest, mut line, mut all) = (text, 1, Vec::new());
    while !rest.is_empty() {
        let (assignment, next) =
            statement(rest, line, dollars).map_err(|why| SyntaxError { line, why })?;
        all.extend(assignment);
        line += rest[..rest.len() - next.len()].matches('\n').count();
        rest = next;
    }
    Ok(all)
}

/// Reads the first line, or several for a quoted value, and returns the text after it.
fn statement(
    text: &str,
    line: usize,
    dollars: Dollars,
) -> Result<(Option<Assignment<'_>>, &str), &'static str> {
    let (first, next) = text.split_once('\n').unwrap_or((text, ""));
    if first.trim().is_empty() || first.trim_start().starts_with('#') {
        return Ok((None, next));
    }
    let separator = first.find(['=', ':']);
    let name = first[..separator.unwrap_or(first.len())].trim();
    let name = name.strip_prefix("export ").unwrap_or(name).trim_start();
    if name.is_empty() || !name.chars().all(|one| one.is_alphanumeric() || "_.-[]".contains(one)) {
        return Err("expecting NAME=VALUE");
    }
    let assignment = |value, is_literal| Some(Assignment { line, name, value, is_literal });
    let Some(separator) = separator else { return Ok((assignment(None, true), next)) };
    let start = text[separator + 1..].trim_start_matches([' ', '\t']);
    let Some(quote) = start.chars().next().filter(|one| matches!(one, '"' | '\'')) else {
        let value = first[separator + 1..].trim_start().split(" #").next().unwrap_or_default();
        return Ok((assignment(Some(value.trim_end().to_owned()), false), next));
    };
    let (value, rest) = quoted(&start[1..], quote, dollars).ok_or("the quote is not closed")?;
    // Text after the quote is the next statement, as in Docker Compose.
    Ok((assignment(Some(value), quote == '\''), rest))
}

/// The text up to the closing quote without its escapes, and the text after that.
fn quoted(text: &str, quote: char, dollars: Dollars) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        match characters.next()? {
            one if one == quote => return Some((value, characters.as_str())),
            '\\' => match (quote, characters.next()?) {
                (_, one) if one == quote => value.push(one),
                ('"', 'n') => value.push('\n'),
                ('"', 'r') => value.push('\r'),
                ('"', 't') => value.push('\t'),
                ('"', '\\') => value.push('\\'),
                ('"', '$') => {
                    value.push_str(if dollars == Dollars::References { "$$" } else { "$" });
                }
                (_, one) => value.extend(['\\', one]),
            },
            one => value.push(one),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_quotes_are_no_part_of_a_value_and_a_plain_dollar_is() {
        for (text, wanted) in [
            ("TOKEN=abc123  # checked", "abc123"),
            ("# of the zone\n\nexport TOKEN = a#b=c", "a#b=c"),
            ("TOKEN='a # b' # checked\n", "a # b"),
            ("TOKEN=a$b$$c", "a$b$$c"),
            ("TOKEN=\"a\\$b\"", "a$b"),
        ] {
            let all = read(text, Dollars::Plain).unwrap();
            let all = Vec::from_iter(all.iter().map(|it| (it.name, it.value.as_deref())));
            assert_eq!(all, [("TOKEN", Some(wanted))], "{text}");
        }
    }
}
