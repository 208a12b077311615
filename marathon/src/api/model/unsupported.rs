//! Fields of apps that this version doesn't support yet.
//!
//! A field that gets supported loses its row here. A field that asks for nothing (an empty list,
//! `gpus: 0`) is let through, since clients send back what they read.

use meros_service::json::{Faults, Fields};
use serde_json::Value;

/// Whether a value asks for something.
type Asks = fn(&Value) -> bool;

/// Fields that can't be honoured, and which of their values ask for something.
const FIELDS: &[(&str, Asks)] =
    &[("executorResources", always), ("gpus", unless_zero), ("secrets", unless_empty)];

/// Something that was asked for and isn't supported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unsupported {
    path: String,
    message: &'static str,
}

impl Unsupported {
    /// What is at `path` isn't supported.
    pub(crate) fn new(path: impl Into<String>) -> Self {
        Self::because(path, "is not supported by this version")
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

/// What the `fields` of an app ask for that isn't supported.
pub(crate) fn asked_for(fields: &Fields<'_>) -> Vec<Unsupported> {
    let asked =
        FIELDS.iter().filter(|(name, asks)| fields.at(name).is_some_and(|at| asks(at.value())));
    asked.map(|(name, _)| Unsupported::new(format!("/{name}"))).collect()
}

fn always(_: &Value) -> bool {
    true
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

fn unless_zero(value: &Value) -> bool {
    value.as_f64() != Some(0.0)
}
