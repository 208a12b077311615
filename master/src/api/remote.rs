//! The apps and jobs for the master's pages and its list of problems, fetched from their frameworks.

use std::time::Duration;

use futures_util::FutureExt as _;
use http::StatusCode;
use http_body_util::{BodyExt as _, Limited};
use meros_access::Subject;
use meros_api::plugins::{Health, MarathonPlugins};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::own_calls::ask_as;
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
pub(super) struct Remote {
    /// As in `/v2/statuses`.
    pub(super) apps: Vec<Value>,
    pub(super) jobs: Vec<Value>,
    /// Those of Marathon, if the asker may see them.
    pub(super) plugins: Vec<Health>,
    /// What jobs have had. Only [`Self::fetch_usage`] reads it.
    pub(super) usage: Vec<meros_jobs::Line>,
    /// By the name of the framework.
    unread: Vec<(&'static str, Unread)>,
}

/// Whose rights apply.
#[derive(Clone, Copy)]
pub(super) enum Asker<'a> {
    Viewer(&'a Request),
    /// It has all.
    Master,
}

/// Why a framework wasn't read.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unread {
    /// There is none, or it can't prove who it is.
    #[error("it needs --join and --tls prefer to prove who it is")]
    NoRoute,
    #[error("no answer")]
    Timeout,
    #[error("not JSON")]
    NotJson,
    /// It refuses the viewer, which doesn't mean that it would refuse the master.
    #[error("{0}")]
    ViewerRefused(StatusCode),
    #[error("{0}")]
    Status(StatusCode),
    #[error("{0}")]
    Exchange(Box<dyn std::error::Error + Send + Sync>),
}

impl Remote {
    pub(super) async fn fetch(api: &Api, asker: Asker<'_>) -> Self {
        let apps = async {
            let mut all = get(api, asker, MARATHON, "/v2/statuses").await?;
            Ok(take_list(&mut all, "statuses"))
        };
        let jobs = async {
            let (mut jobs, mut after) = (Vec::new(), String::new());
            for _ in 0..JOB_PAGES_MAX {
                let path = url("/v1/batch/jobs", &[("limit", "1000"), ("after", &after)]);
                let mut page = get(api, asker, BATCH, &path).await?;
                jobs.extend(take_list(&mut page, "jobs"));
                let Some(next) = page["next"].as_str() else { break };
                next.clone_into(&mut after);
            }
            Ok(jobs)
        };
        let (apps, jobs, plugins) =
            tokio::join!(apps, jobs, get(api, asker, MARATHON, "/v2/plugins"));
        let plugins = plugins.ok().and_then(|it| serde_json::from_value(it).ok());
        let MarathonPlugins { plugins } = plugins.unwrap_or_default();
        let plugins = plugins.into_iter().map(|it| it.info).collect();
        let mut unread = Vec::new();
        let mut take = |framework, read: Result<Vec<Value>, Unread>| {
            read.map_err(|why| unread.push((framework, why))).unwrap_or_default()
        };
        Self {
            apps: take(MARATHON, apps),
            jobs: take(BATCH, jobs),
            plugins,
            usage: Vec::new(),
            unread,
        }
    }

    pub(super) async fn fetch_usage(api: &Api, asker: Asker<'_>) -> Self {
        let answer = get(api, asker, BATCH, "/v1/batch/usage").await;
        let lines = answer.map(|mut it| Value::from(take_list(&mut it, "lines")));
        match lines.and_then(|it| serde_json::from_value(it).map_err(|_| Unread::NotJson)) {
            Ok(usage) => Self { usage, ..Self::default() },
            Err(why) => Self { unread: vec![(BATCH, why)], ..Self::default() },
        }
    }

    pub(super) fn why_unread(&self, framework: &str) -> Option<&Unread> {
        self.unread.iter().find(|it| it.0 == framework).map(|it| &it.1)
    }

    /// What a framework that is known to exist hasn't told, and why.
    pub(super) fn failures(&self) -> impl Iterator<Item = (&'static str, &Unread)> {
        let failed = self.unread.iter().filter(|it| !matches!(it.1, Unread::NoRoute));
        failed.map(|(framework, why)| (if *framework == MARATHON { "Apps" } else { "Jobs" }, why))
    }
}

async fn get(api: &Api, asker: Asker<'_>, name: &str, path: &str) -> Result<Value, Unread> {
    let sending = match asker {
        Asker::Viewer(request) => ask_framework(api, request, name, path).map(|it| it.boxed()),
        Asker::Master => ask_as(api, Subject::key_holder(), name, path).map(|it| it.boxed()),
    };
    let sending = sending.ok_or(Unread::NoRoute)?;
    let exchange = async {
        let answer = sending.await.map_err(|error| Unread::Exchange(error.into()))?;
        match (answer.status(), asker) {
            (status, _) if status.is_success() => {}
            (status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN), Asker::Viewer(_)) => {
                return Err(Unread::ViewerRefused(status));
            }
            (status, _) => return Err(Unread::Status(status)),
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        body.map(|it| it.to_bytes()).map_err(Unread::Exchange)
    };
    let body = tokio::time::timeout(TIMEOUT, exchange).await.map_err(|_| Unread::Timeout)??;
    let parsed = spawn_blocking(move || serde_json::from_slice(&body).ok()).await;
    parsed.ok().flatten().ok_or(Unread::NotJson)
}

fn take_list(answer: &mut Value, key: &str) -> Vec<Value> {
    answer.get_mut(key).and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default()
}
