//! `--prune`: removes what a set has created and its files no longer define.
//!
//! An app is removed once the apps of the files run, or before that if they need one of its ports,
//! volumes or host paths. Nothing is pruned if a file or folder was skipped.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use meros_api::previews;
use meros_api::workload::Workload;
use meros_cli_apps::app::change::Change;
use meros_cli_apps::app::{apply, removal};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, RELEASE_WAIT_MAX};
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job::job_path;
use meros_draft::json::items;
use meros_objects::Spec;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::Volume;
use meros_sdk::http::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::kinds;
use super::set::{Item, Set};
use super::uses::{self, Use};
use crate::commands::compose::applied::{self, Options};

#[derive(Default)]
pub(super) struct Pruning {
    /// Each with its definition.
    going: Vec<(Item, Value)>,
    /// Each with the reason.
    staying: Vec<(Item, &'static str)>,
    /// What another set has now.
    ceded: Vec<Item>,
    /// What the apps, jobs and projects of the files use.
    wanted: BTreeSet<Use>,
}

/// An app goes once those of the files run, unless they need something that only one app can have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    BeforeSuccessors,
    AfterSuccessors,
}

impl Pruning {
    pub(super) async fn plan(
        set: &Set,
        wanted: BTreeSet<Use>,
        deletes_data: bool,
    ) -> Result<Self, Failure> {
        let of_others =
            if set.abandoned.is_empty() { BTreeSet::new() } else { set.items_of_others().await? };
        let plan = Self::decide(&set.abandoned, &of_others, wanted, deletes_data);
        for (item, why) in &plan.staying {
            let item = item.to_string();
            errln!("warning: {} is no longer in the files, but stays: {why}", escape(&item));
        }
        Ok(plan)
    }

    /// Pure. `of_others` is what other sets have.
    fn decide(
        abandoned: &[(Item, Value)],
        of_others: &BTreeSet<Item>,
        wanted: BTreeSet<Use>,
        deletes_data: bool,
    ) -> Self {
        let mut plan = Self { wanted, ..Self::default() };
        for (item, definition) in abandoned {
            let why = if of_others.contains(item) {
                plan.ceded.push(item.clone());
                "another set has it"
            } else if matches!(item, Item::Object(key) if key.kind == Namespace::KIND.name) {
                "`meros namespace remove` removes it with all that it has"
            } else if matches!(item, Item::Object(key) if Use::of_object(key).is_some_and(|it| plan.wanted.contains(&it)))
            {
                "an app or a job of the files uses it"
            } else if has_data(item, definition) && !deletes_data {
                "--volumes removes it with its data"
            } else {
                plan.going.push((item.clone(), definition.clone()));
                continue;
            };
            plan.staying.push((item.clone(), why));
        }
        plan
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = previews::Change> {
        self.going.iter().map(|(item, _)| previews::Change::new(&item.to_string(), "remove", None))
    }

    pub(super) fn ceded(&self) -> &[Item] {
        &self.ceded
    }

    pub(super) fn confirm(&self, change: &Change) -> Result<(), Failure> {
        match self.going.len() {
            0 => Ok(()),
            count => {
                change.confirmation.ask_or_warn(&format!("--prune removes {count} of the above"))
            }
        }
    }

    /// The apps and projects that are removed in `phase`.
    pub(super) fn apps(&self, phase: Phase) -> impl Iterator<Item = &(Item, Value)> {
        let is_in_the_way =
            |definition| uses::of(definition).intersection(&self.wanted).any(Use::is_exclusive);
        let all =
            self.going.iter().filter(|(item, _)| matches!(item, Item::App(_) | Item::Project(_)));
        all.filter(move |(_, definition)| {
            is_in_the_way(definition) == (phase == Phase::BeforeSuccessors)
        })
    }

    pub(super) async fn remove_apps(
        &self,
        phase: Phase,
        options: &Options<'_>,
    ) -> Result<(), Failure> {
        let mut apps = Vec::new();
        for (item, definition) in self.apps(phase) {
            match item {
                Item::Project(id) => applied::down(id, options).await?,
                _ if definition["containers"].is_array() => {
                    apps.push(Found::of(Kind::Pod, definition.clone()));
                }
                _ => apps.push(Found::of(Kind::App, definition.clone())),
            }
        }
        removal::remove(&apps, options.change.clone().waiting_if(true)).await
    }

    /// A job whose run goes on stays, and keeps no other one.
    pub(super) async fn remove_jobs(&self, batch: &Api) -> Result<(), Failure> {
        let jobs = self.going.iter().filter(|(item, _)| matches!(item, Item::Job(_)));
        let mut result = Ok(());
        for (item, _) in apply::parents_first(jobs.cloned().collect())?.iter().rev() {
            let id = item.to_string();
            let removed = batch.call(Method::DELETE, &(job_path(&id) + "?force=false"), None).await;
            let hint = format!("the next --prune tries again; `meros job stop {id}` ends its runs");
            result = result.and(removed.map(drop).map_err(|it| it.about(&id).hint(hint)));
        }
        result
    }

    /// Comes after the update of the apps that have used them. One that is still in use keeps no other one.
    pub(super) async fn remove_objects(&self, master: &str) -> Result<(), Failure> {
        let mut keys = Vec::from_iter(self.going.iter().filter_map(|(item, _)| match item {
            Item::Object(key) => Some(key),
            _ => None,
        }));
        keys.sort_by_key(|key| Reverse(kinds::rank(&key.kind)));
        let (deadline, mut result) = (Instant::now() + RELEASE_WAIT_MAX, Ok(()));
        for key in keys {
            let objects =
                Objects::beside(master, kinds::find(&key.kind).map_err(Failure::new)?, key);
            result = result.and(objects.delete_once_released(&key.name, deadline).await);
        }
        result.map_err(|it| it.hint("the files are applied, and the next --prune tries again"))
    }
}

fn has_data(item: &Item, definition: &Value) -> bool {
    match item {
        Item::Object(key) => key.kind == Volume::KIND.name,
        _ => items(definition)
            .chain([definition])
            .filter_map(|it| Workload::deserialize(it).ok())
            .any(|it| !removal::persistent_volumes(&it).is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use meros_objects::Key;
    use meros_objects::kinds::secret::Secret;
    use serde_json::json;

    use super::*;

    /// What becomes of `old` if the files have only `new`.
    fn fate(old: &(Item, Value), new: &Value, deletes_data: bool) -> &'static str {
        let moved = BTreeSet::from([Item::App("/moved".into())]);
        let plan = Pruning::decide(std::slice::from_ref(old), &moved, uses::of(new), deletes_data);
        match plan.staying.first() {
            Some((_, why)) => why,
            None if plan.apps(Phase::BeforeSuccessors).count() == 1 => "goes first",
            None if plan.going.len() == 1 => "goes last",
            None => "is forgotten",
        }
    }

    fn app(id: &str, mut fields: Value) -> (Item, Value) {
        fields["id"] = id.into();
        (Item::App(id.into()), fields)
    }

    fn mounting(volume: &Value) -> Value {
        json!({"container": {"volumes": [volume]}})
    }

    #[test]
    fn a_renamed_app_goes_first_only_if_its_successor_needs_what_it_has() {
        let host =
            |path, mode| mounting(&json!({"containerPath": "/d", "hostPath": path, "mode": mode}));
        let mut replicas = host("/srv/data", "RW");
        replicas["instances"] = 3.into();
        for (fields, expected) in [
            (json!({"cmd": "work"}), "goes last"),
            (json!({"portDefinitions": [{"port": 8000}]}), "goes first"),
            (json!({"portDefinitions": [{"port": 0}]}), "goes last"),
            (json!({"portDefinitions": [{"labels": {"VIP_0": "/web:80"}}]}), "goes first"),
            (json!({"portDefinitions": [{"labels": {"MEROS_PUBLISH": "80"}}]}), "goes first"),
            (json!({"routes": [{"domains": ["a.test"]}]}), "goes first"),
            (json!({"healthChecks": [{"port": 80}], "env": {"port": "80"}}), "goes last"),
            (json!({"networks": [{"name": "shop"}]}), "goes last"),
            (json!({"secrets": {"a": {"source": "key"}}}), "goes last"),
            (mounting(&json!({"external": {"name": "data"}})), "goes first"),
            (host("/srv/data", "RW"), "goes first"),
            (host("/srv/data", "RO"), "goes last"),
            (host("/var/log/app", "RW"), "goes last"),
            (replicas, "goes last"),
        ] {
            let (old, new) = (app("/old", fields.clone()), app("/new", fields).1);
            assert_eq!(fate(&old, &new, false), expected, "{new}");
            assert_eq!(fate(&old, &json!([]), false), "goes last", "{new}");
        }
    }

    #[test]
    fn data_namespaces_and_what_others_need_stay() {
        let object = |key| (Item::Object(key), json!({}));
        let volume = object(Key::of::<Volume>("default", "data"));
        let secret = object(Key::of::<Secret>("default", "key"));
        let resident =
            app("/db", mounting(&json!({"containerPath": "d", "persistent": {"size": 5}})));
        let mut user = mounting(&json!({"external": {"name": "data"}}));
        user["secrets"] = json!({"a": {"source": "key"}});
        let (none, is_used) = (json!([]), "an app or a job of the files uses it");
        for (old, new, deletes_data, expected) in [
            (&volume, &none, false, "--volumes removes it with its data"),
            (&volume, &none, true, "goes last"),
            (&volume, &user, true, is_used),
            (&secret, &none, false, "goes last"),
            (&secret, &user, false, is_used),
            (&resident, &none, false, "--volumes removes it with its data"),
            (&resident, &none, true, "goes last"),
            (&app("/moved", json!({})), &none, true, "another set has it"),
            (
                &object(Key::of::<Namespace>("", "shop")),
                &none,
                true,
                "`meros namespace remove` removes it with all that it has",
            ),
        ] {
            assert_eq!(fate(old, new, deletes_data), expected, "{}", old.0);
        }
    }
}
