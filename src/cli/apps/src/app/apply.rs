//! `meros apply`: makes apps, pods and jobs equal to their files. All are checked before any is changed.

use std::collections::BTreeSet;
use std::path::PathBuf;

use meros_api::previews::{self, Preview};
use meros_cli_shared::client::addresses::BatchAddress;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::documents::Source;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::namespace;
use meros_cli_shared::output::table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job;
use meros_draft::json::{items, text};
use meros_sdk::http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::Definitions;
use super::change::{Change, ChangeRequest};

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// YAML or JSON files or folders of them, with apps, pods, groups or jobs; `-` reads standard input
    #[arg(short, long = "file", required = true, num_args = 1.., value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Only check the files and print the differences
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    batch: BatchAddress,
}

type Job = (Source, Value);

pub async fn run(Flags { files, dry_run, change, batch }: Flags) -> Result<(), Failure> {
    let (marathon, batch) = (Api::marathon(&change.cluster.marathon), batch.api());
    namespace::require(&change.cluster.master).await?;
    let mut definitions = Definitions::read_with_jobs(&files)?;
    let jobs = parents_first(definitions.take_jobs())?;
    let requests: Vec<_> = definitions.requests().collect();

    let mut changes = Vec::new();
    for (path, apps) in &requests {
        let path =
            if path.starts_with("/v2/pods") { "/v2/preview/pods" } else { "/v2/preview/apps" };
        match preview(&marathon, path, &apps.to_body(), &|path| apps.locate(path)).await {
            Ok(found) => changes.extend(found),
            Err(failure) => {
                return Err(super::collision::explain(&marathon, failure, path, &apps.ids()).await);
            }
        }
        if dry_run {
            marathon.print_warnings(&|path| apps.locate(path));
        }
    }
    let mut planned = BTreeSet::new();
    for (source, job) in &jobs {
        let new_parents = parents(job)
            .filter(|id| planned.contains(id))
            .map(|id| format!("planned={}", utf8_percent_encode(id, NON_ALPHANUMERIC)));
        let (id, path) = (
            text(&job["id"]),
            format!("/v1/batch/preview?{}", Vec::from_iter(new_parents).join("&")),
        );
        let found = preview(&batch, &path, job, &|path| Some(source.field(id, path))).await?;
        planned.extend(found.iter().filter(|it| it.action == "create").map(|_| id));
        changes.extend(found);
    }
    match change.format.is_data() {
        true => change.format.print(&json!({"changes": changes})),
        false => print(&changes, dry_run),
    }
    if dry_run {
        return Ok(());
    }

    for (_, job) in &jobs {
        batch.call(Method::PUT, &job::job_path(text(&job["id"])), Some(job)).await?;
    }
    // Unchanged apps too, so that the exit code says whether they run.
    for (path, apps) in requests {
        let (path, name_field) = (path + "?partialUpdate=false", &|path: &str| apps.locate(path));
        change
            .clone()
            .make(ChangeRequest {
                method: Method::PUT,
                path,
                body: Some(apps.to_body()),
                apps: apps.ids(),
                name_field,
            })
            .await?;
    }
    Ok(())
}

pub async fn preview(
    api: &Api,
    path: &str,
    body: &Value,
    locate: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<previews::Change>, Failure> {
    match api.post(path, Some(body)).await {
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

fn parents_first(mut open: Vec<Job>) -> Result<Vec<Job>, Failure> {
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
