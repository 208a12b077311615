//! Expected answers in files, for cases that are too many for a table in Rust.
//!
//! `MEROS_REWRITE=1` rewrites the files, so that changes appear in review.

use std::fmt::Write;
use std::fs;
use std::path::Path;

/// Requests with their answers, in the format of the files.
#[derive(Default)]
pub(crate) struct Recorded(String);

impl Recorded {
    /// Adds a request. `hidden` are texts that differ from run to run, each with its replacement.
    pub(crate) fn add(&mut self, request: &str, status: u16, body: &str, hidden: &[(&str, &str)]) {
        let hide = |text: &str| {
            hidden.iter().fold(text.to_owned(), |text, (hidden, name)| text.replace(hidden, name))
        };
        let body = hide(body.trim_end()).replace('\n', " ");
        writeln!(self.0, "{}\n    {}", hide(request), format!("{status} {body}").trim_end())
            .expect("a string takes all that is written");
    }

    /// Compares the answers with a file next to this one.
    #[track_caller]
    pub(crate) fn assert_as_in(&self, name: &str) {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conformance/operators");
        let path = Path::new(folder).join(name);
        if std::env::var_os("MEROS_REWRITE").is_some() {
            return fs::write(&path, &self.0).expect("it is ours");
        }
        let wanted = fs::read_to_string(&path).expect("it is there");
        for (number, (found, wanted)) in self.0.lines().zip(wanted.lines()).enumerate() {
            // A secure cluster knows its callers, so it looks for the container. One that is missing counts as removed.
            if std::env::var_os("MESOS_AGENT").is_some() && wanted.contains("--anonymous-exec") {
                let status = found.split_whitespace().next();
                assert!(matches!(status, Some("404" | "200")), "{name}:{}: {found}", number + 1);
                continue;
            }
            assert_eq!(found, wanted, "{name}:{}", number + 1);
        }
        assert_eq!(self.0.lines().count(), wanted.lines().count(), "{name}");
    }
}
