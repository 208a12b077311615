//! `GET /hosts` joins masters, agents, gateways and the tokens of servers by their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use http::StatusCode;
use meros_api::hosts::{Host, Hosts};
use meros_master_core::registry::ops::Location;
use meros_master_core::{AgentView, Answer, Input, Snapshot};
use meros_master_term::jsonp::json;
use meros_master_term::objects::system_host;
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_objects::kinds::token::Token;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;
use meros_services::liveness::Report;
use warp::reply::Response;

use crate::api::Api;
use crate::api::host_signs::Signs;
use crate::vitals::Vitals;

const UP: &str = Host::UP;

/// By address, or by the id of an agent without one.
#[derive(Default)]
struct Rows(BTreeMap<String, Host>);

pub(super) async fn answer(api: &Api, request: &Request) -> Result<Response, Rejection> {
    let Answer::View(snapshot) = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await?
    else {
        return Err(unavailable("The master is busy"));
    };
    let signs = Signs::read(api, &snapshot).await;
    let hosts = match request.query.get("only") {
        Some("attention") => Vec::new(),
        _ => list(api, request, &snapshot, &signs)?,
    };
    let hosts = Hosts { hosts, attention: signs.troubles(&snapshot) };
    Ok(json(request, serde_json::to_vec(&hosts).expect("texts and numbers are JSON")))
}

pub(super) fn list(
    api: &Api,
    request: &Request,
    snapshot: &Snapshot,
    signs: &Signs,
) -> Result<Vec<Host>, Rejection> {
    let mut rows = Rows::default();
    let releases = api.masters.membership().borrow().releases.clone();
    for master in api.masters.members().map_err(unavailable)?.all {
        let address = &master.member.address;
        let host =
            rows.at(&address.parse().map_or(address.clone(), |it: SocketAddr| it.ip().to_string()));
        add_role(
            host,
            "master",
            if master.is_active { UP } else { "silent" },
            releases.get(&master.member.id),
        );
        host.masters.push(master.member.id.to_string());
    }
    let problems = api.usage.problems(&api.guard, &request.caller);
    let pressed = BTreeSet::from_iter(problems.into_iter().filter_map(|it| it.agent_id));
    for agent in &snapshot.agents {
        let host = rows.at(&agent.spec.ip_text());
        add_agent(host, agent, signs.reports.get(agent.id.as_str()), snapshot.taken);
        host.pressure = match agent.spec.disk_full {
            true => Some("disk full".to_owned()),
            false => pressed.contains(agent.id.as_str()).then(|| "under pressure".to_owned()),
        };
    }
    let awaited = snapshot.recovered_agents.iter().map(|it| (&it.id, "reconnecting"));
    for (id, state) in
        awaited.chain(snapshot.unreachable_agents.iter().map(|(id, _)| (id, "unreachable")))
    {
        let location = api.masters.read_state(|it| it.state().location(id).cloned());
        rows.add_absent_agent(id, state, location.map_err(unavailable)?);
    }
    api.objects.read(|it| {
        for token in it.table.list(Token::KIND.name, Some(DEFAULT_NAMESPACE)) {
            system_host(token)
                .into_iter()
                .for_each(|ip| rows.add_token(&token.key.name, &ip.to_string()));
        }
    });
    let gateways =
        api.gateways.view(&api.guard, &request.caller, None).unwrap_or_default().gateways;
    for gateway in gateways {
        let named = rows
            .0
            .iter()
            .find(|(_, host)| host.name == gateway.hostname)
            .map(|(key, _)| key.clone());
        add_role(
            rows.at(&named.unwrap_or(gateway.hostname)),
            "gateway",
            UP,
            Some(&gateway.version),
        );
    }
    for (address, vitals) in &signs.servers {
        add_vitals(rows.at(address), *vitals);
    }
    for framework in &signs.absent_frameworks {
        let host = rows.at(&framework.address);
        if host.state == UP {
            Host::DEGRADED.clone_into(&mut host.state);
        }
    }
    Ok(rows.0.into_values().collect())
}

impl Rows {
    fn at(&mut self, address: &str) -> &mut Host {
        let new =
            || Host { name: address.to_owned(), address: address.to_owned(), ..Host::default() };
        self.0.entry(address.to_owned()).or_insert_with(new)
    }

    /// One whose address another agent has taken stays apart, so that it can be removed alone.
    fn add_absent_agent(&mut self, id: &AgentId, state: &str, location: Option<Location>) {
        let is_free = |it: &Location| self.0.get(&it.ip).is_none_or(|host| host.agents.is_empty());
        let host = match location.filter(is_free) {
            Some(Location { hostname, ip, .. }) => {
                let host = self.at(&ip);
                host.name = hostname;
                host
            }
            None => self
                .0
                .entry(id.to_string())
                .or_insert(Host { name: id.to_string(), ..Host::default() }),
        };
        add_role(host, "agent", state, None::<&str>);
        host.agents.push(id.to_string());
    }

    /// The leader hears only from the Marathon and batch framework that lead, so their tokens stand for them.
    fn add_token(&mut self, name: &str, address: &str) {
        let framework = ["marathon", "batch"].into_iter().find(|it| name.starts_with(it));
        if framework.is_some() || self.0.contains_key(address) {
            let host = self.at(address);
            host.roles.extend(framework.map(str::to_owned));
            host.tokens.push(name.to_owned());
            if host.state.is_empty() {
                host.state = "unknown".to_owned();
            }
        }
    }
}

fn add_agent(host: &mut Host, agent: &AgentView, report: Option<&Report>, now: Timestamp) {
    let state = match agent.connected {
        _ if report.is_some_and(|it| it.is_suspect) => "silent",
        true => UP,
        false => "disconnected",
    };
    add_role(host, "agent", state, agent.spec.release.as_deref());
    host.name = agent.spec.hostname.to_string();
    host.agents.push(agent.id.to_string());
    add_vitals(host, report.map(|it| Vitals::of_agent(it, now)).unwrap_or_default());
}

fn add_vitals(host: &mut Host, vitals: Vitals) {
    host.certificate_expires = vitals.certificate_until.map(|it| it.to_string());
    host.clock_skew_seconds = vitals.skew_seconds;
}

fn add_role(host: &mut Host, role: &str, state: &str, release: Option<impl AsRef<str>>) {
    if host.state.is_empty() || host.state == UP {
        state.clone_into(&mut host.state);
    }
    for (all, new) in
        [(&mut host.roles, Some(role)), (&mut host.versions, release.as_ref().map(AsRef::as_ref))]
    {
        if let Some(new) = new.filter(|new| all.iter().all(|known| known != new)) {
            all.push(new.to_owned());
        }
    }
}

fn unavailable(why: impl ToString) -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}
