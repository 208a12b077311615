//! `/v1/batch`: all jobs and runs, with everything that the core can do.

mod network;
pub(crate) mod views;

use std::sync::Arc;

use http::StatusCode;
use meros_api::jobs::Runs;
use meros_api::plugins::Plugins;
use meros_api::previews::Preview;
use meros_api::space::Space;
use meros_batch_core::run::{Parameters, RunId};
use meros_batch_core::spec::Dialect::Native;
use meros_batch_core::spec::JobSpec;
use meros_batch_core::{Batch, Refusal};
use meros_plugin_api::authz::Action::{DeleteRunSpec, UpdateRunSpec, ViewRunSpec, ViewSystem};
use meros_proto::error_code::ErrorCode;
use meros_service::event_hub::Subscription;
use meros_service::http::{ApiError, Reply, render};
use serde_json::{Value, json};
use tokio_stream::wrappers::ReceiverStream;

use crate::context::{Context, Outcome};
use crate::document;
use network::NetworkChoice;
use views::{JobView, RunView};

const LIST_DEFAULT: usize = 100;
const LIST_MAX: usize = 10_000;

pub(crate) async fn route(cx: Context<'_>, method: &str, path: &[&str]) -> Outcome {
    match (method, path) {
        ("GET", ["jobs"]) => list(cx).await,
        ("GET", ["jobs", id]) => show(cx, id).await,
        ("POST", ["preview"]) => preview(cx).await,
        ("PUT", ["jobs", id]) => put(cx, id).await,
        ("DELETE", ["jobs", id]) => {
            let force = cx.request.query.flag("force", false);
            cx.with_job(Native, DeleteRunSpec, id, move |batch, id| delete(batch, id, force))
                .await?;
            Ok(Reply::empty(StatusCode::NO_CONTENT))
        }
        ("POST", ["jobs", id, verb @ ("suspend" | "resume")]) => {
            let suspended = *verb == "suspend";
            cx.with_job(Native, UpdateRunSpec, id, move |batch, id| {
                Ok(batch.suspend_job(id, suspended)?)
            })
            .await?;
            Ok(Reply::empty(StatusCode::NO_CONTENT))
        }
        ("GET", ["jobs", id, "runs"]) => history(cx, id).await,
        ("POST", ["jobs", id, "runs"]) if cx.request.body.is_empty() => {
            start(cx, id, Parameters::default()).await
        }
        ("POST", ["jobs", id, "runs"]) => {
            cx.authorize(UpdateRunSpec, id)?;
            start(cx, id, document::read(cx.json()?)?).await
        }
        (_, ["runs", id, rest @ ..]) => {
            route_run(cx, method, id.parse().map_err(|_| cx.unknown_route())?, rest).await
        }
        ("PUT", ["tasks", task, "result"]) => {
            cx.report_result(Native, task).await.map(|()| Reply::empty(StatusCode::NO_CONTENT))
        }
        ("POST", ["tasks", task, "kill"]) => {
            cx.with_task(Native, task, |batch, task| Ok(batch.kill_task(task)?)).await?;
            Ok(Reply::empty(StatusCode::ACCEPTED))
        }
        ("GET", ["space", namespace]) => space(cx, namespace).await,
        ("GET", ["plugins"]) => {
            cx.authorize(ViewSystem, "/v1/batch/plugins")?;
            Ok(Reply::ok(&Plugins::of(cx.api.term.plugins.health())))
        }
        ("GET", ["events"]) => {
            cx.authorize(ViewSystem, "/v1/batch/events")?;
            let mut subscription = Subscription::of(cx.request, ["run"]);
            let (gate, caller) = (cx.api.term.gate.clone(), cx.request.caller.clone());
            subscription.filter = Some(Box::new(move |event| {
                gate.permits(&caller, ViewRunSpec, event["job"].as_str().unwrap_or_default())
            }));
            let frames = cx.api.term.event_hub.attach(subscription).await;
            Ok(Reply::frames(Box::pin(ReceiverStream::new(frames))))
        }
        _ => Err(cx.unknown_route()),
    }
}

async fn route_run(cx: Context<'_>, method: &str, id: RunId, path: &[&str]) -> Outcome {
    let with_attempts = method == "GET" && cx.request.query.flag("attempts", true);
    let mut view =
        cx.ask(move |batch| Ok(RunView::of(batch, batch.run(id)?, with_attempts))).await?;
    let job = &view.info.spec.id;
    cx.authorize(ViewRunSpec, job)?;
    match (method, path) {
        ("GET", []) => {
            if view.lacks_offers {
                view.waiting.extend(cx.api.master.obstacles().await);
            }
            Ok(render(move || Ok(Reply::ok(&view.render()))).await?)
        }
        ("POST", ["stop"]) => {
            cx.with_job(Native, UpdateRunSpec, job, move |batch, _| {
                batch.stop_run(id);
                Ok(())
            })
            .await?;
            Ok(Reply::empty(StatusCode::ACCEPTED))
        }
        ("POST", ["retry"]) if view.info.ended_at.is_none() => {
            Err(Refusal::Conflict(format!("run {id} has not ended")).into())
        }
        ("POST", ["retry"]) => {
            start(cx, job, Parameters { args: view.info.parameters.args.clone(), token: None })
                .await
        }
        _ => Err(cx.unknown_route()),
    }
}

async fn list(cx: Context<'_>) -> Outcome {
    let limit = limit(cx)?;
    let after = cx.request.query.get("after").unwrap_or_default().to_owned();
    let jobs = cx.list(Native, after, limit, JobView::of).await?;
    let reply = render(move || {
        let jobs: Vec<Value> = jobs.iter().map(JobView::to_json).collect();
        Ok(Reply::ok(&json!({"jobs": jobs, "next": jobs.get(limit - 1).map(|last| &last["id"])})))
    });
    Ok(reply.await?)
}

async fn show(cx: Context<'_>, id: &str) -> Outcome {
    let view = cx
        .with_job(Native, ViewRunSpec, id, |batch, id| Ok(JobView::of(batch, batch.job(id)?)))
        .await?;
    Ok(Reply::ok(&view.to_json()))
}

fn delete(batch: &mut Batch, id: &str, force: bool) -> Outcome<()> {
    batch.delete_job(id, force).map_err(|refusal| match refusal {
        Refusal::Conflict(why) if !batch.children(id).is_empty() => {
            ApiError::Named(StatusCode::CONFLICT, ErrorCode::HasDependents, why).into()
        }
        other => other.into(),
    })
}

/// What a namespace's jobs use of the store.
async fn space(cx: Context<'_>, namespace: &str) -> Outcome {
    cx.authorize(ViewRunSpec, namespace)?;
    let name = namespace.to_owned();
    let missing = || ApiError::not_found(format!("There is no namespace {namespace}"));
    let (used, limit) =
        cx.ask(move |batch| Ok(batch.space_of(&name))).await?.ok_or_else(missing)?;
    Ok(Reply::ok(&Space { used, limit }))
}

/// The job in the request's body, and whether that says if it is suspended.
fn definition(cx: Context<'_>, id: &str) -> Outcome<(JobSpec, bool)> {
    let mut body = cx.json()?;
    cx.fill_sizes(id, body.get_mut("task"));
    // What GET has returned may be sent back.
    if let Some(fields) = body.as_object_mut() {
        fields.remove("status");
    }
    let sets_suspended = !body["suspended"].is_null();
    let spec: JobSpec = document::read(body)?;
    Refusal::unless(spec.api == Native, "/api", "change this job through that API")?;
    cx.api.config.notify.check_job(&spec.notify)?;
    cx.warn_of(&spec, None);
    Ok((spec, sets_suspended))
}

/// Checks a job, and shows what PUT would change. `planned` names parents that will exist by then.
async fn preview(cx: Context<'_>) -> Outcome {
    let id = cx.names().id;
    id.iter().try_for_each(|id| cx.authorize_put(id))?;
    let (spec, sets_suspended) = definition(cx, id.as_deref().unwrap_or_default())?;
    cx.authorize_put(&spec.id).and(cx.authorize(ViewRunSpec, &spec.id))?;
    let network = NetworkChoice::for_job(cx, &spec.id);
    let mut spec = cx.ask(move |batch| Ok(batch.with_grace(network.apply(batch, spec)))).await?;
    let (id, old) = (spec.id.clone(), check_planned(cx, spec.clone()).await?);
    spec.suspended |= !sets_suspended && old.as_ref().is_some_and(|old| old.suspended);
    let new = cx.admit(spec.clone(), old.as_deref(), true).await?;
    if new != spec {
        check_planned(cx, new.clone()).await?;
    }
    let (before, after) =
        (old.map(|old| document::tidy(json!(old))), Some(document::tidy(json!(new))));
    let change =
        (before != after).then(|| meros_web::diff::change(&id, before.as_ref(), after.as_ref()));
    Ok(Reply::ok(&Preview { changes: Vec::from_iter(change) }))
}

/// Checks a job without its planned parents. Returns the stored one.
async fn check_planned(cx: Context<'_>, mut spec: JobSpec) -> Outcome<Option<Arc<JobSpec>>> {
    spec.after
        .jobs
        .retain(|parent| cx.request.query.all("planned").all(|planned| planned != parent));
    cx.ask(move |batch| {
        batch.check_job(&spec)?;
        Ok(batch.job(&spec.id).ok().map(|job| job.spec.clone()))
    })
    .await
}

async fn put(cx: Context<'_>, id: &str) -> Outcome {
    cx.authorize_put(id)?;
    let (mut spec, sets_suspended) = definition(cx, id)?;
    Refusal::unless(spec.id.is_empty() || spec.id == id, "/id", "differs from the id in the path")?;
    spec.id = id.to_owned();
    let network = NetworkChoice::for_job(cx, id);
    let plan = move |batch: &Batch| {
        let spec = batch.with_grace(network.apply(batch, spec));
        let is_kept = !sets_suspended && batch.job(&spec.id).is_ok_and(|old| old.spec.suspended);
        Ok(JobSpec { suspended: spec.suspended || is_kept, ..spec })
    };
    let (is_new, view) = cx
        .store(plan, |batch, spec| {
            let (id, is_new) = (spec.id.clone(), batch.job(&spec.id).is_err());
            batch.put_job(spec, "".into())?;
            Ok((is_new, JobView::of(batch, batch.job(&id)?)))
        })
        .await?;
    Ok(created_if(is_new, &view.to_json()))
}

async fn start(cx: Context<'_>, id: &str, parameters: Parameters) -> Outcome {
    let submitter = cx.request.caller.principal.clone();
    let (is_new, run) = cx
        .with_job(Native, UpdateRunSpec, id, move |batch, id| {
            let (run, is_new) = batch.start_run_for(submitter.as_deref(), id, parameters)?;
            Ok((is_new, batch.run(run)?.info.clone()))
        })
        .await?;
    Ok(created_if(is_new, &views::run(&run)))
}

/// Unfinished runs, then finished ones; the newest first.
async fn history(cx: Context<'_>, id: &str) -> Outcome {
    let limit = limit(cx)?;
    let runs: Vec<RunView> = cx
        .with_job(Native, ViewRunSpec, id, move |batch, id| {
            let job = batch.job(id)?;
            let runs = job.history.iter().chain(&job.active).rev().take(limit);
            runs.map(|run| Ok(RunView::of(batch, batch.run(*run)?, false))).collect()
        })
        .await?;
    Ok(Reply::ok(&Runs { runs: runs.iter().map(RunView::render).collect() }))
}

fn limit(cx: Context<'_>) -> Outcome<usize> {
    let limit = cx.number("limit", LIST_DEFAULT)?;
    Refusal::unless(
        (1..=LIST_MAX).contains(&limit),
        "limit",
        &format!("must be between 1 and {LIST_MAX}"),
    )?;
    Ok(limit)
}

fn created_if(is_new: bool, body: &impl serde::Serialize) -> Reply {
    Reply::json(if is_new { StatusCode::CREATED } else { StatusCode::OK }, body)
}
