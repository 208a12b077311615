//! `meros app show`: an app or pod with its tasks, or a group with its members.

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
use meros_draft::ordered;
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
            let (status, definition) =
                (Status::of(marathon, &found.id).await?, found.definition.clone());
            let state = found.state(marathon).await?;
            let mut networks =
                Vec::from_iter(meros_draft::networks::names(&definition["networks"]));
            let members = match networks.is_empty() {
                true => Members::default(),
                false => Members::read(&Api::master(master)).await,
            };
            if !members.includes(master, state.id(), &networks).await {
                networks.clear();
            }
            print_facts(&state, &status, &definition, &networks);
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

fn print_facts(state: &AppState, status: &Status, definition: &Value, networks: &[&str]) {
    let (app, own) = (&state.app, |value| text(value).to_owned());
    let args = || Vec::from_iter(items(&app["args"]).map(text)).join(" ");
    let [cpus, mem, disk] =
        ["cpus", "mem", "disk"].map(|key| number(app[key].as_f64().unwrap_or(0.0)));
    let is_starting = |task: &&Value| {
        text(&task["state"]).ends_with("STAGING") || task["state"] == "TASK_STARTING"
    };
    let (wanted, starting) = (state.wanted(), items(&app["tasks"]).filter(is_starting).count());
    facts::print([
        ("id", own(&app["id"])),
        ("state", status.state.clone()),
        ("version", own(&app["version"])),
        ("image", own(&app["container"]["docker"]["image"])),
        ("command", app["cmd"].as_str().map_or_else(args, str::to_owned)),
    ]);
    facts::print(items(&definition["containers"]).map(|it| ("container", container(it))));
    facts::print([
        ("each", format!("{cpus} cpus, {mem} MiB memory, {disk} MiB disk")),
        ("networks", networks.join(", ")),
        ("instances", format!("{wanted} wanted, {} running, {starting} starting", status.running)),
        ("restarts", restarts(status).unwrap_or_default()),
        ("update", updated([&app["progress"]]).unwrap_or_default()),
    ]);
    facts::print(status.notes());
    let volumes = removal::persistent_volumes(definition);
    facts::print(volumes.iter().map(|volume| ("volume", format!("{volume}, persistent"))));
    let lists = [&definition["container"]["volumes"], &definition["volumes"]];
    let named = lists.into_iter().flat_map(meros_draft::named_volumes::names);
    facts::print(named.map(|name| ("volume", name.to_owned())));
    if items(&app["healthChecks"]).next().is_some() {
        let (healthy, unhealthy) = (&app["tasksHealthy"], &app["tasksUnhealthy"]);
        facts::print([("health", format!("{healthy} healthy, {unhealthy} unhealthy"))]);
    }
    if ordered::settings(&app["labels"]).is_some() {
        facts::print([("waiting", own(&app["progress"]["waitsFor"]))]);
    }
    facts::print(state.reasons().into_iter().map(|reason| ("waiting", reason)));
    facts::print(items(&app["deployments"]).map(|it| ("deploying", own(&it["id"]))));
    if let ended @ Value::Object(_) = &app["lastTaskFailure"] {
        let [task, state, host, at, message] =
            ["taskId", "state", "host", "timestamp", "message"].map(|key| text(&ended[key]));
        facts::print([(
            "last end",
            format!("{} {state} on {host}, {}: {message}", shown_id(task), ago(at)),
        )]);
    }
}

/// `3, the last 12s ago`. `None` without any.
pub(super) fn restarts(status: &Status) -> Option<String> {
    let count = status.restarts.filter(|count| *count > 0)?;
    Some(format!("{count}, the last {}", ago(status.last_restart["at"].as_str()?)))
}

/// `NAME: IMAGE COMMAND`
fn container(container: &Value) -> String {
    let command = &container["exec"]["command"];
    let words =
        [&container["image"]["id"], &command["shell"]].into_iter().chain(items(&command["argv"]));
    format!(
        "{}: {}",
        text(&container["name"]),
        Vec::from_iter(words.filter_map(Value::as_str)).join(" ")
    )
}

/// During an update, a column tells the new tasks from the earlier ones.
fn print_tasks(state: &AppState, members: &Addresses, format: Format) {
    let tasks = || items(&state.app["tasks"]);
    let is_mixed = tasks().any(|task| task["version"].is_string() && !state.is_current(task));
    let mut sorted = Vec::from_iter(tasks());
    sorted.sort_by_key(|task| task["number"].as_u64());
    let mut headings = Vec::from_iter(tasks().any(|it| it["number"].is_u64()).then_some("NUMBER"));
    headings.extend(["TASK", "STATE", "AGENT", "ADDRESS", "STARTED"]);
    headings.extend(is_mixed.then_some("REVISION"));
    let mut table = Table::new(&headings);
    for task in sorted {
        let (id, host) = (text(&task["id"]), text(&task["host"]));
        let own = members.of(text(&task["slaveId"]), id);
        let ports = items(&task["ports"]).map(|port| format!("{host}:{port}"));
        let addresses = Vec::from_iter(own.into_iter().chain(ports));
        let mut row = Vec::from_iter(task["number"].as_u64().map(|it| it.to_string()));
        row.extend([
            if format.is_wide() { id.to_owned() } else { shown_id(id) },
            text(&task["state"]).to_owned(),
            host.to_owned(),
            addresses.join(" "),
            format.time(text(&task["startedAt"])),
        ]);
        row.extend(
            is_mixed.then(|| if state.is_current(task) { "new" } else { "earlier" }.to_owned()),
        );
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
