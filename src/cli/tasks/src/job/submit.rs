//! `meros job submit`: creates or replaces the jobs of files.

use std::path::PathBuf;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::documents::{self, File, Source};
use meros_cli_shared::failure::Failure;
use meros_sdk::http::Method;
use serde_json::Value;

use super::{job_id, job_path, report, text};
use crate::priorities;

/// Reads all files first. Then the jobs are sent in order, up to the first that is refused.
pub(super) async fn run(batch: &Api, master: &Api, files: &[PathBuf]) -> Result<(), Failure> {
    let mut jobs = Vec::new();
    for file in documents::read(files)? {
        jobs.extend(jobs_in(file)?);
    }
    priorities::warn_of_unknown(master, &jobs.iter().map(|(job, _)| job.clone()).collect()).await;
    for (job, source) in jobs {
        let id = text(&job["id"]);
        let locate = |path: &str| Some(source.field(&id, path));
        let answer = batch.call(Method::PUT, &job_path(&id), Some(&job)).await;
        let job = answer.map_err(|failure| failure.name_fields(locate))?;
        batch.print_warnings(&locate);
        outln!(
            "submitted {id}; next run: {}",
            report::next_run(&serde_json::from_value(job).unwrap_or_default())
        );
    }
    Ok(())
}

/// Gives the ids of a job and of its parents the `namespace` of its file, or else the current one.
pub fn put_into_namespace(job: &mut Value) {
    let named =
        job.as_object_mut().and_then(|fields| fields.remove("namespace")).unwrap_or_default();
    let complete = |id: &mut Value| {
        if let Value::String(id) = id {
            *id = namespace::job_id_in(named.as_str().unwrap_or(namespace::name()), id);
        }
    };
    complete(&mut job["id"]);
    job.pointer_mut("/after/jobs")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .for_each(complete);
}

fn jobs_in(File { name, documents }: File) -> Result<Vec<(Value, Source)>, Failure> {
    let mut jobs = Vec::new();
    for (value, source) in documents {
        match value {
            Value::Array(all) => {
                jobs.extend(
                    all.into_iter().zip((0..).map(|at: u32| source.at(&format!("({at})")))),
                );
            }
            job => jobs.push((job, source)),
        }
    }
    for (job, source) in &mut jobs {
        if job["id"].as_str().is_none_or(|id| job_id(id).is_err()) || job["task"].is_null() {
            let why = "each job needs \"task\" and an \"id\" without /; post jobs of Chronos or Metronome to their APIs";
            return Err(source.failure(why).hint("`meros job init` writes an example"));
        }
        put_into_namespace(job);
        source.resolve_units(&text(&job["id"]), job)?;
    }
    match jobs.is_empty() {
        true => Err(Failure::new(format!("{name}: there is no job in it"))),
        false => Ok(jobs),
    }
}
