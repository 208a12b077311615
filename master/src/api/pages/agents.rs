//! The list of agents, and the page of one.

use std::collections::BTreeSet;

use maud::{Html, html};
use meros_master_core::AgentView;
use meros_master_core::registry::Activity;
use meros_master_term::convert::task_status;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::ids::AgentId;
use meros_proto::labels::IMAGE_VOLUMES;
use meros_proto::resources::Resources;
use meros_proto::task_state::is_terminal;
use meros_web::{Button, Page, cells, facts, show};
use serde_json::json;

use super::context::{Context, framework_link, operator_call, short_id, size};
use super::{charts, hosts, objects, ports, tasks};
use crate::api::agent_states::{self, KnownAgent};
use crate::api::drains;
use crate::paths::Route;

const STATES: &[&str] = &[
    "active",
    "draining",
    "drained",
    "deactivated",
    "no resources",
    "disk full",
    "Docker down",
    "disconnected",
    "reconnecting",
    "unreachable",
];

pub(super) fn how_to_add(cx: &Context) -> Html {
    html! {
        "No agent has registered, so nothing can run. On each host, start "
        code { "meros agent --master " (cx.api.identity.for_clients) }
        ", or the command that " code { "meros master tokens" } " prints."
    }
}

pub(super) fn list(cx: &Context) -> Page {
    let found = agent_states::all(&cx.snapshot).filter(|agent| {
        cx.search.is_empty() || {
            let texts =
                agent.registered.map(|it| format!("{} {}", it.spec.hostname, it.spec.attributes));
            cx.search.matches(agent.state, &[agent.id.as_str(), &texts.unwrap_or_default()])
        }
    });
    let row = |agent: &KnownAgent<'_>| {
        let mut cells = cells![
            show::described(cx.agent_link(agent.id), short_id(agent.id)),
            show::state(agent.state)
        ];
        if let Some(agent) = agent.registered {
            cells.extend(allocation(agent));
            cells.extend(cells![attributes(agent), size(&agent.offered)]);
        }
        cells
    };
    let columns = ["Host", "State", "CPUs", "Memory", "Disk", "Attributes", "On offer"];
    let table =
        cx.table("Agents", &columns).without_heading().searchable(STATES).or(how_to_add(cx));
    Page::section("Agents").with(table.sorted_rows(
        found,
        |it| (it.state == "active", it.registered.map(|it| &*it.spec.hostname)),
        row,
    ))
}

pub(super) fn show(cx: &Context) -> Page {
    let Some(KnownAgent { id, state, registered }) =
        agent_states::all(&cx.snapshot).find(|it| it.id.as_str() == cx.id())
    else {
        return Page::missing("agent");
    };
    let name = registered.map_or(id.as_str(), |it| &it.spec.hostname);
    let may = |action| cx.may(action, Object::Agent(id.as_str()));
    let call =
        |label, name| operator_call(label, name, &json!({"agent_id": {"value": id.as_str()}}));
    let drain = drain_question(cx, id, name);
    let gone = format!("Declare that {name} never returns? Its tasks count as gone.");
    Page::within("Agents", name)
        .state(state)
        .button(
            matches!(state, "active" | "Docker down") && may(Action::DeactivateAgent),
            call("Deactivate", "deactivate_agent"),
        )
        .button(
            matches!(state, "drained" | "deactivated") && may(Action::ReactivateAgent),
            call("Reactivate", "reactivate_agent"),
        )
        .button(
            matches!(state, "active" | "deactivated" | "disk full" | "Docker down")
                && may(Action::DrainAgent),
            call("Drain", "drain_agent").warn(drain),
        )
        .button(
            state == "draining" && may(Action::ReactivateAgent),
            Button::new("Cancel drain", "POST", Route::AgentsCancelDrain.path())
                .body(json!({"agent_id": id.as_str()})),
        )
        .button(
            registered.is_none_or(|it| !it.connected) && may(Action::MarkAgentGone),
            call("Mark as gone", "mark_agent_gone").warn(gone),
        )
        .with(ports::of_agent(cx, id))
        .with(show::list(registered.map(|agent| summary(cx, agent))))
        .with(show::list(registered.and_then(|agent| drain_waits(cx, agent))))
        .with(charts::place(cx, &[("agent", id.as_str())]))
        .with(tasks::rows(
            cx,
            tasks::table(cx),
            &mut cx.tasks().filter(|(_, task)| task.agent == *id),
        ))
        .with(offers(cx, id))
}

/// Names what a drain can't move, as `meros agent drain` does.
fn drain_question(cx: &Context, id: &AgentId, name: &str) -> String {
    let mut question = format!("Move or end all tasks on {name}, and start no new ones there?");
    let volumes = objects::visible_to(&cx.api, &cx.request, "volume");
    let staying = volumes.iter().filter(|it| it.volume_status().stays_on(id.as_str()));
    let volumes = Vec::from_iter(staying.map(|it| it.key.to_string())).join(", ");
    if !volumes.is_empty() {
        question += &format!(
            " The data of the {volumes} stays on this host, so its tasks stop until you reactivate the host. \
             The command meros agent drain {name} --move-volumes takes the data along."
        );
    }
    let here = cx.tasks().map(|it| it.1).filter(|it| it.agent == *id && !is_terminal(it.state));
    let keeping = here.filter(|task| {
        let labels = task.statuses.iter().filter_map(|it| task_status(it).labels);
        labels.flat_map(|it| it.labels).any(|it| it.key() == IMAGE_VOLUMES)
    });
    let names = Vec::from_iter(BTreeSet::from_iter(keeping.map(hosts::name_of))).join(", ");
    if !names.is_empty() {
        question += &format!(
            " There are files of {names} outside named volumes. An app of one instance, an ordered app and a \
             database keep those in a VOLUME, and stop until you reactivate the host. Other files are discarded."
        );
    }
    question
}

fn summary(cx: &Context, agent: &AgentView) -> Html {
    let [cpus, mem, disk] = allocation(agent);
    let resources = cx.viewer().seen_of(&agent.spec.resources);
    let deadline = match agent.activity {
        Activity::Draining(config) => config.deadline,
        _ => None,
    };
    facts![
        ("CPUs allocated", cpus),
        ("Memory allocated", mem),
        ("Disk allocated", disk),
        ("Address", agent.spec.pid.rsplit('@').next().unwrap_or_default()),
        ("Registered", show::time(agent.registered)),
        ("Drain began", show::list(agent.draining_since.map(show::time))),
        ("Tasks may move until", show::list(deadline.map(show::time))),
        (
            "Region and zone",
            show::list(agent.spec.domain.iter().flat_map(|it| [&*it.region, &*it.zone]))
        ),
        ("Attributes", attributes(agent)),
        ("Id", show::code(agent.id.as_str())),
        ("Resources and reservations", show::code(&resources.to_string())),
    ]
}

fn drain_waits(cx: &Context, agent: &AgentView) -> Option<Html> {
    let tasks = drains::visible_tasks(&cx.snapshot, agent, &cx.viewer());
    (!tasks.is_empty()).then(|| {
        cx.table("The drain waits for", &["Task", "Framework", "Why"])
            .rows(tasks, |it| cells![&*it.task.name, &*it.framework.name, it.wait.to_string()])
    })
}

fn offers(cx: &Context, agent: &AgentId) -> Html {
    let all = cx.frameworks().flat_map(|to| to.offers.iter().map(move |offer| (to, offer)));
    cx.table("Offers", &["Framework", "Role", "Resources", "Offered"])
        .or("No offer waits for an answer.")
        .rows(all.filter(|(_, offer)| offer.agent == *agent), |(to, offer)| {
            cells![framework_link(to), offer.role, size(&offer.resources), show::time(offer.made)]
        })
}

pub(super) fn allocation(agent: &AgentView) -> [Html; 3] {
    let amounts = |of: &Resources| [of.cpus(), of.mem(), of.disk()].map(|it| it.as_f64());
    let (used, total) = (amounts(&agent.used), amounts(&agent.spec.resources));
    let units = [show::number, show::mebibytes, show::mebibytes];
    std::array::from_fn(|at| show::usage(used[at], total[at], units[at]))
}

fn attributes(agent: &AgentView) -> Html {
    show::list(agent.spec.attributes.iter().map(|it| show::code(&it.to_string())))
}
