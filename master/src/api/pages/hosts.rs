//! The hosts, with their roles and what runs on each.

use std::collections::BTreeMap;

use maud::{Html, html};
use meros_api::hosts::Host;
use meros_master_core::Task;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::ids::AgentId;
use meros_proto::task_state;
use meros_services::task::app_of;
use meros_web::{Link, Page, cells, show};

use super::agents;
use super::context::Context;
use crate::api::host_signs::Signs;
use crate::api::{agent_states, hosts};
use crate::paths::Route;

/// Of the apps and other tasks of one host.
const NAMES_SHOWN_MAX: usize = 12;

/// How many tasks an agent has of each app, or of each other name.
type Workload = BTreeMap<String, usize>;

pub(super) fn list(cx: &Context) -> Page {
    let Some(mut all) = visible(cx) else {
        return Page::section("Hosts")
            .with(html! { p.notice { "The leader hasn't read the hosts yet." } });
    };
    let mut workloads = BTreeMap::<&str, Workload>::new();
    for (_, task) in cx.tasks().filter(|(_, task)| !task_state::is_terminal(task.state)) {
        *workloads.entry(task.agent.as_str()).or_default().entry(name_of(task)).or_default() += 1;
    }
    let names = |host: &Host| {
        let own = host.agents.iter().filter_map(|id| workloads.get(id.as_str())).flatten();
        Vec::from_iter(own.filter(|(name, _)| cx.scope.includes_id(name)))
    };
    all.retain(|host| {
        let texts = [&host.name, &host.address].into_iter().chain(&host.roles);
        let texts = texts.chain(names(host).into_iter().map(|it| it.0));
        cx.search.is_empty()
            || cx.search.matches(&host.state, &Vec::from_iter(texts.map(String::as_str)))
    });
    let columns = ["Host", "State", "Roles", "CPUs", "Memory", "Runs"];
    let table =
        cx.table("Hosts", &columns).without_heading().searchable(&[]).or(agents::how_to_add(cx));
    Page::section("Hosts").with(table.rows(all, |host| row(cx, &host, &names(&host))))
}

/// A member of a namespace sees only the hosts with an agent, and not their other roles.
fn visible(cx: &Context) -> Option<Vec<Host>> {
    let route = Object::Path(Route::Hosts.path());
    if cx.api.guard.permits(&cx.request.caller, Action::GetEndpoint, route) {
        let signs = cx.wait(Signs::read(&cx.api, &cx.snapshot));
        return hosts::list(&cx.api, &cx.request, &cx.snapshot, &signs).ok();
    }
    let hosts = agent_states::all(&cx.snapshot).map(|agent| Host {
        name: agent.registered.map_or(agent.id.as_str(), |it| &it.spec.hostname).to_owned(),
        state: agent.state.to_owned(),
        agents: vec![agent.id.to_string()],
        ..Host::default()
    });
    Some(hosts.collect())
}

pub(super) fn name_of(task: &Task) -> String {
    app_of(task.id.as_str()).unwrap_or_else(|| task.name.to_string())
}

fn row(cx: &Context, host: &Host, names: &[(&String, &usize)]) -> Vec<Html> {
    let id = host.agents.first().and_then(|it| AgentId::parse(it).ok());
    let name = html! {
        @match &id {
            Some(id) => { (Link::to(&host.name, "/ui/agent", id.as_str())) }
            None => { (host.name) }
        }
    };
    let [cpus, mem, _] =
        id.and_then(|it| cx.agent(&it)).map(agents::allocation).unwrap_or_default();
    let shown = names.iter().take(NAMES_SHOWN_MAX).map(|&(name, count)| {
        html! {
            @if name.starts_with('/') { (cx.owner_link(name)) } @else { (name) }
            @if *count > 1 { "\u{a0}×" (count) }
        }
    });
    cells![
        show::described(name, if host.address == host.name { "" } else { &host.address }),
        show::described(show::state(&host.state), host.pressure.as_deref().unwrap_or_default()),
        html! { @if !host.roles.is_empty() { (show::described(host.roles.join(", "), &host.versions.join(", "))) } },
        cpus,
        mem,
        html! {
            (show::list(shown))
            @if names.len() > NAMES_SHOWN_MAX { " and " (names.len() - NAMES_SHOWN_MAX) " more" }
        },
    ]
}
