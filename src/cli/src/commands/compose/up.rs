//! `up`: checks all services, prints the differences, and performs the steps that [`plan`] has chosen.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use meros_api::previews;
use meros_api::workload::Workload;
use meros_cli_apps::app::change::{Change, ChangeRequest};
use meros_cli_apps::app::{apply, collision, removal};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::streams::Events;
use meros_cli_shared::cluster::joining;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_compose::Stack;
use meros_compose::plan::{self, Action, PlannedStep, Removals, Wait, Waiting, Wishes};
use meros_proto::phrase;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::changes::ChangeFlags;
use super::docker_volumes::Adoptions;
use super::jobs::Runner;
use super::networks::Pending;
use super::pins::{self, Lookup};
use super::running::{Running, read_group};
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
    before: &'a [Workload],
    /// Those of the apps, as they are sent.
    definitions: Value,
    /// The ids of the apps and jobs that are new or differ.
    changed: BTreeSet<String>,
    change: Change,
    batch: &'a Api,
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
    check_group(&marathon, &stack.id).await?;
    let wishes =
        Wishes { prunes: up.prune, needs_adoption: up.needs_adoption, deletes_data: flags.volumes };
    let Removals { all: removals, warnings } = Removals::plan(&stack, &before.all, wishes)?;
    warnings.iter().for_each(|line| errln!("warning: {}", escape(line)));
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
    if up.only_adds && before.members().next().is_some() {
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
    let (stack, Preview { definitions, mut changes, changes_apps }) = (&stack, checked);
    for job in stack.jobs.iter().filter(|job| job.runs && plan::is_outdated(job, &before.all)) {
        if changes.iter().all(|change| change.id != *job.definition.id) {
            changes.push(previews::Change::new(&job.definition.id, "run", None));
        }
    }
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
    let waiting = match (up.wait, change.waits()) {
        (true, _) => Waiting::ForAll,
        (false, true) => Waiting::Usual,
        (false, false) => Waiting::Detached,
    };
    let start = Start { stack, before: &before.all, definitions, changed, change, batch };
    start.all_steps(waiting).await?;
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
        let previewed =
            apply::preview(batch, "/v1/batch/preview", &json!(job.definition), &locate).await;
        changes.extend(previewed.map_err(
            |failure| match failure.has_status(StatusCode::FORBIDDEN) {
                true => failure.about(&format!("{} is the job {}", job.service, job.definition.id)),
                false => failure,
            },
        )?);
        batch.print_warnings(&locate);
    }
    Ok(Preview { definitions, changes, changes_apps })
}

/// Fails if the id of the project belongs to something else.
async fn check_group(marathon: &Api, id: &str) -> Result<(), Failure> {
    let Some(kind) = collision::owner(marathon, id).await else { return Ok(()) };
    let what =
        format!("the {} {id} exists, and the project needs a group of that name", kind.name());
    let command = collision::removal_command(kind, id);
    let hint = format!("choose another --project-name, or remove it with {command}");
    Err(Failure::new(what).hint(hint))
}

impl Start<'_> {
    /// Begins each step when those before it have ended. After a failure, what has begun goes on in the cluster.
    async fn all_steps(&self, waiting: Waiting) -> Result<(), Failure> {
        let steps = &plan::steps(self.stack, self.before, &self.changed, waiting);
        let (mut open, mut done) = (Vec::from_iter(0..steps.len()), BTreeSet::new());
        let mut under_way = FuturesUnordered::new();
        loop {
            for at in open.extract_if(.., |at| steps[*at].after.is_subset(&done)) {
                under_way.push(async move { self.step(&steps[at]).await.map(|()| at) });
            }
            match under_way.next().await {
                Some(result) => done.insert(result?),
                None => return Ok(()),
            };
        }
    }

    async fn step(&self, step: &PlannedStep<'_>) -> Result<(), Failure> {
        match &step.action {
            Action::Apps { apps, restarts } => self.deploy(apps, restarts, step.wait).await,
            Action::Job { definition, store, runs } => {
                let runner = Runner { batch: self.batch, change: &self.change };
                let stored = runner.store(definition, *store).await?;
                if *runs { runner.complete(&stored, step.wait).await } else { Ok(()) }
            }
        }
    }

    async fn deploy(&self, apps: &[usize], restarts: &[&str], wait: Wait) -> Result<(), Failure> {
        let change = self.change.clone().waiting_if(wait != Wait::Not);
        // They are awaited with the others, so that another failure keeps no change from those.
        for id in restarts {
            super::changes::restart_app(&change.clone().detached(), id).await?;
        }
        let ids = Vec::from_iter(apps.iter().map(|at| self.stack.apps[*at].id.to_string()));
        let request = ChangeRequest {
            method: Method::PUT,
            path: "/v2/apps?partialUpdate=false".to_owned(),
            body: Some(apps.iter().map(|at| self.definitions[at].clone()).collect()),
            apps: ids.clone(),
            name_field: &|path| self.stack.locate_among(apps, path),
        };
        tokio::select! {
            result = change.make(request) => result.map_err(explain_success),
            failure = self.until_unhealthy(&ids), if wait != Wait::Not => Err(failure),
        }
    }

    async fn until_unhealthy(&self, ids: &[String]) -> Failure {
        let marathon = Api::marathon(&self.change.cluster.marathon);
        let mut events = Events::open(&marathon).await;
        loop {
            let group = read_group(&marathon, &self.stack.id).await.unwrap_or_default();
            let mut apps = group.apps.iter().filter(|app| ids.contains(&app.id));
            if let Some(mut mistake) =
                apps.find_map(|app| plan::unhealthy(app, self.before, &self.changed))
            {
                mistake.what = escape(&mistake.what).into_owned();
                return mistake.into();
            }
            if !next_sign(&mut events, ids).await {
                tokio::time::sleep(LOOK_INTERVAL).await;
                events = Events::open(&marathon).await;
            }
        }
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
