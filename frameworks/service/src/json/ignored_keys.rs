//! Finds the keys of a document that no reader asked for: mostly misspelled ones.
//!
//! Marathon ignores them, and clients rely on that, so they are only warned of. The valid keys of an
//! object are those that its reader asked for, so there is no second list to keep up to date.

use std::collections::HashMap;

use meros_proto::spelling::suggestion;
use serde_json::{Map, Value};

/// Warnings travel in response headers, which proxies limit to a few KiB.
pub const WARNINGS_MAX: usize = 16;
const KEY_CHARS_MAX: usize = 60;
/// Keys of Docker and Kubernetes, and where a definition has the same. A row applies to the objects that can
/// have the first key of its path.
const OTHER_NAMES: [(&str, &str); 7] = [
    ("replicas", "instances"),
    ("replicas", "scaling.instances"),
    ("image", "container.docker.image"),
    ("image", "docker.image"),
    ("volumes", "container.volumes"),
    ("command", "cmd"),
    ("environment", "env"),
];

/// The keys that were asked for, by the address of their object. Maps such as `env` have no entry.
#[derive(Debug, Default)]
pub struct AskedKeys(HashMap<*const Map<String, Value>, Vec<&'static str>>);

impl AskedKeys {
    pub(super) fn add(&mut self, object: &Map<String, Value>, key: &'static str) {
        if !object.is_empty() {
            self.0.entry(object).or_default().push(key);
        }
    }

    /// `PATH: TEXT` for the first ignored keys of `document` except `harmless` ones, in printable ASCII.
    pub fn warnings(&self, document: &Value, harmless: &[&str]) -> Vec<String> {
        let mut warnings = Vec::new();
        self.walk(document, "", harmless, &mut warnings);
        warnings
    }

    fn walk(&self, value: &Value, path: &str, harmless: &[&str], warnings: &mut Vec<String>) {
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            self.walk(item, &format!("{path}({index})"), harmless, warnings);
        }
        let Value::Object(object) = value else { return };
        let Some(asked) = self.0.get(&std::ptr::from_ref(object)) else { return };
        for (key, value) in object {
            if asked.contains(&&**key) {
                self.walk(value, &format!("{path}/{key}"), harmless, warnings);
            } else if warnings.len() < WARNINGS_MAX
                && !value.is_null()
                && !harmless.contains(&&**key)
            {
                let shown: String = key.escape_default().take(KEY_CHARS_MAX).collect();
                warnings.push(format!("{path}/{shown}: is ignored{}", hint(key, asked)));
            }
        }
    }
}

fn hint(key: &str, asked: &[&str]) -> String {
    let is_possible = |path: &str| asked.contains(&path.split('.').next().unwrap_or(path));
    match OTHER_NAMES.iter().find(|(other, path)| *other == key && is_possible(path)) {
        Some((_, path)) => format!("; did you mean '{path}'?"),
        None => suggestion(key, asked.iter().copied()),
    }
}
