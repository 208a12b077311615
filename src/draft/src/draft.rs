//! An app's definition while options change it.

use std::collections::BTreeSet;
use std::ops::Deref;

use meros_api::workload::{App, Docker, Field, Parameter, Volume};
use meros_proto::docker_options::check_value;
use meros_proto::labels::GLOBAL;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Mistake;

/// An app, which of its fields were changed, and by which options. It is read like an [`App`].
///
/// Marathon replaces a field that is sent as a whole, and keeps those that aren't. So only changed fields are
/// sent, each with all that it had before.
#[derive(Debug, Default, Clone)]
pub struct Draft {
    app: App,
    is_stored: bool,
    /// Those before the last edit, which `app` still has marked.
    changed: BTreeSet<String>,
    last_option: String,
    /// What the user typed for the fields below a path, in the order of setting.
    options: Vec<(String, String)>,
}

impl Deref for Draft {
    type Target = App;

    fn deref(&self) -> &App {
        &self.app
    }
}

impl Draft {
    /// Starts from an app as Marathon returns it.
    ///
    /// # Errors
    /// It is no such app.
    pub fn of(app: &Value) -> Result<Self, Mistake> {
        let app = App::deserialize(app);
        let app = app.map_err(|error| Mistake::new(format!("the app can't be read: {error}")))?;
        Ok(Self { app, is_stored: true, ..Self::default() })
    }

    /// The app, to be changed because of `option`.
    pub fn edit(&mut self, option: &str) -> &mut App {
        self.record_last_edit();
        option.clone_into(&mut self.last_option);
        &mut self.app
    }

    /// Notes that what is at `path` was typed as `option`.
    pub fn name(&mut self, path: impl Into<String>, option: &str) {
        self.record_last_edit();
        self.options.push((path.into(), option.to_owned()));
    }

    fn record_last_edit(&mut self) {
        for field in self.app.edited_fields() {
            self.options.push((format!("/{field}"), self.last_option.clone()));
            self.changed.insert(field);
        }
        self.app.forget_edits();
    }

    /// The part of `container` that is for images.
    ///
    /// # Errors
    /// The app has no image, so that `option` can't be honoured.
    pub fn docker(&mut self, option: &str) -> Result<&mut Docker, Mistake> {
        match self.has_image() {
            true => Ok(&mut self.edit(option).container.docker),
            false => Err(Mistake::new(format!("{option} needs an image"))),
        }
    }

    /// Adds a volume, unless the app has it already.
    pub fn add_volume(&mut self, volume: Volume, option: &str) {
        let index = push(&mut self.edit(option).container.volumes, volume);
        self.name(format!("/container/volumes({index})"), option);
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
            push(&mut values, value.to_owned());
            self.set_label(&label, Some(&values.join(" ")), option);
            return Ok(());
        }
        let index = push(&mut self.docker(option)?.parameters, Parameter::new(key, value));
        self.name(format!("/container/docker/parameters({index})"), option);
        Ok(())
    }

    /// The values of the options `key`.
    pub fn parameters(&self, key: &str) -> Vec<String> {
        if let Some((_, values)) = self.option_label(key) {
            return values;
        }
        let all = self.container.docker.parameters.iter();
        all.filter(|one| *one.key == key).map(|one| one.value.to_string()).collect()
    }

    /// Removes the options `key` whose value `is_meant`; returns whether there was one.
    pub fn remove_parameters(
        &mut self,
        key: &str,
        is_meant: impl Fn(&str) -> bool,
        option: &str,
    ) -> bool {
        if !self.parameters(key).iter().any(|value| is_meant(value)) {
            return false;
        }
        if let Some((label, mut values)) = self.option_label(key) {
            values.retain(|value| !is_meant(value));
            self.set_label(
                &label,
                (!values.is_empty()).then(|| values.join(" ")).as_deref(),
                option,
            );
        } else {
            let all = &mut self.edit(option).container.docker.parameters;
            all.retain(|one| !(*one.key == key && is_meant(&one.value)));
        }
        true
    }

    /// Marathon drops the parameters of a container of type MESOS, so it has each option in a label. Returns
    /// that label and its values.
    fn option_label(&self, key: &str) -> Option<(String, Vec<String>)> {
        (*self.container.engine == "MESOS").then(|| {
            let label = format!("MEROS_CONTAINER_{}", key.to_ascii_uppercase().replace('-', "_"));
            let values = self.labels.of(&label).unwrap_or_default().split_whitespace();
            let values = values.map(str::to_owned).collect();
            (label, values)
        })
    }

    /// Sets a label, or removes it.
    pub fn set_label(&mut self, name: &str, value: Option<&str>, option: &str) {
        let labels = &mut self.edit(option).labels;
        match value {
            Some(value) => labels.insert(name.to_owned(), value.to_owned()),
            None => labels.remove(name),
        };
    }

    /// One of our own fields, such as `rollout`. Marathon shows it as the JSON in `label`.
    pub fn extension<T: Clone + Default + DeserializeOwned>(
        &self,
        field: &Field<T>,
        label: &str,
    ) -> T {
        let shown = || serde_json::from_str(self.labels.of(label)?).ok();
        field.given().cloned().or_else(shown).unwrap_or_default()
    }

    /// Whether the app has one instance on each agent.
    pub fn is_global(&self) -> bool {
        self.global.given().copied().unwrap_or(self.labels.of(GLOBAL) == Some("true"))
    }

    /// Whether the app's instances have numbers.
    pub fn is_ordered(&self) -> bool {
        self.ordered.is_given() || crate::ordered::is_on(&self.labels)
    }

    /// Whether its updates replace one instance at a time unless `rollout.parallelism` says otherwise.
    pub fn updates_singly(&self) -> bool {
        self.is_global() || self.is_ordered()
    }

    /// Whether the app isn't stored yet. New defaults apply only then.
    pub fn is_new(&self) -> bool {
        !self.is_stored
    }

    /// Whether any field was changed.
    pub fn is_changed(&self) -> bool {
        !self.changed.is_empty() || !self.edited_fields().is_empty()
    }

    /// The whole definition.
    pub fn definition(&self) -> Value {
        json!(self.app)
    }

    /// The changed fields.
    pub fn changes(&self) -> Value {
        let (all, changed) = (self.definition(), self.changed.iter().cloned());
        changed
            .chain(self.edited_fields())
            .map(|field| (field.clone(), all[field].clone()))
            .collect()
    }

    /// What the user typed for the field at `path`, an error's.
    pub fn option(&self, path: &str) -> Option<String> {
        let is_below = |start: &str| {
            path.strip_prefix(start)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '(']))
        };
        let last = self.edited_fields().into_iter();
        let last =
            Vec::from_iter(last.map(|field| (format!("/{field}"), self.last_option.clone())));
        let known = self.options.iter().chain(&last).rev().filter(|(start, _)| is_below(start));
        known.max_by_key(|(start, _)| start.len()).map(|(_, option)| option.clone())
    }
}

/// Appends an item to a list unless it has it; returns its place.
pub fn push<T: PartialEq>(list: &mut Vec<T>, item: T) -> usize {
    list.iter().position(|one| *one == item).unwrap_or_else(|| {
        list.push(item);
        list.len() - 1
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_fields_are_sent_each_as_a_whole() {
        let mut draft =
            Draft::of(&json!({"id": "/a", "cpus": 1, "constraints": [["x", "UNIQUE"]]})).unwrap();
        assert!(!draft.is_changed());
        let added = crate::constraints::constraint("y:UNIQUE").unwrap();
        added.add_to(&mut draft, "--constraint y:UNIQUE");
        added.add_to(&mut draft, "--constraint y:UNIQUE");
        assert_eq!(draft.changes(), json!({"constraints": [["x", "UNIQUE"], ["y", "UNIQUE"]]}));
    }

    #[test]
    fn a_container_of_type_mesos_has_its_options_in_labels() {
        let container = json!({"type": "MESOS", "docker": {"image": "x"}});
        let mut draft = Draft::of(&json!({"container": container})).unwrap();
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
        draft.edit("--cpus").cpus.set(2);
        crate::constraints::constraint("x:LIKE:(")
            .unwrap()
            .add_to(&mut draft, "--constraint x:LIKE:(");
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
