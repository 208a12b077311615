//! Reads and prints what needs attention. The rules are those of the web pages: [`attention`].

use std::collections::BTreeMap;
use std::time::Duration;

use meros_api::masters::{Master, Masters};
use meros_api::plugins::MarathonPlugins;
use meros_cli_objects::network::Hosts;
use meros_cli_objects::{alert, backup, token, volume};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agent;
use meros_cli_shared::cluster::frameworks;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::quotas::Quotas;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::cluster::statuses::Status;
use meros_cli_shared::cluster::task_groups::Outside;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::ago;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job;
use meros_draft::json::{items, text};
use meros_sdk::http::StatusCode;
use meros_web::attention::{self, Problem};
use serde_json::{Value, json};

use crate::commands::{host, upgrade};

/// Of each kind, unless the table is wide.
const SHOWN_MAX: usize = 10;
/// Many clusters have no batch framework, and its port may be filtered.
const BATCH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<Problem>,
    /// What couldn't be read, and why.
    pub(super) unchecked: BTreeMap<&'static str, String>,
}

impl Findings {
    /// A server that isn't `expected` may not exist.
    fn take<T: Default>(
        &mut self,
        what: &'static str,
        read: Result<T, Failure>,
        expected: bool,
    ) -> T {
        read.unwrap_or_else(|failure| {
            let is_refused = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]
                .iter()
                .any(|it| failure.has_status(*it));
            if expected || is_refused {
                self.unchecked.insert(what, failure.what().to_owned());
            }
            T::default()
        })
    }
}

/// `marathon` is a failure if it hasn't answered before.
pub(super) async fn find(
    master: &Api,
    agents: &[Agent],
    marathon: Result<&Api, &Failure>,
    batch: &Api,
) -> Findings {
    let mut findings = Findings::default();
    let masters: Masters = findings.take("masters", master.get("/masters").await, false);
    let summary: Value = findings.take("frameworks", master.get("/state-summary").await, true);
    let apps = match marathon {
        Ok(marathon) => Status::all(marathon).await,
        Err(failure) => Err(Failure::new(failure.what())),
    };
    let apps = findings.take(
        "apps",
        apps,
        marathon.is_ok() || frameworks::runs(&summary, frameworks::MARATHON),
    );
    let jobs =
        findings.take("jobs", all_jobs(batch).await, frameworks::runs(&summary, frameworks::BATCH));
    let mut all = Vec::from_iter(masters.masters.iter().filter_map(of_master));
    all.extend(upgrade::problem(master).await);
    all.extend(host::problems(master).await);
    all.extend(meros_cli_images::image::problems(master).await);
    // A cause comes before its victims.
    all.extend(Quotas::read(master).await.attention());
    all.extend(of_agents(master, agents).await);
    // Mesos and earlier releases have no networks.
    let hosts = findings.take("networks", Hosts::read(master).await, false);
    all.extend(hosts.problems(agents));
    all.extend(hosts.gateways_without_tunnel(master).await);
    all.extend(items(&summary["frameworks"]).filter_map(of_framework));
    all.extend(Outside::all(master, &summary).await.iter().flat_map(Outside::problems));
    all.extend(missing_tokens(master, &summary).await);
    if let Ok(marathon) = marathon {
        // Members of a namespace may not see them.
        let MarathonPlugins { plugins } = marathon.get("/v2/plugins").await.unwrap_or_default();
        all.extend(plugins.into_iter().filter_map(|it| attention::of_plugin(&it.info)));
    }
    // The cluster's own problems concern every namespace.
    let workloads = apps.iter().filter_map(of_app).chain(jobs.iter().filter_map(of_job));
    all.extend(workloads.filter(|it| namespace::lists(&it.name)));
    all.extend(findings.take("volumes", volume::problems(master).await, false));
    all.extend(findings.take("backups", backup::list::problems(master).await, false));
    all.extend(findings.take("tokens", token::problems(master).await, false));
    all.extend(findings.take("receivers", alert::problems(master).await, false));
    all.extend(findings.take("routes", Routes::attention(master).await, false));
    Findings { problems: all, ..findings }
}

pub(super) fn print(Findings { problems: all, unchecked }: &Findings, format: Format) {
    let (mut table, mut left_out) =
        (Table::new(&["NEEDS ATTENTION", "KIND", "STATE", "DETAIL"]), 0);
    let mut counts = BTreeMap::<&str, usize>::new();
    for it in all {
        let count = counts.entry(it.kind).or_default();
        *count += 1;
        match *count <= SHOWN_MAX || format.is_wide() {
            true => table.row(vec![
                it.name.clone(),
                it.kind.into(),
                it.state.clone(),
                it.detail.clone(),
            ]),
            false => left_out += 1,
        }
    }
    outln!();
    for (what, why) in unchecked {
        outln!("{what} weren't checked: {}", escape(why));
    }
    if unchecked.is_empty() || !all.is_empty() {
        table.print("nothing needs attention");
    }
    if left_out > 0 {
        outln!("and {left_out} more, which `-o wide` lists");
    }
    if all
        .iter()
        .any(|it| !matches!(it.kind, "alert" | "backup" | "cluster" | "host" | "token" | "usage"))
    {
        outln!("`meros why NAME` explains");
    }
}

/// Prints a line for each job of a Compose project that has failed or waits.
pub(crate) async fn print_jobs_of(batch: &Api, project: &str) {
    let prefix = format!("{}.", project.trim_start_matches('/'));
    let jobs = all_jobs(batch).await.unwrap_or_default();
    let own = jobs.iter().filter_map(of_job).filter(|it| it.name.starts_with(&prefix));
    for Problem { name, state, detail, .. } in own {
        outln!("\n{}", escape(&format!("job {name}: {state}, {detail} (see `meros why {name}`)")));
    }
}

async fn all_jobs(batch: &Api) -> Result<Vec<Value>, Failure> {
    let jobs = tokio::time::timeout(BATCH_TIMEOUT, job::report::all(batch)).await;
    jobs.unwrap_or_else(|_| Err(Failure::new("the batch framework doesn't answer")))
}

fn of_master(master: &Master) -> Option<Problem> {
    attention::of_master(&master.address, master.active)
}

/// Only the list of hosts has the names of unreachable agents.
async fn of_agents(master: &Api, agents: &[Agent]) -> Vec<Problem> {
    let lacks_names = agents.iter().any(|it| it.hostname.is_empty());
    let hosts = if lacks_names { host::read(master).await.unwrap_or_default() } else { Vec::new() };
    let names = BTreeMap::from_iter(
        hosts.iter().flat_map(|host| host.agents.iter().map(|id| (id, &host.name))),
    );
    let of_agent = |agent: &Agent| {
        let name = names.get(&agent.id).copied().unwrap_or(&agent.hostname);
        attention::of_agent(&agent.id, name, &agent.state().to_string())
    };
    agents.iter().filter_map(of_agent).collect()
}

fn of_framework(it: &Value) -> Option<Problem> {
    attention::of_framework(text(&it["id"]), text(&it["name"]), it["connected"] != false)
}

/// Only the cluster's admin sees its tokens.
async fn missing_tokens(master: &Api, summary: &Value) -> Vec<Problem> {
    let absent =
        Vec::from_iter(items(&summary["frameworks"]).filter(|it| it["connected"] == false));
    if absent.is_empty() {
        return Vec::new();
    }
    let tokens: Value = master.get("/objects/tokens?namespace=default").await.unwrap_or_default();
    let own = items(&tokens).filter(|token| token["status"]["system"].is_string());
    let names = Vec::from_iter(own.map(|token| text(&token["name"]).to_owned()));
    absent.iter().filter_map(|it| attention::of_missing_token(text(&it["name"]), &names)).collect()
}

fn of_app(app: &Status) -> Option<Problem> {
    attention::of_app(&json!(app))
}

fn of_job(job: &Value) -> Option<Problem> {
    attention::of_job(job, ago)
}
