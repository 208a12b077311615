//! The page of an app or pod.

use maud::{Html, html};
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::{Condition, Instance};
use meros_plugin_api::authz::Action;
use meros_service::pages::id_at_master;
use meros_web::{Button, Field, Link, Page, cells, chart, facts, show};
use serde_json::json;

use super::context::{Context, app_link, groups_above, kind, task_name};
use super::status::bar;
use super::{connections, deployments, waiting};
use crate::api::autoscaling;
use crate::api::preview::definition;
use crate::api::status::{self, Status};

pub(super) fn show(cx: &Context) -> Option<Page> {
    let app = cx.app()?;
    let status = cx.statuses().of(app);
    let (cpus, mem) = status::size(app);
    let dependencies = app.dependencies.iter().map(|id| {
        if cx.view.root.apps.contains_key(id) {
            app_link(id)
        } else {
            Link::to(id, "/ui/apps", id.as_str())
        }
    });
    let at_master = id_at_master(&cx.api.term, &cx.request);
    let [running, defined] = connections::programs(cx, app);
    let has_image = app.container.as_ref().is_some_and(|it| it.image().is_some());
    let page = Page::within("Apps", &app.id)
        .below(groups_above(&app.id))
        .state(status.state)
        .with(facts![
            ("Instances", bar(&status)),
            ("Restarts", show::count(status.restarts as usize)),
            ("Each", show::size(cpus, mem)),
            ("Role", app.role),
            ("Changed", show::time(app.version.timestamp())),
            ("Runs", running),
            ("Should run", defined),
            (
                "Command",
                show::list(has_image.then(|| show::command(app.cmd.as_deref(), &app.args)))
            ),
            ("Variables", show::list(app.env.keys().map(|it| show::code(it)))),
            ("Rolled back", cx.view.rollback_of(app).unwrap_or_default()),
            ("Route", status::route_notes(&cx.view, app).join("; ")),
            ("Depends on", show::list(dependencies)),
            ("Labels", show::labels(app.labels.iter().filter(|it| !it.0.starts_with("MEROS_")))),
        ])
        .with(html! {
            (autoscaling::panel(&cx.view, app).unwrap_or_default())
            (waiting::panel(cx, app))
            @for it in cx.view.deployments_of(&app.id) { (deployments::panel(cx, it)) }
        })
        .with(connections::list(cx, app))
        .with(show::list(at_master.as_ref().map(|framework| addresses(cx, app, framework))))
        .with(html! { @if at_master.is_some() { (chart::place(&[("app", app.id.as_str())])) } })
        .with(instances(cx, app))
        .with(show::list(at_master.as_ref().map(|framework| output(cx, app, framework, &status))))
        .script("task.js")
        .with(show::definition(&definition(app)));
    Some(with_buttons(cx, app, page))
}

fn with_buttons(cx: &Context, app: &RunSpec, page: Page) -> Page {
    let (id, may_update) = (&app.id, cx.may(Action::UpdateRunSpec, &app.id));
    let url = format!("/v2/{}{id}", kind(app));
    let scale_to = |label, count: u32| match app.pod {
        None => {
            // A partial update clears these unless it names them.
            let (current, mut body) = (definition(app), json!({"instances": count}));
            for field in ["executorResources", "resourceLimits"]
                .into_iter()
                .filter(|it| !current[it].is_null())
            {
                body[field] = current[field].clone();
            }
            Button::new(label, "PATCH", &url).body(body)
        }
        Some(_) => {
            let mut pod = definition(app);
            pod["scaling"] = json!({"kind": "fixed", "instances": count, "suspend": count == 0});
            Button::new(label, "PUT", &url).body(pod)
        }
    };
    let versions = cx.view.versions.get(id).into_iter().flat_map(|kept| kept.values().rev());
    let usual = versions.map(|it| it.instances).find(|count| *count > 0).unwrap_or(1);
    let is_up = !app.is_suspended();
    let scale = scale_to(if is_up { "Scale" } else { "Resume" }, usual)
        .ask(format!("How many instances of {id} should run?"))
        .field(Field::number(
            "Instances",
            if app.pod.is_some() { "/scaling/instances" } else { "/instances" },
        ));
    let restart = Button::new("Restart", "POST", format!("/v2/apps{id}/restart"))
        .ask(format!("Replace all instances of {id}, as an update does?"));
    let suspend = scale_to("Suspend", 0)
        .warn(format!("Stop all instances of {id}? Its definition and volumes stay."));
    let delete = Button::new("Delete", "DELETE", &url)
        .warn(format!("Delete {id} with its versions? Its data outside named volumes stays in the trash for a day."))
        .then("/ui/apps");
    page.button(may_update && !((app.global || app.autoscale.is_some()) && is_up), scale)
        .button(may_update, Link::to("Edit", "/ui/apps/edit", id.as_str()).as_button())
        .button(true, Link::to("Versions", "/ui/versions", id.as_str()).as_button())
        .button(may_update && is_up, restart)
        .button(may_update && is_up, suspend)
        .button(cx.may(Action::DeleteRunSpec, id), delete)
}

/// Those of the latest running instance.
fn addresses(cx: &Context, app: &RunSpec, framework: &str) -> Html {
    let running = cx.view.instances_of(&app.id).filter(|it| it.condition() == Condition::Running);
    let task =
        running.max_by_key(|it| it.spec.version).and_then(|it| it.task.as_ref()?.live_ids().next());
    show::addresses(framework, task.map(|id| id.as_str()))
}

/// Of the running instances, and of the one that failed last.
fn output(cx: &Context, app: &RunSpec, framework: &str, status: &Status) -> Html {
    let is_failing = matches!(status.state, "failed" | "failing");
    let failed = cx.view.failures.get(&app.id).filter(|_| is_failing).map(|it| &it.task);
    let running = cx.view.instances_of(&app.id).filter(|it| it.condition() == Condition::Running);
    let running = running.filter_map(|it| it.task.as_ref()).flat_map(|it| it.live_ids());
    let tasks = failed.into_iter().chain(running);
    show::outputs(framework, tasks.map(|id| (id.to_string(), task_name(id))))
}

fn instances(cx: &Context, app: &RunSpec) -> Html {
    let found = cx.view.instances_of(&app.id).filter(|it| {
        it.agent().is_some_and(|agent| {
            cx.search.is_empty()
                || cx.search.matches(&state(it), &[it.id.as_str(), &agent.hostname])
        })
    });
    let is_fine =
        |it: &Instance| it.condition() == Condition::Running && it.healthy() != Some(false);
    cx.table(
        "Instances",
        &["Task and output", "State", "Health", "Agent", "Ports", "Started", "Actions"],
    )
    .searchable(&[])
    .or("No instance runs.")
    .sorted_rows(found, |it| (is_fine(it), it.active_since()), |it| row(cx, app, it))
}

fn state(instance: &Instance) -> String {
    match &instance.task {
        Some(task) => show::task_state(task.condition.task_state()),
        None if instance.is_parked() => "stopped".to_owned(),
        None => "waiting".to_owned(),
    }
}

fn row(cx: &Context, app: &RunSpec, instance: &Instance) -> Vec<Html> {
    let (state, agent) =
        (show::state(&state(instance)), show::list(instance.agent().map(|it| cx.agent_link(it))));
    let Some(task) = &instance.task else { return cells!["Keeps its volumes", state, "", agent] };
    let host = &task.agent.hostname;
    let is_outdated = instance.spec.version < app.version_info.last_config_change;
    let cause = task
        .health
        .iter()
        .filter(|it| !it.is_alive())
        .find_map(|it| it.last_failure_cause.as_deref());
    let ports = task.ports.iter().map(|port| Link::new(port, format!("http://{host}:{port}/")));
    let kill = Button::new("Kill", "POST", "/v2/tasks/delete")
        .body(json!({"ids": [task.id.as_str()]}))
        .warn(format!("Kill this instance of {} on {host}? Another one replaces it.", app.id));
    cells![
        show::described(
            show::list(task.live_ids().map(|id| cx.task_link(id))),
            if is_outdated { "earlier version" } else { "" }
        ),
        state,
        show::list(
            status::health(instance)
                .map(|it| show::described(show::state(it), cause.unwrap_or_default()))
        ),
        agent,
        show::list(ports),
        show::list(task.started_at.map(show::time)),
        html! {
            @if cx.may(Action::UpdateRunSpec, &app.id) {
                div.buttons {
                    @if task.condition == Condition::Running {
                        @for id in task.live_ids() { (cx.terminal_link(id).as_button()) }
                    }
                    (kill)
                }
            }
        },
    ]
}
