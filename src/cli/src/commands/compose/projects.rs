//! `ls`: the projects of a cluster.

use std::collections::BTreeMap;

use meros_api::workload::Job;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::statuses::{Kind, Status};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use meros_proto::labels::COMPOSE_SERVICE;
use serde_json::json;

use super::running::Jobs;

pub(super) async fn list(
    batch: &Api,
    Listing { cluster, format, .. }: Listing,
) -> Result<(), Failure> {
    let mut apps = Status::within(&Api::marathon(&cluster.marathon), "/", "").await?;
    apps.retain(|it| {
        it.kind == Kind::App && it.labels.iter().any(|all| all.contains_key(COMPOSE_SERVICE))
    });
    let (all, jobs) = Jobs::read(&cluster, batch, "").await;
    jobs.warn_if_unread();

    let of_apps =
        apps.iter().map(|app| (app.id.trim_start_matches('/').to_owned(), app.state.as_str()));
    let of_jobs = all
        .iter()
        .filter(|job| job.labels.contains_key(COMPOSE_SERVICE))
        .map(|job| (job.id.replace('.', "/"), job_state(job)));
    let mut projects = BTreeMap::<String, BTreeMap<&str, usize>>::new();
    for (path, state) in of_apps.chain(of_jobs).filter(|(path, _)| namespace::lists(path)) {
        let project = path.rsplit_once('/').map_or(&*path, |it| it.0);
        *projects.entry(project.to_owned()).or_default().entry(state).or_default() += 1;
    }
    if format.is_data() {
        let all = projects.iter().map(|(name, states)| json!({"name": name, "services": states}));
        format.print(&all.collect());
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "SERVICES", "STATUS"]);
    for (name, states) in projects {
        let status =
            Vec::from_iter(states.iter().map(|(state, count)| format!("{state}({count})")));
        table.row(vec![name, states.values().sum::<usize>().to_string(), status.join(", ")]);
    }
    table.print("no projects; `meros compose up` starts one");
    Ok(())
}

/// That of its last run.
pub(super) fn job_state(job: &Job) -> &str {
    job.status["lastRun"]["state"].as_str().unwrap_or("suspended")
}
