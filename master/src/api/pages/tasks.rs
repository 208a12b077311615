//! Lists of tasks, and the page of one.

use std::cmp::Reverse;

use maud::{Html, html};
use meros_master_core::{FrameworkView, Status, Task};
use meros_master_term::convert::{kept, task_status};
use meros_plugin_api::authz::Action;
use meros_proto::ids::ContainerId;
use meros_proto::task_state;
use meros_proto::time::Timestamp;
use meros_proto::v1::{self, TaskState};
use meros_runtime::tls::Party;
use meros_web::front::Announcement;
use meros_web::{Link, Page, Table, cells, facts, show, url};

use super::context::{Context, FrameworkTask, framework_link, size};
use super::frameworks::page_of;

const STATES: &[&str] = &[
    "staging",
    "starting",
    "running",
    "killing",
    "finished",
    "killed",
    "failed",
    "lost",
    "gone",
    "unreachable",
];

pub(super) fn list(cx: &Context) -> Page {
    Page::section("Tasks").with(rows(cx, table(cx).without_heading(), &mut cx.tasks()))
}

pub(super) fn table(cx: &Context) -> Table<'_> {
    cx.table("Tasks", &["Task", "State", "Since", "Framework", "Agent", "Resources"])
        .searchable(STATES)
        .or("No tasks.")
}

/// Live tasks first, then by their last change.
pub(super) fn rows<'a>(
    cx: &Context,
    table: Table<'_>,
    tasks: &mut dyn Iterator<Item = FrameworkTask<'a>>,
) -> Html {
    let found = tasks.filter(|(framework, task)| {
        cx.search.is_empty() || {
            // Marathon writes the app `/shop/web` as `shop_web`.
            let as_app = format!("/{}", task.id.as_str().replace('_', "/"));
            let texts = [&task.name, task.id.as_str(), &as_app, &framework.spec.name];
            cx.search.matches(&show::task_state(task.state), &texts)
        }
    });
    table.sorted_rows(
        found,
        |(_, task)| (task_state::is_terminal(task.state), changed_at(task).map(Reverse)),
        |(framework, task)| {
            cells![
                show::described(link(task), task.id.as_str()),
                show::state(&show::task_state(task.state)),
                show::list(changed_at(task).map(show::time)),
                framework_link(framework),
                cx.agent_link(&task.agent),
                size(&task.resources),
            ]
        },
    )
}

pub(super) fn show(cx: &Context) -> Page {
    let Some((framework, task)) = cx.task() else { return missing() };
    let may = |action| cx.viewer().may_on_task(action, &framework.spec, task);
    let info: v1::TaskInfo = kept(&task.info.unpack());
    let labels = info
        .labels
        .iter()
        .flat_map(|it| &it.labels)
        .map(|it| show::code(&format!("{}={}", it.key(), it.value())));
    let is_running = task.state == TaskState::TaskRunning;
    let healthy =
        task.statuses.last().and_then(|it| task_status(it).healthy).filter(|_| is_running);
    let history = cx.table("History", &["State", "Time", "Message"]).rows(
        task.statuses.iter().rev(),
        |status| {
            cells![
                show::state(&show::task_state(status.state())),
                show::time(status.timestamp()),
                crate::history::status_message(status)
            ]
        },
    );
    frame(cx, (framework, task), "Details")
        .script("task.js")
        .with(show::list(
            is_running.then(|| super::ports::of_task(cx, task, &info, &framework.spec.name)),
        ))
        .with(facts![
            ("Belongs to", show::list(owner(cx, framework, task))),
            ("Framework", framework_link(framework)),
            ("Agent", cx.agent_link(&task.agent)),
            ("Role", task.role),
            ("Resources", size(&task.resources)),
            (
                "Health",
                show::list(healthy.map(|is| show::state(if is { "healthy" } else { "unhealthy" })))
            ),
            (
                "Image",
                show::list(
                    info.container.as_ref().and_then(|it| it.docker.as_ref()?.image.as_ref())
                )
            ),
            ("Id", show::code(task.id.as_str())),
            ("Labels", show::list(labels)),
        ])
        .with(html! {
            @if is_running && may(Action::ViewContainer) {
                div.cards #usage data-keep { (show::card("Resource use", "…", "measuring")) }
            }
        })
        .with(history)
        .with(html! { @if may(Action::AccessSandbox) { (show::output()) } })
}

pub(super) fn missing() -> Page {
    Page::missing("task").with("The master remembers only the latest ended tasks.")
}

/// The heading and tabs that a task's pages share.
pub(super) fn frame(cx: &Context, (framework, task): FrameworkTask<'_>, current: &str) -> Page {
    let has_files = cx.viewer().may_on_task(Action::AccessSandbox, &framework.spec, task);
    let has_terminal =
        task.state == TaskState::TaskRunning && super::terminal::may_open(cx, (framework, task));
    let tabs = [
        ("Details", "/ui/task", true),
        ("Files", "/ui/task/files", has_files),
        ("Terminal", "/ui/task/terminal", has_terminal),
    ];
    let query = [("id", task.id.as_str()), ("framework", task.framework.as_str())];
    let page = Page::within("Tasks", name(task)).below(owner(cx, framework, task));
    page.state(&show::task_state(task.state)).with(html! {
        nav.tabs aria-label="Task" {
            @for (name, path, is_shown) in tabs {
                @if is_shown || name == current {
                    a href=(url(path, &query)) aria-current=[(name == current).then_some("page")] { (name) }
                }
            }
            small.clipped title=(task.id.as_str()) {
                @if let Some(agent) = cx.agent(&task.agent) { (agent.spec.hostname) " · " }
                (task.id.as_str())
            }
        }
    })
}

pub(super) fn container(task: &Task) -> Option<ContainerId> {
    let id = task.statuses.iter().find_map(|it| task_status(it).container_status?.container_id);
    ContainerId::from_proto(id.as_ref()).ok()
}

/// The app, run or job that a task of one of our frameworks belongs to.
fn owner(cx: &Context, framework: &FrameworkView, task: &Task) -> Option<Link> {
    let link = |text: &str, path, id: &str| page_of(cx, framework, text, &url(path, &[("id", id)]));
    let id = task.id.as_str();
    if Announcement::of(&kept(&framework.spec.raw))?.party == Party::Marathon {
        let app = meros_services::task::app_of(id)?;
        return link(&app, "/ui/app", &app);
    }
    // The ids of Chronos's jobs, of native ones, and of Metronome's.
    let parts = Vec::from_iter(id.rsplitn(5, if id.starts_with("ct:") { ':' } else { '.' }));
    match parts[..] {
        [run, job, _, _, "ct"] => link(&format!("{job} #{run}"), "/ui/run", run),
        [_, _, run, due, job] if due.parse::<u64>().is_ok() && run.parse::<u64>().is_ok() => {
            link(&format!("{job} #{run}"), "/ui/run", run)
        }
        _ => id.rsplit_once('_').and_then(|(job, _)| link(job, "/ui/job", job)),
    }
}

/// Marathon names a task of the app `/shop/web` `web.shop`, and begins its id with `shop_web`.
fn name(task: &Task) -> String {
    let app = meros_services::task::app_of(task.id.as_str());
    match app.filter(|app| Vec::from_iter(app[1..].rsplit('/')).join(".") == *task.name) {
        Some(app) => app,
        None if task.name.trim().is_empty() => task.id.to_string(),
        None => task.name.to_string(),
    }
}

pub(super) fn link(task: &Task) -> Link {
    Link::new(
        name(task),
        url("/ui/task", &[("id", task.id.as_str()), ("framework", task.framework.as_str())]),
    )
}

pub(super) fn changed_at(task: &Task) -> Option<Timestamp> {
    task.statuses.last().map(Status::timestamp)
}
