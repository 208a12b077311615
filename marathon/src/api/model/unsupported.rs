//! Fields of apps that this version doesn't support yet.
//!
//! A field that asks for nothing, such as an empty list, is let through, since clients send back
//! what they read.

use meros_service::json::Faults;
use serde_json::Value;

pub(crate) const NOT_SUPPORTED: &str = "is not supported by this version";

/// Something that was asked for and isn't supported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unsupported {
    path: String,
    message: &'static str,
}

impl Unsupported {
    /// What is at `path` isn't supported.
    pub(crate) fn new(path: impl Into<String>) -> Self {
        Self::because(path, NOT_SUPPORTED)
    }

    /// The same, with a message that says more.
    pub(crate) fn because(path: impl Into<String>, message: &'static str) -> Self {
        Self { path: path.into(), message }
    }

    /// The same, of a part of the app that stands at `prefix`.
    pub(crate) fn within(self, prefix: &str) -> Self {
        Self { path: format!("{prefix}{}", self.path), ..self }
    }

    /// Says so to the client.
    pub(crate) fn note(&self, faults: &mut Faults) {
        faults.add(&self.path, self.message);
    }
}

/// Whether `value` asks for something: not if it is nothing, or empty.
pub(crate) fn unless_empty(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(map) => !map.is_empty(),
        _ => true,
    }
}
