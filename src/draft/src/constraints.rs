//! `--constraint`: where instances may run, in Swarm's syntax or Marathon's.
//!
//! `node.id`, `node.ip` and `node.platform.arch` compare an agent's label of that name, which an
//! operator has to set.

use crate::{Draft, Mistake};

/// A constraint, and how it was typed.
#[derive(Debug, Clone, PartialEq)]
pub struct Constraint {
    pub text: String,
    /// `["rack", "IS", "r1"]`; null if every agent meets it.
    pub value: Vec<String>,
    /// How it works differently than in Swarm.
    pub warning: Option<String>,
}

/// Operators of Marathon.
const OPERATORS: [&str; 7] = ["UNIQUE", "CLUSTER", "GROUP_BY", "LIKE", "UNLIKE", "MAX_PER", "IS"];

/// Parses `rack==r1`, `rack!=r1`, `FIELD:OPERATOR[:VALUE]`, or a constraint of Swarm.
///
/// # Errors
/// None of these, or something that agents don't have.
pub fn constraint(text: &str) -> Result<Constraint, String> {
    let value = match split_comparison(text) {
        Some(("", ..)) => return Err("an attribute's name is missing, as in rack==r1".to_owned()),
        Some((key, ..)) if key.starts_with("node.") || label_of(key).is_some() => {
            return swarm(text);
        }
        Some((field, is_equal, value)) => compare(field, is_equal, value),
        None => marathon_constraint(text)?,
    };
    Ok(Constraint { text: text.to_owned(), value, warning: None })
}

/// Parses a constraint of Swarm, such as `node.labels.rack==r1`.
///
/// # Errors
/// Swarm has no such constraint, or no agent can meet it.
pub fn swarm(text: &str) -> Result<Constraint, String> {
    let (key, mut is_equal, mut value) =
        split_comparison(text).ok_or("expecting KEY==VALUE or KEY!=VALUE")?;
    let (text, lower) = (text.to_owned(), value.to_ascii_lowercase());
    let field = match (key, &*lower) {
        ("node.hostname", _) => "hostname",
        ("node.platform.os", os) if (os == "linux") == is_equal => {
            return Ok(Constraint { text, value: Vec::new(), warning: None });
        }
        ("node.platform.os", _) => return Err("all agents run Linux".to_owned()),
        // An agent that `meros join` didn't set up has no such attribute, and is a worker.
        ("node.role", "manager" | "worker") => {
            (is_equal, value) = (is_equal == (lower == "manager"), "manager");
            key
        }
        ("node.role", _) => return Err("a role is manager or worker".to_owned()),
        ("node.id" | "node.ip" | "node.platform.arch", _) => key,
        _ => label_of(key).ok_or(
            "unknown key: use node.hostname, node.role, node.labels.NAME or engine.labels.NAME",
        )?,
    };
    let warning = (field == key && key != "node.role").then(|| {
        let how = format!("set it with `meros agent label HOST {key}={value}`");
        format!("agents have {key} only as a label: {how}")
    });
    Ok(Constraint { text, value: compare(field, is_equal, value), warning })
}

/// Parses what a placement preference of Swarm spreads over: `node.labels.NAME`.
///
/// # Errors
/// It is no label.
pub fn spread(text: &str) -> Result<Constraint, String> {
    let label = label_of(text.trim()).ok_or("expecting node.labels.NAME")?;
    Ok(Constraint {
        text: text.to_owned(),
        value: words(&[label, "GROUP_BY"]),
        warning: Some(format!("becomes a rule: agents without the label {label} aren't used")),
    })
}

/// Allows at most so many instances on an agent, in place of an earlier limit; 0: any number.
pub fn set_most_per_agent(draft: &mut Draft, most: u32, option: &str) {
    let wanted = words(&["hostname", "MAX_PER", &most.to_string()]);
    if draft.constraints.is_given() {
        draft
            .edit(option)
            .constraints
            .retain(|one| !one.starts_with(&wanted[..2]) || *one == wanted);
    }
    if most > 0 {
        add(draft, wanted, option);
    }
}

fn add(draft: &mut Draft, constraint: Vec<String>, option: &str) {
    let index = crate::push(&mut draft.edit(option).constraints, constraint);
    draft.name(format!("/constraints({index})"), option);
}

fn words(all: &[&str]) -> Vec<String> {
    all.iter().map(|word| (*word).to_owned()).collect()
}

impl Constraint {
    /// Adds it to an app because of `option`.
    pub fn add_to(&self, draft: &mut Draft, option: &str) {
        if !self.value.is_empty() {
            add(draft, self.value.clone(), option);
        }
    }

    /// Takes it away.
    ///
    /// # Errors
    /// The app doesn't have it.
    pub fn remove_from(&self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        if self.value.is_empty() {
            return Ok(());
        }
        let place = draft.constraints.iter().position(|one| *one == self.value);
        let place = place.ok_or_else(|| Mistake::absent(option))?;
        draft.edit(option).constraints.remove(place);
        Ok(())
    }
}

fn split_comparison(text: &str) -> Option<(&str, bool, &str)> {
    let at = ["==", "!="].iter().filter_map(|operator| text.find(operator)).min()?;
    Some((text[..at].trim(), &text[at..at + 2] == "==", text[at + 2..].trim()))
}

fn label_of(key: &str) -> Option<&str> {
    let label = key.strip_prefix("node.labels.").or(key.strip_prefix("engine.labels."));
    label.filter(|label| !label.is_empty())
}

fn compare(field: &str, is_equal: bool, value: &str) -> Vec<String> {
    // What IS takes; any other text is compared by a pattern.
    let is_plain = !value.is_empty()
        && value.chars().all(|one| one.is_ascii_alphanumeric() || "_/.-".contains(one));
    match is_equal {
        true if is_plain => words(&[field, "IS", value]),
        true => words(&[field, "LIKE", &pattern(value)]),
        false => words(&[field, "UNLIKE", &pattern(value)]),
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

fn marathon_constraint(text: &str) -> Result<Vec<String>, String> {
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
        Some(value) => words(&[field, &operator, value]),
        None => words(&[field, &operator]),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn comparisons_become_operators_of_marathon() {
        for (text, value) in [
            ("rack==r1", json!(["rack", "IS", "r1"])),
            ("rack != r1.a", json!(["rack", "UNLIKE", r"r1\.a"])),
            ("node.labels.disk==ssd (new)", json!(["disk", "LIKE", r"ssd \(new\)"])),
            ("node.hostname==h1", json!(["hostname", "IS", "h1"])),
            ("node.role==manager", json!(["node.role", "IS", "manager"])),
            ("node.role == Worker", json!(["node.role", "UNLIKE", "manager"])),
            ("a!=b==c", json!(["a", "UNLIKE", "b==c"])),
            ("hostname:unique", json!(["hostname", "UNIQUE"])),
            ("rack:LIKE:r[1:2]", json!(["rack", "LIKE", "r[1:2]"])),
        ] {
            assert_eq!(json!(constraint(text).expect(text).value), value, "{text}");
        }
    }

    #[test]
    fn what_agents_do_not_have_is_refused() {
        for (text, says) in [
            ("rack=r1", "expecting rack==r1"),
            ("rack:NEAR:r1", "expecting rack==r1"),
            ("==r1", "an attribute's name is missing"),
            ("node.rack==r1", "unknown key: use node.hostname"),
            ("node.platform.os==windows", "all agents run Linux"),
        ] {
            let error = constraint(text).expect_err(text);
            assert!(error.contains(says), "{error}");
        }
    }
}
