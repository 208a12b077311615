//! The latest tasks and operations of a framework that the master has refused. Otherwise only the framework knows of them.

use std::collections::VecDeque;
use std::sync::Arc;

use meros_proto::time::Timestamp;

const KEPT_MAX: usize = 16;
const TEXT_CHARS_MAX: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedCall {
    pub at: Timestamp,
    /// `None`: it was an operation.
    pub task: Option<Arc<str>>,
    pub message: String,
}

/// The newest first, and each message once.
#[derive(Debug, Clone, Default)]
pub(crate) struct Refusals(pub(crate) VecDeque<RefusedCall>);

impl Refusals {
    pub(crate) fn note(&mut self, at: Timestamp, task: Option<&str>, message: &str) {
        let cut = |text: &str| String::from_iter(text.chars().take(TEXT_CHARS_MAX));
        let new = RefusedCall { at, task: task.map(|it| cut(it).into()), message: cut(message) };
        self.0.retain(|old| (old.group(), &old.message) != (new.group(), &new.message));
        self.0.push_front(new);
        self.0.truncate(KEPT_MAX);
    }
}

impl RefusedCall {
    /// The ids of a framework's similar tasks usually differ only after a dot.
    fn group(&self) -> Option<&str> {
        self.task.as_ref()?.split('.').next()
    }
}
