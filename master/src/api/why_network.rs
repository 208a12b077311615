//! `GET /networks/why`: whether one app, task or address may connect to another, and what decides.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use http::StatusCode;
use meros_api::networks as shown;
use meros_master_services::EndpointViewer;
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_networks::leader::{HostId, Leader};
use meros_networks::policy::{Connection, Party, Verdict, judge};
use meros_objects::kinds::network_rule::parse_ports;
use meros_proto::networks::Member;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Kind;
use meros_proto::spelling::suggestion;
use meros_services::addresses::DEFAULT_RANGE;

use crate::api::Api;
use crate::api::networks::{Picture, unavailable};
use crate::api::why_destination::{Destination, Translation};

/// The most kinds of instances of one side that are judged.
const CASES_MAX: usize = 8;
/// The most problems of hosts in an answer.
const PROBLEMS_MAX: usize = 20;

/// What stands for the instances that have the same networks.
#[derive(Clone)]
enum Case {
    Member(Arc<Member>),
    Outside(Ipv4Addr),
}

/// A case, and how it is reached if the client asks for another address.
type Target = (Case, Option<Detour>);

#[derive(Clone, Copy)]
struct Detour {
    translation: Translation,
    /// What the client asks for.
    address: Ipv4Addr,
    /// The port that it leads to.
    port: u16,
}

struct Side<'a> {
    cases: Vec<Target>,
    hosts: BTreeSet<&'a HostId>,
}

pub(super) async fn answer(
    api: &Api,
    picture: Picture,
    request: &Request,
) -> Result<shown::Explanation, Rejection> {
    let query = &request.query;
    let invalid = |why: String| Rejection::new(StatusCode::BAD_REQUEST, why);
    let field = |name| query.filled(name).ok_or_else(|| invalid(format!("'{name}' is missing")));
    let ports = parse_ports(field("port")?).map_err(invalid)?;
    if ports.first != ports.last {
        return Err(invalid("'port' must be one port".to_owned()));
    }
    let range = query.filled("virtualIpRange").unwrap_or(DEFAULT_RANGE).parse();
    let range = range.map_err(|_| invalid("'virtualIpRange' must be a subnet".to_owned()))?;
    let (from, mut to) = (side(&picture, field("from")?)?, side(&picture, field("to")?)?);
    if let [(Case::Outside(address), _)] = to.cases[..] {
        if address.is_loopback() {
            return Err(invalid(format!(
                "{address} is each container's own, and no rule applies to it"
            )));
        }
        let destination =
            Destination { address, port: ports.first as u16, is_udp: ports.udp, range };
        to = behind(&picture, &endpoints(api, request).await?, destination)?.unwrap_or(to);
    }
    if from.hosts.is_empty() && to.hosts.is_empty() {
        return Err(invalid("neither address is in a network".to_owned()));
    }
    let problems = from.hosts.union(&to.hosts).flat_map(|id| {
        let host = &picture.hosts[*id];
        let outage = "its agent is not connected, so it knows of no later change";
        let all = host.problems.iter().map(String::as_str);
        let all = all.chain((!host.is_connected).then_some(outage));
        all.map(move |it| shown::Problem {
            agent: id.to_string(),
            address: host.address.map(|it| it.to_string()),
            problem: it.to_owned(),
        })
    });
    let problems = Vec::from_iter(problems.take(PROBLEMS_MAX));
    let (from, to, port) = (from.cases, to.cases, ports.first as u16);
    let verdicts = api.networks.read(move |leader| {
        let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (&from.0, to)));
        Vec::from_iter(pairs.map(|pair| explain(leader, pair, port, ports.udp)))
    });
    let verdicts = verdicts.await.map_err(|it| unavailable(it.message()))?;
    let is_allowed = verdicts.iter().all(|it| it.allowed);
    Ok(shown::Explanation { allowed: is_allowed, verdicts, problems })
}

fn side<'a>(picture: &'a Picture, name: &str) -> Result<Side<'a>, Rejection> {
    let address = name.parse::<Ipv4Addr>().ok();
    let members = match address {
        Some(address) => {
            picture.members.iter().filter(|it| it.1.address == u32::from(address)).collect()
        }
        None => named(picture, name)?,
    };
    let kinds = members.iter().map(|(_, it)| ((&it.networks, &it.app), Case::Member(it.clone())));
    let kinds = BTreeMap::from_iter(kinds.rev());
    let mut cases = Vec::from_iter(kinds.into_values().take(CASES_MAX));
    let is_outside = |address: &Ipv4Addr| !picture.pools.iter().any(|it| it.contains(address));
    cases.extend(address.filter(is_outside).map(Case::Outside));
    if cases.is_empty() {
        let apps = BTreeSet::from_iter(picture.members.iter().map(|it| it.1.app.as_str()));
        let message = format!(
            "'{name:.200}' has no container in a network that you may view{}",
            suggestion(name, apps)
        );
        return Err(Rejection::new(StatusCode::NOT_FOUND, message));
    }
    let cases = cases.into_iter().map(|it| (it, None)).collect();
    Ok(Side { cases, hosts: members.iter().map(|it| &it.0).collect() })
}

/// By an id, or else by a name that only one app or job has.
fn named<'a>(
    picture: &'a Picture,
    name: &str,
) -> Result<Vec<&'a (HostId, Arc<Member>)>, Rejection> {
    let by_id = Vec::from_iter(picture.members.iter().filter(|it| has_id(&it.1, name)));
    if !by_id.is_empty() {
        return Ok(by_id);
    }
    let members = Vec::from_iter(picture.members.iter().filter(|it| has_name(&it.1, name)));
    let apps = BTreeSet::from_iter(members.iter().map(|it| it.1.app.as_str()));
    if apps.len() > 1 {
        let apps = Vec::from_iter(apps.into_iter().take(CASES_MAX)).join(", ");
        let message = format!("'{name:.200}' is ambiguous: name one of {apps}");
        return Err(Rejection::new(StatusCode::BAD_REQUEST, message));
    }
    Ok(members)
}

/// Also as lists shorten it: `shop_web.1c4b19db` for an instance, and `shop.seed/3` for a run of a job.
fn has_id(member: &Member, id: &str) -> bool {
    let instance = member.task.rsplit_once(".instance-").and_then(|(app, rest)| {
        let short = id.strip_prefix(app)?.strip_prefix('.')?.split('.').next()?;
        Some(rest.split(['-', '.']).next()? == short)
    });
    let job = id.strip_prefix("job:").unwrap_or(id);
    let job = job.rsplit_once('/').filter(|it| it.1.parse::<u64>().is_ok()).map_or(job, |it| it.0);
    member.task == id
        || member.app.trim_start_matches('/') == id.trim_start_matches('/')
        || instance == Some(true)
        || !member.app.starts_with('/') && member.app == job
}

/// `web`, `shop_web` and `web.shop` for `/shop/web`, and `seed` for the job `shop.seed`.
fn has_name(member: &Member, name: &str) -> bool {
    let separator = if member.app.starts_with('/') { '/' } else { '.' };
    member.app.strip_suffix(name).is_some_and(|group| group.ends_with(separator))
        || member.app.trim_start_matches('/').replace('/', "_") == name
        || member.names.iter().any(|it| it == name)
}

/// The agents, and the tasks with ports that the caller may view.
async fn endpoints(api: &Api, request: &Request) -> Result<Vec<Endpoint>, Rejection> {
    let entries = api.endpoints.list().await;
    let entries = entries.ok_or_else(|| unavailable("the endpoint table isn't ready"))?;
    let viewer = EndpointViewer { caller: request.caller.clone(), guard: api.guard.clone() };
    let decode = move || {
        let is_wanted =
            |it: &Endpoint| it.kind() == Kind::Agent || !it.ports.is_empty() && viewer.sees(it);
        Vec::from_iter(entries.iter().map(|it| it.endpoint()).filter(is_wanted))
    };
    run_at_low_priority(decode).await.ok_or_else(|| unavailable("it is stopping"))
}

/// `None`: nothing translates the destination.
fn behind<'a>(
    picture: &'a Picture,
    endpoints: &[Endpoint],
    destination: Destination,
) -> Result<Option<Side<'a>>, Rejection> {
    let Destination { address, port, range, .. } = destination;
    let (mut kinds, mut hosts) = (BTreeMap::new(), BTreeSet::new());
    for backend in destination.backends(picture, endpoints) {
        let detour = Detour { translation: backend.translation, address, port: backend.port };
        let (kind, case) = match backend.member {
            Ok((host, it)) => {
                hosts.insert(host);
                (Ok((&it.networks, &it.app, backend.port)), Case::Member(it.clone()))
            }
            Err(outside) => (Err(outside), Case::Outside(outside)),
        };
        kinds.entry(kind).or_insert((case, Some(detour)));
    }
    if kinds.is_empty() && range.contains(&address) {
        let message = format!("no service is known at {address}:{port}; name the app behind it");
        return Err(Rejection::new(StatusCode::NOT_FOUND, message));
    }
    if kinds.is_empty() && destination.is_published_locally(endpoints) {
        let message = format!(
            "port {port} is published only on hosts with an instance, and {address} has none"
        );
        return Err(Rejection::new(StatusCode::NOT_FOUND, message));
    }
    let cases = Vec::from_iter(kinds.into_values().take(CASES_MAX));
    Ok((!cases.is_empty()).then_some(Side { cases, hosts }))
}

fn explain(
    leader: &Leader,
    (from, (to, detour)): (&Case, &Target),
    port: u16,
    is_udp: bool,
) -> shown::Verdict {
    let judge_to = |to: Party<'_>, port| {
        let connection = Connection { from: from.party(), to, port, is_udp };
        judge(connection, |name| leader.networks().get(name), leader.rules().values())
    };
    let verdict = judge_to(to.party(), detour.map_or(port, |it| it.port));
    let (is_allowed, reason) = match (from, detour.map(|it| (it.translation, it.address))) {
        (Case::Outside(_), Some((Translation::HostPort, _))) => (
            true,
            "a host port is open to addresses outside the pools, unless it is private".into(),
        ),
        (Case::Outside(_), Some((Translation::PublishedPort, _))) => {
            (true, "a published port is open to addresses outside the pools".into())
        }
        (Case::Outside(client), Some((Translation::VirtualAddress, _)))
            if is_host(leader, *client) =>
        {
            (true, "agents' hosts can use a virtual address".into())
        }
        (Case::Outside(_), Some((Translation::VirtualAddress, _))) => {
            (false, "only agents' hosts and their containers can use a virtual address".into())
        }
        (Case::Outside(_), Some((Translation::ServiceAddress, _))) => {
            (false, "only members of networks can use a service's address".into())
        }
        (Case::Member(_), Some((Translation::PublishedPort, host)))
            if !verdict.allows() && judge_to(Party::Outside(host), port) == Verdict::OpenWayOut =>
        {
            (true, "a published port is open to containers with an unlimited way out".into())
        }
        _ => (verdict.allows(), reason_of(&verdict)),
    };
    let via = detour.map(|Detour { translation, address, port }| shown::Detour {
        kind: translation.name().to_owned(),
        address: address.to_string(),
        target_port: port,
    });
    shown::Verdict { from: from.render(), to: to.render(), allowed: is_allowed, reason, via }
}

fn is_host(leader: &Leader, address: Ipv4Addr) -> bool {
    leader.hosts().values().any(|it| it.tunnel().is_some_and(|it| it.address == u32::from(address)))
}

fn reason_of(verdict: &Verdict) -> String {
    match verdict {
        Verdict::CommonNetwork(name) => format!("both are in the network {name}"),
        Verdict::AllowedBy(name) => format!("the rule {name} allows it"),
        Verdict::OpenWayOut => "no rule limits its connections out".to_owned(),
        Verdict::NoCommonNetwork => "they have no common network, and no rule allows it".to_owned(),
        Verdict::Internal => "it is only in internal networks".to_owned(),
        Verdict::LimitedBy(names) => {
            format!("its connections out are limited to others by {}", names.join(", "))
        }
        Verdict::LinkLocal => "containers of a namespace reach no link-local address".to_owned(),
    }
}

impl Case {
    fn party(&self) -> Party<'_> {
        match self {
            Self::Member(member) => Party::Member(member),
            Self::Outside(address) => Party::Outside(*address),
        }
    }

    fn render(&self) -> shown::Party {
        match self {
            Self::Member(it) => {
                let address = Ipv4Addr::from(it.address);
                shown::Party {
                    address: address.to_string(),
                    task: Some(it.task.clone()),
                    app: Some(it.app.clone()),
                    networks: Some(it.networks.clone()),
                }
            }
            Self::Outside(address) => {
                shown::Party { address: address.to_string(), ..Default::default() }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_what_lists_print() {
        let member = |app: &str, task: &str| Member {
            app: app.into(),
            task: task.into(),
            ..Member::default()
        };
        let web = member("/shop/web", "shop_web.instance-1c4b19db-aa._app.3");
        let seed = member("shop.seed", "shop.seed.1700000000000.3.0.0");
        for id in ["/shop/web", "shop/web", "shop_web.1c4b19db", "shop_web.1c4b19db.3"] {
            assert!(has_id(&web, id) && !has_id(&seed, id), "{id}");
        }
        for id in ["shop.seed", "job:shop.seed", "shop.seed/3"] {
            assert!(has_id(&seed, id) && !has_id(&web, id), "{id}");
        }
        assert!(has_name(&web, "web") && has_name(&web, "shop_web") && has_name(&seed, "seed"));
        assert!(
            !has_id(&web, "shop_web.1c4b") && !has_id(&web, "/shop/web/3") && !has_name(&web, "eb")
        );
    }
}
