//! Prints the properties of one thing, each on a line.

use super::terminal::escape_lines;

/// Leaves out those without a value.
pub fn print<'a>(facts: impl IntoIterator<Item = (&'a str, String)>) {
    for (name, value) in facts.into_iter().filter(|(_, value)| !value.is_empty()) {
        outln!("{name:<10} {}", escape_lines(&value).replace('\n', "\n           "));
    }
}
