//! The routes of runs.

use http::StatusCode;
use meros_api::jobs::Runs;
use meros_batch_core::run::{Parameters, RunId};
use meros_batch_core::spec::Dialect::Native;
use meros_batch_core::spec::JobSpec;
use meros_batch_core::{Batch, Refusal};
use meros_plugin_api::authz::Action::{UpdateRunSpec, ViewRunSpec};
use meros_service::http::{Reply, render};
use serde::Deserialize;

use super::owners::Caller;
use super::views::{self, RunView};
use super::{completion, created_if, definition, limit};
use crate::context::{Context, Outcome};
use crate::document;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Signal {
    signal: String,
    /// It is for the script of a Slurm job, and not for its steps.
    #[serde(default)]
    script: bool,
}

pub(super) async fn route(cx: Context<'_>, method: &str, id: RunId, path: &[&str]) -> Outcome {
    let with_attempts = method == "GET" && cx.request.query.flag("attempts", true);
    let mut view =
        cx.ask(move |batch| Ok(RunView::of(batch, batch.run(id)?, with_attempts))).await?;
    let (job, caller) = (&view.info.spec.id, Caller::of(cx));
    cx.authorize(ViewRunSpec, job)?;
    let index = cx.request.query.filled("index").map(|_| cx.number("index", 0)).transpose()?;
    let index = index.map(|it| u32::try_from(it).unwrap_or(u32::MAX));
    match (method, path) {
        ("GET", []) => {
            view.waiting.complete(&cx.api.term.master).await;
            Ok(render(move || Ok(Reply::ok(&view.render()))).await?)
        }
        ("POST", ["stop"]) => {
            let (owned, may_end) = (job.clone(), Caller::may_end(cx));
            let stop = move |batch: &mut Batch| {
                may_end(batch, &owned)?;
                match index {
                    Some(index) => batch.stop_index(id, index)?,
                    None => batch.stop_run(id),
                }
                Ok(())
            };
            order(cx, job, stop).await
        }
        ("POST", ["requeue"]) => {
            let owned = job.clone();
            let requeue = move |batch: &mut Batch| {
                caller.check(batch, &owned)?;
                Ok(batch.requeue(id, index)?)
            };
            order(cx, job, requeue).await
        }
        ("POST", ["signal"]) => {
            let Signal { signal, script } = document::read(cx.json()?)?;
            let signal = meros_proto::signals::parse(&signal)
                .map_err(|why| Refusal::invalid("/signal", &why))?;
            let owned = job.clone();
            let send = move |batch: &mut Batch| {
                caller.check(batch, &owned)?;
                Ok(batch.signal(id, index, signal, script)?)
            };
            order(cx, job, send).await
        }
        ("POST", ["retry"]) if view.info.ended_at.is_none() => {
            Err(Refusal::Conflict(format!("run {id} has not ended")).into())
        }
        ("POST", ["retry"]) => {
            let args = view.info.parameters.args.clone();
            start(cx, job, Parameters { args, ..Parameters::default() }, None).await
        }
        _ => Err(cx.unknown_route()),
    }
}

async fn order(
    cx: Context<'_>,
    job: &str,
    work: impl FnOnce(&mut Batch) -> Outcome<()> + Send + 'static,
) -> Outcome {
    cx.with_job(Native, UpdateRunSpec, job, |batch, _| work(batch)).await?;
    Ok(Reply::empty(StatusCode::ACCEPTED))
}

/// The body has the run's parameters, and perhaps a definition for it alone.
pub(super) async fn create(cx: Context<'_>, id: &str) -> Outcome {
    if cx.request.body.is_empty() {
        return start(cx, id, Parameters::default(), None).await;
    }
    cx.authorize(UpdateRunSpec, id)?;
    let mut body = cx.json()?;
    let own =
        body.as_object_mut().and_then(|it| it.remove("definition")).filter(|it| !it.is_null());
    let parameters = document::read(body)?;
    let Some(own) = own else { return start(cx, id, parameters, None).await };
    cx.authorize_put(id)?;
    let (spec, complete) =
        (JobSpec { id: id.to_owned(), ..definition(cx, id, own)?.0 }, completion(cx, id));
    if cx.api.term.plugins.is_empty() {
        return start_with(cx, id, parameters, move |batch| complete(batch, spec).map(Some)).await;
    }
    let spec = cx.ask(move |batch| complete(batch, spec)).await?;
    start(cx, id, parameters, Some(cx.admit(spec, None, false).await?)).await
}

async fn start(cx: Context<'_>, id: &str, parameters: Parameters, own: Option<JobSpec>) -> Outcome {
    start_with(cx, id, parameters, |_| Ok(own)).await
}

async fn start_with(
    cx: Context<'_>,
    id: &str,
    parameters: Parameters,
    own: impl FnOnce(&Batch) -> Outcome<Option<JobSpec>> + Send + 'static,
) -> Outcome {
    let caller = Caller::of(cx);
    let (is_new, run) = cx
        .with_job(Native, UpdateRunSpec, id, move |batch, id| {
            caller.check(batch, id)?;
            let own = own(batch)?;
            let (run, is_new) = batch.start_run_for(caller.0.as_deref(), id, parameters, own)?;
            Ok((is_new, batch.run(run)?.info.clone()))
        })
        .await?;
    Ok(created_if(is_new, &views::run(&run)))
}

/// Unfinished runs, then finished ones; the newest first.
pub(super) async fn history(cx: Context<'_>, id: &str) -> Outcome {
    let limit = limit(cx)?;
    let [only_active, with_attempts] =
        ["active", "attempts"].map(|name| cx.request.query.flag(name, false));
    let mut runs: Vec<RunView> = cx
        .with_job(Native, ViewRunSpec, id, move |batch, id| {
            let job = batch.job(id)?;
            let ended = job.history.iter().rev().take_while(|_| !only_active);
            let runs = job.active.iter().rev().chain(ended).take(limit);
            runs.map(|run| Ok(RunView::of(batch, batch.run(*run)?, with_attempts))).collect()
        })
        .await?;
    for run in &mut runs {
        run.waiting.complete(&cx.api.term.master).await;
    }
    Ok(render(move || Ok(Reply::ok(&Runs { runs: runs.iter().map(RunView::render).collect() })))
        .await?)
}
