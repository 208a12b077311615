//! Graphs of the dependencies between jobs: around one job, and of all.
//!
//! Invariant: jobs that the viewer may not see are removed first, so they neither appear nor connect others.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use meros_batch_core::Batch;
use meros_batch_core::spec::Dialect::Native;
use meros_batch_core::spec::ParentResult;
use meros_plugin_api::authz::Action::ViewRunSpec;
use meros_runtime::spawn::spawn_blocking;
use meros_service::http::ApiError;
use meros_web::graph::{self, Edge, Node};
use meros_web::{Page, Search, Table, show, url};

use super::jobs::{STATES, Summary, condition};
use crate::context::{Context, Outcome};

const GRAPH_JOBS_MAX: usize = 100;
const GRAPH_EDGES_MAX: usize = 400;
/// No further graph begins on a page that has this many jobs.
const PAGE_JOBS_MAX: usize = 300;
/// Read around one job. The viewer may see only some of them.
const READ_MAX: usize = 500;

struct Dependencies {
    jobs: Vec<Summary>,
    /// For each job, as indices.
    parents: Vec<Vec<usize>>,
    children: Vec<Vec<usize>>,
}

/// A graph for each group of connected jobs in which the search finds one.
pub(super) async fn all(cx: Context<'_>) -> Outcome<Page> {
    let search = Search::of(&cx.request.query);
    let jobs = cx.list(Native, String::new(), usize::MAX, Summary::of).await?;
    let graphs = render(jobs, move |all| all.found_by(&search)).await?;
    let form = Table::new(&cx.request.query, "Jobs", &[]).search_form(STATES);
    Ok(Page::within("Jobs", "Dependencies")
        .with(html! { div.toolbar { (form) (legend()) } (graphs) }))
}

/// Empty for a job without dependencies.
pub(super) async fn around(cx: Context<'_>, id: &str) -> Outcome<Html> {
    let (start, id) = (id.to_owned(), id.to_owned());
    let read = move |batch: &mut Batch| {
        let ids = nearest(start, READ_MAX, |id| {
            let parents =
                batch.job(id).into_iter().flat_map(|it| it.spec.after.jobs.iter().cloned());
            parents.chain(batch.children(id)).collect()
        });
        Ok(Vec::from_iter(
            ids.iter().filter_map(|id| Some(Summary::of(batch, batch.job(id).ok()?))),
        ))
    };
    let mut jobs = cx.ask(read).await?;
    jobs.retain(|job| cx.authorize(ViewRunSpec, &job.spec.id).is_ok());
    render(jobs, move |all| {
        let own = all.jobs.iter().position(|it| it.spec.id == id);
        let group = own.map(|it| all.group(it)).unwrap_or_default();
        html! {
            @if group.len() > 1 {
                div.toolbar { h2 { "Dependencies" } (legend()) }
                (all.draw(&group, |job| job.spec.id == id))
            }
        }
    })
    .await
}

async fn render(
    jobs: Vec<Summary>,
    draw: impl FnOnce(&Dependencies) -> Html + Send + 'static,
) -> Outcome<Html> {
    let drawn = spawn_blocking(move || draw(&Dependencies::between(jobs))).await;
    drawn.map_err(|_| ApiError::overloaded().into())
}

impl Dependencies {
    fn between(jobs: Vec<Summary>) -> Self {
        let index: BTreeMap<&String, usize> = jobs.iter().map(|it| &it.spec.id).zip(0..).collect();
        let (mut parents, mut children) =
            (vec![Vec::new(); jobs.len()], vec![Vec::new(); jobs.len()]);
        for (child, job) in jobs.iter().enumerate() {
            for &parent in job.spec.after.jobs.iter().filter_map(|id| index.get(id)) {
                parents[child].push(parent);
                children[parent].push(child);
            }
        }
        Self { jobs, parents, children }
    }

    /// `job` and all that are connected to it, the nearest first.
    fn group(&self, job: usize) -> Vec<usize> {
        nearest(job, usize::MAX, |it| [&self.parents[*it][..], &self.children[*it]].concat())
    }

    fn found_by(&self, search: &Search) -> Html {
        let is_found = |job: &Summary| search.matches(job.state, &[&job.spec.id]);
        let (mut seen, mut graphs, mut drawn, mut left_out) = (BTreeSet::new(), Vec::new(), 0, 0);
        for (at, job) in self.jobs.iter().enumerate() {
            if seen.contains(&at) || !is_found(job) {
                continue;
            }
            let group = self.group(at);
            match group.len() {
                1 => {}
                count if drawn >= PAGE_JOBS_MAX => left_out += count,
                count => {
                    graphs.push(self.draw(&group, |job| !search.is_empty() && is_found(job)));
                    drawn += count.min(GRAPH_JOBS_MAX);
                }
            }
            seen.extend(group);
        }
        html! {
            @if left_out > 0 {
                p.notice.busy { "The graphs of " (show::count(left_out)) " more jobs are left out. The search finds them." }
            }
            @for graph in &graphs { (graph) }
            @if graphs.is_empty() {
                p.empty {
                    @if search.is_empty() { "No job runs after another one." }
                    @else { "No job with dependencies matches the search." }
                }
            }
        }
    }

    /// Draws as many of the first jobs as fit, with all dependencies between them.
    fn draw(&self, group: &[usize], is_current: impl Fn(&Summary) -> bool) -> Html {
        let (mut shown, mut edge_count) = (BTreeSet::new(), 0);
        for &job in group.iter().take(GRAPH_JOBS_MAX) {
            let neighbours = self.parents[job].iter().chain(&self.children[job]);
            edge_count += neighbours.filter(|it| shown.contains(*it)).count();
            if edge_count > GRAPH_EDGES_MAX {
                break;
            }
            shown.insert(job);
        }
        // So the picture is the same on the page of each of its jobs.
        let mut shown = Vec::from_iter(shown);
        shown.sort_by_key(|it| &self.jobs[*it].spec.id);
        let index: BTreeMap<usize, usize> = shown.iter().copied().zip(0..).collect();
        let nodes = Vec::from_iter(shown.iter().map(|it| &self.jobs[*it]).map(|job| Node {
            name: &job.spec.id,
            state: job.state,
            url: url("/ui/job", &[("id", &job.spec.id)]),
            is_current: is_current(job),
        }));
        let mut edges = Vec::new();
        for (to, &job) in shown.iter().enumerate() {
            let on = self.jobs[job].spec.after.on;
            let tone = match on {
                ParentResult::Success => "",
                ParentResult::Failure => "bad",
                ParentResult::Either | ParentResult::Always => "warn",
            };
            for &from in self.parents[job].iter().filter_map(|it| index.get(it)) {
                let title =
                    format!("{} runs {}{}", nodes[to].name, condition(on), nodes[from].name);
                edges.push(Edge { from, to, tone, title });
            }
        }
        let first = &self.jobs[group[0]].spec.id;
        html! {
            (graph::draw(&format!("Jobs around {first}"), &nodes, &edges))
            @if shown.len() < group.len() {
                p.dim { "These are the " (shown.len()) " jobs nearest to " (first) ". Open another job to see those around it." }
            }
        }
    }
}

/// A breadth-first search that ends at `most` items.
fn nearest<T: Ord + Clone>(start: T, most: usize, neighbours: impl Fn(&T) -> Vec<T>) -> Vec<T> {
    let (mut seen, mut found, mut next) = (BTreeSet::from([start.clone()]), vec![start], 0);
    while next < found.len() && found.len() < most {
        let new = neighbours(&found[next]).into_iter().filter(|it| seen.insert(it.clone()));
        found.extend(new.take(most - found.len()));
        next += 1;
    }
    found
}

fn legend() -> Html {
    html! { small.edges { "Runs after" span { "success" } span.bad { "failure" } span.warn { "any result" } } }
}
