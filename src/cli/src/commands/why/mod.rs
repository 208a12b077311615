//! `meros why`: finds out what kind of thing a name stands for, and has that explained.

mod container;
pub(crate) mod framework;
mod objects;
mod task_group;

use meros_api::deployments::Deployment;
use meros_cli_apps::app;
use meros_cli_objects::gateway;
use meros_cli_shared::client::addresses::BatchAddress;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::with_json::WithJson;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::cluster::container_ids::Located;
use meros_cli_shared::cluster::deployment::RUNNING;
use meros_cli_shared::cluster::found::{Found, NamedBy, Scope};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::cluster::target::{Target, job_of_service};
use meros_cli_shared::cluster::tasks::{Tasks, job_of};
use meros_cli_shared::cluster::{frameworks, which};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::{job, task};
use meros_sdk::http::StatusCode;

use super::{agent, masters, status};

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// An app, a pod, a group, a job, JOB/RUN, a task, a container, a deployment, an agent, a master, a framework or
    /// the name of its tasks, a namespace, a secret, a config, a volume or a token
    name: String,
    /// The number of a job's run, or a role of a framework
    #[arg(value_name = "RUN|ROLE")]
    detail: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    batch: BatchAddress,
}

/// Whole names come before short ones. A server that doesn't answer only matters if no other one knows the name.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let Flags { name, detail, listing, .. } = &flags;
    let (master, marathon) =
        (Api::master(&listing.cluster.master), Api::marathon(&listing.cluster.marathon));
    let (known, none) = (frameworks::Frameworks::without_tasks(&master).await, Default::default());
    let all = known.as_ref().unwrap_or(&none);
    if all.named(name).is_some_and(|it| all.has(&it.id)) {
        return framework::run(name, detail.as_deref(), listing).await;
    }
    let found = match detail {
        None => Some(Found::find(&marathon, Scope::Any, name).await),
        Some(_) => None,
    };
    let is_whole = |it: &Found| matches!(it.named_by, NamedBy::Itself | NamedBy::Task);
    let found = match found {
        Some(Ok(found)) if is_whole(&found) => return flags.explain_app(found).await,
        other => other,
    };
    let (job, run) = flags.job_and_run();
    let job = &namespace::job_id(&job_of_service(job));
    let (whole_job, unread_jobs) = match job::whole_id(&flags.batch.api(), job).await {
        Ok(whole) => (Some(whole), None),
        Err(failure) => {
            (None, Some(failure).filter(|it| is_unread(it) && all.runs(frameworks::BATCH)))
        }
    };
    if whole_job.as_ref() == Some(job) {
        return flags.explain_job(job, run).await;
    }
    if all.has_ended(name) || all.named(name).is_some() {
        return framework::run(name, detail.as_deref(), listing).await;
    }
    if detail.is_none() && flags.explain_other(&master, &marathon).await? {
        return Ok(());
    }
    if detail.is_none() && task_group::run(&master, all, name, listing.format).await {
        return Ok(());
    }
    // A namespace with one app is explained with that.
    let is_its_group = matches!(&found, Some(Ok(app)) if flags.top_group_of(app).is_some());
    if detail.is_none()
        && !is_its_group
        && (objects::run(&listing.cluster, name, listing.format).await
            | gateway::explain(&master, name, listing.format).await)
    {
        return Ok(());
    }
    if !is_its_group && all.is_short_name(name) {
        return framework::run(name, detail.as_deref(), listing).await;
    }
    match (found, whole_job) {
        (Some(Ok(found)), _) => flags.explain_app(found).await,
        (_, Some(whole)) => {
            errln!("{} means {}", escape(job), escape(&whole));
            flags.explain_job(&whole, run).await
        }
        (found, None) => {
            known?;
            let unknown = Failure::new(format!(
                "there is no app, job, task, agent or other thing named {name}"
            ));
            Err(match (found, unread_jobs) {
                (Some(Err(failure)), _) if is_unread(&failure) => {
                    failure.about(&format!("{name} may be an app, but apps can't be read"))
                }
                (_, Some(failure)) => {
                    failure.about(&format!("{name} may be a job, but jobs can't be read"))
                }
                (Some(Err(failure)), None) => {
                    unknown.hint(format!("among apps: {}", failure.what()))
                }
                _ => unknown,
            })
        }
    }
}

/// Whether a server hasn't said if it knows a name.
fn is_unread(failure: &Failure) -> bool {
    failure.is_unanswered || (failure.is_answer() && !failure.has_status(StatusCode::NOT_FOUND))
}

impl Flags {
    /// `JOB`, `JOB/RUN`, `JOB RUN`, or a task of a job.
    fn job_and_run(&self) -> (&str, Option<u64>) {
        let joined =
            self.name.rsplit_once('/').and_then(|(job, run)| Some((job, run.parse().ok()?)));
        match joined.or_else(|| job_of(&self.name)) {
            Some((job, run)) => (job, Some(run)),
            None => (&self.name, self.detail.as_ref().and_then(|run| run.parse().ok())),
        }
    }

    async fn explain_app(&self, found: Found) -> Result<(), Failure> {
        found.mention(&self.name);
        let format = self.listing.format;
        let project = (found.kind == Kind::Group && !format.is_data()).then(|| found.id.clone());
        let namespace = self.top_group_of(&found).filter(|_| !format.is_data());
        app::why::run(&self.listing.cluster, found, format).await?;
        if let Some(project) = project {
            status::attention::print_jobs_of(&Api::master(&self.listing.cluster.master), &project)
                .await;
        }
        if let Some(name) = namespace {
            objects::print_namespace(&self.listing.cluster, name).await;
        }
        Ok(())
    }

    /// The name, if it is that of a top-level group, and `found` is that group or in it.
    fn top_group_of(&self, found: &Found) -> Option<&str> {
        let (name, mut parts) = (self.name.trim_matches('/'), found.id.split('/').skip(1));
        (parts.next() == Some(name) && (found.kind == Kind::Group || parts.next().is_some()))
            .then_some(name)
    }

    async fn explain_job(&self, job: &str, run: Option<u64>) -> Result<(), Failure> {
        if let (Some(detail), None) = (&self.detail, run) {
            return Err(Failure::new(format!("{detail} is not the number of a run")));
        }
        let (batch, format) = (self.batch.api(), self.listing.format);
        if format.is_data() {
            format.print(&job::report::explanation(&batch, job, run).await?);
            return Ok(());
        }
        job::report::why(&batch, &Api::master(&self.listing.cluster.master), job, run).await
    }

    /// Shows the agent, master, deployment, task or container that has this whole name. Returns whether there is one.
    async fn explain_other(&self, master: &Api, marathon: &Api) -> Result<bool, Failure> {
        let (name, format) = (&*self.name, self.listing.format);
        let agents = Agents::all(master).await.unwrap_or_default();
        let has_ip = |it: &Agent| it.address().rsplit_once(':').is_some_and(|(ip, _)| ip == name);
        if agents.iter().any(|it| it.names().contains(&name) || has_ip(it)) {
            agent::show::run(&which::find(agents, name)?, &self.listing).await?;
            return Ok(true);
        }
        if masters::show(master, name, format).await {
            return Ok(true);
        }
        let deployments: Vec<WithJson<Deployment>> =
            marathon.get(RUNNING).await.unwrap_or_default();
        if let Some(deployment) = deployments.iter().find(|it| it.id == name) {
            app::deployments::show(deployment, format);
            return Ok(true);
        }
        let tasks = Tasks::of(master).await.unwrap_or_default().tasks;
        match Target::among(&tasks, name) {
            Some(
                target @ (Target::Task(_)
                | Target::Instance(_)
                | Target::Container { .. }
                | Target::Run { .. }),
            ) => {
                task::show::run(master, task::show::only(&tasks, &target, name)?, format).await?;
                Ok(true)
            }
            _ if agents.is_empty() => Ok(false),
            _ => {
                let Some(found) = Located::find(master, &tasks, name).await? else {
                    return Ok(false);
                };
                container::run(master, &found, &tasks, format).await;
                Ok(true)
            }
        }
    }
}
