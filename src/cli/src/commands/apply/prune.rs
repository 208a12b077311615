//! `--prune`: removes what a set has created and its files no longer define.
//!
//! An app is removed once the apps of the files run, or before that if they need one of its ports
//! or volumes. Nothing is pruned if a file or folder was skipped.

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
    /// What another set has now.
    ceded: Vec<Item>,
    /// What the apps, jobs and projects of the files use.
    wanted: BTreeSet<Use>,
}

/// An app goes once those of the files run, unless they need one of its ports or volumes.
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
        let mut plan = Self { wanted, ..Self::default() };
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
            } else if matches!(item, Item::Object(key) if Use::of_object(key).is_some_and(|it| plan.wanted.contains(&it)))
            {
                "an app or a job of the files uses it"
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
