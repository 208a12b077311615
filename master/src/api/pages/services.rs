//! The list of services, and the addresses of one task's app.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, ToHtml as _, html};
use meros_master_services::EndpointViewer;
use meros_master_term::convert::kept;
use meros_master_term::directory::MARATHON;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Readiness;
use meros_proto::v1;
use meros_services::records::{self, Data};
use meros_services::routes::{self, Frontend, Host, Protocol};
use meros_services::task::app_of;
use meros_web::{Link, Page, cells, facts, show};

use super::context::Context;
use super::ports;
use crate::api::networks;

/// The tasks behind a frontend.
#[derive(Default)]
pub(super) struct Backends {
    /// Apps, or the names of other tasks.
    pub(super) names: BTreeSet<String>,
    /// The address of one of their agents.
    host: String,
    ready: usize,
    all: usize,
}

pub(super) fn list(cx: &Context) -> Page {
    let none = html! { "No task has a published port or a virtual address. See " code { "meros app run --publish" } "." };
    let table = cx.table("Services", &["Address", "Reached from", "Leads to", "Ready"]);
    let table =
        table.without_heading().searchable(&[]).or(none).rows(found(cx), |(frontend, it)| {
            let owner = |name: &String| match name.starts_with('/') {
                true => cx.owner_link(name),
                false => html! { (name) },
            };
            let from = match frontend.host {
                Host::Agent => "anywhere, at every agent",
                Host::Loopback => "each agent's own host",
                Host::Named(_) | Host::Address(_) => "tasks",
            };
            let ready = format!("{} of {}", show::count(it.ready), show::count(it.all));
            let ready = show::bar(&ready, &[("good", it.ready as f64)], it.all as f64);
            cells![
                address(&frontend, &it.host),
                from,
                show::list(it.names.iter().map(owner)),
                ready
            ]
        });
    Page::section("Services").with(ports::of_cluster(cx)).with(table)
}

/// Those that the viewer may see and searches for.
pub(super) fn found(cx: &Context) -> BTreeMap<Frontend, Backends> {
    let viewer = EndpointViewer { caller: cx.request.caller.clone(), guard: cx.api.guard.clone() };
    let mut all = BTreeMap::<Frontend, Backends>::new();
    let tasks = cx.endpoints().into_iter().map(|entry| entry.endpoint());
    for task in tasks.filter(|it| !it.ports.is_empty() && viewer.sees(it)) {
        for frontend in frontends(&task) {
            let backends = all.entry(frontend).or_default();
            let app = app_of(&task.id).filter(|_| task.framework_name == MARATHON);
            backends.names.insert(app.unwrap_or_else(|| task.name.clone()));
            backends.host = task.host_addresses.first().cloned().unwrap_or_default();
            backends.ready += usize::from(task.readiness() == Readiness::Ready);
            backends.all += 1;
        }
    }
    all.retain(|frontend, it| {
        let address = frontend.to_string();
        it.names.iter().any(|name| cx.scope.includes_id(name))
            && cx
                .search
                .matches("", &Vec::from_iter(it.names.iter().chain([&address]).map(String::as_str)))
    });
    all
}

/// GET `/ui/task/addresses`: a part of the page of the task's app.
pub(super) fn of_task(cx: &Context) -> Html {
    let Some((framework, task)) = cx.task() else { return Html::default() };
    let info: v1::TaskInfo = kept(&task.info.unpack());
    let endpoint = ports::endpoint(task, &info, &framework.spec.name);
    let host = cx.agent(&task.agent).map_or("", |it| &it.spec.hostname);
    let (published, inside): (Vec<_>, Vec<_>) = frontends(&endpoint)
        .into_iter()
        .partition(|it| matches!(it.host, Host::Agent | Host::Loopback));
    let names = records::of(&endpoint).into_iter().filter(|it| it.data == Data::Instance);
    let names = BTreeSet::from_iter(names.map(|it| it.name));
    let member = cx
        .wait(networks::member(&cx.api, task.agent.as_str(), task.id.as_str()))
        .unwrap_or_default();
    let all = |frontends: &[Frontend]| show::list(frontends.iter().map(|it| address(it, host)));
    html! {
        (ports::of_task(cx, task, &info, &framework.spec.name))
        (facts![
            ("Names on its networks", show::list(member.names.iter().map(|it| show::code(it)))),
            ("Networks", show::list(member.networks.iter().map(|it| Link::new(it, "/ui/networks")))),
            ("Published ports", all(&published)),
            ("Virtual addresses", all(&inside)),
            ("DNS names", show::list(names.iter().map(|it| show::code(it.trim_end_matches('.'))))),
        ])
    }
}

/// Without service ports, which most agents don't open.
fn frontends(task: &Endpoint) -> BTreeSet<Frontend> {
    routes::of(task, &[]).into_iter().map(|it| it.0).collect()
}

/// A published port is a link to it at `host`.
fn address(frontend: &Frontend, host: &str) -> Html {
    match (&frontend.host, frontend.protocol) {
        (Host::Agent, Protocol::Tcp) if !host.is_empty() => {
            Link::new(frontend, format!("http://{host}:{}/", frontend.port)).to_html()
        }
        _ => show::code(&frontend.to_string()),
    }
}
