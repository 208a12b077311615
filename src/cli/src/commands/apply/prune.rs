//! `--prune`: removes what a set has created and its files no longer define.

use std::cmp::Reverse;

use meros_api::previews;
use meros_cli_apps::app::change::Change;
use meros_cli_apps::app::{apply, removal};
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, RELEASE_WAIT_MAX};
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job::job_path;
use meros_draft::json::{items, text};
use meros_objects::Spec;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::Volume;
use meros_sdk::http::Method;
use serde_json::Value;
use tokio::time::Instant;

use super::set::{Item, Set};
use super::{Source, kinds};
use crate::commands::compose::applied;

#[derive(Default)]
pub(super) struct Pruning {
    /// Each with its definition.
    going: Vec<(Item, Value)>,
    /// What another set has now.
    ceded: Vec<Item>,
}

impl Pruning {
    pub(super) async fn plan(set: &Set, deletes_data: bool) -> Result<Self, Failure> {
        let mut plan = Self::default();
        if set.abandoned.is_empty() {
            return Ok(plan);
        }
        let of_others = set.items_of_others().await?;
        for (item, definition) in &set.abandoned {
            let why = if of_others.contains(item) {
                plan.ceded.push(item.clone());
                "another set has it"
            } else if matches!(item, Item::Object(key) if key.kind == Namespace::KIND.name) {
                "`meros namespace remove` removes it with all that it has"
            } else if has_data(item, definition) && !deletes_data {
                "--volumes removes it with its data"
            } else {
                plan.going.push((item.clone(), definition.clone()));
                continue;
            };
            errln!(
                "warning: {} is no longer in the files, but stays: {why}",
                escape(&item.to_string())
            );
        }
        Ok(plan)
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = previews::Change> {
        self.going.iter().map(|(item, _)| previews::Change::new(&item.to_string(), "remove", None))
    }

    /// What the set no longer has afterwards.
    pub(super) fn released(&self) -> impl Iterator<Item = &Item> {
        self.going.iter().map(|it| &it.0).chain(&self.ceded)
    }

    pub(super) fn confirm(&self, change: &Change) -> Result<(), Failure> {
        match self.going.len() {
            0 => Ok(()),
            count => {
                change.confirmation.ask_or_warn(&format!("--prune removes {count} of the above"))
            }
        }
    }

    pub(super) async fn remove_workloads(
        &self,
        source: &Source,
        change: &Change,
    ) -> Result<(), Failure> {
        let (mut apps, mut jobs) = (Vec::new(), Vec::new());
        for (item, definition) in &self.going {
            match item {
                Item::App(_) => {
                    let kind =
                        if definition["containers"].is_array() { Kind::Pod } else { Kind::App };
                    apps.push(Found::of(kind, definition.clone()));
                }
                Item::Job(_) => jobs.push(((), definition.clone())),
                Item::Project(id) => applied::down(id, &source.options(change)).await?,
                Item::Object(_) => {}
            }
        }
        for ((), job) in apply::parents_first(jobs)?.iter().rev() {
            let path = job_path(text(&job["id"])) + "?force=true";
            source.batch.api().call(Method::DELETE, &path, None).await?;
        }
        removal::remove(&apps, change.clone().waiting_if(true)).await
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
            .any(|it| !removal::persistent_volumes(it).is_empty()),
    }
}
