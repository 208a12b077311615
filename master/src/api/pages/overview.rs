//! The cluster at a glance. Without ACLs it reads no live task, so that it can stay open all day.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Html, html};
use meros_proto::resources::{Resources, Scalar};
use meros_proto::v1::TaskState;
use meros_web::{Link, Page, cells, show};

use super::context::Context;
use super::{agents, attention, charts, frameworks, live, ports, tasks};
use crate::api::agent_states;
use crate::history::status_message;

const FAILURES_SHOWN: usize = 5;

pub(super) fn show(cx: &Context) -> Page {
    let states = agents_by_state(cx);
    let active = states.get("active").copied().unwrap_or(0);
    let tasks = cx.frameworks().map(|framework| cx.active_tasks_of(framework)).sum();
    let cards = [
        show::card(
            Link::new("Agents", "/ui/agents"),
            &show::count(states.values().sum()),
            format!("{} active", show::count(active)),
        ),
        show::card(Link::new("Tasks", "/ui/tasks"), &show::count(tasks), "starting or running"),
        allocation(cx, "CPUs", Resources::cpus, show::number),
        allocation(cx, "Memory", Resources::mem, show::mebibytes),
        allocation(cx, "Disk", Resources::disk, show::mebibytes),
    ];
    let current = cx.frameworks().filter(|it| frameworks::state(cx, it) != "removed");
    Page::section("Overview")
        .follows(live::OF_ALL)
        .with(html! { @if states.is_empty() { p.notice.warn { (agents::how_to_add(cx)) } } })
        .with(attention::list(cx))
        .with(ports::of_cluster(cx))
        .with(html! { div.cards { @for card in cards { (card) } } })
        .with(html! { @if !states.is_empty() { (charts::place(cx, &[])) } })
        .with(frameworks::rows(cx, frameworks::table(cx), current.collect()))
        .with(failures(cx))
}

fn agents_by_state(cx: &Context) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    agent_states::all(&cx.snapshot).for_each(|agent| *counts.entry(agent.state).or_default() += 1);
    counts
}

fn allocation(
    cx: &Context,
    name: &str,
    amount: fn(&Resources) -> Scalar,
    unit: fn(f64) -> String,
) -> Html {
    let total: f64 = cx.snapshot.agents.iter().map(|it| amount(&it.spec.resources).as_f64()).sum();
    let used = cx.snapshot.frameworks.iter().fold(0.0, |sum, it| sum + amount(&it.used).as_f64());
    if total == 0.0 {
        return Html::default();
    }
    show::card(
        format!("{name} allocated"),
        &format!("{:.0} %", used / total * 100.0),
        show::usage(used, total, unit),
    )
}

fn failures(cx: &Context) -> Html {
    let mut latest = Vec::new();
    for framework in cx.frameworks() {
        let failed = framework.completed_tasks.iter().rev().filter(|task| {
            !matches!(task.state, TaskState::TaskFinished | TaskState::TaskKilled)
                && cx.viewer().sees_task(&framework.spec, task)
        });
        latest.extend(failed.take(FAILURES_SHOWN));
    }
    latest.sort_by_key(|task| Reverse(tasks::changed_at(task)));
    latest.truncate(FAILURES_SHOWN);
    cx.table("Latest failures", &["Task", "State", "Message", "Agent", "Ended"]).rows(
        latest,
        |task| {
            cells![
                tasks::link(task),
                show::state(&show::task_state(task.state)),
                show::list(task.statuses.last().map(status_message)),
                cx.agent_link(&task.agent),
                show::list(tasks::changed_at(task).map(show::time)),
            ]
        },
    )
}
