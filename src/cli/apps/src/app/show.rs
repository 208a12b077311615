//! `meros app show`: an app or pod with its tasks, or a group with its members.

use meros_api::apps::TaskFailure;
use meros_api::workload::{PodContainer, Volume, Workload};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::deployment::updated;
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::members::{Addresses, Members};
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::cluster::statuses::{Kind, Status};
use meros_cli_shared::cluster::tasks::shown_id;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::{ago, number};
use meros_cli_shared::output::table::Table;
use meros_draft::json::{items, text};
use serde_json::Value;

use super::{list, removal};

pub(super) async fn run(
    marathon: &Api,
    master: &str,
    found: Found,
    format: Format,
) -> Result<(), Failure> {
    match (found.kind, format.is_data()) {
        (Kind::Pod, true) => format.print(&marathon.get(&(found.path() + "::status")).await?),
        (_, true) => format.print(&found.definition),
        (Kind::Group, false) => {
            print_group(&found, Status::within(marathon, &found.id, "").await?, format);
        }
        (_, false) => {
            let (state, definition) = (AppState::of(marathon, &found.id).await?, found.workload()?);
            let mut networks = definition.networks();
            let members = match networks.is_empty() {
                true => Members::default(),
                false => Members::read(&Api::master(master)).await,
            };
            if !members.includes(master, state.id(), &networks).await {
                networks.clear();
            }
            print_facts(&state, &definition, &networks);
            let routes = Routes::of_app(&Api::master(master), state.id()).await;
            facts::print([
                ("url", routes.urls().join("\n")),
                ("problem", routes.problems().join("\n")),
            ]);
            outln!();
            print_tasks(&state, &members.into_addresses(), format);
        }
    }
    Ok(())
}

fn print_facts(state: &AppState, definition: &Workload, networks: &[&str]) {
    let AppState { status, details } = state;
    let [cpus, mem, disk] = [status.cpus, status.mem, details.disk].map(number);
    let (wanted, starting) =
        (details.wanted, details.tasks.iter().filter(|it| it.is_starting()).count());
    facts::print([
        ("id", status.id.clone()),
        ("state", status.state.clone()),
        ("version", status.version.clone()),
    ]);
    match definition {
        Workload::App(app) => facts::print([
            ("image", app.container.docker.image.to_string()),
            ("command", app.cmd.given().cloned().unwrap_or_else(|| app.args.join(" "))),
        ]),
        Workload::Pod(pod) => {
            facts::print(pod.containers.iter().map(|it| ("container", container(it))));
        }
        Workload::Job(_) => {}
    }
    facts::print([
        ("each", format!("{cpus} cpus, {mem} MiB memory, {disk} MiB disk")),
        ("networks", networks.join(", ")),
        ("instances", format!("{wanted} wanted, {} running, {starting} starting", status.running)),
        ("restarts", restarts(status).unwrap_or_default()),
        ("update", updated(&status.progress).unwrap_or_default()),
    ]);
    facts::print(status.notes());
    let volumes = removal::persistent_volumes(definition);
    facts::print(volumes.iter().map(|volume| ("volume", format!("{volume}, persistent"))));
    let named = definition.volumes().iter().filter_map(Volume::in_cluster);
    facts::print(named.map(|name| ("volume", name.to_owned())));
    if let Some(app) = definition.as_app().filter(|app| !app.health_checks.is_empty()) {
        let (healthy, unhealthy) = (&app.tasks_healthy, &app.tasks_unhealthy);
        facts::print([("health", format!("{healthy} healthy, {unhealthy} unhealthy"))]);
    }
    facts::print(state.reasons().map(|reason| ("waiting", reason.to_owned())));
    facts::print(status.deployments.iter().flatten().map(|it| ("deploying", it.id.clone())));
    if let Some(TaskFailure { task_id, state, host, timestamp, message, .. }) =
        &status.last_task_failure
    {
        let (task, ago) = (shown_id(task_id), ago(timestamp));
        facts::print([("last end", format!("{task} {state} on {host}, {ago}: {message}"))]);
    }
}

/// `3, the last 12s ago`. `None` without any.
pub(super) fn restarts(status: &Status) -> Option<String> {
    let last = status.last_restart.as_ref().filter(|_| status.restarts > 0)?;
    Some(format!("{}, the last {}", status.restarts, ago(&last.at)))
}

/// `NAME: IMAGE COMMAND`
fn container(container: &PodContainer) -> String {
    let command = &container.exec.command;
    let words =
        container.image.id.given().into_iter().chain(command.shell.given()).chain(&*command.argv);
    format!("{}: {}", container.name, Vec::from_iter(words.map(String::as_str)).join(" "))
}

/// During an update, a column tells the new tasks from the earlier ones.
fn print_tasks(state: &AppState, members: &Addresses, format: Format) {
    let mut tasks = Vec::from_iter(&state.details.tasks);
    tasks.sort_by_key(|task| task.number);
    // An ended task only stands for its volumes.
    let is_mixed = tasks.iter().any(|task| !task.is_current && task.state != "TASK_KILLED");
    let mut headings =
        Vec::from_iter(tasks.iter().any(|it| it.number.is_some()).then_some("NUMBER"));
    headings.extend(["TASK", "STATE", "AGENT", "ADDRESS", "STARTED"]);
    headings.extend(is_mixed.then_some("REVISION"));
    let mut table = Table::new(&headings);
    for task in tasks {
        let own = members.of(&task.agent_id, &task.id);
        let ports = task.ports.iter().map(|port| format!("{}:{port}", task.host));
        let mut row = Vec::from_iter(task.number.map(|number| number.to_string()));
        row.extend([
            if format.is_wide() { task.id.clone() } else { shown_id(&task.id) },
            task.state.clone(),
            task.host.clone(),
            Vec::from_iter(own.into_iter().chain(ports)).join(" "),
            format.time(task.started_at.as_deref().unwrap_or_default()),
        ]);
        row.extend(is_mixed.then(|| if task.is_current { "new" } else { "earlier" }.to_owned()));
        table.row(row);
    }
    table.print("no tasks");
}

fn print_group(group: &Found, mut all: Vec<Status>, format: Format) {
    let (own, definition) = (all.iter().find(|it| it.id == group.id), &group.definition);
    let listed = |key: &str, name: fn(&Value) -> &str| {
        Vec::from_iter(items(&definition[key]).map(name)).join(", ")
    };
    facts::print([
        ("id", group.id.clone()),
        ("state", own.map(|it| it.state.clone()).unwrap_or_default()),
        ("version", text(&definition["version"]).to_owned()),
        ("role", if definition["enforceRole"] == true { "enforced" } else { "" }.to_owned()),
        ("depends on", listed("dependencies", text)),
        ("groups", listed("groups", |it| text(&it["id"]))),
    ]);
    outln!();
    all.retain(|it| it.kind != Kind::Group);
    list::apps(&all, format).print("no apps or pods");
}
