//! `--constraint`: where instances may run, in Swarm's syntax or Marathon's.

use serde_json::{Value, json};

/// A constraint, and how it was typed.
#[derive(Debug, Clone, PartialEq)]
pub struct Constraint {
    pub text: String,
    /// `["rack", "IS", "r1"]`
    pub value: Value,
}

/// Operators of Marathon.
const OPERATORS: [&str; 7] = ["UNIQUE", "CLUSTER", "GROUP_BY", "LIKE", "UNLIKE", "MAX_PER", "IS"];

/// Parses `rack==r1`, `rack!=r1` or `FIELD:OPERATOR[:VALUE]`.
///
/// # Errors
/// Neither of these, or something that agents don't have.
pub fn constraint(text: &str) -> Result<Constraint, String> {
    let value = match split_comparison(text) {
        Some((field, is_equal, value)) => compare(&field_of(field.trim())?, is_equal, value.trim()),
        None => marathon_constraint(text)?,
    };
    Ok(Constraint { text: text.to_owned(), value })
}

fn split_comparison(text: &str) -> Option<(&str, bool, &str)> {
    let equal = text.split_once("==").map(|(field, value)| (field, true, value));
    let different = text.split_once("!=").map(|(field, value)| (field, false, value));
    match (equal, different) {
        (Some(equal), Some(different)) if different.0.len() < equal.0.len() => Some(different),
        (equal, different) => equal.or(different),
    }
}

/// The attribute of agents behind a name that Swarm gives it.
fn field_of(name: &str) -> Result<String, String> {
    let labels = ["node.labels.", "engine.labels."];
    match name {
        "" => Err("an attribute's name is missing, as in rack==r1".to_owned()),
        "node.hostname" => Ok("hostname".to_owned()),
        _ => match labels.iter().find_map(|prefix| name.strip_prefix(prefix)) {
            Some(label) => Ok(label.to_owned()),
            None if name.starts_with("node.") => {
                Err(format!("agents have no {name}: use node.hostname, or one of their attributes"))
            }
            None => Ok(name.to_owned()),
        },
    }
}

fn compare(field: &str, is_equal: bool, value: &str) -> Value {
    // What IS takes; any other text is compared by a pattern.
    let is_plain = !value.is_empty()
        && value.chars().all(|one| one.is_ascii_alphanumeric() || "_/.-".contains(one));
    match is_equal {
        true if is_plain => json!([field, "IS", value]),
        true => json!([field, "LIKE", pattern(value)]),
        false => json!([field, "UNLIKE", pattern(value)]),
    }
}

/// A regular expression that matches `text` alone.
fn pattern(text: &str) -> String {
    let mut pattern = String::new();
    for character in text.chars() {
        if r"\.+*?()|[]{}^$".contains(character) {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern
}

fn marathon_constraint(text: &str) -> Result<Value, String> {
    let mut parts = text.splitn(3, ':');
    let (field, operator) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let operator = operator.to_ascii_uppercase();
    if field.is_empty() || !OPERATORS.contains(&operator.as_str()) {
        return Err(format!(
            "expecting rack==r1, rack!=r1 or FIELD:OPERATOR[:VALUE] with one of {}",
            OPERATORS.join(", ")
        ));
    }
    Ok(match parts.next() {
        Some(value) => json!([field, operator, value]),
        None => json!([field, operator]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_become_operators_of_marathon() {
        for (text, value) in [
            ("rack==r1", json!(["rack", "IS", "r1"])),
            ("rack != r1.a", json!(["rack", "UNLIKE", r"r1\.a"])),
            ("node.labels.disk==ssd (new)", json!(["disk", "LIKE", r"ssd \(new\)"])),
            ("node.hostname==h1", json!(["hostname", "IS", "h1"])),
            ("a!=b==c", json!(["a", "UNLIKE", "b==c"])),
            ("hostname:unique", json!(["hostname", "UNIQUE"])),
            ("rack:LIKE:r[1:2]", json!(["rack", "LIKE", "r[1:2]"])),
        ] {
            assert_eq!(constraint(text).expect(text).value, value, "{text}");
        }
    }

    #[test]
    fn what_agents_do_not_have_is_refused() {
        for (text, says) in [
            ("rack=r1", "expecting rack==r1"),
            ("rack:NEAR:r1", "expecting rack==r1"),
            ("==r1", "an attribute's name is missing"),
            ("node.role==manager", "agents have no node.role"),
        ] {
            let error = constraint(text).expect_err(text);
            assert!(error.contains(says), "{error}");
        }
    }
}
