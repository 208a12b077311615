//! `GET /metrics/cluster`: one target for Prometheus, with all that the caller may see.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use http::StatusCode;
use meros_api::apps::Status;
use meros_api::hosts::Host;
use meros_api::jobs::JobStatus;
use meros_master_core::{Answer, Input, Snapshot};
use meros_master_term::directory::MARATHON;
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::metrics::METRICS;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_master_usage::Rights;
use meros_objects::kinds::namespace::of_name;
use meros_objects::problem::Problem;
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;
use meros_runtime::metrics::{Kind, MEDIA_TYPE, Metric, Samples};
use serde::Deserialize as _;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use warp::reply::Response;

use super::attention::Survey;
use super::legacy::View;
use super::remote::{Asker, Remote};
use super::views::ViewRequest;
use super::{Api, hosts};

const COMPLETE: Metric =
    Metric::gauge("meros_frameworks_answered", "0 if the metrics of apps or jobs are missing.");
const ATTENTION: Metric = Metric::gauge(
    "meros_needs_attention",
    "1 for each row that `meros status` lists under NEEDS ATTENTION.",
);
const WANTED: Metric =
    Metric::gauge("meros_app_instances_wanted", "Instances that an app or pod should have.");
const RUNNING: Metric = Metric::gauge("meros_app_instances_running", "Instances that run.");
const UP: Metric =
    Metric::gauge("meros_app_instances_up", "Instances that run, and are healthy and ready.");
const RESTARTS: Metric =
    Metric::gauge("meros_app_restarts", "Restarts of an app's current instances.");
const DEPLOYING: Metric =
    Metric::gauge("meros_app_deploying", "1 while a deployment changes an app.");
const ACTIVE_RUNS: Metric =
    Metric::gauge("meros_job_runs_active", "Runs of a job that wait or run.");
const SUCCESSES: Metric =
    Metric::new("meros_job_successes_total", Kind::Counter, "Runs that have succeeded.");
const FAILURES: Metric =
    Metric::new("meros_job_failures_total", Kind::Counter, "Runs that have failed.");
const LAST_FAILED: Metric =
    Metric::gauge("meros_job_last_run_failed", "1 if a job's last run has failed.");
const LAST_END: Metric =
    Metric::gauge("meros_job_last_run_end_timestamp_seconds", "When a job's last run has ended.");
const HOST_UP: Metric = Metric::gauge("meros_host_up", "1 if all roles of a host are up.");
const CERTIFICATE: Metric = Metric::gauge(
    "meros_host_certificate_expiry_timestamp_seconds",
    "When the certificate of a host's agent expires.",
);
const SKEW: Metric = Metric::gauge(
    "meros_host_clock_skew_seconds",
    "How far a host's clock is ahead of the leader's.",
);
const HOST_CPUS: Metric = Metric::gauge("meros_host_cpus", "CPUs that a host offers.");
const HOST_MEMORY: Metric = Metric::gauge("meros_host_memory_bytes", "Memory that a host offers.");
const DISK_FULL: Metric =
    Metric::gauge("meros_host_disk_full", "1 while a host starts no tasks for lack of disk space.");

/// Each scrape holds all apps and jobs.
static SCRAPING: Semaphore = Semaphore::const_new(2);

pub(super) async fn answer(api: Arc<Api>, request: Request) -> Result<Response, Rejection> {
    let permit = SCRAPING.acquire().await;
    let remote = Remote::fetch(&api, Asker::Viewer(&request)).await;
    let sees_cluster = api.guard.permits(&request.caller, METRICS.0, METRICS.1);
    let Answer::View(snapshot) = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await?
    else {
        return Err(busy());
    };
    // Only those who may read the leader's own metrics see the hosts.
    let of_leader = if sees_cluster { Some(leaders_metrics(&api, &request).await?) } else { None };
    let runtime = Handle::current();
    let rendering = run_at_low_priority(move || {
        let (_permit, mut samples) = (permit, Samples::default());
        let survey = Survey::new(&api, &snapshot, &remote, &runtime);
        samples.add(COMPLETE, &[], flag(!survey.lacks_workloads()));
        remote.apps.iter().for_each(|app| add_app(&mut samples, &api, app));
        remote.jobs.iter().for_each(|job| add_job(&mut samples, &api, job));
        add_problems(&mut samples, &survey.seen_by(&request.caller));
        let hosts = match of_leader {
            Some(_) => add_hosts(
                &mut samples,
                &hosts::list(&api, &request, &snapshot, &survey.signs)?,
                &snapshot,
            ),
            None => HashMap::new(),
        };
        api.usage.add_metrics(&mut samples, &Rights::new(&api.guard, &request.caller), &hosts);
        Ok::<_, Rejection>(
            [samples.into_text().into_bytes(), of_leader.unwrap_or_default()].concat(),
        )
    });
    Ok(respond::body(MEDIA_TYPE, rendering.await.ok_or_else(busy)??.into()))
}

async fn leaders_metrics(api: &Api, request: &Request) -> Result<Vec<u8>, Rejection> {
    let viewer = Caller { peer: None, ..request.caller.clone() };
    let rendered = api.views.render(ViewRequest { view: View::Metrics, viewer, gzip: false }).await;
    Ok(rendered.map_err(|_| busy())?.bytes().to_vec())
}

/// Returns the names of the hosts by their agents' ids.
fn add_hosts<'a>(
    samples: &mut Samples,
    hosts: &[Host],
    snapshot: &'a Snapshot,
) -> HashMap<&'a str, &'a str> {
    for host in hosts {
        let labels = &[("host", &*host.name), ("address", &host.address)];
        samples.add(HOST_UP, labels, flag(host.is_up()));
        samples.add(CERTIFICATE, labels, seconds(host.certificate_expires.as_deref()));
        samples.add(SKEW, labels, host.clock_skew_seconds.map(|it| it as f64));
    }
    for agent in &snapshot.agents {
        let (labels, total) = (
            &[("host", &*agent.spec.hostname), ("agent", agent.id.as_str())],
            &agent.spec.resources,
        );
        samples.add(HOST_CPUS, labels, total.cpus().as_f64());
        samples.add(HOST_MEMORY, labels, total.mem().as_f64() * f64::from(1 << 20));
        samples.add(DISK_FULL, labels, flag(agent.spec.disk_full));
    }
    snapshot.agents.iter().map(|it| (it.id.as_str(), &*it.spec.hostname)).collect()
}

/// The details and the progress are left out: each change of a label would begin another series.
fn add_problems(samples: &mut Samples, problems: &[Problem]) {
    let distinct = BTreeSet::from_iter(problems.iter().map(|problem| {
        let state = problem.state.split_once(", ").map_or(&*problem.state, |it| it.0);
        (problem.kind.name(), &*problem.name, state)
    }));
    for (kind, name, state) in distinct {
        samples.add(ATTENTION, &[("kind", kind), ("name", name), ("state", state)], 1.0);
    }
}

fn add_app(samples: &mut Samples, api: &Api, app: &Value) {
    let Some(app) = Status::deserialize(app).ok().filter(|it| it.kind != "group") else { return };
    let role = app.role.as_deref().unwrap_or_default();
    let namespace = api.objects.read(|it| it.table.namespace_of_role(role));
    let labels = &[("namespace", namespace), ("framework", MARATHON), ("app", &app.id)];
    for (metric, count) in [(WANTED, app.wanted), (RUNNING, app.running), (UP, app.up)] {
        samples.add(metric, labels, count as f64);
    }
    samples.add(RESTARTS, labels, app.restarts.map(|it| it as f64));
    samples.add(DEPLOYING, labels, flag(app.deployments.as_ref().is_some_and(|it| !it.is_empty())));
}

fn add_job(samples: &mut Samples, api: &Api, job: &Value) {
    // Each `meros job run` would add series that last for minutes.
    let id = job["id"].as_str().filter(|_| !job["deleteAfterSeconds"].is_number());
    let Some((id, status)) = id.zip(JobStatus::deserialize(&job["status"]).ok()) else { return };
    let namespace = api.objects.read(|it| it.table.namespace_of_role(of_name(id)));
    // Prometheus has its own label `job`.
    let labels = &[("namespace", namespace), ("job_id", id)];
    samples.add(ACTIVE_RUNS, labels, status.active_runs.len() as f64);
    samples.add(SUCCESSES, labels, status.successes as f64);
    samples.add(FAILURES, labels, status.failures as f64);
    if let Some(run) = status.previous_run.or(status.last_run) {
        samples.add(LAST_FAILED, labels, flag(run.state == "failed"));
        samples.add(LAST_END, labels, seconds(run.ended_at.as_deref()));
    }
}

fn flag(is_set: bool) -> f64 {
    f64::from(u8::from(is_set))
}

fn seconds(time: Option<&str>) -> Option<f64> {
    Some(Timestamp::parse(time?)?.as_secs_f64())
}

fn busy() -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "The master is busy")
}
