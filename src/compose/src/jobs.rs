//! Services that end, as jobs of the batch framework.
//!
//! Few files say whether a service ends. One is a job only if its file does say so; any other is an app, which
//! may still complete (see [`crate::restart`]).

use std::collections::BTreeSet;

use meros_api::workload::{self, App, JobDocker, JobTask, Labels};
use meros_draft::restarts::Condition;
use meros_proto::labels::{COMPOSE_DEFAULTS, LINKS};
use meros_proto::time::Timestamp;
use meros_services::labels::{ALIASES, SEARCH};
use meros_services::names::search_domains;
use serde_json::{Value, json};

use crate::defaults::Deployed;
use crate::kind::{COMPLETED, Kind};
use crate::names::referred_to;
use crate::networks::Attachment;
use crate::node::Node;
use crate::project::Project;
use crate::report::Checked;
use crate::restart::{self, Policy};
use crate::service::Service;
use crate::storage;

/// Where the file sets no limit. Docker has none, but then a job could never fail.
const RETRIES: u32 = 3;
const HISTORY_LIMIT: u32 = 10;

/// A service as a job.
#[derive(Debug)]
pub struct Job {
    pub service: String,
    pub kind: Kind,
    /// For the batch framework's own API.
    pub definition: workload::Job,
    /// False with 0 replicas.
    pub runs: bool,
    /// In the files.
    pub place: String,
    /// When a file of the project was last changed that it mounts, and that is not part of its definition.
    pub files_changed: Option<Timestamp>,
}

/// What the ids of a project's jobs begin with. `group` is the project's id.
pub fn job_prefix(group: &str) -> String {
    format!("{}.", group.trim_start_matches('/').replace('/', "."))
}

/// Decides by all services of the files, so that a profile doesn't change the kind of another service.
pub(crate) struct Kinds<'a> {
    awaited: BTreeSet<&'a str>,
    referred_to: BTreeSet<&'a str>,
}

impl<'a> Kinds<'a> {
    pub(crate) fn of(services: &'a [(String, Node)]) -> Self {
        let all = || services.iter().map(|(_, service)| service);
        let awaited = all()
            .flat_map(|service| service.entries_at("depends_on").unwrap_or_default())
            .filter(|(_, how)| how.text_at("condition") == Ok(Some(COMPLETED)))
            .map(|(other, _)| other.as_str());
        Self { awaited: awaited.collect(), referred_to: all().flat_map(referred_to).collect() }
    }

    pub(crate) fn kind(
        &self,
        name: &str,
        node: &Node,
        project: &Project,
        deployed: &Deployed,
    ) -> Kind {
        if self.awaited.contains(name)
            || has_job_mode(node)
            || project.one_off.as_deref() == Some(name)
        {
            return Kind::Job;
        }
        let needs_app = restart::is_server(node)
            || self.referred_to.contains(name)
            || node.text_at("deploy.mode") == Ok(Some("global"))
            || node.get("gpus").or(node.get("deploy.resources.reservations.devices")).is_some()
            || crate::service_keys::is_ordered(node)
            || storage::has_persistent(project, node)
            || deployed.has_app(name)
            || !deployed.runs_jobs;
        match Policy::of(node).ok().and_then(|policy| policy.condition) {
            Some((Condition::Never, _)) if !needs_app => Kind::LikelyJob,
            _ => Kind::App,
        }
    }
}

fn has_job_mode(service: &Node) -> bool {
    service.text_at("deploy.mode").is_ok_and(|mode| mode.is_some_and(|it| it.ends_with("-job")))
}

/// Makes a job of what the steps that apps and jobs share have left in the service's draft.
pub(crate) fn map(service: &mut Service<'_>, marathon: &str) -> Checked<Job> {
    let Service { name, node, names, project, kind, .. } = *service;
    report_differences(service)?;
    // Short names would be looked up among the batch framework's tasks.
    let groups = Vec::from_iter(names.networks.iter().cloned());
    for domain in search_domains(&names.segment, &groups, marathon) {
        service.parameter("dns-search", &domain);
    }
    if *service.draft.tty {
        service.parameter("tty", "true");
    }
    let app = App::clone(&service.draft);
    let mut labels = Labels::clone(&app.labels);
    labels.retain(|key, _| ![COMPOSE_DEFAULTS, LINKS, ALIASES, SEARCH].contains(&key.as_str()));
    let replicas = app.instances.given().copied().unwrap_or(1);
    let mut definition = workload::Job {
        id: (job_prefix(&project.id) + &names.segment).into(),
        labels: labels.into(),
        task: task(service, &app)?.into(),
        ..workload::Job::default()
    };
    definition.completions.set(replicas.max(1));
    definition.every_agent.set(*app.global);
    definition.retry.set(retry(service)?);
    definition.overlap.set("forbid");
    definition.history_limit.set(HISTORY_LIMIT);
    let files_changed = service.folders.last_change_in_place(service.project, name);
    Ok(Job {
        service: name.to_owned(),
        kind,
        definition,
        runs: replicas > 0,
        place: node.place(),
        files_changed,
    })
}

fn report_differences(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    let exposed =
        node.get("expose").filter(|_| node.items_at("expose").is_ok_and(|it| !it.is_empty()));
    let keys = ["ports", "healthcheck.test", "deploy.update_config", "deploy.rollback_config"];
    for value in keys.iter().filter_map(|key| node.get(key)).chain(exposed) {
        service.report.warn(value, "is ignored: the service is a job");
    }
    if let Some(links) = node.get("links") {
        service.report.warn(links, "give a job names, but no variables");
    }
    if storage::has_persistent(service.project, node) {
        return Err(node.message("is a job, and so can't have a persistent volume"));
    }
    match service.draft.gpus.is_given() {
        true => Err(node.message("is a job, and so can't have GPUs")),
        false => Ok(()),
    }
}

fn task(service: &mut Service<'_>, app: &App) -> Checked<JobTask> {
    let (node, own) = (service.node, &app.container.docker);
    let mut docker = JobDocker {
        image: own.image.clone(),
        force_pull_image: own.force_pull_image.clone(),
        privileged: own.privileged.clone(),
        parameters: own.parameters.clone(),
        volumes: meros_draft::named_volumes::for_job(&app.container.volumes).into(),
        ..JobDocker::default()
    };
    let networks = match &service.names.attachment {
        Attachment::Bridge => vec!["bridge".to_owned()],
        Attachment::Host => vec!["host".to_owned()],
        Attachment::None => vec!["none".to_owned()],
        Attachment::Cluster(all) => all.keys().cloned().collect(),
    };
    meros_draft::networks::set_of_job(&mut docker, &networks);
    let is_for_jobs = |words: &Vec<String>| matches!(words[1].as_str(), "IS" | "LIKE" | "UNLIKE");
    let (constraints, others): (Vec<_>, Vec<_>) =
        app.constraints.iter().cloned().partition(is_for_jobs);
    if !others.is_empty() {
        service
            .report
            .warn(node.required("deploy.placement")?, "only the constraints apply to a job");
    }
    let mut task = JobTask {
        docker: docker.into(),
        constraints: constraints.into(),
        kill_grace_seconds: app.task_kill_grace_period_seconds.clone(),
        args: app.args.clone(),
        fetch: app.fetch.clone(),
        cpus: app.cpus.clone(),
        mem: app.mem.clone(),
        resource_limits: app.resource_limits.clone(),
        user: app.user.clone(),
        ..JobTask::default()
    };
    meros_draft::secrets::move_to_task(app, &mut task);
    Ok(task)
}

fn retry(service: &mut Service<'_>) -> Checked<Value> {
    let (node, policy) = (service.node, Policy::checked(service)?);
    let retries = match policy.condition {
        Some((Condition::Always, at)) if !has_job_mode(node) => {
            service.report.warn(at, "means on-failure here: another service waits for its end");
            true
        }
        Some((condition, _)) => condition != Condition::Never,
        None => has_job_mode(node) || node.get("deploy.restart_policy").is_some(),
    };
    let limit = policy.attempts.map_or(RETRIES, |(number, _)| number);
    Ok(json!({
        "limit": if retries { limit } else { 0 },
        "delaySeconds": policy.delay.unwrap_or(restart::SWARM_DELAY).as_secs_f64(),
        "factor": 1,
    }))
}
