//! The part of `meros apply` for apps, pods and jobs, and the previews of their changes.

use std::collections::BTreeSet;

use meros_api::deployments::Deployment;
use meros_api::previews::{self, Preview};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::deployment::running;
use meros_cli_shared::documents::{File, Source};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job;
use meros_draft::json::{items, text};
use meros_sdk::http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::Definitions;
use super::change::{Change, ChangeRequest, replace_labels};
use super::default_network::{Omitted, keep_private};

/// The apps, pods and jobs of files.
pub struct Workloads {
    /// What is sent to Marathon together, and where to.
    requests: Vec<(String, Definitions)>,
    jobs: Vec<(Source, Value)>,
}

impl Workloads {
    pub async fn of(files: Vec<File>, cluster: &Cluster) -> Result<Self, Failure> {
        let mut definitions = Definitions::with_jobs(files)?;
        let jobs = parents_first(definitions.take_jobs())?;
        keep_private(&mut definitions, &Api::marathon(&cluster.marathon), Omitted::Reset).await?;
        Ok(Self { requests: definitions.requests().collect(), jobs })
    }

    /// Also those of pods.
    pub fn app_ids(&self) -> Vec<String> {
        self.requests.iter().flat_map(|(_, apps)| apps.ids()).collect()
    }

    pub fn job_ids(&self) -> Vec<String> {
        self.jobs.iter().map(|(_, job)| text(&job["id"]).to_owned()).collect()
    }

    /// Some of them are lists.
    pub fn definitions(&self) -> impl Iterator<Item = Value> {
        self.requests
            .iter()
            .map(|(_, apps)| apps.to_body())
            .chain(self.jobs.iter().map(|(_, job)| job.clone()))
    }

    /// Has the frameworks check all of them. Returns the differences.
    pub async fn preview(
        &self,
        cluster: &Cluster,
        batch: &Api,
        follows_removals: bool,
    ) -> Result<Vec<previews::Change>, Failure> {
        let (marathon, mut changes) = (Api::marathon(&cluster.marathon), Vec::new());
        for (path, apps) in &self.requests {
            let kind = if path.starts_with("/v2/pods") { "pods" } else { "apps" };
            let path = &preview_path(kind, follows_removals);
            match preview(&marathon, path, &apps.to_body(), &|path| apps.locate(path)).await {
                Ok(found) => changes.extend(found),
                Err(failure) => {
                    return Err(
                        super::collision::explain(&marathon, failure, path, &apps.ids()).await
                    );
                }
            }
            marathon.print_warnings(&|path| apps.locate(path));
        }
        let mut planned = BTreeSet::new();
        for (source, job) in &self.jobs {
            let new_parents = parents(job)
                .filter(|id| planned.contains(id))
                .map(|id| format!("planned={}", utf8_percent_encode(id, NON_ALPHANUMERIC)));
            let (id, path) = (
                text(&job["id"]),
                format!("/v1/batch/preview?{}", Vec::from_iter(new_parents).join("&")),
            );
            let locate = |path: &str| Some(source.field(id, path));
            let found = preview(batch, &path, job, &locate).await?;
            batch.print_warnings(&locate);
            planned.extend(found.iter().filter(|it| it.action == "create").map(|_| id));
            changes.extend(found);
        }
        Ok(changes)
    }

    /// Whether a deployment of one of the apps runs, or may do so.
    pub async fn are_deploying(&self, cluster: &Cluster) -> bool {
        let ids = BTreeSet::from_iter(self.app_ids());
        let has_one = |all: Vec<Deployment>| {
            all.iter().flat_map(Deployment::affected).any(|id| ids.contains(id))
        };
        !ids.is_empty() && running(&Api::marathon(&cluster.marathon)).await.map_or(true, has_one)
    }

    pub async fn store_jobs(&self, batch: &Api) -> Result<(), Failure> {
        for (_, job) in &self.jobs {
            batch.call(Method::PUT, &job::job_path(text(&job["id"])), Some(job)).await?;
        }
        Ok(())
    }

    /// Sends unchanged apps too, so that the result says whether they run.
    pub async fn deploy(&self, change: &Change) -> Result<(), Failure> {
        for (path, apps) in &self.requests {
            let request = ChangeRequest {
                method: Method::PUT,
                path: format!("{path}?partialUpdate=false"),
                body: Some(apps.to_body()),
                apps: apps.ids(),
                name_field: &|path| apps.locate(path),
            };
            change.clone().make(request).await?;
        }
        Ok(())
    }
}

/// The path for previews of `apps` or `pods`. A change that follows removals may take the addresses of other apps.
pub fn preview_path(kind: &str, follows_removals: bool) -> String {
    format!("/v2/preview/{kind}{}", if follows_removals { "?force=true" } else { "" })
}

pub async fn preview(
    api: &Api,
    path: &str,
    body: &Value,
    locate: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<previews::Change>, Failure> {
    let mut body = body.clone();
    if path.starts_with("/v2/") {
        replace_labels(&mut body);
    }
    match api.post(path, Some(&body)).await {
        Ok(Preview { changes }) => Ok(changes),
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
            Err(failure.hint("this server has no previews; use `meros app deploy`"))
        }
        Err(failure) => {
            api.print_warnings(locate);
            Err(failure.name_fields(locate))
        }
    }
}

fn parents(job: &Value) -> impl Iterator<Item = &str> {
    items(&job["after"]["jobs"]).map(text)
}

pub fn parents_first<T>(mut open: Vec<(T, Value)>) -> Result<Vec<(T, Value)>, Failure> {
    let mut sorted = Vec::new();
    while !open.is_empty() {
        let ids: BTreeSet<String> =
            open.iter().map(|(_, job)| text(&job["id"]).to_owned()).collect();
        let before = sorted.len();
        sorted.extend(open.extract_if(.., |(_, job)| parents(job).all(|id| !ids.contains(id))));
        if sorted.len() == before {
            return Err(Failure::new(format!(
                "these jobs wait for each other: {}",
                Vec::from_iter(ids).join(", ")
            )));
        }
    }
    Ok(sorted)
}

pub fn print(changes: &[previews::Change], dry_run: bool) {
    for change in changes {
        outln!("{} {}", change.action, escape(&change.id));
        // Something new is its file plus all defaults.
        for line in change
            .diff
            .as_deref()
            .unwrap_or_default()
            .lines()
            .filter(|_| change.action == "update")
            .map(escape)
        {
            match line.chars().next().filter(|_| table::colours()) {
                Some('+') => outln!("\x1b[32m{line}\x1b[0m"),
                Some('-') => outln!("\x1b[31m{line}\x1b[0m"),
                _ => outln!("{line}"),
            }
        }
    }
    if changes.is_empty() {
        outln!("no differences");
    } else if dry_run {
        outln!("dry run: nothing was changed");
    }
}
