//! `GET /hosts` joins masters, agents, gateways and the tokens of servers by their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use http::StatusCode;
use meros_api::hosts::{Host, Hosts, Trouble};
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
use meros_services::liveness::{Brake, Report};
use meros_web::attention::{self, Problem};
use warp::reply::Response;

use crate::api::Api;

const UP: &str = Host::UP;
/// A greater difference of clocks needs attention: schedules, tokens and logs go by them.
const SKEW_MAX_SECS: u64 = 60;
/// Renewals begin 30 days before a certificate's end, so they have failed for ten days by then.
const EXPIRY_WARNING: Duration = Duration::from_secs(20 * 24 * 3_600);
/// A duplicate tries again at least once a minute.
const DUPLICATE_SHOWN: Duration = Duration::from_secs(150);

/// By address, or by the id of an agent without one.
#[derive(Default)]
struct Rows(BTreeMap<String, Host>);

pub(super) async fn answer(api: &Api, request: &Request) -> Result<Response, Rejection> {
    let Answer::View(snapshot) = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await?
    else {
        return Err(unavailable("The master is busy"));
    };
    let reports = api.endpoints.reports().await;
    let hosts = match request.query.get("only") {
        Some("attention") => Vec::new(),
        _ => list(api, request, &snapshot, &reports)?,
    };
    let attention = brake(api).await.into_iter().chain(troubles(&snapshot, &reports)).collect();
    let hosts = Hosts { hosts, attention };
    Ok(json(request, serde_json::to_vec(&hosts).expect("texts and numbers are JSON")))
}

/// Set while dead hosts would be replaced, but for the silence of many.
pub(super) async fn brake(api: &Api) -> Option<Trouble> {
    let is_on = api.objects.read(|it| it.table.replaces_dead_hosts());
    let Brake { silent, agents } = api.endpoints.brake().await.filter(|_| is_on)?;
    let Problem { name, state, detail, .. } = attention::of_brake(silent, agents);
    Some(Trouble { name, state, detail })
}

/// What is wrong with the hosts of connected agents.
pub(super) fn troubles(snapshot: &Snapshot, reports: &[Report]) -> Vec<Trouble> {
    let (reports, now, mut all) = (by_agent(reports), snapshot.taken, Vec::new());
    for agent in &snapshot.agents {
        let mut add = |state: &str, detail: String| {
            all.push(Trouble {
                name: agent.spec.hostname.to_string(),
                state: state.to_owned(),
                detail,
            });
        };
        if let Some(duplicate) = agent.duplicate.filter(|it| it.seen + DUPLICATE_SHOWN > now) {
            let from = duplicate.address.map_or("another host".to_owned(), |it| it.to_string());
            let own = agent.spec.ip_text();
            add(
                "duplicate",
                format!(
                    "{from} has a copy of the disk of {own}, and is refused: run `meros leave` there, or switch {own} \
                     off if that is the wrong one"
                ),
            );
        }
        let Some(report) = reports.get(agent.id.as_str()).filter(|it| !it.is_suspect) else {
            continue;
        };
        if let Some(skew) = skew(report, now).filter(|it| it.unsigned_abs() > SKEW_MAX_SECS) {
            let direction = if skew > 0 { "ahead of" } else { "behind" };
            add(
                "wrong clock",
                format!(
                    "it is {} s {direction} the leading master's: run an NTP client on both",
                    skew.abs()
                ),
            );
        }
        if let Some(expiry) = expiry(report).filter(|it| *it < now + EXPIRY_WARNING) {
            add(
                "certificate",
                format!("it expires at {expiry}, and isn't renewed: the agent's log says why"),
            );
        }
    }
    all
}

pub(super) fn list(
    api: &Api,
    request: &Request,
    snapshot: &Snapshot,
    reports: &[Report],
) -> Result<Vec<Host>, Rejection> {
    let (mut rows, reports) = (Rows::default(), by_agent(reports));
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
        add_agent(host, agent, reports.get(agent.id.as_str()).copied(), snapshot.taken);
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
    host.certificate_expires = report.and_then(expiry).map(|it| it.to_string());
    host.clock_skew_seconds = report.filter(|it| !it.is_suspect).and_then(|it| skew(it, now));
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

fn by_agent(reports: &[Report]) -> BTreeMap<&str, &Report> {
    reports.iter().map(|report| (&*report.agent, report)).collect()
}

/// In whole seconds, which hides the heartbeat's way.
fn skew(report: &Report, now: Timestamp) -> Option<i64> {
    let sent = i128::from(Some(report.heartbeat.sent_ms).filter(|it| *it > 0)?);
    let received = i128::from(now.as_millis()) - i128::try_from(report.age.as_millis()).ok()?;
    ((sent - received) / 1_000).try_into().ok()
}

fn expiry(report: &Report) -> Option<Timestamp> {
    let seconds = u32::try_from(report.heartbeat.certificate_until).ok().filter(|it| *it > 0)?;
    Some(Timestamp::from_millis(u64::from(seconds) * 1_000))
}

fn unavailable(why: impl ToString) -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}
