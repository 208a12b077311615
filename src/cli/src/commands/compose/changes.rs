//! `down` and `restart`, and what they share with `up`: printing changes, and removing services.
//!
//! Removing an app deletes its persistent volumes, so such an app is suspended instead, unless the user asks for
//! that.

use meros_api::previews;
use meros_cli_apps::app::change::{Change, ChangeRequest};
use meros_cli_apps::app::{self, apply, removal};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::apps::completed;
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_draft::json::{items, text};
use meros_draft::{has_persistent_volume, named_volumes};
use meros_objects::Key;
use meros_sdk::http::Method;
use meros_secrets::Reference;
use serde_json::{Value, json};

use super::jobs::{Runner, Wait};
use super::running::{Running, service_of};
use super::values;

/// Longer lines of a difference are cut: they hold whole configs.
const LINE_BYTES_MAX: usize = 300;

#[derive(Debug, clap::Args)]
pub(super) struct ChangeFlags {
    /// Only print what would change
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Also remove services with persistent volumes, and delete their data. `down` deletes the named volumes too
    #[arg(short, long)]
    pub(super) volumes: bool,
    #[arg(skip)]
    pub(super) hides_changes: bool,
    #[command(flatten)]
    pub(super) change: Change,
}

/// An app or a job that is no longer wanted.
pub(super) struct Removal<'a> {
    id: &'a str,
    job: Option<&'a Value>,
    /// It is scaled to 0 instead.
    keeps_data: bool,
}

/// Replaces the tasks of the apps, those that others depend on first. What has ended runs again only if it is among `names`.
pub(super) async fn restart(
    running: &Running,
    batch: &Api,
    names: &[String],
    change: Change,
) -> Result<(), Failure> {
    let is_named = !names.is_empty();
    let mut open =
        Vec::from_iter(running.apps().filter(|app| is_named || app["instances"] != completed(app)));
    if open.is_empty() && !is_named {
        return Err(Failure::new(format!("{} has no running services", running.id))
            .hint("`meros compose up` starts them"));
    }
    while !open.is_empty() {
        let is_free = |app: &&Value| {
            items(&app["dependencies"]).all(|id| open.iter().all(|it| it["id"] != *id))
        };
        let id = text(&open.remove(open.iter().position(is_free).unwrap_or(0))["id"]);
        restart_app(&change, id).await?;
    }
    for job in running.jobs.own().filter(|job| names.iter().any(|it| service_of(job) == Some(it))) {
        Runner { batch, change: &change }.run(job, wait(&change)).await?;
    }
    Ok(())
}

pub(super) async fn restart_app(change: &Change, id: &str) -> Result<(), Failure> {
    let mut request = ChangeRequest::for_app(Method::POST, id, None);
    request.path.push_str("/restart");
    // An app that never became healthy is still locked by its deployment.
    removal::unlocking(change.clone(), &[id]).await.make(request).await
}

/// Ends the tasks of apps and jobs, and keeps their definitions and volumes.
pub(super) async fn stop(running: &Running, batch: &Api, change: Change) -> Result<(), Failure> {
    let apps = deployed_apps(running)?;
    for job in running.jobs.own() {
        Runner { batch, change: &change }.stop(job).await?;
    }
    let change = removal::unlocking(change, &Vec::from_iter(apps.iter().map(|it| &*it.id))).await;
    meros_cli_apps::app::suspend(&change, apps).await
}

/// Gives stopped apps their last number of instances.
pub(super) async fn start(running: &Running, change: &Change) -> Result<(), Failure> {
    meros_cli_apps::app::resume(change, deployed_apps(running)?).await
}

fn deployed_apps(running: &Running) -> Result<Vec<Found>, Failure> {
    if running.apps().chain(running.jobs.own()).next().is_none() {
        return Err(Failure::new(format!("{} has no services", running.id))
            .hint("`meros compose up` creates them"));
    }
    Ok(running.apps().map(|app| Found::of(Kind::App, app.clone())).collect())
}

fn wait(change: &Change) -> Wait {
    if change.waits() { Wait::UntilEnd } else { Wait::Not }
}

/// Removes what it can, and fails if jobs may be left.
pub(super) async fn down(
    mut running: Running,
    batch: &Api,
    is_whole: bool,
    flags: &ChangeFlags,
) -> Result<(), Failure> {
    let Some(unread) = running.missed_jobs(&flags.change.cluster).await else {
        remove_all(&running, batch, flags).await?;
        return if is_whole { remove_values(&running, flags).await } else { Ok(()) };
    };
    if running.apps().next().is_some() {
        remove_all(&running, batch, flags).await?;
    }
    Err(unread.about(&format!("the jobs of {} weren't removed", running.id)))
}

/// Removes the project's networks, and its secrets and configs except those of services that are only suspended.
async fn remove_values(running: &Running, flags: &ChangeFlags) -> Result<(), Failure> {
    let master = &flags.change.cluster.master;
    let mut own = match values::of_project(master, &running.id).await {
        // Its user may have no access to the masters.
        Err(_) if !running.uses_secrets() && !running.uses_networks() => return Ok(()),
        own => own?,
    };
    let kept =
        running.apps().filter(|it| !flags.volumes && has_persistent_volume(&it["container"]));
    let sources = kept.filter_map(|it| it["secrets"].as_object()).flat_map(|it| it.values());
    for reference in sources.filter_map(|it| text(&it["source"]).parse::<Reference>().ok()) {
        own.retain(|(_, it)| {
            Key::of_reference(&reference, &it.key.namespace).as_ref() != Some(&it.key)
        });
    }
    if !flags.change.format.is_data() {
        own.iter().for_each(|(kind, it)| outln!("remove {} {}", kind.name, it.key.name));
    }
    if flags.dry_run { Ok(()) } else { values::remove(master, &own, flags.change.waits()).await }
}

async fn remove_all(running: &Running, batch: &Api, flags: &ChangeFlags) -> Result<(), Failure> {
    let Running { id, group, jobs } = running;
    let removals = flags.removals(jobs.own().chain(running.apps()));
    if removals.is_empty() && !flags.change.format.is_data() {
        outln!("{id} has {}", batch.none_of("services"));
        return Ok(());
    }
    flags.print(&removals, Vec::new());
    if flags.volumes && running.apps().any(has_docker_volume) {
        errln!(
            "warning: Docker's volumes are kept; `docker volume rm` on their agents deletes them"
        );
    }
    if flags.dry_run {
        return Ok(());
    }
    let (jobs, removals) = removals.split_at(jobs.own().count());
    flags.remove(batch, jobs).await?;
    let members: usize = ["apps", "pods", "groups"].iter().map(|it| items(&group[it]).len()).sum();
    if removals.iter().filter(|it| !it.keeps_data).count() < members.max(1)
        || group["enforceRole"] == true
    {
        return flags.remove(batch, removals).await;
    }
    let apps = removals.iter().map(|it| it.id.to_owned()).collect();
    let request = ChangeRequest::for_app(Method::DELETE, id, None);
    let request = ChangeRequest { path: format!("/v2/groups{id}"), apps, ..request };
    flags.unlocking(removals).await.make(request).await
}

impl ChangeFlags {
    pub(super) fn removals<'a>(
        &self,
        members: impl Iterator<Item = &'a Value>,
    ) -> Vec<Removal<'a>> {
        let removal = |member: &'a Value| Removal {
            id: text(&member["id"]),
            job: member["task"].is_object().then_some(member),
            keeps_data: !self.volumes && has_persistent_volume(&member["container"]),
        };
        members.map(removal).collect()
    }

    /// Returns what it prints.
    pub(super) fn print(
        &self,
        removals: &[Removal<'_>],
        changes: Vec<previews::Change>,
    ) -> Vec<previews::Change> {
        let removed = removals.iter().map(|it| {
            previews::Change::new(it.id, if it.keeps_data { "suspend" } else { "remove" }, None)
        });
        let mut all = Vec::from_iter(removed.chain(changes));
        if self.hides_changes {
            return all;
        }
        if self.change.format.is_data() {
            self.change.format.print(&json!({"changes": all}));
        } else {
            for diff in all.iter_mut().filter_map(|it| it.diff.as_mut()) {
                *diff = Vec::from_iter(diff.lines().map(shortened)).join("\n");
            }
            apply::print(&all, self.dry_run);
        }
        for Removal { id, .. } in removals.iter().filter(|it| it.keeps_data) {
            errln!("{id} keeps its persistent volumes; --volumes deletes them");
        }
        all
    }

    async fn unlocking(&self, removals: &[Removal<'_>]) -> Change {
        let ids = Vec::from_iter(removals.iter().map(|it| it.id));
        removal::unlocking(self.change.clone(), &ids).await
    }

    pub(super) async fn remove(
        &self,
        batch: &Api,
        removals: &[Removal<'_>],
    ) -> Result<(), Failure> {
        for Removal { id, job, keeps_data } in removals {
            if let Some(job) = job {
                Runner { batch, change: &self.change }.remove(job, wait(&self.change)).await?;
                continue;
            }
            let request = match keeps_data {
                true => ChangeRequest::for_app(
                    Method::PATCH,
                    id,
                    Some(app::scaling(&self.change, id, 0).await?),
                ),
                false => ChangeRequest::for_app(Method::DELETE, id, None),
            };
            self.unlocking(removals).await.make(request).await?;
        }
        Ok(())
    }
}

fn shortened(line: &str) -> String {
    match line.len() > LINE_BYTES_MAX {
        true => {
            format!("{}… ({} bytes)", &line[..line.floor_char_boundary(LINE_BYTES_MAX)], line.len())
        }
        false => line.to_owned(),
    }
}

fn has_docker_volume(app: &Value) -> bool {
    items(&app["container"]["docker"]["parameters"])
        .any(|it| named_volumes::of_docker(text(&it["key"]), text(&it["value"])).is_some())
}
