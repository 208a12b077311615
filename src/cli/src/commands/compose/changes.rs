//! `down` and `restart`, and what they share with `up`: printing changes, and removing services.
//!
//! Removing an app deletes its persistent volumes, so such an app is suspended instead, unless the user asks for
//! that.

use meros_api::previews;
use meros_api::workload::{App, Workload};
use meros_cli_apps::app::change::{Change, ChangeRequest};
use meros_cli_apps::app::{self, apply, removal};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_compose::plan::{Removal, Wait, service_of};
use meros_draft::named_volumes;
use meros_objects::Key;
use meros_sdk::http::Method;
use meros_secrets::Reference;
use serde_json::json;

use super::jobs::Runner;
use super::running::Running;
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

/// Replaces the tasks of the apps, those that others depend on first. What has ended runs again only if it is among `names`.
pub(super) async fn restart(
    running: &Running,
    batch: &Api,
    names: &[String],
    change: Change,
) -> Result<(), Failure> {
    let is_named = !names.is_empty();
    let mut open = Vec::from_iter(
        running.apps().filter(|app| is_named || *app.instances != *app.tasks_completed),
    );
    if open.is_empty() && !is_named {
        return Err(Failure::new(format!("{} has no running services", running.id))
            .hint("`meros compose up` starts them"));
    }
    while !open.is_empty() {
        let is_free = |app: &&App| open.iter().all(|other| !app.dependencies.contains(&other.id));
        let app = open.remove(open.iter().position(is_free).unwrap_or(0));
        restart_app(&change, &app.id).await?;
    }
    for job in
        running.own_jobs().filter(|job| names.iter().any(|it| service_of(&job.labels) == Some(it)))
    {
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
    for job in running.own_jobs() {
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
    if running.members().next().is_none() {
        return Err(Failure::new(format!("{} has no services", running.id))
            .hint("`meros compose up` creates them"));
    }
    Ok(running.apps().map(|app| Found::of(Kind::App, json!(app))).collect())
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
    let kept = running.members().filter(|member| Removal::of(member, flags.volumes).keeps_data);
    for reference in kept.flat_map(Workload::secrets).filter_map(|it| it.parse::<Reference>().ok())
    {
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
    let id = &running.id;
    let removals =
        Vec::from_iter(running.members().map(|member| Removal::of(member, flags.volumes)));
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
    let (jobs, removals) = removals.split_at(running.own_jobs().count());
    flags.remove(batch, jobs).await?;
    let apps = running.all.iter().filter_map(Workload::as_app).count();
    if removals.iter().filter(|it| !it.keeps_data).count() < apps.max(1) || running.is_group_shared
    {
        return flags.remove(batch, removals).await;
    }
    let apps = removals.iter().map(|it| it.member.id().to_owned()).collect();
    let request = ChangeRequest::for_app(Method::DELETE, id, None);
    let request = ChangeRequest { path: format!("/v2/groups{id}"), apps, ..request };
    flags.unlocking(removals).await.make(request).await
}

impl ChangeFlags {
    /// Returns what it prints.
    pub(super) fn print(
        &self,
        removals: &[Removal<'_>],
        changes: Vec<previews::Change>,
    ) -> Vec<previews::Change> {
        let removed = removals.iter().map(|it| {
            previews::Change::new(
                it.member.id(),
                if it.keeps_data { "suspend" } else { "remove" },
                None,
            )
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
        for id in removals.iter().filter(|it| it.keeps_data).map(|it| it.member.id()) {
            errln!("{id} keeps its persistent volumes; --volumes deletes them");
        }
        all
    }

    async fn unlocking(&self, removals: &[Removal<'_>]) -> Change {
        let ids = Vec::from_iter(removals.iter().map(|it| it.member.id()));
        removal::unlocking(self.change.clone(), &ids).await
    }

    pub(super) async fn remove(
        &self,
        batch: &Api,
        removals: &[Removal<'_>],
    ) -> Result<(), Failure> {
        for Removal { member, keeps_data } in removals {
            let id = member.id();
            if let Some(job) = member.as_job() {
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

fn has_docker_volume(app: &App) -> bool {
    let mut options = app.container.docker.parameters.iter();
    options.any(|option| named_volumes::of_docker(&option.key, &option.value).is_some())
}
