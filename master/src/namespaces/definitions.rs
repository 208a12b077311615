//! The apps and jobs under a name, as far as the frameworks behind the one address tell.

use std::time::Duration;

use meros_master_term::Term;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::framework_reader::{FrameworkReader, Silent};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(8);

/// Describes an app, a pod or a job that would belong to the namespace `name`.
pub(crate) async fn definition(term: &Term, name: &str) -> Result<Option<String>, Silent> {
    let reader = FrameworkReader { term, patience: TIMEOUT };
    let group = format!("/v2/groups/{name}?embed=group.groups&embed=group.apps&embed=group.pods");
    let (app, job) = (format!("/v2/apps/{name}"), format!("/v1/batch/jobs/{name}"));
    let next_job = format!("/v1/batch/jobs?limit=1&after={name}.");
    let (group, app, job, next_job) = tokio::try_join!(
        reader.get(MARATHON, &group),
        reader.get(MARATHON, &app),
        reader.get(BATCH, &job),
        reader.get(BATCH, &next_job)
    )?;
    if !app.is_null() || has_apps(&group) {
        return Ok(Some(format!("apps or pods in /{name}")));
    }
    let is_next_own =
        next_job["jobs"][0]["id"].as_str().map(meros_namespaces::of_name) == Some(name);
    Ok((!job.is_null() || is_next_own).then(|| format!("jobs named {name}")))
}

fn has_apps(group: &Value) -> bool {
    let mut groups = group["groups"].as_array().into_iter().flatten();
    !group["apps"][0].is_null() || !group["pods"][0].is_null() || groups.any(has_apps)
}
