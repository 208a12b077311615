//! The list of jobs, and the page of one.

use std::sync::Arc;

use maud::{Html, html};
use meros_batch_core::run::RunId;
use meros_batch_core::spec::Dialect::Native;
use meros_batch_core::spec::{JobSpec, Need, ParentResult};
use meros_batch_core::{Batch, Job, Millis};
use meros_plugin_api::authz::Action::{DeleteRunSpec, UpdateRunSpec, ViewRunSpec};
use meros_service::pages::scope;
use meros_web::{Button, Link, Page, Search, Table, cells, facts, path_segment, show};
use serde_json::json;

use super::graph;
use super::runs::{self, job_link, time};
use crate::context::{Context, Outcome};
use crate::document::tidy;
use crate::native::views;

pub(super) const STATES: &[&str] =
    &["running", "waiting", "failed", "succeeded", "stopped", "suspended", "never run"];

pub(super) struct Summary {
    pub(super) spec: Arc<JobSpec>,
    pub(super) state: &'static str,
    last_run: Option<(RunId, Millis)>,
    next_run: Option<Millis>,
}

impl Summary {
    pub(super) fn of(batch: &Batch, job: &Job) -> Self {
        let last = job.active.last().or(job.history.back()).and_then(|id| batch.run(*id).ok());
        Self {
            spec: Arc::clone(&job.spec),
            state: if job.spec.suspended {
                "suspended"
            } else {
                last.map_or("never run", |run| views::state(&run.info))
            },
            last_run: last.map(|run| (run.info.id, run.info.created_at)),
            next_run: job.next_run(),
        }
    }
}

pub(super) async fn list(cx: Context<'_>) -> Outcome<Page> {
    let (search, scope) = (Search::of(&cx.request.query), scope(cx.request));
    let mut jobs = cx.list(Native, String::new(), usize::MAX, Summary::of).await?;
    let has_dependencies = jobs.iter().any(|job| !job.spec.after.jobs.is_empty());
    jobs.retain(|job| {
        scope.includes_id(&job.spec.id)
            && search.matches(job.state, &[&job.spec.id, description(&job.spec)])
    });
    let none =
        html! { "No jobs yet. Create one here, or try " code { "meros job run -- date" } "." };
    let table =
        Table::new(&cx.request.query, "Jobs", &["Job", "State", "Last run", "Starts", "Next run"])
            .without_heading()
            .searchable(STATES)
            .or(none);
    let table = table.rows(jobs, |job| {
        let last = job.last_run.map(|(id, at)| html! { (runs::link(id)) ", " (time(Some(at))) });
        cells![
            show::described(job_link(&job.spec.id), description(&job.spec)),
            show::state(job.state),
            show::list(last),
            triggers(&job.spec),
            time(job.next_run)
        ]
    });
    let may_create = cx.authorize_put(scope.prefix().unwrap_or("/")).is_ok();
    Ok(Page::section("Jobs")
        .button(has_dependencies, Link::new("Dependencies", "/ui/jobs/graph").as_button())
        .button(may_create, Link::new("New job", "/ui/jobs/new").as_button())
        .with(table))
}

pub(super) async fn show(cx: Context<'_>, id: &str) -> Outcome<Page> {
    let read = |batch: &mut Batch, id: &str| {
        let job = batch.job(id)?;
        Ok((job.clone(), Summary::of(batch, job), batch.children(id)))
    };
    let (Job { spec, state, active, history, .. }, summary, mut children) =
        cx.with_job(Native, ViewRunSpec, id, read).await?;
    children.retain(|child| cx.authorize(ViewRunSpec, child).is_ok());
    let incident = |it: &(Millis, String)| html! { (time(Some(it.0))) ": " (it.1) };
    let runs =
        runs::rows(cx, runs::table(cx), history.into_iter().chain(active).rev().collect()).await?;
    let graph = graph::around(cx, id).await?;
    // `meros job run` describes a job by its command.
    let is_command =
        |text: &str| text == spec.task.args.join(" ") || Some(text) == spec.task.cmd.as_deref();
    let page = Page::within("Jobs", id)
        .state(summary.state)
        .with(facts![
            ("Starts", triggers(&spec)),
            ("Next run", time(summary.next_run)),
            (
                "Still waits for",
                show::list(state.arrivals.awaited(&spec.after).into_iter().map(|id| job_link(id)))
            ),
            ("Followed by", show::list(children.iter().map(|id| job_link(id)))),
            ("Runs", format!("{} succeeded, {} failed", state.successes, state.failures)),
            ("Each task", show::size(spec.task.cpus, spec.task.mem)),
            ("Image", show::list(spec.task.docker.iter().map(|it| &it.image))),
            ("Command", show::command(spec.task.cmd.as_deref(), &spec.task.args)),
            ("Description", show::list(spec.description.iter().filter(|it| !is_command(it)))),
            ("Labels", show::labels(&spec.labels)),
            ("Last skipped", show::list(state.last_skipped.iter().map(incident))),
            ("Notification not delivered", show::list(state.last_undelivered.iter().map(incident))),
        ])
        .with(graph)
        .with(runs)
        .with(show::definition(&tidy(json!(spec))));
    Ok(with_buttons(cx, &spec, page))
}

fn with_buttons(cx: Context<'_>, spec: &JobSpec, page: Page) -> Page {
    let (id, may_update) = (&spec.id, cx.authorize(UpdateRunSpec, &spec.id).is_ok());
    let url = format!("/v1/batch/jobs/{}", path_segment(id));
    let post = |label, verb| Button::new(label, "POST", format!("{url}/{verb}"));
    let delete = Button::new("Delete", "DELETE", format!("{url}?force=true"))
        .warn(format!("Delete {id} with its history, and stop its runs?"))
        .then("/ui/jobs");
    page.button(may_update && !spec.suspended, post("Run now", "runs").then("/ui/run?id={id}"))
        .button(
            spec.api == Native && cx.authorize_put(id).is_ok(),
            Link::to("Edit", "/ui/jobs/edit", id).as_button(),
        )
        .button(
            may_update,
            if spec.suspended { post("Resume", "resume") } else { post("Suspend", "suspend") },
        )
        .button(cx.authorize(DeleteRunSpec, id).is_ok(), delete)
}

fn description(spec: &JobSpec) -> &str {
    let text = spec.description.as_deref().or(spec.task.cmd.as_deref()).unwrap_or_default();
    &text[..text.floor_char_boundary(200)]
}

fn triggers(JobSpec { schedules, after, .. }: &JobSpec) -> Html {
    html! {
        @for schedule in schedules {
            div {
                code { (show::list(schedule.cron.iter().chain(&schedule.repeat))) }
                " " (show::list(&schedule.time_zone))
                @if !schedule.enabled { " (disabled)" }
            }
        }
        @if !after.jobs.is_empty() {
            (condition(after.on))
            @if after.need == Need::Any { "one of " }
            (show::list(after.jobs.iter().map(|id| job_link(id))))
        } @else if schedules.is_empty() {
            "on request"
        }
    }
}

/// The words before a parent's name.
pub(super) fn condition(on: ParentResult) -> &'static str {
    match on {
        ParentResult::Success => "after ",
        ParentResult::Failure => "after a failure of ",
        ParentResult::Either => "after any result of ",
        ParentResult::Always => "after each round of ",
    }
}
