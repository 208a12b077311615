//! `meros app why`: what an app or pod waits for, why each agent was turned down, and what a crashed task said.

use std::collections::BTreeSet;

use meros_api::apps::{DeploymentId, TaskFailure};
use meros_api::reason::Reason;
use meros_api::workload::Workload;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents, State, short_agent_id};
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::demand::Demands;
use meros_cli_shared::cluster::deployment::{decisions, running, state, updated};
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::marathon::Info;
use meros_cli_shared::cluster::pulls::Pulls;
use meros_cli_shared::cluster::quotas::Quotas;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::cluster::services::Services;
use meros_cli_shared::cluster::statuses::{Kind, Status};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::task;
use meros_proto::phrase::NOT_LAUNCHED;
use serde_json::json;

const AGENTS_NAMED_MAX: usize = 5;
/// For members of namespaces, and for agents that can't be reached.
const UNSEEN_PULLS: &str =
    "a task that is starting may wait for its image; its agent doesn't show you the progress";

pub async fn run(cluster: &Cluster, found: Found, format: Format) -> Result<(), Failure> {
    let marathon = Api::marathon(&cluster.marathon);
    if found.kind != Kind::Group {
        return explain(cluster, &marathon, found, format).await;
    }
    let mut members = Status::within(&marathon, &found.id, "").await?;
    members.retain(|it| it.kind != Kind::Group);
    let count = members.len();
    if !format.is_data() {
        members.retain(|it| !matches!(&*it.state, "running" | "idle" | "completed" | "suspended"));
        outln!("{}: {} of {count} apps and pods are as requested", found.id, count - members.len());
    }
    for member in members {
        let Some(member) = Found::read(&marathon, member.kind, &member.id).await? else { continue };
        if !format.is_data() {
            outln!();
        }
        explain(cluster, &marathon, member, format).await?;
    }
    Ok(())
}

async fn explain(
    cluster: &Cluster,
    marathon: &Api,
    found: Found,
    format: Format,
) -> Result<(), Failure> {
    let (master, id) = (Api::master(&cluster.master), found.id.as_str());
    let state = AppState::of(marathon, id).await?;
    let (AppState { status, details }, definition) = (&state, found.workload()?);
    let has_ports = definition.as_app().is_none_or(|app| app.ports().next().is_some());
    let port_problems = match has_ports && !details.tasks.is_empty() {
        // The command also works without a master.
        true => {
            Services::of_app(&master, id).await.map(|all| all.problems_of(id)).unwrap_or_default()
        }
        false => Vec::new(),
    };
    let route_problems = Routes::of_app(&master, id).await.problems();
    let network_problems =
        super::why_networks::problems(&cluster.master, &definition.networks(), &state).await;
    let holds = holds(&master, marathon, id).await;
    let absent = absent_agents(&master, &state, &definition).await;
    let agents = details.tasks.iter().map(|task| task.agent_id.as_str());
    let agents = agents.chain(status.last_task_failure.iter().map(|it| it.slave_id.as_str()));
    let usage_problems = Quotas::read(&master).await.concerning(id, &Vec::from_iter(agents));
    let starting = details.tasks.iter().filter(|task| task.is_starting());
    let starting = starting.map(|task| task.agent_id.as_str()).collect();
    let pulls = Pulls::current(&cluster.master, starting, &state.images()).await;
    let crashed = crashed_task(&state);
    let last_lines = match crashed {
        Some(task) => task::show::last_lines(&master, task).await,
        None => Vec::new(),
    };
    if format.is_data() {
        format.print(&json!({
            "id": id,
            "asRequested": details.is_as_requested,
            "reasons": Vec::from_iter(details.reasons.iter().map(|one| &one.message)),
            "details": details,
            "progress": status.progress,
            "portProblems": port_problems,
            "routeProblems": route_problems,
            "networkProblems": network_problems,
            "usageProblems": usage_problems,
            "demand": holds,
            "lastTaskFailure": status.last_task_failure,
            "state": status.state,
            "restarts": status.restarts,
            "autoscale": status.autoscale,
            "rolledBack": status.rolled_back,
            "routeNotes": status.route_notes,
            "absentAgents": absent,
            "pulls": pulls.unwrap_or_default(),
            "lastLines": last_lines,
        }));
        return Ok(());
    }
    print_counts(&state);
    let restarts = super::show::restarts(status).map(|it| format!("restarts: {it}"));
    // Otherwise it is among the reasons.
    let cause = last_failure(status).filter(|_| restarts.is_some() && details.is_as_requested);
    let cause = cause.map(|failure| {
        let unstarted_on = NOT_LAUNCHED.begins(&failure.message).then(|| failure.host.clone());
        Reason::LastFailure { app: id.to_owned(), why: failure.message.clone(), unstarted_on }
    });
    let lines = updated(&status.progress)
        .into_iter()
        .chain(state.reasons().map(str::to_owned))
        .chain(pulls.unwrap_or_else(|| vec![UNSEEN_PULLS.to_owned()]))
        .chain(restarts)
        .chain(cause.as_ref().map(Reason::to_string))
        .chain(
            [usage_problems, route_problems, absent, port_problems, network_problems, holds]
                .concat(),
        );
    lines.for_each(|line| outln!("  {}", escape(&line)));
    if let Some(left) = details.next_try_in_seconds {
        outln!("  next try in {left} s; `meros app retry {id}` starts it at once");
    }
    print_deployments(marathon, status).await;
    if !details.turned_down.is_empty() {
        print_agents(&state);
    }
    task::show::print_quote(crashed.unwrap_or_default(), &last_lines);
    Ok(())
}

fn print_counts(state: &AppState) {
    let (id, up, wanted) = (state.id(), state.serving().count(), state.details.wanted);
    match state.count_earlier_up() {
        _ if state.status.state == "idle" => outln!("{id}: idle until the next request"),
        0 => outln!("{id}: {up} of {wanted} instances are up"),
        old => outln!(
            "{id}: {} of {wanted} instances are up, {old} with an earlier revision",
            up + old
        ),
    }
    state.status.notes().iter().for_each(|(name, note)| outln!("  {name}: {}", escape(note)));
    if let count @ 1.. = state.details.completed {
        outln!("  {count} exited with 0, which ends an instance under the app's restart policy");
        outln!("  `meros app restart {id}` runs it again");
    }
    state.giving_up().iter().flatten().for_each(|line| outln!("  {}", escape(line)));
}

async fn print_deployments(marathon: &Api, status: &Status) {
    for DeploymentId { id } in status.deployments.iter().flatten() {
        let all = running(marathon).await.unwrap_or_default();
        match all.iter().find(|it| it.id == *id).and_then(|it| Some((it, decisions(it)?))) {
            Some((paused, hint)) => {
                outln!("  deployment {id} is {}\n  {hint}", escape(&state(paused)));
            }
            None => outln!("  deployment {id} is under way"),
        }
    }
}

/// Prints the last lines of one task for each app that isn't well: of one that has failed since the change at
/// `version`, or else of an unhealthy one.
pub(super) async fn quote_failed(cluster: &Cluster, apps: &[String], version: &str) {
    let (master, marathon) = (Api::master(&cluster.master), Api::marathon(&cluster.marathon));
    let all = AppState::read(&marathon, &apps.iter().cloned().collect()).await;
    for AppState { status, details } in all.unwrap_or_default() {
        let failure = status.last_task_failure.filter(|failure| *failure.timestamp >= *version);
        let unhealthy = details.tasks.into_iter().find(|task| task.is_running() && !task.is_alive);
        if let Some(task) = failure.map(|failure| failure.task_id).or(unhealthy.map(|task| task.id))
        {
            task::show::print_quote(&task, &task::show::last_lines(&master, &task).await);
        }
    }
}

/// The failure of the current revision's task that has ended last. Times of one format sort as text.
fn last_failure(status: &Status) -> Option<&TaskFailure> {
    status.last_task_failure.as_ref().filter(|failure| {
        failure.version >= status.changed_at
            && status.last_restart.iter().all(|restart| failure.timestamp >= restart.at)
    })
}

/// The task that ended last, unless the app has recovered from that.
fn crashed_task(AppState { status, details }: &AppState) -> Option<&str> {
    // A pod's failure names the container. Restarts also know tasks that exited with 0, or were unhealthy.
    let failed = last_failure(status).map(|failure| failure.task_id.as_str());
    let task = failed.or(status.last_restart.as_ref().map(|restart| restart.task_id.as_str()));
    task.filter(|_| status.state == "failing" || !details.is_as_requested)
}

/// The agents that its tasks can't rely on. While instances wait, also those that aren't offered, since Marathon
/// knows only those that are.
async fn absent_agents(master: &Api, state: &AppState, definition: &Workload) -> Vec<String> {
    let own = BTreeSet::from_iter(state.details.tasks.iter().map(|task| task.agent_id.as_str()));
    let waits = state.details.waiting > 0;
    let needs_docker = definition.as_app().is_some_and(|app| *app.container.engine == "DOCKER");
    let mut all = if waits || !own.is_empty() {
        Agents::troubled(master).await.unwrap_or_default()
    } else {
        Vec::new()
    };
    all.retain(|agent| match agent.state() {
        State::DockerDown if !needs_docker => false,
        State::DockerDown | State::Silent | State::Disconnected | State::Reconnecting => {
            waits || own.contains(&*agent.id)
        }
        _ => waits,
    });
    let line =
        |it: &Agent| Some(format!("agent {} is {}: {}", it.title(), it.state(), it.trouble()?));
    let mut lines = Vec::from_iter(all.iter().filter_map(line));
    if lines.len() > AGENTS_NAMED_MAX {
        let more = format!("{} more agents aren't active", lines.len() - AGENTS_NAMED_MAX);
        lines.splice(AGENTS_NAMED_MAX.., [more]);
    }
    lines
}

/// What the master holds or preempts for an app, and of it. Nothing if it doesn't say.
async fn holds(master: &Api, marathon: &Api, app: &str) -> Vec<String> {
    let Some(framework) = &Info::ask(marathon).await.framework_id else { return Vec::new() };
    let tasks = format!("{}.instance-", app.trim_start_matches('/').replace('/', "_"));
    let demands = Demands::read(master, framework).await.without_quotas();
    demands.sentences(app, |task| task.starts_with(&tasks))
}

fn print_agents(AppState { status, details }: &AppState) {
    let [cpus, mem, disk] = [status.cpus, status.mem, details.disk].map(number);
    outln!("\neach instance needs {cpus} cpus, {mem} MiB memory, {disk} MiB disk");
    details.requirements.iter().for_each(|requirement| outln!("and {}", escape(requirement)));
    let mut table =
        Table::new(&["AGENT", "HOST", "FREE CPUS", "MEM(MiB)", "DISK(MiB)", "TURNED DOWN"]);
    for agent in &details.turned_down {
        let mut row = vec![short_agent_id(&agent.agent_id).to_owned(), agent.host.clone()];
        row.extend([agent.cpus, agent.mem, agent.disk].map(number));
        row.push(agent.why.join(", "));
        table.row(row);
    }
    outln!();
    table.print("no agent was offered");
}
