//! What a cluster has of a project: apps in Marathon, and jobs in the batch framework.
//!
//! Only those with the label [`COMPOSE_SERVICE`] belong to it. A cluster needs no batch framework for projects
//! without jobs.

use meros_api::jobs::{JobStatus, Run};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::tasks::{Tasks, job_of};
use meros_cli_shared::cluster::{frameworks, joining};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::namespace_of;
use meros_cli_tasks::job::run_path;
use meros_compose::{Deployed, Fabric, Project, is_step_of, job_prefix};
use meros_draft::json::{items, text};
use meros_proto::labels::COMPOSE_SERVICE;
use meros_proto::spelling::suggestion;
use meros_sdk::http::StatusCode;
use serde_json::Value;

pub(super) struct Running {
    pub(super) id: String,
    /// With its members and their tasks; null if there is none.
    pub(super) group: Value,
    pub(super) jobs: Jobs,
}

/// Jobs with their states.
#[derive(Default)]
pub(super) struct Jobs {
    /// Also those that aren't from a Compose file.
    pub(super) all: Vec<Value>,
    /// Why none could be read.
    pub(super) failure: Option<Failure>,
    /// Whether the cluster has a batch framework, be it out of reach.
    is_expected: bool,
}

impl Running {
    pub(super) async fn read(cluster: &Cluster, batch: &Api, id: &str) -> Result<Self, Failure> {
        let group = read_group(&Api::marathon(&cluster.marathon), id).await?;
        let prefix = job_prefix(id);
        let mut jobs = Jobs::read(cluster, batch, &prefix).await;
        jobs.all.retain(|job| is_in_project(text(&job["id"]), &prefix));
        Ok(Self { id: id.to_owned(), group, jobs })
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
        let known = || running.apps().chain(running.jobs.own()).filter_map(service_of);
        if let Some(name) = names.iter().find(|name| known().all(|other| other != *name)) {
            let what = format!("{id} has no service {name:?}{}", suggestion(name, known()));
            return Err(Failure::new(what).hint("`meros compose ps` lists them"));
        }
        // The others stay in the group, as apps that aren't the project's.
        let apps = running.group.get_mut("apps").and_then(Value::as_array_mut);
        for member in apps.into_iter().flatten().chain(&mut running.jobs.all) {
            let service = service_of(member).unwrap_or_default();
            let is_meant = |name: &String| name == service || is_step_of(service, name);
            if !names.is_empty() && !names.iter().any(is_meant) {
                *member = Value::Null;
            }
        }
        Ok(running)
    }

    pub(super) fn apps(&self) -> impl Iterator<Item = &Value> + Clone {
        items(&self.group["apps"]).filter(|app| service_of(app).is_some())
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
        let mut tasks = Vec::new();
        for task in self.apps().flat_map(|app| items(&app["tasks"])) {
            if task["state"] == "TASK_RUNNING" {
                tasks.push([&task["startedAt"], &task["id"]].map(|it| text(it).to_owned()));
            }
        }
        for last in self
            .jobs
            .own()
            .filter_map(|job| JobStatus::of(job).last_run)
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
        let mut deployed = Deployed::of(self.apps().chain(self.jobs.own()));
        // An ACL may hide it from those who can deploy.
        let info: Value =
            Api::marathon(&cluster.marathon).get("/v2/info").await.unwrap_or_default();
        if let Some(name) = info["marathon_config"]["framework_name"].as_str() {
            name.clone_into(&mut deployed.marathon);
        }
        deployed.runs_jobs = self.jobs.is_expected;
        let has_secrets = items(&info["marathon_config"]["features"]).any(|it| it == "secrets");
        deployed.stores_configs = self.uses_secrets()
            || has_secrets
                && project.has_configs()
                && super::values::can_store(&cluster.master, &self.id).await;
        deployed.has_volumes = meros_draft::named_volumes::are_supported(&info);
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
        Deployed::of(self.apps().chain(self.jobs.own())).fabric == Some(Fabric::ClusterNetworks)
    }

    /// Whether a service refers to secrets or configs of the cluster.
    pub(super) fn uses_secrets(&self) -> bool {
        self.apps().any(|it| !it["secrets"].is_null())
            || self.jobs.own().any(|it| !it["task"]["secrets"].is_null())
    }
}

impl Jobs {
    /// Those whose ids begin with `prefix`.
    pub(super) async fn read(cluster: &Cluster, batch: &Api, prefix: &str) -> Self {
        match read_jobs(batch, prefix).await {
            Ok(all) => Self { all, failure: None, is_expected: true },
            Err(failure) => {
                let summary: Value =
                    Api::master(&cluster.master).get("/state-summary").await.unwrap_or_default();
                let is_expected = frameworks::runs(&summary, frameworks::BATCH);
                Self { all: Vec::new(), failure: Some(failure), is_expected }
            }
        }
    }

    pub(super) fn own(&self) -> impl Iterator<Item = &Value> + Clone {
        self.all.iter().filter(|job| service_of(job).is_some())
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
async fn read_jobs(batch: &Api, prefix: &str) -> Result<Vec<Value>, Failure> {
    let (mut all, mut after) = (Vec::new(), prefix.to_owned());
    loop {
        let escaped =
            percent_encoding::utf8_percent_encode(&after, percent_encoding::NON_ALPHANUMERIC);
        let page: Value = batch.get(&format!("/v1/batch/jobs?after={escaped}")).await?;
        all.extend(
            items(&page["jobs"]).filter(|job| text(&job["id"]).starts_with(prefix)).cloned(),
        );
        match page["next"].as_str().filter(|next| next.starts_with(prefix) && **next > *after) {
            Some(next) => next.clone_into(&mut after),
            None => return Ok(all),
        }
    }
}

pub(super) async fn read_group(marathon: &Api, id: &str) -> Result<Value, Failure> {
    let embed = "embed=group.groups&embed=group.pods&embed=group.apps&embed=group.apps.tasks";
    match marathon.get(&format!("/v2/groups{id}?{embed}")).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(Value::Null),
        answer => answer,
    }
}

/// The name of the service that an app or a job was made from.
pub(super) fn service_of(member: &Value) -> Option<&str> {
    member["labels"][COMPOSE_SERVICE].as_str()
}

pub(super) async fn may_have_docker(cluster: &Cluster) -> bool {
    let agents = Agents::at(&Api::master(&cluster.master), "/slaves?docker=true").await;
    !agents.is_ok_and(|it| it.slaves.is_empty() && it.recovered_slaves.is_empty())
}
