//! What is wrong with a project, and what works differently than with Docker.

use std::fmt::Display;

use meros_proto::spelling::suggestion;

use crate::node::Node;

/// Our own keys. Others that begin like them are probably misspelt.
const EXTENSIONS: [&str; 10] = [
    "x-meros-autoscale",
    "x-meros-defaults",
    "x-meros-domains",
    "x-meros-folders",
    "x-meros-keep-files",
    "x-meros-ordered",
    "x-meros-shared",
    "x-meros-signal",
    "x-meros-size",
    "x-meros-task-user",
];

/// An error with its place in the files.
pub(crate) type Checked<T = ()> = Result<T, String>;

/// All findings, so that one run names everything that has to change.
#[derive(Debug, Clone, Default)]
pub struct Report {
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

impl Report {
    pub(crate) fn warn(&mut self, node: &Node, text: impl Display) {
        let line = node.message(text);
        if !self.warnings.contains(&line) {
            self.warnings.push(line);
        }
    }

    /// Notes an error, and lets the caller go on.
    pub(crate) fn check<T>(&mut self, result: Checked<T>) -> Option<T> {
        match result {
            Ok(value) => return Some(value),
            Err(line) if self.errors.contains(&line) => {}
            Err(line) => self.errors.push(line),
        }
        None
    }

    /// Checks that `node` is a mapping of `known` and `ignored` keys, and warns of the latter. Both are
    /// separated by spaces.
    pub(crate) fn keys(&mut self, node: &Node, known: &str, ignored: &str) -> Checked {
        for (key, value) in node.entries()? {
            let is_in = |list: &str| list.split_whitespace().any(|other| other == key);
            if key.starts_with("x-meros") && !EXTENSIONS.contains(&key.as_str()) {
                self.warn(value, format!("is ignored{}", suggestion(key, EXTENSIONS)));
            }
            if key.starts_with("x-") || is_in(known) {
                continue;
            }
            if !is_in(ignored) {
                let all = known.split_whitespace().chain(ignored.split_whitespace());
                self.check::<()>(Err(value.message(unknown(key, all))));
            } else if !value.is_null() {
                self.warn(value, "is ignored: Meros has no such setting");
            }
        }
        Ok(())
    }
}

fn unknown<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> String {
    let key = key.to_ascii_lowercase();
    let nearest = known.map(|other| (strsim::osa_distance(&key, other), other)).min();
    match nearest.filter(|(distance, _)| *distance <= 2) {
        Some((_, other)) => format!("unknown key; did you mean '{other}'?"),
        None => "unknown key; check its indentation, or begin it with x- to have it ignored".into(),
    }
}
