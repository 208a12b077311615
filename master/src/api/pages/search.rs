//! The search across apps, jobs, services, agents and objects.

use meros_web::{Link, Page, cells, show, url};
use serde_json::Value;

use super::context::Context;
use super::{live, objects, services};
use crate::api::agent_states;

struct Hit {
    link: Link,
    kind: String,
    state: String,
    detail: String,
}

pub(super) fn list(cx: &Context) -> Page {
    let hits = if cx.search.is_empty() { Vec::new() } else { find(cx) };
    let table = cx.table("Results", &["Name", "Kind", "State"]).without_heading();
    let table = table
        .or("Search for apps, jobs, services, agents, namespaces, secrets, configs, volumes and tokens.");
    let table = table.searchable(&[]).rows(hits, |hit| {
        let state = Some(&hit.state).filter(|it| !it.is_empty()).map(|it| show::state(it));
        cells![show::described(hit.link, &hit.detail), hit.kind, show::list(state)]
    });
    Page::within("", "Search").follows(live::OF_ALL).with(cx.remote_notices()).with(table)
}

fn find(cx: &Context) -> Vec<Hit> {
    let mut hits = Vec::new();
    let mut add = |link, kind: &str, state: &str, detail: &str| {
        hits.push(Hit { link, kind: kind.into(), state: state.into(), detail: detail.into() });
    };
    for app in cx.remote.apps.iter().filter(|it| it["id"] != "/") {
        let [id, kind, state, runs] = ["id", "kind", "state", "runs"].map(|it| text(&app[it]));
        if cx.search.matches(state, &[id, runs]) {
            add(
                Link::to(id, if kind == "group" { "/ui/apps" } else { "/ui/app" }, id),
                kind,
                state,
                runs,
            );
        }
    }
    for job in &cx.remote.jobs {
        let (id, state) = (text(&job["id"]), text(&job["status"]["lastRun"]["state"]));
        if cx.search.matches(state, &[id, text(&job["description"])]) {
            add(Link::to(id, "/ui/job", id), "job", state, text(&job["description"]));
        }
    }
    for (frontend, backends) in services::found(cx) {
        let link = Link::new(&frontend, url("/ui/services", &[("q", &frontend.to_string())]));
        add(link, "service", "", &Vec::from_iter(backends.names).join(", "));
    }
    for agent in agent_states::all(&cx.snapshot) {
        if cx.search.matches(agent.state, &[agent.hostname(), agent.id.as_str()]) {
            add(cx.agent_link(agent.id), "agent", agent.state, agent.id.as_str());
        }
    }
    for (kind, _, path) in objects::LISTED {
        for object in objects::found(cx, kind) {
            let name = &object.key.name;
            add(Link::new(name, url(path, &[("q", name)])), kind, "", &object.key.namespace);
        }
    }
    hits
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
