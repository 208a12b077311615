//! An app's definition while options change it.

use std::collections::BTreeSet;

use meros_proto::docker_options::check_value;
use meros_proto::labels::GLOBAL;
use serde_json::{Map, Value, json};

use crate::Mistake;
use crate::json::{items, text};

/// An app in Marathon's JSON, which of its fields were changed, and by which options.
///
/// Marathon replaces a field that is sent as a whole, and keeps those that aren't. So only changed fields are
/// sent, each with all that it had before.
#[derive(Debug, Default)]
pub struct Draft {
    app: Map<String, Value>,
    is_stored: bool,
    changed: BTreeSet<&'static str>,
    /// What the user typed for the fields below a path, in the order of setting.
    options: Vec<(String, String)>,
}

impl Draft {
    /// Starts from an app as Marathon returns it.
    pub fn of(app: Value) -> Self {
        let app = match app {
            Value::Object(app) => app,
            _ => Map::new(),
        };
        Self { app, is_stored: true, ..Self::default() }
    }

    /// A field's value; null if it has none.
    pub fn get(&self, field: &str) -> &Value {
        self.app.get(field).unwrap_or(&Value::Null)
    }

    /// Sets a field because of `option`.
    pub fn set(&mut self, field: &'static str, value: impl Into<Value>, option: &str) {
        *self.edit(field, option) = value.into();
    }

    /// A field's value to be changed because of `option`.
    pub fn edit(&mut self, field: &'static str, option: &str) -> &mut Value {
        self.changed.insert(field);
        self.name(format!("/{field}"), option);
        self.app.entry(field).or_insert(Value::Null)
    }

    /// Notes that what is at `path` was typed as `option`.
    pub fn name(&mut self, path: impl Into<String>, option: &str) {
        self.options.push((path.into(), option.to_owned()));
    }

    /// Appends to a field that is a list, unless the item is there already.
    pub fn append(&mut self, field: &'static str, item: Value, option: &str) {
        let index = push(self.edit(field, option), item);
        self.name(format!("/{field}({index})"), option);
    }

    /// Whether the app has an image.
    pub fn has_image(&self) -> bool {
        self.get("container")["docker"]["image"].is_string()
    }

    /// The part of `container` that is for images.
    ///
    /// # Errors
    /// The app has no image, so that `option` can't be honoured.
    pub fn docker(&mut self, option: &str) -> Result<&mut Value, Mistake> {
        match self.has_image() {
            true => Ok(&mut self.edit("container", option)["docker"]),
            false => Err(Mistake::new(format!("{option} needs an image"))),
        }
    }

    /// Sets an option of `docker run` that Marathon has no field for.
    pub fn set_parameter(&mut self, key: &str, value: &str, option: &str) -> Result<(), Mistake> {
        // The order is part of the definition, so the same value keeps its place.
        self.remove_parameters(key, |other| other != value, option);
        self.add_parameter(key, value, option)
    }

    /// Adds such an option beside those with the same key.
    pub fn add_parameter(&mut self, key: &str, value: &str, option: &str) -> Result<(), Mistake> {
        self.docker(option)?;
        check_value(key, value).map_err(|why| Mistake::new(format!("{option}: {why}")))?;
        if let Some((label, mut values)) = self.option_label(key) {
            if value.is_empty() || value.contains(char::is_whitespace) {
                let why = "in a container of type MESOS its value must be one word";
                return Err(Mistake::new(format!("{option}: {why}")));
            }
            if !values.iter().any(|it| it == value) {
                values.push(value.to_owned());
            }
            self.set_label(&label, Some(&values.join(" ")), option);
            return Ok(());
        }
        let parameter = json!({ "key": key, "value": value });
        let index = push(&mut self.docker(option)?["parameters"], parameter);
        self.name(format!("/container/docker/parameters({index})"), option);
        Ok(())
    }

    /// The values of the options `key`.
    pub fn parameters(&self, key: &str) -> Vec<String> {
        if let Some((_, values)) = self.option_label(key) {
            return values;
        }
        let all = items(&self.get("container")["docker"]["parameters"]);
        all.filter(|it| it["key"] == key).map(|it| text(&it["value"]).to_owned()).collect()
    }

    /// Removes the options `key` whose value `is_meant`; returns whether there was one.
    pub fn remove_parameters(
        &mut self,
        key: &str,
        is_meant: impl Fn(&str) -> bool,
        option: &str,
    ) -> bool {
        if let Some((label, values)) = self.option_label(key) {
            let (gone, kept): (Vec<_>, Vec<_>) = values.into_iter().partition(|it| is_meant(it));
            if !gone.is_empty() {
                self.set_label(
                    &label,
                    (!kept.is_empty()).then(|| kept.join(" ")).as_deref(),
                    option,
                );
            }
            return !gone.is_empty();
        }
        let goes = |one: &Value| one["key"] == key && is_meant(text(&one["value"]));
        let all = items(&self.get("container")["docker"]["parameters"]);
        let kept = Vec::from_iter(all.clone().filter(|one| !goes(one)).cloned());
        let is_found = kept.len() < all.len();
        if is_found {
            self.edit("container", option)["docker"]["parameters"] = kept.into();
        }
        is_found
    }

    /// Marathon drops the parameters of a container of type MESOS, so it has each option in a label. Returns
    /// that label and its values.
    fn option_label(&self, key: &str) -> Option<(String, Vec<String>)> {
        (self.get("container")["type"] == "MESOS").then(|| {
            let label = format!("MEROS_CONTAINER_{}", key.to_ascii_uppercase().replace('-', "_"));
            let values = text(&self.get("labels")[&label]).split_whitespace().map(str::to_owned);
            let values = values.collect();
            (label, values)
        })
    }

    /// Sets a label, or removes it.
    pub fn set_label(&mut self, name: &str, value: Option<&str>, option: &str) {
        let labels = self.edit("labels", option);
        match (value, labels.as_object_mut()) {
            (Some(value), _) => labels[name] = value.into(),
            (None, Some(all)) => drop(all.remove(name)),
            (None, None) => *labels = json!({}),
        }
    }

    /// One of our own fields, such as `rollout`. Marathon shows it as the JSON in `label`.
    pub fn extension(&self, field: &str, label: &str) -> Map<String, Value> {
        let shown = || serde_json::from_str(text(&self.get("labels")[label])).ok();
        self.get(field).as_object().cloned().or_else(shown).unwrap_or_default()
    }

    /// Whether the app has one instance on each agent.
    pub fn is_global(&self) -> bool {
        self.get("global").as_bool().unwrap_or(self.get("labels")[GLOBAL] == "true")
    }

    /// Whether the app's instances have numbers.
    pub fn is_ordered(&self) -> bool {
        self.get("ordered").is_object() || crate::ordered::settings(self.get("labels")).is_some()
    }

    /// Whether its updates replace one instance at a time unless `rollout.parallelism` says otherwise.
    pub fn updates_singly(&self) -> bool {
        self.is_global() || self.is_ordered()
    }

    /// Whether the app isn't stored yet. New defaults apply only then.
    pub fn is_new(&self) -> bool {
        !self.is_stored
    }

    /// Whether the app uses the network of its agent.
    pub fn has_host_network(&self) -> bool {
        let networks = self.get("networks").as_array();
        networks.is_none_or(|all| all.is_empty() || all.iter().any(|one| one["mode"] == "host"))
    }

    /// Whether any field was changed.
    pub fn is_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The whole definition.
    pub fn definition(&self) -> Value {
        Value::Object(self.app.clone())
    }

    /// The changed fields.
    pub fn changes(&self) -> Value {
        let changed = self.changed.iter();
        changed.map(|field| ((*field).to_owned(), self.get(field).clone())).collect()
    }

    /// What the user typed for the field at `path`, an error's.
    pub fn option(&self, path: &str) -> Option<String> {
        let is_below = |start: &str| {
            path.strip_prefix(start)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '(']))
        };
        let known = self.options.iter().rev().filter(|(start, _)| is_below(start));
        known.max_by_key(|(start, _)| start.len()).map(|(_, option)| option.clone())
    }
}

/// Whether an app's `container` has a persistent volume.
pub fn has_persistent_volume(container: &Value) -> bool {
    items(&container["volumes"]).any(|volume| volume["persistent"].is_object())
}

/// Appends an item to a list unless it has it; returns its place.
pub fn push(list: &mut Value, item: Value) -> usize {
    if !list.is_array() {
        *list = json!([]);
    }
    let Value::Array(items) = list else { return 0 };
    items.iter().position(|one| *one == item).unwrap_or_else(|| {
        items.push(item);
        items.len() - 1
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_fields_are_sent_each_as_a_whole() {
        let mut draft = Draft::of(json!({"id": "/a", "cpus": 1, "constraints": [["x", "UNIQUE"]]}));
        assert!(!draft.is_changed());
        draft.append("constraints", json!(["y", "UNIQUE"]), "--constraint y:UNIQUE");
        draft.append("constraints", json!(["y", "UNIQUE"]), "--constraint y:UNIQUE");
        assert_eq!(draft.changes(), json!({"constraints": [["x", "UNIQUE"], ["y", "UNIQUE"]]}));
    }

    #[test]
    fn a_container_of_type_mesos_has_its_options_in_labels() {
        let container = json!({"type": "MESOS", "docker": {"image": "x"}});
        let mut draft = Draft::of(json!({"container": container}));
        for value in ["KILL", "CHOWN", "KILL", "SETUID"] {
            draft.add_parameter("cap-add", value, "").expect("one word");
        }
        assert!(draft.remove_parameters("cap-add", |it| it == "CHOWN", ""));
        assert!(draft.add_parameter("workdir", "/a b", "").is_err());
        let labels = json!({"MEROS_CONTAINER_CAP_ADD": "KILL SETUID"});
        assert_eq!(draft.definition(), json!({"container": container, "labels": labels}));
        assert_eq!(
            meros_proto::labels::container_option("MEROS_CONTAINER_CAP_ADD").as_deref(),
            Some("cap-add")
        );
    }

    #[test]
    fn an_error_s_field_is_named_as_the_user_typed_it() {
        let mut draft = Draft::default();
        draft.set("cpus", 2, "--cpus");
        draft.append("constraints", json!(["x", "LIKE", "("]), "--constraint x:LIKE:(");
        for (path, option) in [
            ("/cpus", Some("--cpus")),
            ("/constraints(0)", Some("--constraint x:LIKE:(")),
            ("/constraints(0)/2", Some("--constraint x:LIKE:(")),
            ("/cpusets", None),
            ("/mem", None),
        ] {
            assert_eq!(draft.option(path).as_deref(), option, "{path}");
        }
    }
}
