//! `meros status`: a summary of the cluster, and what needs attention.

pub(super) mod attention;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use meros_cli_shared::client::addresses::BatchAddress;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::with_json::WithJson;
use meros_cli_shared::cluster::agents::{Agent, Agents, State};
use meros_cli_shared::cluster::marathon::{INFO, Info};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::numbers::{elapsed, number};
use meros_cli_shared::output::table::{colours, painted};
use meros_proto::error_code::ErrorCode;
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;
use tokio::time::timeout;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    listing: Listing,
    // The master asks the batch framework. Scripts may still give its address.
    #[command(flatten)]
    _batch: BatchAddress,
}

const PROBE_LIMIT: Duration = Duration::from_secs(3);

/// Prints the state of master, agents, tasks and Marathon. Fails if the master can't be reached.
pub(crate) async fn run(Flags { listing, .. }: Flags) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    // A standby answers with its own metrics. This request takes the client to the leader, unless the standby
    // forwards it: then `leader` does.
    let agents = match Agents::all(&master).await {
        Err(failure) if failure.has_code(ErrorCode::NoLeader) => {
            return Err(failure.hint(without_majority(&listing.cluster.master).await));
        }
        agents => agents?,
    };
    let metrics = match master.get::<BTreeMap<String, f64>>("/metrics/snapshot?leader=true").await {
        Err(failure) if !failure.has_status(StatusCode::FORBIDDEN) => return Err(failure),
        metrics => metrics,
    };
    // Marathon is optional: a cluster may run other frameworks only.
    let marathon_api = Api::marathon(&listing.cluster.marathon);
    let marathon = marathon_api.get::<WithJson<Info>>(INFO).await;
    let info = marathon.as_ref().ok();
    let marathon_id = info.map(|info| info.framework_id.as_deref().unwrap_or_default());
    let list = attention::read(&master, marathon_id).await;
    if listing.format.is_data() {
        listing.format.print(&json!({
            "master": metrics.ok(),
            "marathon": info.map(|info| &info.json),
            "attention": list.problems,
            "unchecked": list.unchecked,
        }));
        return Ok(());
    }
    match metrics {
        Ok(metrics) => print_master(&master, &metrics, &agents).await,
        Err(_) => outln!(
            "master      {}  {}  its figures need the right to read /metrics/snapshot",
            master.address(),
            state(true, "active", "")
        ),
    }
    match marathon.map(|info| info.typed) {
        Ok(info) => outln!(
            "marathon    {}  {}  version {}, framework {}",
            info.leader.as_deref().unwrap_or("no leader"),
            state(info.framework_id.is_some(), "active", "disconnected"),
            marathon_api.release().await.unwrap_or(info.version),
            info.framework_id.as_deref().unwrap_or("not registered yet")
        ),
        Err(failure) if failure.is_answer() => outln!("marathon    {failure}"),
        Err(_) => outln!("marathon    none at {}", listing.cluster.marathon),
    }
    attention::print(&list, listing.format);
    Ok(())
}

/// Names the masters among `addresses` that don't answer, and the way out.
async fn without_majority(addresses: &str) -> String {
    let ask = async |address| {
        let answer = timeout(PROBE_LIMIT, Api::master(address).bytes(Method::GET, "/health")).await;
        let answers = answer.is_ok_and(|answer| answer.err().is_none_or(|it| it.is_answer()));
        (!answers).then_some(address)
    };
    let silent =
        Vec::from_iter(join_all(addresses.split(',').map(ask)).await.into_iter().flatten());
    let start = match silent.is_empty() {
        true => "start the other servers".to_owned(),
        false => format!("start {}", silent.join(" and ")),
    };
    format!(
        "most masters have to run and reach each other: {start}, or follow the runbook \"Recover after most servers are lost\""
    )
}

async fn print_master(master: &Api, metrics: &BTreeMap<String, f64>, agents: &[Agent]) {
    let metric = |name: &str| metrics.get(&format!("master/{name}")).copied().unwrap_or_default();
    let count = |name: &str| number(metric(name));
    outln!(
        "master      {}  {}  up {}, version {}",
        master.address(),
        state(metric("elected") == 1.0, "active", "inactive"),
        elapsed(Duration::from_secs_f64(metric("uptime_secs").max(0.0))),
        master.release().await.as_deref().unwrap_or("?")
    );
    outln!("agents      {}", count_agents(agents, metric("slaves_unreachable") as usize));
    outln!(
        "frameworks  {} active, {} disconnected",
        count("frameworks_active"),
        count("frameworks_disconnected")
    );
    outln!(
        "tasks       {} running, {} staging, {} starting, {} failed, {} lost",
        count("tasks_running"),
        count("tasks_staging"),
        count("tasks_starting"),
        count("tasks_failed"),
        count("tasks_lost")
    );
    let used = |name: &str| {
        format!("{}/{}", count(&format!("{name}_used")), count(&format!("{name}_total")))
    };
    outln!("used        cpus {}, mem {} MiB, disk {} MiB", used("cpus"), used("mem"), used("disk"));
}

/// `unreachable` is for a master that counts those agents without listing them.
fn count_agents(agents: &[Agent], unreachable: usize) -> String {
    let count = |state| agents.iter().filter(|it| it.state() == state).count();
    let (active, disconnected) = (count(State::Active), count(State::Disconnected));
    let unreachable = unreachable.max(count(State::Unreachable));
    let mut line =
        format!("{active} active, {disconnected} disconnected, {unreachable} unreachable");
    let others = [
        State::Silent,
        State::Reconnecting,
        State::Full,
        State::DockerDown,
        State::Deactivated,
        State::Draining,
        State::Drained,
    ];
    for state in others.into_iter().filter(|state| count(*state) > 0) {
        line += &format!(", {} {state}", count(state));
    }
    if let idle @ 1.. = count(State::NoResources) {
        line += &format!(", {idle} without resources");
    }
    line
}

fn state(ok: bool, good: &str, bad: &str) -> String {
    painted(if ok { good } else { bad }, colours())
}
