//! Interpolation of `${NAME}`, and the files that define variables.

use std::collections::BTreeMap;

use meros_draft::variable_files::{self, Assignment, Dollars};

use crate::report::Checked;

const NESTING_MAX: usize = 32;
/// Of one value, and of all values in a file of variables.
const BYTES_MAX: usize = 1 << 20;

pub(crate) type Variables = BTreeMap<String, String>;

/// A variable that configures Compose itself. An empty one counts as unset.
pub(crate) fn setting<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

/// Replaces variables by their values.
pub(crate) struct Interpolation<'a> {
    /// The first that has a variable counts.
    sources: [&'a Variables; 2],
    /// Variables that were needed and not set.
    pub(crate) unset: Vec<String>,
}

impl<'a> Interpolation<'a> {
    pub(crate) fn new(first: &'a Variables, second: &'a Variables) -> Self {
        Self { sources: [first, second], unset: Vec::new() }
    }

    pub(crate) fn apply(&mut self, text: &str) -> Result<String, String> {
        self.expand(text, 0)
    }

    fn expand(&mut self, mut text: &str, depth: usize) -> Result<String, String> {
        if depth > NESTING_MAX {
            return Err(format!("variables are nested deeper than {NESTING_MAX} levels"));
        }
        let mut result = String::new();
        while let Some((before, after)) = text.split_once('$') {
            result.push_str(before);
            let (name, rest) = split_name(after);
            text = if let Some(inner) = after.strip_prefix('{') {
                let end = closing_brace(inner).ok_or("${ is not closed; write $$ for a $")?;
                result.push_str(&self.braced(&inner[..end], depth)?);
                &inner[end + 1..]
            } else if !name.is_empty() {
                result.push_str(&self.braced(name, depth)?);
                rest
            } else {
                result.push('$');
                after.strip_prefix('$').unwrap_or(after)
            };
            if result.len() > BYTES_MAX {
                return Err("the value is larger than 1 MiB with its variables".to_owned());
            }
        }
        Ok(result + text)
    }

    /// What is between `${` and `}`.
    fn braced(&mut self, inner: &str, depth: usize) -> Result<String, String> {
        let invalid = || format!("${{{inner}}} is not a valid variable; write $$ for a $");
        let (name, rest) = split_name(inner);
        if name.is_empty() {
            return Err(invalid());
        }
        let value = self.sources.into_iter().find_map(|source| source.get(name));
        if rest.is_empty() {
            self.unset.extend(value.is_none().then(|| name.to_owned()));
            return Ok(value.cloned().unwrap_or_default());
        }
        // After a colon, an empty variable counts as unset.
        let (value, rest) = match rest.strip_prefix(':') {
            Some(rest) => (value.filter(|value| !value.is_empty()), rest),
            None => (value, rest),
        };
        match (rest.split_at_checked(1).ok_or_else(invalid)?, value) {
            (("-" | "?", _), Some(value)) => Ok(value.clone()),
            (("-", other), None) | (("+", other), Some(_)) => self.expand(other, depth + 1),
            (("+", _), None) => Ok(String::new()),
            (("?", ""), None) => Err(format!("the variable {name} is required")),
            (("?", why), None) => {
                Err(format!("the variable {name} is required: {}", self.expand(why, depth + 1)?))
            }
            _ => Err(invalid()),
        }
    }
}

fn split_name(text: &str) -> (&str, &str) {
    let rest = text.trim_start_matches(|one: char| one.is_ascii_alphanumeric() || one == '_');
    let is_name = !text.starts_with(|one: char| one.is_ascii_digit());
    text.split_at(if is_name { text.len() - rest.len() } else { 0 })
}

fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    let balanced = text.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    });
    balanced.or_else(|| text.rfind('}'))
}

/// Reads the `NAME=VALUE` lines of `file` into `into`. Values may be quoted, and may use the variables of
/// `outer` and of earlier lines. Returns warnings.
pub(crate) fn read_file(
    file: &str,
    text: &str,
    outer: &Variables,
    into: &mut Variables,
) -> Checked<Vec<String>> {
    let all = variable_files::read(text, Dollars::References);
    let (mut bytes, mut warnings) = (0, Vec::new());
    for Assignment { line, name, value, is_literal } in
        all.map_err(|error| format!("{file}:{}: {}", error.line, error.why))?
    {
        let mut interpolation = Interpolation::new(outer, into);
        let value = match value {
            None => outer.get(name).cloned(),
            Some(value) if is_literal => Some(value),
            // Messages leave values out, since they may be secret.
            Some(value) => {
                Some(interpolation.apply(&value).map_err(|why| format!("{file}:{line}: {why}"))?)
            }
        };
        let unset = interpolation.unset.into_iter();
        warnings.extend(unset.map(|name| format!("{file}:{line}: {}", unset_warning(&name))));
        if let Some(value) = value {
            bytes += value.len();
            if bytes > BYTES_MAX {
                return Err(format!("{file}:{line}: the values are larger than 1 MiB"));
            }
            into.insert(name.to_owned(), value);
        }
    }
    Ok(warnings)
}

pub(crate) fn unset_warning(name: &str) -> String {
    format!("the variable {name} is not set, and counts as empty")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outer() -> Variables {
        [("A", "a"), ("EMPTY", "")].map(|(name, value)| (name.into(), value.into())).into()
    }

    #[test]
    fn variables_are_replaced_in_all_forms() {
        for (text, wanted) in [
            ("$A-${A}b$NONE.", Ok("a-ab.")),
            ("$$A $$$A $1 $ é$", Ok("$A $a $1 $ é$")),
            ("${NONE:-x} ${EMPTY:-x} ${EMPTY-x} ${A:-x}", Ok("x x  a")),
            ("${A:+x} ${EMPTY:+x} ${EMPTY+x} ${NONE+x}", Ok("x  x ")),
            ("${NONE:-${NONE:-$A}}${NONE:-{\"k\":1}}", Ok("a{\"k\":1}")),
            ("${A:-${NONE?unused}}${EMPTY?}", Ok("a")),
            ("${EMPTY:?set it}", Err("the variable EMPTY is required: set it")),
            ("${A", Err("${ is not closed; write $$ for a $")),
            ("${Aé}", Err("${Aé} is not a valid variable; write $$ for a $")),
            ("${}", Err("${} is not a valid variable; write $$ for a $")),
        ] {
            let found = Interpolation::new(&outer(), &Variables::new()).apply(text);
            assert_eq!(found.as_deref().map_err(String::as_str), wanted, "{text}");
        }
    }

    #[test]
    fn a_file_of_variables_has_quotes_comments_and_references() {
        let doubling = format!("X=x\n{}", "X=$X$X\n".repeat(40));
        for (text, wanted) in [
            ("# comment\n\n export X = b c # comment", Ok("b c")),
            ("X=b#c=d", Ok("b#c=d")),
            ("X: b", Ok("b")),
            ("X=", Ok("")),
            ("Y=$A\nX=${Y}b", Ok("ab")),
            ("X='$A \\n it\\'s' # comment", Ok("$A \\n it's")),
            ("X=\"$A \\$A\\n\\\"\nb\"\nY=1", Ok("a $A\n\"\nb")),
            ("Y='\n'\nX=\"open", Err("f:3: the quote is not closed")),
            ("X='a'b", Ok("a")),
            ("Y='a' X=b", Ok("b")),
            ("\nsome words", Err("f:2: expecting NAME=VALUE")),
            (&doubling, Err("f:21: the values are larger than 1 MiB")),
        ] {
            let mut all = Variables::new();
            let found = read_file("f", text, &outer(), &mut all).map(|_| &*all["X"]);
            assert_eq!(found, wanted.map_err(str::to_owned), "{text}");
        }
    }
}
