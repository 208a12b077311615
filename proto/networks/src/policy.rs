//! Decides whether a connection is allowed, and names what decides. Answers are always allowed.

use std::net::Ipv4Addr;

use meros_proto::networks::rule::Effect;
use meros_proto::networks::{Member, Network, Rule, Selector};

use crate::{Group, net_of};

#[derive(Debug, Clone, Copy)]
pub enum Party<'a> {
    Member(&'a Member),
    /// An address outside the pools.
    Outside(Ipv4Addr),
}

#[derive(Debug, Clone, Copy)]
pub struct Connection<'a> {
    pub from: Party<'a>,
    pub to: Party<'a>,
    pub port: u16,
    pub is_udp: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    CommonNetwork(String),
    AllowedBy(String),
    /// No rule limits connections out.
    OpenWayOut,
    NoCommonNetwork,
    /// All networks of the source are internal.
    Internal,
    /// These rules limit connections out, and none names the destination.
    LimitedBy(Vec<String>),
    /// Members of a namespace other than [`UNRESTRICTED`] reach no link-local address.
    LinkLocal,
}

impl Verdict {
    pub fn allows(&self) -> bool {
        matches!(self, Self::CommonNetwork(_) | Self::AllowedBy(_) | Self::OpenWayOut)
    }
}

/// `network` looks one up by name. An unknown network connects nothing.
pub fn judge<'a>(
    connection: Connection<'_>,
    network: impl Fn(&str) -> Option<&'a Network>,
    rules: impl Iterator<Item = &'a Rule>,
) -> Verdict {
    let rules = rules.filter(|rule| selects(rule.from.as_ref(), connection.from));
    let covers =
        |rule: &&Rule| selects(rule.to.as_ref(), connection.to) && has_port(rule, connection);
    let allowed = |rule: &Rule| Verdict::AllowedBy(rule.name.clone());
    let (from, address) = match (connection.from, connection.to) {
        (Party::Member(from), Party::Outside(address)) => (from, address),
        (from, to) => {
            if let (Party::Member(from), Party::Member(to)) = (from, to)
                && let Some(common) = from
                    .networks
                    .iter()
                    .find(|it| to.networks.contains(it) && network(it).is_some())
            {
                return Verdict::CommonNetwork(common.clone());
            }
            let mut allowing = rules.filter(|it| it.effect() == Effect::Allow);
            return allowing.find(covers).map_or(Verdict::NoCommonNetwork, allowed);
        }
    };
    if from.networks.iter().filter_map(|name| network(name)).all(|it| it.internal) {
        return Verdict::Internal;
    }
    let limits = Vec::from_iter(rules.filter(|it| it.effect() == Effect::LimitOut));
    match limits.iter().copied().find(covers) {
        // A namespace's own rule must not open the hosts' metadata service.
        _ if address.is_link_local() && from.namespace != UNRESTRICTED => Verdict::LinkLocal,
        Some(rule) => allowed(rule),
        None if limits.is_empty() => Verdict::OpenWayOut,
        None => Verdict::LimitedBy(limits.iter().map(|it| it.name.clone()).collect()),
    }
}

/// The namespace of tasks that are in no other.
pub const UNRESTRICTED: &str = "default";

fn selects(selector: Option<&Selector>, party: Party<'_>) -> bool {
    selector.is_some_and(|selector| match party {
        Party::Member(member) => Group::of_member(member)
            .any(|own| Group::of_selector(selector).any(|selected| selected == own)),
        Party::Outside(address) => {
            selector.prefixes.iter().filter_map(net_of).any(|net| net.contains(&address))
        }
    })
}

fn has_port(rule: &Rule, Connection { port, is_udp, .. }: Connection<'_>) -> bool {
    rule.ports.is_empty()
        || rule
            .ports
            .iter()
            .any(|it| it.udp == is_udp && (it.first..=it.last).contains(&port.into()))
}
