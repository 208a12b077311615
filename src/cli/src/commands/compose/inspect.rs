//! `ps` and `logs`: the tasks of a project.

use std::collections::{BTreeMap, BTreeSet};

use meros_api::jobs::Run;
use meros_api::workload::{App, Job, Task};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::{Api, TASK_RIGHTS};
use meros_cli_shared::cluster::services::Services;
use meros_cli_shared::cluster::statuses::Status;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::short_name;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job::run_path;
use meros_cli_tasks::logs;
use meros_compose::plan::service_of;
use meros_draft::ports::{ingress_ports, local_ports};
use meros_services::labels::PRIVATE;

use super::projects::job_state;
use super::running::Running;

#[derive(Debug, clap::Args)]
pub(super) struct LogFlags {
    /// The same as SERVICE
    #[arg(short, long, value_name = "NAME", hide = true)]
    pub(super) service: Vec<String>,
    /// The default
    #[arg(long, hide = true)]
    no_color: bool,
    #[command(flatten)]
    options: logs::Options,
    #[command(flatten)]
    pub(super) cluster: Cluster,
}

pub(super) async fn ps(
    running: &Running,
    batch: &Api,
    Listing { cluster, format, .. }: Listing,
) -> Result<(), Failure> {
    if format.is_data() {
        format.print(&running.definitions().into());
        return Ok(());
    }
    let headings = ["SERVICE", "TASK", "STATE", "HEALTH", "AGENT", "PORTS", "RESTARTS", "AGE"];
    let mut table = Table::new(&headings).wide(format, &["IMAGE", "VERSION"]);
    let marathon = Api::marathon(&cluster.marathon);
    let statuses = Status::within(&marathon, &running.id, "").await.unwrap_or_default();
    let restarts =
        BTreeMap::from_iter(statuses.iter().map(|it| (&*it.id, it.restarts.to_string())));
    for app in running.apps() {
        let (name, image) =
            (service_of(&app.labels).unwrap_or_default(), &app.container.docker.image);
        let restarts = restarts.get(app.id.as_str()).map_or("-", String::as_str);
        let mut row = |cells: [&str; 5], task: Option<&Task>| {
            let age = age_of(task.map_or("", |task| &task.staged_at));
            let version = task.map_or(&app.version, |task| &task.version);
            let all = [&[name][..], &cells, &[restarts, &age, image, version]].concat();
            table.row(all.into_iter().map(str::to_owned).collect());
        };
        // An ended task only stands for its volumes.
        let tasks = Vec::from_iter(app.tasks.iter().filter(|task| *task.state != "TASK_KILLED"));
        for task in &tasks {
            let (id, ports) = (short_name(&task.id), ports(app, task));
            row([&id, &task.state, health(app, task), &task.host, &ports], Some(task));
        }
        for (count, state) in [(*app.tasks_completed, "completed"), (*app.tasks_given_up, "failed")]
        {
            if count > 0 {
                row([&format!("{count} ended"), state, "", "", ""], None);
            }
        }
        let present = tasks.len() as u64 + *app.tasks_completed + *app.tasks_given_up;
        match app.instances.saturating_sub(present) {
            0 if present == 0
                && statuses.iter().any(|it| *app.id == it.id && it.state == "idle") =>
            {
                row(["-", "idle", "", "", ""], None);
            }
            0 if present == 0 => row(["-", "suspended", "", "", ""], None),
            0 => {}
            missing => row([&format!("{missing} missing"), "waiting", "", "", ""], None),
        }
    }
    for job in running.own_jobs() {
        table.row(job_row(batch, job).await);
    }
    let none = batch.none_of("services");
    table.print(&format!("{} has {none}; `meros compose up` starts them", running.id));
    // The command also works without a master.
    if let Ok(all) = Services::read(&Api::master(&cluster.master)).await {
        for problem in BTreeSet::from_iter(running.apps().flat_map(|app| all.problems_of(&app.id)))
        {
            errln!("warning: {}", escape(&problem));
        }
    }
    Ok(())
}

/// Its last run, and where that has launched last.
async fn job_row(batch: &Api, job: &Job) -> Vec<String> {
    let (name, run) = match job.state().last_run {
        None => ("-".to_owned(), Run::default()),
        Some(last) => {
            (format!("{}/{}", job.id, last.id), batch.get(&run_path(last.id)).await.unwrap_or(last))
        }
    };
    let host = run.attempts().rev().find_map(|it| it.host.as_deref()).unwrap_or_default();
    let (service, image) =
        (service_of(&job.labels).unwrap_or_default(), job.task.docker.image.as_str());
    let created = &run.created_at;
    [service, &name, job_state(job), "", host, "", "-", &age_of(created), image, created]
        .map(str::to_owned)
        .into()
}

fn health(app: &App, task: &Task) -> &'static str {
    match task.health_check_results.iter().map(|result| *result.alive).min() {
        Some(true) => "healthy",
        Some(false) => "unhealthy",
        None if !app.health_checks.is_empty() || *task.health_pending => "starting",
        None => "",
    }
}

/// `*:8080->80/tcp` on all agents, or else `31005->80/tcp` on the task's; `80/tcp` for a private port.
fn ports(app: &App, task: &Task) -> String {
    let mappings = app.container.port_mappings.iter().zip(&*task.ports);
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
            _ if mapping.labels.of(PRIVATE) == Some("true") => String::new(),
            _ => format!("{host_port}->"),
        };
        format!("{from}{}/{}", mapping.container_port, mapping.protocol)
    });
    Vec::from_iter(shown).join(", ")
}

/// Prints both streams of all running tasks; of a service without one, those of the last that ended.
pub(super) async fn logs(running: &Running, flags: LogFlags) -> Result<(), Failure> {
    let jobs = running.own_jobs().map(|job| Target::Job(job.id.to_string()));
    let targets = running.apps().map(|app| Target::App(app.id.to_string())).chain(jobs).collect();
    let master = Api::master(&flags.cluster.master);
    if logs::print_services(&master, targets, &flags.options).await? {
        return Ok(());
    }
    let hint = if master.is_authenticated() {
        TASK_RIGHTS
    } else {
        "`meros compose ps` shows its services"
    };
    Err(Failure::new(format!("{} has {}", running.id, master.none_of("tasks"))).hint(hint))
}
