//! YAML that stands for JSON: definitions of apps, pods and jobs, read with Compose's parser and limits.
//!
//! Scalars have the types of YAML 1.2, so `no` is text. Where a field holds text, `8080`, `1.10` and
//! `True` are text too, as they are written. Nothing is interpolated.

use std::path::PathBuf;
use std::rc::Rc;

use meros_draft::fields::is_text;
use serde_json::{Map, Number, Value};

use crate::node::{Content, Merge, Node, Origin};
use crate::yaml;

/// One of a file's documents.
#[derive(Debug)]
pub struct Document {
    pub value: Value,
    pub places: Places,
}

/// Where a value and those in it are in their file.
#[derive(Debug)]
pub struct Places {
    line: usize,
    column: u32,
    /// Each with its step in a path: `/KEY` or `(INDEX)`.
    inner: Vec<(String, Self)>,
}

/// The documents that aren't empty.
///
/// # Errors
/// The first mistake, beginning with `name` and its place.
pub fn parse(name: &str, text: &str) -> Result<Vec<Document>, String> {
    let origin = Rc::new(Origin { name: name.to_owned(), directory: PathBuf::new() });
    let documents = yaml::parse_as_written(text, &origin)?;
    documents.iter().map(|node| convert(node, &mut Vec::new())).collect()
}

impl Places {
    /// The line and column of what is at a path such as `/container/volumes(0)/mode`, or else of the nearest
    /// value around it.
    pub fn of(&self, path: &str) -> (usize, u32) {
        let inner = self.inner.iter().find_map(|(step, places)| {
            let rest = path.strip_prefix(step)?;
            (rest.is_empty() || rest.starts_with(['/', '('])).then(|| places.of(rest))
        });
        inner.unwrap_or((self.line, self.column))
    }
}

fn convert<'a>(node: &'a Node, keys: &mut Vec<&'a str>) -> Result<Document, String> {
    let Node { line, column, .. } = *node;
    if node.merge != Merge::Combine {
        let name = &node.origin.name;
        return Err(format!("{name}:{line}:{column}: !reset and !override are for Compose files"));
    }
    let mut inner = Vec::new();
    let value = match &node.content {
        Content::Null => Value::Null,
        Content::Text(text) if node.is_plain && !is_text(keys) => scalar(text),
        Content::Text(text) => text.as_str().into(),
        Content::List(items) => {
            let mut values = Vec::new();
            for (index, item) in items.iter().enumerate() {
                let Document { value, places } = convert(item, keys)?;
                values.push(value);
                inner.push((format!("({index})"), places));
            }
            values.into()
        }
        Content::Map(entries) => {
            let mut fields = Map::new();
            for (key, entry) in entries {
                keys.push(key);
                let Document { value, places } = convert(entry, keys)?;
                keys.pop();
                fields.insert(key.clone(), value);
                inner.push((format!("/{key}"), places));
            }
            fields.into()
        }
    };
    Ok(Document { value, places: Places { line, column, inner } })
}

/// `010` stays text, which the field then refuses: versions of YAML differ on its value.
fn scalar(text: &str) -> Value {
    let number = || {
        let signless = text.trim_start_matches(['+', '-']);
        let written = match signless.starts_with('.') {
            true => text.replacen('.', "0.", 1),
            false => text.to_owned(),
        };
        written.strip_prefix('+').unwrap_or(&written).parse::<Number>().ok()
    };
    match text {
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ => number().map_or_else(|| text.into(), Value::Number),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_field_decides_whether_a_scalar_is_text() {
        let text = "
            id: 7
            args: [sleep, 600, true]
            env: {PORT: 8080, VERSION: 1.10, DEBUG: True}
            constraints: [[rack, MAX_PER, 3]]
            others: [2, -1.5, .5, +3, 1e3, True, no, 010, '4', ~]
            task: {shell: false}
            exec: {command: {shell: false}}";
        let wanted = json!({
            "id": "7",
            "args": ["sleep", "600", "true"],
            "env": {"PORT": "8080", "VERSION": "1.10", "DEBUG": "True"},
            "constraints": [["rack", "MAX_PER", "3"]],
            "others": [2, -1.5, 0.5, 3, 1000.0, true, "no", "010", "4", null],
            "task": {"shell": false},
            "exec": {"command": {"shell": "false"}},
        });
        assert_eq!(parse("a", text).expect("YAML")[0].value, wanted);
    }

    #[test]
    fn a_path_leads_to_its_line_and_column() {
        let documents = parse("a", "a: 1\n---\n---\nid: b\nports:\n  - port: 1\n    name: x\n");
        let places = &documents.expect("YAML")[1].places;
        for (path, place) in [
            ("/ports", (5, 1)),
            ("/ports(0)/name", (7, 5)),
            ("/ports(0)/names", (6, 5)),
            ("/", (4, 1)),
        ] {
            assert_eq!(places.of(path), place, "{path}");
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_place() {
        for (text, says) in [
            ("a: 1\n b: 2", "f:2:3: not valid YAML"),
            ("a: 1\na: 2", "f:2: the key \"a\" is repeated"),
            ("a: !reset 1", "f:1:1: !reset and !override are for Compose files"),
        ] {
            let error = parse("f", text).expect_err(text);
            assert!(error.starts_with(says), "{error}");
        }
    }
}
