//! `up`: checks all services, prints the differences, and starts apps and jobs in their order.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use meros_api::previews;
use meros_cli_apps::app::change::{Change, ChangeRequest};
use meros_cli_apps::app::{apply, collision, removal};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::streams::Events;
use meros_cli_shared::cluster::apps::given_up;
use meros_cli_shared::cluster::joining;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_compose::{Job, Kind, Stack, Work};
use meros_draft::json::{items, text};
use meros_proto::labels::{COMPOSE_DEFAULTS, COMPOSE_SERVICE};
use meros_proto::phrase;
use meros_sdk::http::{Method, StatusCode};
use serde_json::Value;

use super::changes::{ChangeFlags, Removal};
use super::docker_volumes::Adoptions;
use super::jobs::{Runner, Wait};
use super::networks::Pending;
use super::pins::{self, Lookup};
use super::running::{Running, read_group, service_of};
use super::sources::Unsent;
use super::values::Stored;

/// How often health is read while Marathon's events are out of reach.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(super) struct UpFlags {
    /// Remove services that are no longer in the files
    #[arg(long, visible_alias = "remove-orphans")]
    prune: bool,
    /// Leave out the services that the named ones depend on
    #[arg(long)]
    pub(super) no_deps: bool,
    /// Wait until all apps are healthy and all jobs have ended, also with --detach
    #[arg(long)]
    wait: bool,
    /// If Docker has a volume of the project on several agents, use the data on this one. May be repeated
    #[arg(long, value_name = "AGENT")]
    volumes_on: Vec<String>,
    /// Also build the services that name an image
    #[arg(long)]
    pub(super) build: bool,
    /// Send the project's mounted files, and make volumes of its data folders, as `meros deploy` does
    #[arg(long)]
    pub(super) send_files: bool,
    /// In `meros apply`, --prune alone wouldn't remove its services.
    #[arg(skip)]
    pub(super) needs_adoption: bool,
    /// For `compose run`: whatever the project has in the cluster stays as it is.
    #[arg(skip)]
    only_adds: bool,
    #[arg(skip)]
    pub(super) build_options: meros_cli_images::build::Options,
}

impl UpFlags {
    pub(super) fn pruning_if(prune: bool) -> Self {
        Self { prune, ..Self::default() }
    }

    pub(super) fn only_adding() -> Self {
        Self { only_adds: true, ..Self::default() }
    }
}

/// What the frameworks say to a project.
struct Preview {
    /// Those of the apps, as they are sent.
    definitions: Value,
    changes: Vec<previews::Change>,
    changes_apps: bool,
}

/// A project whose definitions have been checked.
struct Start<'a> {
    stack: &'a Stack,
    before: &'a Running,
    /// Those of the apps, as they are sent.
    definitions: Value,
    /// The ids of the apps and jobs that are new or differ.
    changed: BTreeSet<String>,
    change: Change,
    batch: &'a Api,
    waits_for_all: bool,
}

/// Returns the differences.
pub(super) async fn run(
    mut stack: Stack,
    mut before: Running,
    batch: &Api,
    up: &UpFlags,
    flags: ChangeFlags,
) -> Result<Vec<previews::Change>, Failure> {
    let marathon = Api::marathon(&flags.change.cluster.marathon);
    if let (Some(job), Some(failure)) = (stack.jobs.first(), before.jobs.failure.take()) {
        return Err(failure.hint(format!(
            "{} is a job, which needs `meros batch`; --batch gives its address",
            job.service
        )));
    }
    check_owners(&marathon, &stack, &before).await?;
    let removals = removals(&stack, &before, up, &flags)?;
    let follows_removals = up.prune || up.needs_adoption || !removals.is_empty();
    let preview_path = &apply::preview_path("apps", follows_removals);
    let (cluster, sources) = (&flags.change.cluster.clone(), std::mem::take(&mut stack.sources));
    let mut unsent = Unsent::read(cluster, &sources, &up.build_options, &mut stack).await?;
    if flags.dry_run && !flags.hides_changes {
        Box::pin(unsent.check(cluster, batch)).await?;
    }
    let lookup = match (flags.change.is_of_deploy, up.build_options.pull) {
        (true, true) => Lookup::All,
        (true, false) => Lookup::New,
        (false, _) => Lookup::None,
    };
    Box::pin(pins::pin(&cluster.master, &mut stack, &before, lookup)).await;
    let mut networks = Pending::read(&flags.change.cluster.master, &stack).await?;
    let mut values = Stored::read(&flags.change.cluster.master, &mut stack).await?;
    if up.only_adds && before.apps().chain(before.jobs.own()).next().is_some() {
        networks.keep_existing();
        values.keep_existing(&mut stack);
    }
    let mut checked = preview(&stack, preview_path, (&marathon, batch)).await?;
    let volumes = match Adoptions::find(&flags.change.cluster.master, &stack, &up.volumes_on).await
    {
        Err(failure) if up.volumes_on.is_empty() && joining::lacks_masters(&failure) => {
            errln!(
                "warning: without the masters, no agent is searched for Docker volumes of this \
                 project, so a new service may start on another one: {}",
                escape(failure.what())
            );
            Adoptions::default()
        }
        found => found?,
    };
    let mut differences =
        Vec::from_iter(networks.changes().chain(values.changes(&stack)).chain(unsent.changes()));
    sources.choices.values().for_each(|line| errln!("{}", escape(line)));
    let lines = networks
        .changes()
        .chain(unsent.changes().filter(|_| flags.dry_run))
        .filter(|_| !flags.hides_changes)
        .map(|it| format!("{} {}", it.action, it.id));
    let lines = lines.chain(volumes.changes());
    lines.filter(|_| !flags.change.is_silent()).for_each(|line| outln!("{line}"));
    if !flags.dry_run {
        // First, so that a build that fails changes nothing.
        let has_built = Box::pin(unsent.send(cluster, batch, &mut stack)).await?;
        networks.store(&flags.change.cluster.master).await?;
        volumes.store(&flags.change.cluster.master).await?;
        let stored = values.store(&mut stack).await?;
        stored.iter().filter(|_| !flags.change.is_silent()).for_each(|line| outln!("{line}"));
        if !stored.is_empty() || has_built {
            checked = preview(&stack, preview_path, (&marathon, batch)).await?;
        }
    } else if !stack.values.is_empty() && !flags.hides_changes {
        errln!(
            "the values of secrets and configs aren't compared: one that differs also updates its services"
        );
    }
    let (stack, Preview { definitions, changes, changes_apps }) = (&stack, checked);
    let locate = |path: &str| stack.locate(path);
    let changed = changes.iter().map(|it| it.id.clone()).collect();
    differences.extend(flags.print(&removals, changes));
    if flags.dry_run {
        marathon.print_warnings(&locate);
        if flags.change.is_of_deploy {
            Box::pin(flags.change.check_ports(&stack.ids(), &definitions)).await?;
        }
        return Ok(differences);
    }
    // First, because a renamed service needs the ports of its predecessor.
    flags.remove(batch, &removals).await?;
    // Tags move only after a success, so the command waits for that.
    let change = flags.change.waiting_if(!up.only_adds && unsent.moves_tags());
    let (mut change, ids) = (change, stack.ids());
    if changes_apps {
        // The deployment of a service that doesn't come up never ends, and this may be its repair.
        change = removal::unlocking(change, &Vec::from_iter(ids.iter().map(String::as_str))).await;
    }
    let start = Start {
        stack,
        before: &before,
        definitions,
        changed,
        change,
        batch,
        waits_for_all: up.wait,
    };
    start.all_steps().await?;
    if !up.only_adds {
        Box::pin(unsent.release()).await?;
    }
    Ok(differences)
}

/// Has the frameworks check all definitions, and compare them with what they have.
async fn preview(
    stack: &Stack,
    path: &str,
    (marathon, batch): (&Api, &Api),
) -> Result<Preview, Failure> {
    let (definitions, locate) = (stack.definitions(), |path: &str| stack.locate(path));
    let mut changes = match stack.apps.is_empty() {
        true => Vec::new(),
        false => apply::preview(marathon, path, &definitions, &locate).await?,
    };
    let changes_apps = !changes.is_empty();
    for job in &stack.jobs {
        let locate = |path: &str| Some(format!("{} ({path})", job.place));
        let previewed = apply::preview(batch, "/v1/batch/preview", &job.definition, &locate).await;
        changes.extend(previewed.map_err(
            |failure| match failure.has_status(StatusCode::FORBIDDEN) {
                true => failure.about(&format!(
                    "{} is the job {}",
                    job.service,
                    text(&job.definition["id"])
                )),
                false => failure,
            },
        )?);
        batch.print_warnings(&locate);
    }
    Ok(Preview { definitions, changes, changes_apps })
}

/// Fails if an id of the project belongs to something else.
async fn check_owners(marathon: &Api, stack: &Stack, before: &Running) -> Result<(), Failure> {
    if let Some(kind) = collision::owner(marathon, &stack.id).await {
        let (name, id) = (kind.name(), &stack.id);
        let what = format!("the {name} {id} exists, and the project needs a group of that name");
        let hint = format!("choose another --project-name, or remove it with {}", kind.removal(id));
        return Err(Failure::new(what).hint(hint));
    }
    let mut members = items(&before.group["apps"]).chain(&before.jobs.all);
    match members.find(|member| service_of(member).is_none() && is_wanted(stack, member)) {
        Some(member) => {
            let what = format!("{} exists, and is not from a Compose file", text(&member["id"]));
            Err(Failure::new(what).hint("remove it, or choose another --project-name"))
        }
        None => Ok(()),
    }
}

fn is_wanted(stack: &Stack, member: &Value) -> bool {
    let apps = stack.apps.iter().map(|app| app.get("id"));
    apps.chain(stack.jobs.iter().map(|job| &job.definition["id"])).any(|id| *id == member["id"])
}

/// The apps that have become jobs and the reverse, and with `prune` what is no longer in the files. Fails if
/// what stays of that has a volume that a service needs.
fn removals<'a>(
    stack: &Stack,
    before: &'a Running,
    &UpFlags { prune, needs_adoption, .. }: &UpFlags,
    flags: &ChangeFlags,
) -> Result<Vec<Removal<'a>>, Failure> {
    let apps = stack.apps.iter().map(|app| text(&app.get("labels")[COMPOSE_SERVICE]));
    let selected =
        BTreeSet::from_iter(apps.chain(stack.jobs.iter().map(|job| job.service.as_str())));
    let members = Vec::from_iter(before.jobs.own().chain(before.apps()));
    let unwanted = members.iter().copied().filter(|member| {
        !is_wanted(stack, member) && !stack.others.contains(service_of(member).unwrap_or_default())
    });
    let (going, orphans): (Vec<_>, Vec<_>) = unwanted
        .partition(|member| prune || selected.contains(service_of(member).unwrap_or_default()));
    let (apps, jobs) = (stack.definitions(), stack.jobs.iter().map(|job| &job.definition));
    super::orphans::check_volumes(&orphans, &members, items(&apps).chain(jobs.clone()))?;
    let unchanged =
        members.iter().copied().filter(|it| !is_wanted(stack, it) && !going.contains(it));
    let staying = items(&apps).chain(jobs).chain(unchanged);
    super::orphans::warn_of_left_volumes(&going, staying);
    for orphan in orphans {
        let options = if needs_adoption { "--adopt with --prune" } else { "--prune" };
        errln!("warning: {} is no longer in the files; {options} removes it", text(&orphan["id"]));
    }
    Ok(flags.removals(going.into_iter()))
}

impl Start<'_> {
    /// Begins each step when those before it have ended. After a failure, what has begun goes on in the cluster.
    async fn all_steps(&self) -> Result<(), Failure> {
        let steps = &self.stack.steps;
        let (mut open, mut done) = (Vec::from_iter(0..steps.len()), BTreeSet::new());
        let mut under_way = FuturesUnordered::new();
        loop {
            for at in open.extract_if(.., |at| steps[*at].after.is_subset(&done)) {
                under_way.push(async move { self.step(at).await.map(|()| at) });
            }
            match under_way.next().await {
                Some(result) => done.insert(result?),
                None => return Ok(()),
            };
        }
    }

    async fn step(&self, at: usize) -> Result<(), Failure> {
        let is_awaited =
            self.waits_for_all || self.stack.steps.iter().any(|it| it.after.contains(&at));
        match &self.stack.steps[at].work {
            Work::Apps(apps) => self.deploy(apps, is_awaited).await,
            Work::Job(job) => self.run_job(&self.stack.jobs[*job], is_awaited).await,
        }
    }

    /// Also without differences, so that the exit code says whether the services run.
    async fn deploy(&self, apps: &[usize], is_awaited: bool) -> Result<(), Failure> {
        let body = Vec::from_iter(apps.iter().map(|at| self.definitions[at].clone()));
        let ids = Vec::from_iter(body.iter().map(|app| text(&app["id"]).to_owned()));
        let change = self.change.clone().waiting_if(is_awaited);
        let is_watched = change.waits();
        // As with Docker Compose, a service that has failed for good runs again. It is awaited with the others, so
        // that another failure keeps no change from them.
        let at_once = change.clone().detached();
        // An ended task only stands for its volumes.
        let has_ended = |app: &Value| items(&app["tasks"]).all(|it| it["state"] == "TASK_KILLED");
        for app in self.before.apps().filter(|it| given_up(it) > 0 && has_ended(it)) {
            let id = text(&app["id"]);
            if ids.iter().any(|it| it == id) && !self.changed.contains(id) {
                super::changes::restart_app(&at_once, id).await?;
            }
        }
        let request = ChangeRequest {
            method: Method::PUT,
            path: "/v2/apps?partialUpdate=false".to_owned(),
            body: Some(body.into()),
            apps: ids.clone(),
            name_field: &|path| self.stack.locate_among(apps, path),
        };
        tokio::select! {
            result = change.make(request) => result.map_err(explain_success),
            failure = self.until_unhealthy(&ids), if is_watched => Err(failure),
        }
    }

    /// Docker Compose replaces no unhealthy task, so the deployment would wait for it for ever.
    async fn until_unhealthy(&self, ids: &[String]) -> Failure {
        let marathon = Api::marathon(&self.change.cluster.marathon);
        let mut events = Events::open(&marathon).await;
        loop {
            let group = read_group(&marathon, &self.stack.id).await.unwrap_or_default();
            let mut apps =
                items(&group["apps"]).filter(|app| ids.iter().any(|id| app["id"] == *id));
            if let Some(failure) = apps.find_map(|app| self.unhealthy(app)) {
                return failure;
            }
            if !next_sign(&mut events, ids).await {
                tokio::time::sleep(LOOK_INTERVAL).await;
                events = Events::open(&marathon).await;
            }
        }
    }

    fn unhealthy(&self, app: &Value) -> Option<Failure> {
        let is_as_before = self
            .before
            .apps()
            .any(|old| old["id"] == app["id"] && old["version"] == app["version"]);
        let awaits_change = is_as_before && self.changed.contains(text(&app["id"]));
        if awaits_change || app["labels"][COMPOSE_DEFAULTS] != "compose" {
            return None;
        }
        // Versions are times in one format, so they sort as text.
        let is_current = |task: &&Value| {
            text(&task["version"]) >= text(&app["versionInfo"]["lastConfigChangeAt"])
        };
        let mut results =
            items(&app["tasks"]).filter(is_current).flat_map(|it| items(&it["healthCheckResults"]));
        let cause = text(&results.find(|it| it["alive"] == false)?["lastFailureCause"]);
        let service = service_of(app)?;
        let what = format!(
            "{service} is unhealthy{}{}",
            if cause.is_empty() { "" } else { ": " },
            escape(cause)
        );
        Some(
            Failure::new(what).hint(format!(
                "it keeps running; `meros compose logs {service}` prints its output"
            )),
        )
    }

    async fn run_job(&self, job: &Job, is_awaited: bool) -> Result<(), Failure> {
        let (runner, id) =
            (Runner { batch: self.batch, change: &self.change }, &job.definition["id"]);
        let stored = match self.before.jobs.own().find(|old| old["id"] == *id) {
            Some(old) if !self.changed.contains(text(id)) => old.clone(),
            old => runner.store(&job.definition, old).await?,
        };
        let wait = match (is_awaited, self.change.waits(), job.kind) {
            (false, false, _) => Wait::Not,
            (false, true, Kind::LikelyJob) => Wait::Briefly,
            _ => Wait::UntilEnd,
        };
        if job.runs { runner.complete(&stored, wait).await } else { Ok(()) }
    }
}

/// The advice for crashes is of no use for a service that is meant to end.
fn explain_success(failure: Failure) -> Failure {
    match phrase::exit_code(failure.what().lines().next().unwrap_or_default()) == Some(0) {
        true => failure.hint(
            "a service is restarted after a success, too, with `restart: always` and in a stack file; \
             with `restart: on-failure` it runs once",
        ),
        false => failure,
    }
}

/// Waits for an event after which one of the apps may count as unhealthy. False: the stream has ended.
async fn next_sign(events: &mut Option<Events>, ids: &[String]) -> bool {
    let Some(events) = events else { return false };
    while let Ok(Some(event)) = events.next().await {
        let is_theirs = ids.iter().any(|id| event["runSpecId"] == *id);
        if event["eventType"] == "api_post_event" || is_theirs && event["healthy"] == false {
            return true;
        }
    }
    false
}
