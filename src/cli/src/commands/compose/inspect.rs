//! `ps` and `logs`: the tasks of a project.

use std::collections::BTreeSet;

use meros_draft::json::{items, text};
use meros_draft::ports::{ingress_ports, local_ports};
use meros_services::labels::PRIVATE;
use serde_json::Value;

use super::cluster::{read_group, service_of};
use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::cluster::services::Services;
use crate::cluster::target::Target;
use crate::cluster::tasks::short_name;
use crate::commands::logs;
use crate::failure::Failure;
use crate::output::listing::Listing;
use crate::output::table::Table;
use crate::output::terminal::escape;

#[derive(Debug, clap::Args)]
pub(super) struct LogFlags {
    /// Print only the output of this service
    #[arg(short, long, value_name = "NAME")]
    service: Vec<String>,
    #[command(flatten)]
    options: logs::Options,
    #[command(flatten)]
    cluster: Cluster,
}

pub(super) async fn ps(id: &str, Listing { cluster, format, .. }: Listing) -> Result<(), Failure> {
    let apps = services(&cluster, id).await?;
    if format.is_data() {
        format.print(&apps.into());
        return Ok(());
    }
    let mut table = Table::new(&["SERVICE", "TASK", "STATE", "HEALTH", "AGENT", "PORTS"])
        .wide(format, &["IMAGE", "VERSION"]);
    for app in &apps {
        let name = service_of(app).unwrap_or_default();
        let image = text(&app["container"]["docker"]["image"]);
        let mut row = |cells: [&str; 5], version: &Value| {
            let all = [&[name][..], &cells, &[image, text(version)]].concat();
            table.row(all.into_iter().map(str::to_owned).collect());
        };
        // An ended task only stands for its volumes.
        let tasks = Vec::from_iter(items(&app["tasks"]).filter(|it| it["state"] != "TASK_KILLED"));
        for task in &tasks {
            let (id, ports) = (short_name(text(&task["id"])), ports(app, task));
            row(
                [&id, text(&task["state"]), health(app, task), text(&task["host"]), &ports],
                &task["version"],
            );
        }
        match app["instances"].as_u64().unwrap_or(0).saturating_sub(tasks.len() as u64) {
            0 if tasks.is_empty() => row(["-", "suspended", "", "", ""], &app["version"]),
            0 => {}
            missing => row([&format!("{missing} missing"), "waiting", "", "", ""], &app["version"]),
        }
    }
    table.print(&format!("{id} has no services; `meros compose up` starts them"));
    // The command also works without a master.
    if let Ok(all) = Services::read(&Api::master(&cluster.master)).await {
        for problem in
            BTreeSet::from_iter(apps.iter().flat_map(|app| all.problems_of(text(&app["id"]))))
        {
            errln!("warning: {}", escape(&problem));
        }
    }
    Ok(())
}

fn health(app: &Value, task: &Value) -> &'static str {
    match items(&task["healthCheckResults"]).map(|result| result["alive"] == true).min() {
        Some(true) => "healthy",
        Some(false) => "unhealthy",
        None if items(&app["healthChecks"]).len() > 0 => "starting",
        None => "",
    }
}

/// `*:8080->80/tcp` on all agents, or else `31005->80/tcp` on the task's; `80/tcp` for a private port.
fn ports(app: &Value, task: &Value) -> String {
    let mappings = items(&app["container"]["portMappings"]).zip(items(&task["ports"]));
    let shown = mappings.map(|(mapping, host_port)| {
        let lists = [
            ("*", Vec::from_iter(ingress_ports(mapping))),
            ("127.0.0.1", local_ports(mapping).collect()),
        ];
        let lists = lists.iter().filter(|(_, ports)| !ports.is_empty());
        let from = match Vec::from_iter(
            lists.map(|(host, ports)| format!("{host}:{}", ports.join(","))),
        ) {
            published if !published.is_empty() => format!("{}->", published.join(",")),
            _ if mapping["labels"][PRIVATE] == "true" => String::new(),
            _ => format!("{host_port}->"),
        };
        format!("{from}{}/{}", mapping["containerPort"], text(&mapping["protocol"]))
    });
    Vec::from_iter(shown).join(", ")
}

/// Prints both streams of all running tasks; of a service without one, those of the last that ended.
pub(super) async fn logs(id: &str, flags: LogFlags) -> Result<(), Failure> {
    let mut apps = services(&flags.cluster, id).await?;
    let is = |app: &Value, name: &String| service_of(app) == Some(name);
    if let Some(name) = flags.service.iter().find(|name| !apps.iter().any(|app| is(app, name))) {
        return Err(Failure::new(format!("{id} has no service {name:?}"))
            .hint("`meros compose ps` lists them"));
    }
    apps.retain(|app| flags.service.is_empty() || flags.service.iter().any(|name| is(app, name)));
    let targets = apps.iter().map(|app| Target::App(text(&app["id"]).to_owned())).collect();
    match logs::print_services(&Api::master(&flags.cluster.master), targets, &flags.options).await?
    {
        true => Ok(()),
        false => Err(Failure::new(format!("{id} has no tasks"))
            .hint("`meros compose ps` shows its services")),
    }
}

async fn services(cluster: &Cluster, id: &str) -> Result<Vec<Value>, Failure> {
    let group = read_group(&Api::marathon(&cluster.marathon), id).await?;
    Ok(items(&group["apps"]).filter(|app| service_of(app).is_some()).cloned().collect())
}
