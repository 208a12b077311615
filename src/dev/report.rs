//! What `meros dev` prints.

use std::path::Path;

use meros_cli::{Api, Failure, Table, outln};
use serde::Deserialize;

use super::cluster::Cluster;

/// Prints the addresses of all roles, and those of the networks.
pub(super) fn addresses(cluster: &Cluster, networks: &str) {
    outln!("web UI    http://{}", cluster.master);
    outln!("master    http://{}", cluster.master);
    outln!("marathon  http://{}", cluster.marathon);
    for (index, agent) in cluster.agents.iter().enumerate() {
        outln!("agent {}   http://{agent}", index + 1);
    }
    if let Some(batch) = cluster.batch {
        outln!("batch     http://{batch}");
    }
    let [http, https] = cluster.gateway_ports;
    outln!("gateway   ports {http} and {https}, for apps with a --domain");
    outln!("networks  {networks}\n");
}

/// Prints how to deploy apps, when none were given.
pub(super) fn how_to_submit(cluster: &Cluster, stored_apps: usize) {
    match stored_apps {
        0 => outln!("no apps yet. Deploy some from another terminal:"),
        count => outln!("apps from the last run: {count}. Deploy more from another terminal:"),
    }
    outln!("  meros app run --marathon {} --name hello --cmd 'exec meros serve'", cluster.marathon);
    outln!("  meros app deploy --marathon {} APP.json", cluster.marathon);
    outln!(
        "  curl -X POST -H 'Content-Type: application/json' http://{}/v2/apps -d @APP.json",
        cluster.marathon
    );
    outln!("Ctrl-C stops the cluster");
}

/// Says that the temporary `folder` of a cluster with so many agents isn't removed.
pub(super) fn kept_volumes(folder: &Path, agents: u8) {
    let folder = folder.display();
    outln!(
        "the cluster has volumes, so its files stay until your system cleans its temporary ones"
    );
    outln!("  to go on:       meros dev --agents {agents} --work-dir {folder}");
    outln!("  to delete all:  rm -r {folder}");
}

#[derive(Debug, Deserialize)]
struct Tasks {
    tasks: Vec<Task>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Task {
    id: String,
    app_id: String,
    host: String,
    ports: Vec<u16>,
    state: String,
    slave_id: Option<String>,
}

/// Prints the instances of the apps, with their addresses.
pub(super) async fn instances(marathon: &Api, apps: &[String]) -> Result<(), Failure> {
    let mut tasks = marathon.get::<Tasks>("/v2/tasks").await?.tasks;
    tasks.retain(|task| apps.contains(&task.app_id));
    tasks.sort_by(|a, b| (&a.app_id, &a.host, &a.ports).cmp(&(&b.app_id, &b.host, &b.ports)));
    let mut table = Table::new(&["APP", "INSTANCE", "AGENT", "ADDRESS", "STATE"]);
    for task in tasks {
        let addresses: Vec<String> =
            task.ports.iter().map(|port| format!("http://{}:{port}", task.host)).collect();
        // An agent's id ends in its number: `…-S0`.
        let agent = task.slave_id.unwrap_or_default();
        let agent = agent.rsplit('-').next().unwrap_or_default().to_owned();
        table.row(vec![task.app_id, task.id, agent, addresses.join(" "), task.state]);
    }
    outln!();
    table.print("no instances");
    outln!("\nCtrl-C ends the tasks and stops the cluster");
    Ok(())
}
