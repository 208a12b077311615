//! Notices of published ports and virtual addresses that agents couldn't open, and of silent agents.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use meros_master_core::Task;
use meros_proto::ids::AgentId;
use meros_proto::services::Endpoint;
use meros_proto::v1;
use meros_services::liveness::Report;
use meros_services::routes;
use meros_services::task::RunningTask;
use meros_web::show;

use super::context::Context;

/// The most notices of a page, and the most agents of a notice.
const SHOWN_MAX: usize = 5;

pub(super) fn of_cluster(cx: &Context) -> Html {
    notices(cx, &cx.reports(), |frontend| is_visible(cx, frontend))
}

pub(super) fn of_agent(cx: &Context, agent: &AgentId) -> Html {
    let mut reports = cx.reports();
    reports.retain(|report| report.agent == agent.as_str());
    html! {
        @if reports.iter().any(|report| report.is_suspect) {
            p.notice.warn { "This agent is silent. Load balancers avoid its tasks where others remain." }
        }
        (notices(cx, &reports, |frontend| is_visible(cx, frontend)))
    }
}

pub(super) fn of_task(cx: &Context, task: &Task, info: &v1::TaskInfo, framework: &str) -> Html {
    let endpoint = endpoint(task, info, framework);
    let own = routes::of(&endpoint, &["*".to_owned()]).into_iter().map(|it| it.0.to_string());
    let own = BTreeSet::from_iter(own);
    notices(cx, &cx.reports(), |frontend| own.contains(frontend))
}

/// A task's names and ports, without its addresses.
pub(super) fn endpoint(task: &Task, info: &v1::TaskInfo, framework: &str) -> Endpoint {
    let (status, ports) = (&v1::TaskStatus::default(), &task.resources.ports());
    let (name, framework_name) = (task.name.to_string(), framework.to_owned());
    let named = Endpoint { name, framework_name, ..Endpoint::default() };
    RunningTask { info, status, ports, reported_ready: None }.endpoint(named)
}

/// A virtual address names its app, while any host can see which ports are published.
fn is_visible(cx: &Context, frontend: &str) -> bool {
    frontend.starts_with("*:") || cx.viewer().sees_everything()
}

fn notices(cx: &Context, reports: &[Report], is_wanted: impl Fn(&str) -> bool) -> Html {
    let mut agents = BTreeMap::<(&str, &str), Vec<AgentId>>::new();
    for report in reports.iter().filter(|it| !it.is_suspect) {
        for failed in report.heartbeat.failed.iter().filter(|it| is_wanted(&it.frontend)) {
            agents
                .entry((&failed.frontend, &failed.cause))
                .or_default()
                .extend(AgentId::parse(&report.agent));
        }
    }
    html! {
        @for ((frontend, cause), agents) in agents.iter().take(SHOWN_MAX) {
            p.notice.warn {
                (show::code(frontend)) " doesn't lead to its tasks on "
                @for (index, agent) in agents.iter().take(SHOWN_MAX).enumerate() {
                    @if index > 0 { ", " }
                    (cx.agent_link(agent))
                }
                @if agents.len() > SHOWN_MAX { " and " (agents.len() - SHOWN_MAX) " more" }
                ": " (cause)
            }
        }
        @if agents.len() > SHOWN_MAX {
            p.notice.warn { (show::code("meros service list")) " lists " (agents.len() - SHOWN_MAX) " more." }
        }
    }
}
