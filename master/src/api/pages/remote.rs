//! The apps and jobs on the master's pages, fetched from their frameworks with the viewer's rights.

use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use maud::{Markup, html};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::request::Request;
use meros_runtime::spawn::spawn_blocking;
use meros_web::url;
use serde_json::Value;

use crate::api::Api;
use crate::front::ask_framework;

const TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Of 1,000 jobs each.
const JOB_PAGES_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct Remote {
    /// As in `/v2/statuses`.
    pub(crate) apps: Vec<Value>,
    pub(crate) jobs: Vec<Value>,
    /// What couldn't be read, and why.
    failures: Vec<(&'static str, String)>,
}

impl Remote {
    pub(crate) async fn fetch(api: &Api, request: &Request) -> Self {
        let apps = async {
            let mut all = get(api, request, MARATHON, "/v2/statuses").await?;
            Ok(take_list(&mut all, "statuses"))
        };
        let jobs = async {
            let (mut jobs, mut after) = (Vec::new(), String::new());
            for _ in 0..JOB_PAGES_MAX {
                let path = url("/v1/batch/jobs", &[("limit", "1000"), ("after", &after)]);
                let mut page = get(api, request, BATCH, &path).await?;
                jobs.extend(take_list(&mut page, "jobs"));
                let Some(next) = page["next"].as_str() else { break };
                next.clone_into(&mut after);
            }
            Ok(jobs)
        };
        let (apps, jobs) = tokio::join!(apps, jobs);
        let mut failures = Vec::new();
        let mut take = |what, read: Result<Vec<Value>, String>| {
            read.map_err(|why| failures.push((what, why))).unwrap_or_default()
        };
        Self { apps: take("Apps", apps), jobs: take("Jobs", jobs), failures }
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.failures.is_empty()
    }

    pub(crate) fn notices(&self) -> Markup {
        html! { @for (what, why) in &self.failures { p.notice.warn { (what) " can't be read: " (why) } } }
    }
}

/// Null without such a framework.
async fn get(api: &Api, request: &Request, name: &str, path: &str) -> Result<Value, String> {
    let Some(sending) = ask_framework(api, request, name, path) else { return Ok(Value::Null) };
    let exchange = async {
        let answer = sending.await.map_err(|error| error.to_string())?;
        if !answer.status().is_success() {
            return Err(answer.status().to_string());
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        body.map(|it| it.to_bytes()).map_err(|error| error.to_string())
    };
    let body = tokio::time::timeout(TIMEOUT, exchange).await.map_err(|_| "no answer")??;
    let parsed = spawn_blocking(move || serde_json::from_slice(&body).ok()).await;
    parsed.ok().flatten().ok_or_else(|| "not JSON".to_owned())
}

fn take_list(answer: &mut Value, key: &str) -> Vec<Value> {
    answer.get_mut(key).and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default()
}
