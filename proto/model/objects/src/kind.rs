//! What a kind of object defines.

pub use meros_volumes::check_name;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The longest label of a name in DNS.
const LABEL_BYTES_MAX: usize = 63;

/// A kind of object.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    /// In the singular, as in keys and commands.
    pub name: &'static str,
    /// As in the API's paths.
    pub plural: &'static str,
    /// Whether its objects belong to a namespace.
    pub is_namespaced: bool,
    /// Checks the name of an object.
    pub check_name: fn(&str) -> Result<(), String>,
    /// Checks a user's spec, and returns it with its defaults.
    pub normalize: fn(Value) -> Result<Value, String>,
    /// The columns of lists between name and age: a heading, and a JSON pointer into the object.
    pub columns: &'static [(&'static str, &'static str)],
}

/// The spec of a kind. It should deny unknown fields: then a master of an earlier release ignores no restriction.
pub trait Spec: Serialize + DeserializeOwned {
    /// Its kind.
    const KIND: Kind;

    /// Checks what the type doesn't.
    ///
    /// # Errors
    /// The field and what is wrong with it.
    fn validate(&self) -> Result<(), String>;

    /// For [`Kind::normalize`].
    ///
    /// # Errors
    /// The field and what is wrong with it.
    fn normalize(spec: Value) -> Result<Value, String> {
        let spec: Self = serde_path_to_error::deserialize(spec).map_err(|it| it.to_string())?;
        spec.validate()?;
        serde_json::to_value(spec).map_err(|error| error.to_string())
    }
}

/// Checks a name that may become a label of a name in DNS.
///
/// # Errors
/// The rule.
pub fn check_label_name(name: &str) -> Result<(), String> {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '-';
    let is_valid = (1..=LABEL_BYTES_MAX).contains(&name.len())
        && name.chars().all(is_plain)
        && name.trim_matches('-') == name;
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "'{name:.140}' is no valid name: use up to {LABEL_BYTES_MAX} of a-z, 0-9 and inner '-'"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_leave_a_folder_or_a_label() {
        for (name, is_name, is_label) in [
            ("a-1", true, true),
            ("DB_url.txt", true, false),
            ("a-", true, false),
            (&"a".repeat(64), true, false),
            (&"a".repeat(129), false, false),
            ("", false, false),
            ("..", false, false),
            ("a/b", false, false),
            ("-a", false, false),
            ("ä", false, false),
        ] {
            let found = (check_name(name).is_ok(), check_label_name(name).is_ok());
            assert_eq!(found, (is_name, is_label), "{name}");
        }
    }
}
