//! What DRAIN_AGENT can't express: `POST /agents/drain` starts a drain with a deadline,
//! `POST /agents/cancel-drain` ends one, and `GET /agents/drains` says what they wait for.

use std::time::Duration;

use http::{Method, StatusCode};
use meros_api::agents::{CancelDrain, Drain, Drains, StartDrain, WaitingTask};
use meros_master_core::registry::Activity;
use meros_master_core::{
    AgentOrder, AgentView, Answer, DrainOrder, Input, RemainingTask, Snapshot,
};
use meros_master_term::jsonp::json;
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::request::{Request, is_read};
use meros_master_term::respond::{self, Rejection};
use meros_master_term::viewer::Viewer;
use meros_proto::v1;
use serde::de::DeserializeOwned;
use serde_json::json;
use warp::reply::Response;

use crate::api::{Api, agent_lifecycle, scheduler};

pub(crate) async fn start(api: &Api, mut request: Request) -> Result<Response, Rejection> {
    let body: StartDrain = read(&mut request).await?;
    let order = AgentOrder::Drain(DrainOrder {
        max_grace: span("max_grace_period_seconds", body.max_grace_period_seconds)?,
        mark_gone: body.mark_gone,
        move_within: span("deadline_seconds", body.deadline_seconds)?,
    });
    let agent = v1::AgentId { value: Some(body.agent_id) };
    Ok(agent_lifecycle::send(api, &request.caller, Some(agent), order).await)
}

pub(crate) async fn cancel(api: &Api, mut request: Request) -> Result<Response, Rejection> {
    let body: CancelDrain = read(&mut request).await?;
    let agent = v1::AgentId { value: Some(body.agent_id) };
    Ok(agent_lifecycle::send(api, &request.caller, Some(agent), AgentOrder::CancelDrain).await)
}

pub(crate) async fn list(api: &Api, request: Request) -> Result<Response, Rejection> {
    if !is_read(&request.method) {
        return Err(Rejection::method("GET", &request.method));
    }
    let snapshot = match api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await? {
        Answer::View(snapshot) => snapshot,
        other => return Ok(scheduler::respond_with(Ok(other))),
    };
    let (caller, guard) = (request.caller.clone(), api.guard.clone());
    let only = request.query.filled("agent_id").map(str::to_owned);
    let rendered = run_at_low_priority(move || {
        let viewer = Viewer::new(&caller, &guard);
        let agents = snapshot.agents.iter();
        let agents = agents.filter(|it| only.as_ref().is_none_or(|only| it.id.as_str() == only));
        let drains: Vec<_> = agents.filter_map(|it| render(&snapshot, it, &viewer)).collect();
        json!(Drains { drains }).to_string()
    });
    Ok(match rendered.await {
        Some(text) => json(&request, text.into_bytes()),
        None => respond::text(StatusCode::SERVICE_UNAVAILABLE, "The master is busy"),
    })
}

/// The tasks on a draining agent that the viewer may see.
pub(super) fn visible_tasks<'a>(
    snapshot: &'a Snapshot,
    agent: &AgentView,
    viewer: &Viewer<'_>,
) -> Vec<&'a RemainingTask> {
    let all = snapshot.remaining_tasks.get(&agent.id).into_iter().flatten();
    all.filter(|it| {
        viewer.sees_framework(&it.task.framework, &it.framework)
            && viewer.sees_task(&it.framework, &it.task)
    })
    .collect()
}

fn render(snapshot: &Snapshot, agent: &AgentView, viewer: &Viewer<'_>) -> Option<Drain> {
    let Activity::Draining(config) = agent.activity else { return None };
    let tasks = visible_tasks(snapshot, agent, viewer).into_iter().map(|it| WaitingTask {
        task_id: it.task.id.as_str().to_owned(),
        name: it.task.name.to_string(),
        framework_id: it.task.framework.as_str().to_owned(),
        framework: it.framework.name.to_string(),
        waits_for: it.wait.to_string(),
    });
    Some(Drain {
        agent_id: agent.id.as_str().to_owned(),
        hostname: agent.spec.hostname.to_string(),
        connected: agent.connected,
        remaining_seconds: config.time_left(snapshot.taken).unwrap_or_default().as_secs_f64(),
        mark_gone: config.mark_gone,
        tasks: tasks.collect(),
    })
}

async fn read<T: DeserializeOwned>(request: &mut Request) -> Result<T, Rejection> {
    if request.method != Method::POST {
        return Err(Rejection::method("POST", &request.method));
    }
    serde_json::from_slice(&request.take_short_body().await?)
        .map_err(|error| Rejection::new(StatusCode::BAD_REQUEST, error.to_string()))
}

fn span(name: &str, seconds: Option<f64>) -> Result<Option<Duration>, Rejection> {
    seconds.map(Duration::try_from_secs_f64).transpose().map_err(|_| {
        Rejection::new(StatusCode::BAD_REQUEST, format!("'{name}' is negative or too large"))
    })
}
