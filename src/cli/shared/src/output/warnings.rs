//! Warnings about definitions. They are counted, so that `--strict` can fail for them.

use std::collections::BTreeSet;
use std::sync::Mutex;

use meros_runtime::sync::lock;

use super::terminal::escape;

static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Prints each only once, although a preview and the change itself both cause it.
pub fn warn(text: &str) {
    if lock(&PRINTED).insert(text.to_owned()) {
        errln!("warning: {}", escape(text));
    }
}

pub fn count() -> usize {
    lock(&PRINTED).len()
}
