//! What happened lately. Built from the times in the snapshot, so that nothing is recorded for it.

use std::cmp::Reverse;

use maud::Html;
use meros_master_core::{FrameworkView, Status, Task};
use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;
use meros_web::{Page, cells, show};

use super::context::{Context, framework_link};
use super::{frameworks, tasks};
use crate::history::status_message;

enum Event<'a> {
    Task(&'a Task, &'a Status),
    Agent(&'a AgentId, &'static str),
    Framework(&'a FrameworkView, &'static str),
}

pub(super) fn list(cx: &Context) -> Page {
    let found =
        all(cx).into_iter().filter(|(_, event)| cx.search.is_empty() || is_found(cx, event));
    let table = cx
        .table("Events", &["Subject", "Event", "Time", "Message"])
        .without_heading()
        .searchable(&[])
        .or("Nothing has happened since this master was elected.");
    Page::section("Events").with(table.sorted_rows(
        found,
        |(at, _)| Reverse(*at),
        |(at, event)| row(cx, *at, event),
    ))
}

fn all(cx: &Context) -> Vec<(Timestamp, Event<'_>)> {
    let mut events = Vec::new();
    let mut add = |at: Option<Timestamp>, event| events.extend(at.map(|at| (at, event)));
    for (_, task) in cx.tasks() {
        task.statuses.iter().rev().for_each(|it| add(Some(it.timestamp()), Event::Task(task, it)));
    }
    for agent in &cx.snapshot.agents {
        add(Some(agent.registered), Event::Agent(&agent.id, "registered"));
        add(agent.reregistered, Event::Agent(&agent.id, "registered again"));
        add(agent.draining_since, Event::Agent(&agent.id, "draining"));
    }
    for (agent, since) in &cx.snapshot.unreachable_agents {
        add(Some(*since), Event::Agent(agent, "unreachable"));
    }
    for it in cx.frameworks() {
        add((!it.recovered).then_some(it.registered), Event::Framework(it, "subscribed"));
        add(it.reregistered, Event::Framework(it, "subscribed again"));
        add(
            it.unregistered.filter(|_| !it.connected),
            Event::Framework(it, frameworks::state(cx, it)),
        );
    }
    events
}

fn is_found(cx: &Context, event: &Event<'_>) -> bool {
    match event {
        Event::Task(task, status) => cx
            .search
            .matches(&show::task_state(status.state()), &["task", &task.name, task.id.as_str()]),
        Event::Agent(id, what) => cx.search.matches(
            what,
            &["agent", id.as_str(), cx.agent(id).map_or("", |it| &it.spec.hostname)],
        ),
        Event::Framework(it, what) => cx.search.matches(what, &["framework", &it.spec.name]),
    }
}

fn row(cx: &Context, at: Timestamp, event: &Event<'_>) -> Vec<Html> {
    let (kind, subject, what, message) = match *event {
        Event::Task(task, status) => {
            ("Task", tasks::link(task), show::task_state(status.state()), status_message(status))
        }
        Event::Agent(id, what) => ("Agent", cx.agent_link(id), what.into(), String::new()),
        Event::Framework(it, what) => ("Framework", framework_link(it), what.into(), String::new()),
    };
    cells![maud::html! { (kind) " " (subject) }, show::state(&what), show::time(at), message]
}
