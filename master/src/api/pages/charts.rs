//! The charts on the pages of apps, agents and the cluster.

use maud::{Html, html};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_master_usage::Selection;
use meros_master_usage_core::{Deployment, Metric};
use meros_web::chart::{self, Chart, Line, Style, Timeline, Unit};
use warp::reply::Response;

use super::context::Context;
use crate::api::Api;

/// For an agent or the cluster.
pub(super) fn place(cx: &Context, query: &[(&str, &str)]) -> Html {
    html! { @if Selection::permits_totals(&cx.api, &cx.request) { (chart::place(query)) } }
}

pub(super) async fn answer(api: &Api, request: &Request) -> Result<Response, Rejection> {
    let selection = Selection::read(api, &api.usage, request).await?;
    let mark = |it: &Deployment| (it.time, it.app.iter().map(|app| &*app.name).collect());
    let timeline = Timeline {
        start: selection.range.start(selection.now),
        step_secs: selection.range.step_secs(),
        steps: selection.range.steps(),
        zone_minutes: request.query.get("zone").and_then(|it| it.parse().ok()).unwrap_or(0),
        refresh: api.usage.interval,
        deployments: selection.deployments.iter().map(mark).collect(),
        charts: charts(&selection, request.query.filled("app").is_some()),
    };
    Ok(respond::body("text/html; charset=utf-8", timeline.render().into_string().into()))
}

/// Without those that have no values.
fn charts(selection: &Selection, is_app: bool) -> Vec<Chart> {
    let line = |name, style, metric| Line { name, style, values: selection.values(metric) };
    let resource = |used, allocated, host| {
        vec![
            line(if is_app { "used" } else { "tasks" }, Style::Area, used),
            line("allocated", Style::Limit, allocated),
            line("host", Style::Solid, host),
        ]
    };
    let restarts = line("restarts", Style::Bars, Metric::Restarts);
    let latencies = vec![
        line("p50", Style::Area, Metric::LatencyP50),
        line("p95", Style::Solid, Metric::LatencyP95),
        line("p99", Style::Dotted, Metric::LatencyP99),
    ];
    let all = [
        ("CPU cores", Unit::Cpus, resource(Metric::Cpus, Metric::CpusAllocated, Metric::HostCpus)),
        ("Memory", Unit::Mebibytes, resource(Metric::Mem, Metric::MemAllocated, Metric::HostMem)),
        if is_app {
            (
                "Instances",
                Unit::Count,
                vec![line("running", Style::Area, Metric::Instances), restarts],
            )
        } else {
            // Beside thousands of instances, a few restarts would be invisible.
            ("Restarts", Unit::Count, vec![restarts])
        },
        ("Requests", Unit::PerSecond, vec![line("at gateways", Style::Area, Metric::Requests)]),
        ("Errors", Unit::PerSecond, vec![line("status 5xx", Style::BadArea, Metric::Errors)]),
        ("Latency", Unit::Milliseconds, latencies),
    ];
    let all = all.into_iter().map(|(title, unit, lines)| Chart { title, unit, lines });
    all.filter(|chart| !chart.is_empty()).collect()
}
