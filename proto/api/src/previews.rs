//! What a definition would change.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The fields in which apps, pods, their containers and jobs have their variables.
const VARIABLES: [&str; 2] = ["env", "environment"];
const HIDDEN: &str = "(hidden)";
const CHANGED: &str = "(hidden, changed)";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Preview {
    pub changes: Vec<Change>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Change {
    pub id: String,
    /// `create`, `update` or `remove`.
    pub action: String,
    /// In the unified format. Servers always send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<String>,
    /// Names a secret or config that an app or its domains need, and that doesn't exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

impl Change {
    pub fn new(id: &str, action: &str, diff: Option<String>) -> Self {
        Self { id: id.to_owned(), action: action.to_owned(), diff, missing: None }
    }
}

/// Two versions of a definition without the values of variables, which may be passwords. Changed values still differ.
pub fn without_values(before: Option<&Value>, after: Option<&Value>) -> [Option<Value>; 2] {
    let hidden = |definition: &Value, earlier: Option<&Value>| {
        let mut definition = definition.clone();
        hide_values(&mut definition, earlier.unwrap_or(&Value::Null));
        definition
    };
    [before.map(|before| hidden(before, None)), after.map(|after| hidden(after, before))]
}

fn hide_values(part: &mut Value, earlier: &Value) {
    for (index, item) in part.as_array_mut().into_iter().flatten().enumerate() {
        hide_values(item, &earlier[index]);
    }
    for (key, field) in part.as_object_mut().into_iter().flatten() {
        if !VARIABLES.contains(&key.as_str()) {
            hide_values(field, &earlier[key]);
            continue;
        }
        // A reference to a secret is an object, and has no value.
        for (name, value) in
            field.as_object_mut().into_iter().flatten().filter(|(_, value)| value.is_string())
        {
            let is_changed = earlier[key].get(name).is_some_and(|old| old != value);
            *value = if is_changed { CHANGED } else { HIDDEN }.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_keep_their_names_and_show_whether_they_have_changed() {
        let pod = |own: &str| {
            let variables = json!({"SAME": "one", "KEY": {"secret": "key"}});
            json!({"labels": {"env": "test"}, "environment": variables, "containers": [{"environment": {"OWN": own}}]})
        };
        let hidden = |own| {
            let mut pod = pod(own);
            pod["environment"]["SAME"] = HIDDEN.into();
            Some(pod)
        };
        assert_eq!(
            without_values(Some(&pod("a")), Some(&pod("b"))),
            [hidden(HIDDEN), hidden(CHANGED)]
        );
        assert_eq!(without_values(None, Some(&pod("b"))), [None, hidden(HIDDEN)]);
    }
}
