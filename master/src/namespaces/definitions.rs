//! The apps and jobs under a name, as far as the frameworks behind the one address tell.

use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use meros_master_term::Term;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::own_calls::ask_as_master;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(3);
/// A longer answer is taken for one with apps.
const ANSWER_BYTES: usize = 1 << 20;

/// Describes an app, a pod or a job that would belong to the namespace `name`.
pub(crate) async fn definition(term: &Term, name: &str) -> Option<String> {
    let group = format!("/v2/groups/{name}?embed=group.groups&embed=group.apps&embed=group.pods");
    let (app, job) = (format!("/v2/apps/{name}"), format!("/v1/batch/jobs/{name}"));
    let next_job = format!("/v1/batch/jobs?limit=1&after={name}.");
    let (group, app, job, next_job) = tokio::join!(
        get(term, MARATHON, &group),
        get(term, MARATHON, &app),
        get(term, BATCH, &job),
        get(term, BATCH, &next_job)
    );
    let is_own =
        |page: &Value| page["jobs"][0]["id"].as_str().map(meros_namespaces::of_name) == Some(name);
    if app.is_some() || group.as_ref().is_some_and(has_apps) {
        return Some(format!("apps or pods in /{name}"));
    }
    (job.is_some() || next_job.as_ref().is_some_and(is_own)).then(|| format!("jobs named {name}"))
}

fn has_apps(group: &Value) -> bool {
    let groups = group["groups"].as_array().into_iter().flatten();
    group.is_null()
        || !group["apps"][0].is_null()
        || !group["pods"][0].is_null()
        || groups.into_iter().any(has_apps)
}

/// `None` unless it is found. Null if its body can't be read.
async fn get(term: &Term, framework: &str, path: &str) -> Option<Value> {
    let exchange = async {
        let answer =
            ask_as_master(term, framework, path).await.filter(|it| it.status().is_success())?;
        let body = Limited::new(answer.into_body(), ANSWER_BYTES).collect().await.ok();
        Some(body.and_then(|it| serde_json::from_slice(&it.to_bytes()).ok()).unwrap_or_default())
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok()?
}
