//! `GET /networks/why`: whether one app, task or address may connect to another, and what decides.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use http::StatusCode;
use meros_networks::leader::{HostId, Leader};
use meros_networks::policy::{Connection, Party, Verdict, judge};
use meros_objects::kinds::network_rule::parse_ports;
use meros_proto::networks::Member;
use meros_proto::spelling::suggestion;
use meros_runtime::http::Query;
use serde_json::{Value, json};

use crate::api::Api;
use crate::api::networks::{Picture, unavailable};
use crate::api::respond::Rejection;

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

struct Side<'a> {
    cases: Vec<Case>,
    hosts: BTreeSet<&'a HostId>,
}

pub(super) async fn answer(api: &Api, picture: Picture, query: &Query) -> Result<Value, Rejection> {
    let invalid = |why: String| Rejection::new(StatusCode::BAD_REQUEST, why);
    let field = |name| query.filled(name).ok_or_else(|| invalid(format!("'{name}' is missing")));
    let ports = parse_ports(field("port")?).map_err(invalid)?;
    if ports.first != ports.last {
        return Err(invalid("'port' must be one port".to_owned()));
    }
    let (from, to) = (side(&picture, field("from")?)?, side(&picture, field("to")?)?);
    if from.hosts.is_empty() && to.hosts.is_empty() {
        return Err(invalid("neither address is in a network".to_owned()));
    }
    let problems = from.hosts.union(&to.hosts).flat_map(|id| {
        let host = &picture.hosts[*id];
        let outage = "its agent is not connected, so it knows of no later change";
        let all = host.problems.iter().map(String::as_str);
        let all = all.chain((!host.is_connected).then_some(outage));
        all.map(move |it| json!({"agent": id, "address": host.address, "problem": it}))
    });
    let problems = Value::from_iter(problems.take(PROBLEMS_MAX));
    let (from, to, port) = (from.cases, to.cases, ports.first as u16);
    let verdicts = api.networks.read(move |leader| {
        let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (from, to)));
        Vec::from_iter(pairs.map(|pair| explain(leader, pair, port, ports.udp)))
    });
    let verdicts = verdicts.await.map_err(|it| unavailable(it.message()))?;
    let is_allowed = verdicts.iter().all(|it| it["allowed"] == true);
    Ok(json!({"allowed": is_allowed, "verdicts": verdicts, "problems": problems}))
}

fn side<'a>(picture: &'a Picture, name: &str) -> Result<Side<'a>, Rejection> {
    let address = name.parse::<Ipv4Addr>().ok();
    let is_named = |it: &Member| match address {
        Some(address) => it.address == u32::from(address),
        None => it.task == name || it.app.trim_start_matches('/') == name.trim_start_matches('/'),
    };
    let members = Vec::from_iter(picture.members.iter().filter(|it| is_named(&it.1)));
    let kinds = members.iter().map(|(_, it)| ((&it.networks, &it.app), Case::Member(it.clone())));
    let kinds = BTreeMap::from_iter(kinds.rev());
    let mut cases = Vec::from_iter(kinds.into_values().take(CASES_MAX));
    let is_outside = |address: &Ipv4Addr| !picture.pools.iter().any(|it| it.contains(address));
    cases.extend(address.filter(is_outside).map(Case::Outside));
    if cases.is_empty() {
        let apps = BTreeSet::from_iter(picture.members.iter().map(|it| it.1.app.as_str()));
        let message =
            format!("'{name:.200}' has no container in a network{}", suggestion(name, apps));
        return Err(Rejection::new(StatusCode::NOT_FOUND, message));
    }
    Ok(Side { cases, hosts: members.iter().map(|it| &it.0).collect() })
}

fn explain(leader: &Leader, (from, to): (&Case, &Case), port: u16, is_udp: bool) -> Value {
    let connection = Connection { from: from.party(), to: to.party(), port, is_udp };
    let verdict = judge(connection, |name| leader.networks().get(name), leader.rules().values());
    let reason = match &verdict {
        Verdict::CommonNetwork(name) => format!("both are in the network {name}"),
        Verdict::AllowedBy(name) => format!("the rule {name} allows it"),
        Verdict::OpenWayOut => "no rule limits its connections out".to_owned(),
        Verdict::NoCommonNetwork => "they have no common network, and no rule allows it".to_owned(),
        Verdict::Internal => "it is only in internal networks".to_owned(),
        Verdict::LimitedBy(names) => {
            format!("its connections out are limited to others by {}", names.join(", "))
        }
        Verdict::LinkLocal => "containers of a namespace reach no link-local address".to_owned(),
    };
    json!({"from": from.render(), "to": to.render(), "allowed": verdict.allows(), "reason": reason})
}

impl Case {
    fn party(&self) -> Party<'_> {
        match self {
            Self::Member(member) => Party::Member(member),
            Self::Outside(address) => Party::Outside(*address),
        }
    }

    fn render(&self) -> Value {
        match self {
            Self::Member(it) => {
                let address = Ipv4Addr::from(it.address);
                json!({"address": address, "task": it.task, "app": it.app, "networks": it.networks})
            }
            Self::Outside(address) => json!({"address": address}),
        }
    }
}
