//! `meros app why`: what an app or pod waits for, why each agent was turned down, and what a crashed task said.

use std::collections::BTreeSet;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents, State, short_agent_id};
use meros_cli_shared::cluster::apps::{AppState, completed, given_up, giving_up};
use meros_cli_shared::cluster::demand::Demands;
use meros_cli_shared::cluster::deployment::{RUNNING, decisions, state, updated};
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::pulls::Pulls;
use meros_cli_shared::cluster::quotas::Quotas;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::cluster::services::Services;
use meros_cli_shared::cluster::statuses::{Kind, Status};
use meros_cli_shared::cluster::waiting;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::task;
use meros_draft::json::{items, text};
use serde_json::{Value, json};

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
    let (master, is_pod) = (Api::master(&cluster.master), found.kind == Kind::Pod);
    let status = Status::of(marathon, &found.id).await?;
    let networks = found.definition["networks"].clone();
    let state = found.state(marathon).await?;
    let AppState { app, queued } = &state;
    let has_ports = is_pod
        || items(&app["container"]["portMappings"])
            .chain(items(&app["portDefinitions"]))
            .next()
            .is_some();
    let port_problems = match has_ports && items(&app["tasks"]).next().is_some() {
        // The command also works without a master.
        true => Services::of_app(&master, state.id())
            .await
            .map(|all| all.problems_of(state.id()))
            .unwrap_or_default(),
        false => Vec::new(),
    };
    let route_problems = Routes::of_app(&master, state.id()).await.problems();
    let network_problems = super::why_networks::problems(&cluster.master, &networks, app).await;
    let holds = holds(&master, marathon, state.id()).await;
    let absent = absent_agents(&master, &state).await;
    let hosts =
        items(&app["tasks"]).chain([&app["lastTaskFailure"]]).map(|it| text(&it["slaveId"]));
    let hosts = Vec::from_iter(hosts);
    let usage_problems = Quotas::read(&master).await.concerning(state.id(), &hosts);
    let starting = items(&app["tasks"])
        .filter(|it| ["TASK_STAGING", "TASK_STARTING", "STAGING"].contains(&text(&it["state"])));
    let starting = starting.map(|it| text(&it["slaveId"])).collect();
    let pulls = Pulls::current(&cluster.master, starting, &state.images()).await;
    let crashed = crashed_task(&state, &status);
    let last_lines = match crashed {
        Some(task) => task::show::last_lines(&master, task).await,
        None => Vec::new(),
    };
    if format.is_data() {
        format.print(&json!({
            "id": state.id(),
            "asRequested": state.is_as_requested(),
            "reasons": state.reasons(),
            "progress": app["progress"],
            "portProblems": port_problems,
            "routeProblems": route_problems,
            "networkProblems": network_problems,
            "usageProblems": usage_problems,
            "demand": holds,
            "delay": queued["delay"],
            "blockers": queued["blockers"],
            "lastUnusedOffers": queued["lastUnusedOffers"],
            "lastTaskFailure": app["lastTaskFailure"],
            "state": status.state,
            "restarts": status.restarts,
            "autoscale": status.autoscale,
            "rolledBack": status.rolled_back,
        "routeNotes": status.route_notes,
            "givenUp": given_up(app),
            "absentAgents": absent,
            "pulls": pulls.unwrap_or_default(),
            "lastLines": last_lines,
        }));
        return Ok(());
    }
    let (up, wanted) = (state.serving().count(), state.wanted());
    match state.count_earlier_up() {
        _ if status.state == "idle" => outln!("{}: idle until the next request", state.id()),
        0 => outln!("{}: {up} of {wanted} instances are up", state.id()),
        old => outln!(
            "{}: {} of {wanted} instances are up, {old} with an earlier revision",
            state.id(),
            up + old
        ),
    }
    status.notes().iter().for_each(|(name, note)| outln!("  {name}: {}", escape(note)));
    if let count @ 1.. = completed(app) {
        let id = state.id();
        outln!("  {count} exited with 0, which ends an instance under the app's restart policy");
        outln!("  `meros app restart {id}` runs it again");
    }
    giving_up(app).iter().flatten().for_each(|line| outln!("  {}", escape(line)));
    let progress = updated([&app["progress"]]);
    let waits_for = app["progress"]["waitsFor"].as_str().map(str::to_owned);
    let reasons = progress.into_iter().chain(waits_for).chain(state.reasons());
    let restarts = super::show::restarts(&status).map(|it| format!("restarts: {it}"));
    // Otherwise it is among the reasons.
    let failure = &app["lastTaskFailure"];
    let is_cause = restarts.is_some()
        && state.is_as_requested()
        && state.is_current(failure)
        && failure["timestamp"].as_str() >= status.last_restart["at"].as_str();
    let pulls = pulls.unwrap_or_else(|| vec![UNSEEN_PULLS.to_owned()]);
    let reasons =
        reasons.chain(pulls).chain(restarts).chain(is_cause.then(|| state.last_failure()));
    let reasons = reasons.chain(usage_problems).chain(route_problems);
    for reason in reasons.chain(absent).chain(port_problems).chain(network_problems).chain(holds) {
        outln!("  {}", escape(&reason));
    }
    if queued["delay"]["overdue"] == false {
        let left = queued["delay"]["timeLeftSeconds"].as_u64().unwrap_or_default().max(1);
        outln!("  next try in {left} s; `meros app retry {}` starts it at once", state.id());
    }
    print_deployments(marathon, app).await;
    if items(&queued["lastUnusedOffers"]).next().is_some() {
        print_agents(app, queued);
    }
    task::show::print_quote(crashed.unwrap_or_default(), &last_lines);
    Ok(())
}

async fn print_deployments(marathon: &Api, app: &Value) {
    for id in items(&app["deployments"]).map(|it| text(&it["id"])) {
        let all: Value = marathon.get(RUNNING).await.unwrap_or_default();
        match items(&all).find(|it| it["id"] == id).and_then(|it| Some((it, decisions(it)?))) {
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
    for id in apps {
        let answer: Value = marathon.get(&super::path(id)).await.unwrap_or_default();
        let failure = &answer["app"]["lastTaskFailure"];
        let is_unhealthy =
            |task: &&Value| items(&task["healthCheckResults"]).any(|it| it["alive"] == false);
        let failed = (text(&failure["timestamp"]) >= version).then(|| &failure["taskId"]);
        let unhealthy = || items(&answer["app"]["tasks"]).find(is_unhealthy).map(|it| &it["id"]);
        if let Some(task) = failed.or_else(unhealthy).and_then(Value::as_str) {
            task::show::print_quote(task, &task::show::last_lines(&master, task).await);
        }
    }
}

/// The task that ended last, unless the app has recovered from that.
fn crashed_task<'a>(state: &'a AppState, status: &'a Status) -> Option<&'a str> {
    let (failure, restart) = (&state.app["lastTaskFailure"], &status.last_restart);
    let failed = failure["taskId"].as_str().filter(|_| state.is_current(failure));
    // A pod's failure names the container. Restarts also know tasks that exited with 0, or were unhealthy.
    let is_last = failure["timestamp"].as_str() >= restart["at"].as_str();
    let task = failed.filter(|_| is_last).or(restart["taskId"].as_str());
    task.filter(|_| status.state == "failing" || !state.is_as_requested())
}

/// The agents that its tasks can't rely on. While instances wait, also those that aren't offered, since Marathon
/// knows only those that are.
async fn absent_agents(master: &Api, AppState { app, queued }: &AppState) -> Vec<String> {
    let own = BTreeSet::from_iter(items(&app["tasks"]).map(|it| text(&it["slaveId"])));
    let waits = queued["count"].as_u64() > Some(0);
    let mut all = if waits || !own.is_empty() {
        Agents::troubled(master).await.unwrap_or_default()
    } else {
        Vec::new()
    };
    all.retain(|agent| match agent.state() {
        State::DockerDown if app["container"]["type"] != "DOCKER" => false,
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
    let info: Value = marathon.get("/v2/info").await.unwrap_or_default();
    let Some(framework) = info["frameworkId"].as_str() else { return Vec::new() };
    let tasks = format!("{}.instance-", app.trim_start_matches('/').replace('/', "_"));
    let demands = Demands::read(master, framework).await;
    demands.sentences(app, |task| task.starts_with(&tasks))
}

fn print_agents(app: &Value, queued: &Value) {
    const RESOURCES: [&str; 3] = ["cpus", "mem", "disk"];
    let [cpus, mem, disk] = RESOURCES.map(|name| number(app[name].as_f64().unwrap_or_default()));
    outln!("\neach instance needs {cpus} cpus, {mem} MiB memory, {disk} MiB disk");
    for constraint in items(&app["constraints"]) {
        outln!("and {}", escape(&items(constraint).map(text).collect::<Vec<_>>().join(" ")));
    }
    for requirement in super::placement::requirements(app) {
        outln!("and {}", escape(&requirement));
    }
    let mut table =
        Table::new(&["AGENT", "HOST", "FREE CPUS", "MEM(MiB)", "DISK(MiB)", "TURNED DOWN"]);
    for unused in items(&queued["lastUnusedOffers"]) {
        let offer = &unused["offer"];
        let free = |name| {
            let named = items(&offer["resources"]).filter(|resource| resource["name"] == name);
            number(named.filter_map(|resource| resource["scalar"].as_f64()).fold(0.0, |a, b| a + b))
        };
        let agent = short_agent_id(text(&offer["agentId"]));
        let reasons: Vec<&str> =
            items(&unused["reason"]).map(|it| waiting::in_words(queued, text(it))).collect();
        let mut row = vec![agent.to_owned(), text(&offer["hostname"]).to_owned()];
        row.extend(RESOURCES.map(free));
        row.push(reasons.join(", "));
        table.row(row);
    }
    outln!();
    table.print("no agent was offered");
}
