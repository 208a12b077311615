//! The part of the history that a request names, for JSON and for charts.

use std::sync::Arc;

use http::StatusCode;
use meros_access::not_authorized;
use meros_master_term::Term;
use meros_master_term::directory::MARATHON;
use meros_master_term::metrics::METRICS;
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_master_usage_core::{App, Deployment, History, Metric, Range, Series};
use meros_runtime::clock::Clock;
use meros_runtime::http::Query;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::Semaphore;

use super::handle::Usage;
use super::rights::Rights;

/// Each reader takes a thread, and may have to wait for a survey.
pub(super) static READING: Semaphore = Semaphore::const_new(2);

pub struct Selection {
    pub range: Range,
    /// Seconds since 1970.
    pub now: u64,
    /// Those that the caller may see.
    pub deployments: Vec<Deployment>,
    series: Series,
}

enum Subject {
    Cluster,
    Agent(String),
    App(App),
}

impl Selection {
    /// An app that the caller may not see has no values, like one that doesn't exist.
    pub async fn read(
        term: &Term,
        usage: &Arc<Usage>,
        request: &Request,
    ) -> Result<Self, Rejection> {
        let range = match request.query.filled("range") {
            None | Some("1h") => Range::Hour,
            Some("24h") => Range::Day,
            Some(_) => return Err(invalid("'range' must be 1h or 24h")),
        };
        let subject = subject(term, &request.query)?;
        if !matches!(subject, Subject::App(_)) && !Self::permits_totals(term, request) {
            let message = not_authorized("read the usage of agents and the cluster", METRICS.0);
            return Err(Rejection::new(StatusCode::FORBIDDEN, message));
        }
        let (usage, rights) = (Arc::clone(usage), Rights::new(&term.guard, &request.caller));
        let permit = READING.acquire().await;
        let reading = spawn_blocking(move || {
            let _permit = permit;
            usage.with_history(|history| Self::of(history, &subject, range, &rights))
        });
        reading.await.map_err(|_| busy())
    }

    /// Whether the caller may see the history of agents and of the cluster, which includes all tasks.
    pub fn permits_totals(term: &Term, request: &Request) -> bool {
        term.guard.permits(&request.caller, METRICS.0, METRICS.1)
    }

    pub fn values(&self, metric: Metric) -> Vec<Option<f32>> {
        self.series.read(metric, self.range, self.now)
    }

    fn of(history: &History, subject: &Subject, range: Range, rights: &Rights) -> Self {
        let sees = |app: &App| rights.may_read(app, history.app(app));
        let series = match subject {
            Subject::Cluster => Some(history.cluster()),
            Subject::Agent(id) => history.agent(id),
            Subject::App(app) => history.app(app).filter(|_| sees(app)),
        };
        let series = series.cloned().unwrap_or_default();
        let now = Clock::start().now().wall.as_millis() / 1_000;
        let visible =
            series.deployments(range, now).filter(|it| it.app.as_deref().is_none_or(sees));
        Self { range, now, deployments: visible.cloned().collect(), series }
    }
}

fn subject(term: &Term, query: &Query) -> Result<Subject, Rejection> {
    let [framework, namespace] = ["framework", "namespace"].map(|name| query.filled(name));
    let app = match (query.filled("app"), query.filled("agent")) {
        (Some(_), Some(_)) => return Err(invalid("Give either 'app' or 'agent'")),
        (None, _) if framework.or(namespace).is_some() => {
            return Err(invalid("'framework' and 'namespace' need 'app'"));
        }
        (None, Some(agent)) => return Ok(Subject::Agent(agent.to_owned())),
        (None, None) => return Ok(Subject::Cluster),
        (Some(app), None) => app,
    };
    let (framework, path) = (framework.unwrap_or(MARATHON), app.trim_matches('/'));
    let (name, role) = match framework == MARATHON || app.starts_with('/') {
        true => (format!("/{path}"), path),
        false => (app.to_owned(), meros_namespaces::of_name(app)),
    };
    let by_name = || term.objects.read(|it| it.table.namespace_of_role(role));
    let namespace = namespace.unwrap_or_else(by_name).to_owned();
    Ok(Subject::App(App { namespace, framework: framework.to_owned(), name }))
}

fn invalid(message: &str) -> Rejection {
    Rejection::new(StatusCode::BAD_REQUEST, message)
}

pub(super) fn busy() -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "The master is busy")
}
