//! What a cluster has of a project: apps in Marathon, and jobs in the batch framework.
//!
//! Only those with the label of a service belong to it. A cluster needs no batch framework for projects
//! without jobs.

use meros_api::jobs::Run;
use meros_api::workload::{App, Job, Workload};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::jobs;
use meros_cli_shared::cluster::marathon::Info;
use meros_cli_shared::cluster::tasks::{Tasks, job_of};
use meros_cli_shared::cluster::{frameworks, joining};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_cli_tasks::job::run_path;
use meros_compose::plan::service_of;
use meros_compose::{Deployed, Fabric, Project, is_step_of, job_prefix};
use meros_proto::spelling::suggestion;
use meros_sdk::http::StatusCode;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

pub(super) struct Running {
    pub(super) id: String,
    /// Its jobs with their states, and then its apps with their tasks. Also those that aren't from a Compose file.
    pub(super) all: Vec<Workload>,
    /// Whether its group has more than those apps, or a setting that would go with it.
    pub(super) is_group_shared: bool,
    pub(super) jobs: Jobs,
}

/// Whether jobs could be read.
#[derive(Default)]
pub(super) struct Jobs {
    /// Why not.
    pub(super) failure: Option<Failure>,
    /// Whether the cluster has a batch framework, be it out of reach.
    is_expected: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Group {
    pub(super) apps: Vec<App>,
    pods: Vec<IgnoredAny>,
    groups: Vec<IgnoredAny>,
    enforce_role: Option<bool>,
}

impl Running {
    pub(super) async fn read(cluster: &Cluster, batch: &Api, id: &str) -> Result<Self, Failure> {
        let group = read_group(&Api::marathon(&cluster.marathon), id).await?;
        let prefix = job_prefix(id);
        let (mut found, jobs) = Jobs::read(cluster, batch, &prefix).await;
        found.retain(|job| is_in_project(&job.id, &prefix));
        let is_group_shared =
            !group.pods.is_empty() || !group.groups.is_empty() || group.enforce_role == Some(true);
        let all =
            found.into_iter().map(Workload::from).chain(group.apps.into_iter().map(Workload::from));
        Ok(Self { id: id.to_owned(), all: all.collect(), is_group_shared, jobs })
    }

    /// The same with only the services `names` and their steps of `pre_start`, unless that is empty.
    pub(super) async fn select(
        cluster: &Cluster,
        batch: &Api,
        id: &str,
        names: &[String],
    ) -> Result<Self, Failure> {
        let mut running = Self::read(cluster, batch, id).await?;
        running.jobs.warn_if_unread();
        let known = || running.all.iter().filter_map(|member| service_of(member.labels()));
        if let Some(name) = names.iter().find(|name| known().all(|other| other != *name)) {
            let what = format!("{id} has no service {name:?}{}", suggestion(name, known()));
            return Err(Failure::new(what).hint("`meros compose ps` lists them"));
        }
        let apps = running.all.iter().filter_map(Workload::as_app).count();
        running.all.retain(|member| {
            let service = service_of(member.labels()).unwrap_or_default();
            names.is_empty()
                || names.iter().any(|name| name == service || is_step_of(service, name))
        });
        running.is_group_shared |= running.apps().count() < apps;
        Ok(running)
    }

    /// Its own jobs, and then its own apps.
    pub(super) fn members(&self) -> impl Iterator<Item = &Workload> + Clone {
        self.all.iter().filter(|member| service_of(member.labels()).is_some())
    }

    pub(super) fn apps(&self) -> impl Iterator<Item = &App> + Clone {
        self.members().filter_map(Workload::as_app)
    }

    pub(super) fn own_jobs(&self) -> impl Iterator<Item = &Job> + Clone {
        self.members().filter_map(Workload::as_job)
    }

    /// Its apps and then its jobs, as their frameworks show them.
    pub(super) fn definitions(&self) -> Vec<Value> {
        self.apps().map(|app| json!(app)).chain(self.own_jobs().map(|job| json!(job))).collect()
    }

    /// Why the jobs couldn't be read, if the project seems to have some: it has no apps, or the master knows a
    /// task of one.
    pub(super) async fn missed_jobs(&mut self, cluster: &Cluster) -> Option<Failure> {
        let failure = self.jobs.failure.take().filter(|_| self.jobs.is_expected)?;
        let tasks = Tasks::of(&Api::master(&cluster.master)).await.unwrap_or_default().tasks;
        let prefix = job_prefix(&self.id);
        let has_task =
            tasks.iter().filter_map(|it| job_of(&it.id)).any(|it| is_in_project(it.0, &prefix));
        (has_task || self.apps().next().is_none()).then_some(failure)
    }

    /// The ids of the running tasks, the oldest first.
    pub(super) async fn tasks(&self, batch: &Api) -> Result<Vec<String>, Failure> {
        let of_apps = self.apps().flat_map(|app| app.tasks.iter()).filter(|task| task.is_running());
        let mut tasks =
            Vec::from_iter(of_apps.map(|it| [it.started_at.to_string(), it.id.to_string()]));
        for last in self
            .own_jobs()
            .filter_map(|job| job.state().last_run)
            .filter(|it| it.state == "running")
        {
            let run: Run = batch.get(&run_path(last.id)).await?;
            let attempts = run.attempts().filter(|it| it.ended_at.is_none());
            tasks.extend(
                attempts.filter_map(|it| Some([it.started_at.clone()?, it.task_id.clone()?])),
            );
        }
        tasks.sort();
        Ok(tasks.into_iter().map(|[_, id]| id).collect())
    }

    pub(super) async fn deployed(
        &self,
        cluster: &Cluster,
        project: &Project,
    ) -> Result<Deployed, Failure> {
        let mut deployed = Deployed::of(self.members());
        let info = Info::ask(&Api::marathon(&cluster.marathon)).await;
        if let Some(name) = &info.config.framework_name {
            name.clone_into(&mut deployed.marathon);
        }
        deployed.runs_jobs = self.jobs.is_expected;
        deployed.stores_configs = self.uses_secrets()
            || info.has_feature("secrets")
                && project.has_configs()
                && super::values::can_store(&cluster.master, &self.id).await;
        deployed.has_volumes = info.has_volumes();
        if deployed.has_volumes && project.has_volumes() {
            let found = match super::volumes::all(&cluster.master, &self.id).await {
                // Other volumes need no access to the masters.
                Err(_) if !project.has_external_volumes() => Vec::new(),
                found => found?,
            };
            deployed.volumes.extend(found.into_iter().map(|it| it.key.name));
        }
        // Only Marathon may be within reach, and then the project sends nothing.
        if project.has_sources() {
            deployed.namespace = namespace_of(&cluster.master, &self.id).await.ok();
        }
        if project.mounts_docker_socket() {
            deployed.has_docker = may_have_docker(cluster).await;
        }
        if deployed.fabric.is_none() && joining::is_default(&cluster.master).await? {
            deployed.fabric = Some(Fabric::ClusterNetworks);
        }
        Ok(deployed)
    }

    /// Whether its services are in cluster networks.
    pub(super) fn uses_networks(&self) -> bool {
        Deployed::of(self.members()).fabric == Some(Fabric::ClusterNetworks)
    }

    /// Whether a service refers to secrets or configs of the cluster.
    pub(super) fn uses_secrets(&self) -> bool {
        self.members().any(|member| !member.secrets().is_empty())
    }
}

impl Jobs {
    /// Those whose ids begin with `prefix`.
    pub(super) async fn read(cluster: &Cluster, batch: &Api, prefix: &str) -> (Vec<Job>, Self) {
        match jobs::beginning_with(batch, prefix).await {
            Ok(all) => (
                all.into_iter().map(|job| job.typed).collect(),
                Self { failure: None, is_expected: true },
            ),
            Err(failure) => {
                let summary: frameworks::Frameworks =
                    Api::master(&cluster.master).get("/state-summary").await.unwrap_or_default();
                let is_expected = summary.runs(frameworks::BATCH);
                (Vec::new(), Self { failure: Some(failure), is_expected })
            }
        }
    }

    pub(super) fn warn_if_unread(&self) {
        if let Some(failure) = self.failure.as_ref().filter(|_| self.is_expected) {
            errln!("warning: jobs are left out: {failure}");
        }
    }
}

/// The job `shop.site.migrate` is in the project `shop/site`, and not in `shop`.
fn is_in_project(job: &str, prefix: &str) -> bool {
    job.strip_prefix(prefix).is_some_and(|service| !service.contains('.'))
}

/// The list is sorted by id.
pub(super) async fn read_group(marathon: &Api, id: &str) -> Result<Group, Failure> {
    let embed = "embed=group.groups&embed=group.pods&embed=group.apps&embed=group.apps.tasks";
    match marathon.get(&format!("/v2/groups{id}?{embed}")).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(Group::default()),
        answer => answer,
    }
}

pub(super) async fn may_have_docker(cluster: &Cluster) -> bool {
    let agents = Agents::at(&Api::master(&cluster.master), "/slaves?docker=true").await;
    !agents.is_ok_and(|it| it.slaves.is_empty() && it.recovered_slaves.is_empty())
}
