//! The secrets and configs that a project brings along: stored by `up`, and removed by `down`.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use meros_api::previews::Change;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, RELEASE_WAIT_MAX, namespace_of};
use meros_compose::Stack;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::secret::{Config, Secret, Versions};
use meros_objects::{Kind, Object, Spec};
use meros_sdk::http::StatusCode;
use serde_json::json;
use tokio::time::Instant;

/// The label of an object that names its project's group.
pub(crate) const PROJECT: &str = "MEROS_COMPOSE_PROJECT";

/// What the cluster has of a project's values.
pub(super) struct Stored<'a> {
    master: &'a str,
    namespace: String,
    found: BTreeMap<(&'static str, String), Object>,
}

impl<'a> Stored<'a> {
    /// Reads them, and has the definitions name their current versions.
    pub(super) async fn read(master: &'a str, stack: &mut Stack) -> Result<Self, Failure> {
        let mut stored = Self { master, namespace: String::new(), found: BTreeMap::new() };
        if !stack.values.is_empty() {
            stored.namespace = namespace_of(master, &stack.id).await?;
        }
        for (kind, name) in stack.values.keys() {
            let Some(object) = stored.objects(kind).find(name).await? else { continue };
            if object.labels.get(PROJECT) != Some(&stack.id) {
                return Err(Failure::new(format!(
                    "the {} exists, and is not from this project",
                    object.key
                ))
                .hint("use it with `external: true`, or give it another `name`"));
            }
            stored.found.insert((*kind, name.clone()), object);
        }
        stored.name_versions(stack);
        Ok(stored)
    }

    /// Those that are new or differ. Of a stored secret only the size is known.
    pub(super) fn changes(&self, stack: &Stack) -> Vec<Change> {
        let changes = stack.values.iter().filter_map(|(key @ (kind, name), value)| {
            let is_equal = |old: &Object| match old.spec["data"].as_str() {
                Some(data) => data == BASE64_STANDARD.encode(&value.0),
                None => Versions::of(old).get(None).is_some_and(|it| it.bytes == value.0.len()),
            };
            let action = match self.found.get(key) {
                Some(old) if is_equal(old) => return None,
                Some(_) => "update",
                None => "create",
            };
            Some(Change::new(&format!("{kind} {name}"), action, None))
        });
        changes.collect()
    }

    /// Takes the values that the cluster has out of `stack`, whose definitions go on naming the stored versions.
    pub(super) fn keep_existing(&self, stack: &mut Stack) {
        for change in self.changes(stack).iter().filter(|change| change.action == "update") {
            errln!("the {} differs from your files, and stays as it was deployed", change.id);
        }
        stack.values.retain(|key, _| !self.found.contains_key(key));
    }

    /// Stores the values, and has the definitions name the new versions. Returns a line for each that differed.
    pub(super) async fn store(&mut self, stack: &mut Stack) -> Result<Vec<String>, Failure> {
        let mut changes = Vec::new();
        for (key @ (kind, name), value) in &stack.values {
            let old = self.found.remove(key).unwrap_or_default();
            let mut labels = old.labels.clone();
            labels.insert(PROJECT.to_owned(), stack.id.clone());
            let spec = json!({"data": BASE64_STANDARD.encode(&value.0)});
            let body = json!({"version": old.version, "labels": labels, "spec": spec});
            let new = self
                .objects(kind)
                .put(name, &body)
                .await
                .map_err(|it| it.about(&format!("the {kind} {name}")))?;
            let version = Versions::of(&new).current;
            changes.extend(
                (version != Versions::of(&old).current)
                    .then(|| format!("{kind} {name} has version {version}")),
            );
            self.found.insert(key.clone(), new);
        }
        self.name_versions(stack);
        Ok(changes)
    }

    fn name_versions(&self, stack: &mut Stack) {
        let version = |key| self.found.get(key).map_or(1, |it| Versions::of(it).current);
        let versions = stack.values.keys().map(|key| (key.clone(), version(key))).collect();
        stack.set_versions(&versions);
    }

    fn objects(&self, kind: &str) -> Objects {
        let kind = if kind == Config::KIND.name { Config::KIND } else { Secret::KIND };
        Objects::new(self.master, kind, Some(self.namespace.clone()))
    }
}

/// Whether the masters keep configs, and show this user those of the project's namespace.
pub(super) async fn can_store(master: &str, id: &str) -> bool {
    let Ok(namespace) = namespace_of(master, id).await else { return false };
    Objects::new(master, Config::KIND, Some(namespace)).all().await.is_ok()
}

/// Those of the project `id`, and its networks. Masters without objects have none.
pub(super) async fn of_project(master: &str, id: &str) -> Result<Vec<(Kind, Object)>, Failure> {
    let (namespace, mut own) = (namespace_of(master, id).await?, Vec::new());
    for kind in [Secret::KIND, Config::KIND, Network::KIND] {
        let all = match Objects::new(master, kind, Some(namespace.clone())).all().await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Vec::new(),
            // ACLs from before networks don't allow them, and then `up` has created none.
            Err(failure)
                if failure.has_status(StatusCode::FORBIDDEN) && kind.name == Network::KIND.name =>
            {
                Vec::new()
            }
            all => all?,
        };
        let is_own = |it: &Object| it.labels.get(PROJECT).is_some_and(|it| it == id);
        own.extend(all.into_iter().filter(is_own).map(|it| (kind, it)));
    }
    Ok(own)
}

/// Removes objects. One that is still in use stays, with a warning; with `waits`, only after a while.
pub(super) async fn remove(
    master: &str,
    all: &[(Kind, Object)],
    waits: bool,
) -> Result<(), Failure> {
    let deadline = Instant::now() + if waits { RELEASE_WAIT_MAX } else { Duration::ZERO };
    for (kind, Object { key, .. }) in all {
        match Objects::beside(master, *kind, key).delete_once_released(&key.name, deadline).await {
            Err(failure) if failure.has_status(StatusCode::CONFLICT) => {
                errln!("warning: the {key} stays until the next `down`: {}", failure.what());
            }
            result => result?,
        }
    }
    Ok(())
}
