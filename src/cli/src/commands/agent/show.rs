//! `meros agent show` and `meros agent tasks`.

use meros_cli_objects::network::Hosts;
use meros_cli_shared::client::api::{Api, releases};
use meros_cli_shared::cluster::agents::{Agent, State};
use meros_cli_shared::cluster::reservations;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{age, number};
use meros_cli_tasks::task::list::View;
use meros_proto::time::Timestamp;
use serde_json::json;

use super::drain::Waits;
use super::list;

pub(crate) async fn run(agent: &Agent, listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let (details, state) = (super::details(&master, agent).await?, agent.state());
    if listing.format.is_data() {
        let absent = json!({"id": agent.id, "state": state.to_string()});
        listing.format.print(if details.json.is_null() { &absent } else { &details.json });
        return Ok(());
    }
    let lost =
        agent.unreachable_time.map(|time| format!("{} ago", age(Timestamp::from_secs_f64(time))));
    facts::print([
        ("id", agent.id.clone()),
        ("host", agent.hostname.clone()),
        ("address", agent.address().to_owned()),
        (
            "state",
            agent.trouble().map_or(state.to_string(), |trouble| format!("{state}: {trouble}")),
        ),
        ("lost", lost.unwrap_or_default()),
    ]);
    if details.json.is_null() {
        return Ok(());
    }
    let release = releases(vec![agent.api()]).await.concat();
    let ([cpus, mem, disk], [ports, _, domain, release, _]) =
        (list::used(agent), list::details(agent, release));
    facts::print([
        ("version", release),
        ("joined", format!("{} ago", age(list::since(agent)))),
        ("in use", format!("{cpus} cpus, {mem} MiB memory, {disk} MiB disk")),
        ("ports", ports),
        ("domain", domain),
        ("attributes", list::attributes(agent)),
    ]);
    facts::print(Hosts::read(&master).await.unwrap_or_default().facts(agent));
    facts::print(agent.reserved_resources.iter().map(|(role, held)| {
        let [cpus, mem, disk] = [held.cpus, held.mem, held.disk].map(number);
        ("reserved", format!("for {role}: {cpus} cpus, {mem} MiB memory, {disk} MiB disk"))
    }));
    facts::print(details.volumes().map(|it| {
        let (size, path) = (number(reservations::size(it)), reservations::path(it));
        ("volume", format!("{}: {size} MiB at {path}", reservations::name(it)))
    }));
    let named = meros_cli_objects::volume::on_agent(&master, &agent.id).await;
    facts::print(named.into_iter().map(|it| ("volume", it)));
    if state == State::Draining {
        // Mesos doesn't say.
        let path = format!("/agents/drains?agent_id={}", agent.id);
        let waits = Waits::default().news(master.get(&path).await.unwrap_or_default());
        facts::print(waits.iter().map(|line| ("draining", line.trim_start().to_owned())));
    }
    outln!();
    tasks(agent, &View { all: false, quiet: Quiet { quiet: false }, listing: listing.clone() })
        .await
}

pub(super) async fn tasks(agent: &Agent, view: &View) -> Result<(), Failure> {
    view.print(|tasks| tasks.iter().map(|task| task.slave_id == agent.id).collect()).await
}
