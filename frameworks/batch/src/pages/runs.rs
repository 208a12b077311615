//! Lists of runs, and the page of one.

use maud::{Html, html};
use meros_api::reason::Reason;
use meros_batch_core::run::{Attempt, AttemptState, Run, RunId, RunInfo};
use meros_batch_core::spec::Dialect::Native;
use meros_batch_core::{Batch, Job, Millis};
use meros_plugin_api::authz::Action::{UpdateRunSpec, ViewRunSpec};
use meros_proto::time::Timestamp;
use meros_service::pages::{id_at_master, master_link, missing_offers_link, scope};
use meros_web::{Button, Link, Page, Search, Table, cells, facts, show};
use serde_json::json;

use crate::context::{Context, Outcome};
use crate::native::views::state;
use crate::waiting::Waiting;

/// Runs that one input reads, so that a long list doesn't hold up the core.
const READ_AT_ONCE: usize = 2_000;
/// The list of all runs ends here. A search reaches older ones.
const LISTED_MAX: usize = 10_000;

pub(super) async fn list(cx: Context<'_>) -> Outcome<Page> {
    let (search, mut before, mut found) = (Search::of(&cx.request.query), RunId::MAX, Vec::new());
    let scope = scope(cx.request);
    while found.len() < LISTED_MAX {
        let brief = |Run { info, .. }: &Run| (info.id, state(info), info.spec.clone());
        let runs: Vec<_> = cx
            .ask(move |batch| Ok(batch.runs_before(before).take(READ_AT_ONCE).map(brief).collect()))
            .await?;
        let Some((oldest, ..)) = runs.last() else { break };
        before = *oldest;
        let shown = runs.iter().filter(|(_, state, job)| {
            scope.includes_id(&job.id)
                && search.matches(state, &[&job.id])
                && cx.authorize(ViewRunSpec, &job.id).is_ok()
        });
        found.extend(shown.map(|(id, ..)| *id));
    }
    let table = table(cx).without_heading().searchable(&[
        "running",
        "waiting",
        "failed",
        "succeeded",
        "stopped",
    ]);
    Ok(Page::section("Runs").with(rows(cx, table, found).await?))
}

/// The runs that haven't ended, oldest first.
pub(super) async fn queue(cx: Context<'_>) -> Outcome<Page> {
    let unfinished = |batch: &Batch, job: &Job| {
        let runs = job.active.iter().filter_map(|id| batch.run(*id).ok());
        Vec::from_iter(runs.map(|Run { info, .. }| {
            (info.id, state(info), info.spec.clone(), info.submitter.clone())
        }))
    };
    let (search, scope) = (Search::of(&cx.request.query), scope(cx.request));
    let all = cx.list(Native, String::new(), usize::MAX, unfinished).await?.into_iter().flatten();
    let found = all.filter(|(_, state, job, user)| {
        scope.includes_id(&job.id)
            && search.matches(state, &[&job.id, user.as_deref().unwrap_or_default()])
    });
    let mut found = Vec::from_iter(found.map(|(id, ..)| id));
    found.sort_unstable();
    let table =
        table(cx).without_heading().searchable(&["running", "waiting"]).or("No job runs or waits.");
    Ok(Page::section("Queue").with(rows(cx, table, found).await?))
}

pub(super) fn table(cx: Context<'_>) -> Table<'_> {
    Table::new(
        &cx.request.query,
        "Runs",
        &["Run", "State", "Tasks", "Created", "Took", "Started by", "Message"],
    )
    .or("No runs yet.")
}

pub(super) async fn rows(cx: Context<'_>, table: Table<'_>, ids: Vec<RunId>) -> Outcome<Html> {
    let visible = ids[table.visible(ids.len())].to_vec();
    let read = move |batch: &mut Batch| {
        let runs = visible.into_iter().filter_map(|id| batch.run(id).ok());
        Ok(Vec::from_iter(runs.map(|run| (run.info.clone(), Waiting::of(batch, run)))))
    };
    let mut runs = cx.ask(read).await?;
    for (_, waiting) in &mut runs {
        waiting.complete(&cx.api.term.master).await;
    }
    let row = |(run, waiting): (RunInfo, Waiting)| {
        cells![
            Link::to(format!("{} #{}", run.spec.id, run.id), "/ui/run", &run.id.to_string()),
            show::state(state(&run)),
            show::described(progress(&run), &show::size(run.spec.task.cpus, run.spec.task.mem)),
            time(Some(run.created_at)),
            took(run.started_at, run.ended_at),
            run.submitter.as_deref().map_or_else(|| word(run.trigger), str::to_owned),
            waiting.reasons.first().map_or(run.message, Reason::to_string),
        ]
    };
    Ok(table.visible_rows(ids.len(), runs.into_iter().map(row).collect()))
}

pub(super) async fn show(cx: Context<'_>, id: RunId) -> Outcome<Page> {
    let read = move |batch: &mut Batch| {
        let run = batch.run(id)?;
        let attempts: Vec<Attempt> = run.attempts().into_iter().cloned().collect();
        Ok((
            run.info.clone(),
            attempts,
            Waiting::of(batch, run),
            run.wants_offer(),
            batch.rejected_agents(id),
        ))
    };
    let (run, attempts, mut waiting, wants_offer, mut rejected) = cx.ask(read).await?;
    let (job, query, term) = (&run.spec.id, &cx.request.query, &cx.api.term);
    cx.authorize(ViewRunSpec, job)?;
    waiting.complete(&term.master).await;
    rejected.retain(|_| !waiting.reasons.contains(&Reason::Quota));
    let waiting = waiting.lines();
    let post = |label, verb| Button::new(label, "POST", format!("/v1/batch/runs/{id}/{verb}"));
    let button = match run.ended_at {
        Some(_) => post("Run again", "retry").then("/ui/run?id={id}"),
        None => post("Stop", "stop").warn(format!("Stop run {id} of {job} and kill its tasks?")),
    };
    let rejected =
        Table::new(query, "Offers that don't fit", &["Agent", "Reason"]).rows(rejected, |agent| {
            cells![
                master_link(term, &agent.host, "agent", agent.id.as_str()),
                agent.reason.to_string()
            ]
        });
    let mut started = Vec::from_iter(attempts.iter().rev().filter(|it| it.started_at.is_some()));
    started.sort_by_key(|it| it.state != AttemptState::Failed);
    let named = |it: &Attempt| (run.task_id(it).to_string(), format!("{}.{}", it.index, it.number));
    let tasks = started.into_iter().map(named);
    let output = id_at_master(term, cx.request).map(|it| show::outputs(&it, tasks));
    let attempts = Table::new(
        query,
        "Attempts",
        &["Task and output", "State", "Agent", "Started", "Took", "Message"],
    )
    .sorted_rows(
        attempts,
        |it| it.state == AttemptState::Succeeded,
        |it| attempt(cx, &run, it),
    );
    Ok(Page::within("Jobs", format!("{job} #{id}"))
        .below([job_link(job)])
        .state(state(&run))
        .button(cx.authorize(UpdateRunSpec, job).is_ok(), button)
        .with(facts![
            ("Tasks", progress(&run)),
            ("Trigger", word(run.trigger)),
            ("Created", time(Some(run.created_at))),
            ("Took", took(run.started_at, run.ended_at)),
            ("Each task", show::size(run.spec.task.cpus, run.spec.task.mem)),
            ("Arguments", show::code(&run.parameters.args.join(" "))),
            ("Result", run.message),
        ])
        .with(html! {
            @if !waiting.is_empty() {
                p.notice.warn {
                    b { "Waiting: " } (waiting.join("; ")) ". "
                    @if wants_offer { (show::list(missing_offers_link(term))) }
                }
            }
        })
        .with(rejected)
        .with(attempts)
        .with(show::list(output))
        .script("task.js"))
}

fn attempt(cx: Context<'_>, run: &RunInfo, attempt: &Attempt) -> Vec<Html> {
    let (name, term) =
        (format!("Index {}, attempt {}", attempt.index, attempt.number), &cx.api.term);
    let state = show::state(&word(attempt.state));
    let Some(place) = &attempt.place else { return cells![name, state] };
    cells![
        master_link(term, &name, "task", run.task_id(attempt).as_str()),
        state,
        master_link(term, &place.host, "agent", &place.agent),
        time(attempt.started_at),
        took(attempt.started_at, attempt.ended_at),
        attempt.message,
    ]
}

fn progress(run: &RunInfo) -> Html {
    let [succeeded, failed, all] = [run.succeeded, run.failed, run.completions()].map(f64::from);
    show::bar(
        &format!("{} of {} done", show::number(succeeded), show::number(all)),
        &[("good", succeeded), ("bad", failed)],
        all,
    )
}

fn took(start: Option<Millis>, end: Option<Millis>) -> String {
    let Some(seconds) = start.zip(end).map(|(start, end)| (end - start).max(0) as f64 / 1e3) else {
        return String::new();
    };
    let (unit, size) = [("h", 3_600.0), ("min", 60.0)]
        .into_iter()
        .find(|(_, size)| seconds >= *size)
        .unwrap_or(("s", 1.0));
    format!("{:.1}\u{a0}{unit}", seconds / size)
}

/// A variant's name in the API.
fn word(variant: impl serde::Serialize) -> String {
    json!(variant).as_str().unwrap_or_default().to_owned()
}

pub(super) fn time(at: Option<Millis>) -> Html {
    show::list(at.map(|at| show::time(Timestamp::from_millis(at.unsigned_abs()))))
}

pub(super) fn link(id: RunId) -> Link {
    Link::to(format!("#{id}"), "/ui/run", &id.to_string())
}

pub(super) fn job_link(id: &str) -> Link {
    Link::to(id, "/ui/job", id)
}
