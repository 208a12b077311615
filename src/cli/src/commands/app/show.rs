//! `meros app show`: one app with its tasks.

use serde::Deserialize;
use serde_json::Value;

use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::numbers::number;
use crate::output::table::Table;
use crate::output::terminal::{escape, escape_lines};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct App {
    id: String,
    instances: u64,
    tasks_running: u64,
    tasks_staged: u64,
    tasks_healthy: u64,
    tasks_unhealthy: u64,
    health_checks: Vec<Value>,
    cpus: f64,
    mem: f64,
    disk: f64,
    cmd: Option<String>,
    args: Vec<String>,
    container: Container,
    version: String,
    deployments: Vec<Deployment>,
    last_task_failure: Option<Ended>,
    tasks: Vec<Task>,
}

/// What runs in containers, of an app or a list of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Container {
    docker: Docker,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Docker {
    image: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
struct Deployment {
    id: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Ended {
    task_id: String,
    state: String,
    message: String,
    host: String,
    timestamp: String,
}

/// A task of an app.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Task {
    id: String,
    state: String,
    host: String,
    ports: Vec<u16>,
    started_at: Option<String>,
}

/// Prints an app.
pub(super) async fn run(marathon: &Api, id: &str, format: Format) -> Result<(), Failure> {
    let state = super::find(marathon, id).await?;
    let (reasons, value) = (state.reasons(), state.app);
    if format.is_data() {
        format.print(&value);
        return Ok(());
    }
    let progress = crate::cluster::deployment::updated([&value["progress"]]);
    let volumes = super::removal::persistent_volumes(&value);
    let app: App =
        serde_json::from_value(value).map_err(|error| Failure::new(error.to_string()))?;
    let command = app.cmd.clone().unwrap_or_else(|| app.args.join(" "));
    outln!("id         {}", app.id);
    outln!("version    {}", app.version);
    if let Some(image) = app.container.image() {
        outln!("image      {}", escape(image));
    }
    if !command.is_empty() {
        outln!("command    {}", escape_lines(&command).replace('\n', "\n           "));
    }
    outln!(
        "each       {} cpus, {} MiB memory, {} MiB disk",
        number(app.cpus),
        number(app.mem),
        number(app.disk)
    );
    outln!(
        "instances  {} wanted, {} running, {} starting",
        app.instances,
        app.tasks_running,
        app.tasks_staged
    );
    if let Some(progress) = progress {
        outln!("update     {progress}");
    }
    for volume in volumes {
        outln!("volume     {}, persistent", escape(&volume));
    }
    if !app.health_checks.is_empty() {
        outln!("health     {} healthy, {} unhealthy", app.tasks_healthy, app.tasks_unhealthy);
    }
    for reason in reasons {
        outln!("waiting    {}", escape(&reason));
    }
    for deployment in &app.deployments {
        outln!("deploying  {}", deployment.id);
    }
    if let Some(ended) = &app.last_task_failure {
        outln!(
            "last end   {} {} on {} at {}: {}",
            ended.task_id,
            ended.state,
            ended.host,
            ended.timestamp,
            escape(&ended.message)
        );
    }
    outln!();
    print_tasks(app.tasks);
    Ok(())
}

impl Container {
    /// The image, if there is one.
    pub(super) fn image(&self) -> Option<&str> {
        self.docker.image.as_deref()
    }
}

fn print_tasks(tasks: Vec<Task>) {
    let mut table = Table::new(&["TASK", "STATE", "AGENT", "ADDRESS", "STARTED"]);
    for task in tasks {
        let addresses: Vec<String> =
            task.ports.iter().map(|port| format!("{}:{port}", task.host)).collect();
        let started = task.started_at.unwrap_or_default();
        table.row(vec![task.id, task.state, task.host, addresses.join(" "), started]);
    }
    table.print("no tasks");
}
