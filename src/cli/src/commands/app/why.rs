//! `meros app why`: what an app waits for, and why each agent was turned down.

use meros_draft::json::{items, text};
use serde_json::{Value, json};

use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::cluster::apps::AppState;
use crate::cluster::demand::Demands;
use crate::cluster::deployment::updated;
use crate::cluster::services::Services;
use crate::cluster::waiting;
use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::numbers::number;
use crate::output::table::Table;
use crate::output::terminal::escape;

pub(super) async fn run(cluster: &Cluster, id: &str, format: Format) -> Result<(), Failure> {
    let marathon = Api::marathon(&cluster.marathon);
    let state = super::find(&marathon, id).await?;
    let AppState { app, queued } = &state;
    let has_ports = items(&app["container"]["portMappings"])
        .chain(items(&app["portDefinitions"]))
        .next()
        .is_some();
    let port_problems = match has_ports && items(&app["tasks"]).next().is_some() {
        // The command also works without a master.
        true => Services::read(&Api::master(&cluster.master))
            .await
            .map(|all| all.problems_of(state.id()))
            .unwrap_or_default(),
        false => Vec::new(),
    };
    let holds = holds(cluster, &marathon, state.id()).await;
    if format.is_data() {
        format.print(&json!({
            "id": state.id(),
            "asRequested": state.is_as_requested(),
            "reasons": state.reasons(),
            "progress": app["progress"],
            "portProblems": port_problems,
            "demand": holds,
            "delay": queued["delay"],
            "blockers": queued["blockers"],
            "lastUnusedOffers": queued["lastUnusedOffers"],
            "lastTaskFailure": app["lastTaskFailure"],
        }));
        return Ok(());
    }
    let (up, wanted) = (state.serving().count(), state.wanted());
    match state.count_earlier_up() {
        0 => outln!("{}: {up} of {wanted} instances are up", state.id()),
        old => outln!(
            "{}: {} of {wanted} instances are up, {old} with an earlier revision",
            state.id(),
            up + old
        ),
    }
    let progress = updated([&app["progress"]]);
    let waits_for = app["progress"]["waitsFor"].as_str().map(str::to_owned);
    let reasons = progress.into_iter().chain(waits_for).chain(state.reasons());
    for reason in reasons.chain(port_problems).chain(holds) {
        outln!("  {}", escape(&reason));
    }
    if queued["delay"]["overdue"] == false {
        let left = queued["delay"]["timeLeftSeconds"].as_u64().unwrap_or_default().max(1);
        outln!("  next try in {left} s; a restart or a changed definition starts at once");
    }
    for deployment in items(&app["deployments"]) {
        outln!("  deployment {} is under way", text(&deployment["id"]));
    }
    if items(&queued["lastUnusedOffers"]).next().is_some() {
        print_agents(app, queued);
    }
    Ok(())
}

/// What the master holds or preempts for an app, and of it. Nothing if it doesn't say.
async fn holds(cluster: &Cluster, marathon: &Api, app: &str) -> Vec<String> {
    let info: Value = marathon.get("/v2/info").await.unwrap_or_default();
    let Some(framework) = info["frameworkId"].as_str() else { return Vec::new() };
    let tasks = format!("{}.instance-", app.trim_start_matches('/').replace('/', "_"));
    let demands = Demands::read(&Api::master(&cluster.master), framework).await;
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
        Table::new(&["AGENT", "HOST", "FREE CPUS", "MEM(MB)", "DISK(MB)", "TURNED DOWN"]);
    for unused in items(&queued["lastUnusedOffers"]) {
        let offer = &unused["offer"];
        let free = |name| {
            let named = items(&offer["resources"]).filter(|resource| resource["name"] == name);
            number(named.filter_map(|resource| resource["scalar"].as_f64()).fold(0.0, |a, b| a + b))
        };
        let agent = text(&offer["agentId"]).rsplit('-').next().unwrap_or_default();
        let reasons: Vec<&str> =
            items(&unused["reason"]).map(text).map(waiting::in_words).collect();
        let mut row = vec![agent.to_owned(), text(&offer["hostname"]).to_owned()];
        row.extend(RESOURCES.map(free));
        row.push(reasons.join(", "));
        table.row(row);
    }
    outln!();
    table.print("no agent was offered");
}
