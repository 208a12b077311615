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

#[cfg(test)]
mod tests {
    use meros_proto::networks::PortRange;

    use super::*;
    use crate::prefix_of;

    /// `NAMESPACE APP NETWORK...`
    fn member(text: &str) -> Member {
        let mut words = text.split(' ').map(str::to_owned);
        let (namespace, app) = (words.next().unwrap(), words.next().unwrap());
        let networks = words.map(|it| format!("{namespace}/{it}")).collect();
        Member { namespace, app, networks, ..Member::default() }
    }

    fn selector(text: &str) -> Option<Selector> {
        Some(match text.parse() {
            Ok(net) => Selector { prefixes: vec![prefix_of(net)], ..Selector::default() },
            _ if text.contains(':') => Selector { apps: vec![text.into()], ..Selector::default() },
            _ => Selector { networks: vec![text.into()], ..Selector::default() },
        })
    }

    fn verdict(from: &str, to: &str, port: u16, is_udp: bool) -> Verdict {
        let networks = ["shop/front", "shop/back", "shop/closed", "default/front"]
            .map(|name| Network { name: name.to_owned(), internal: name == "shop/back" });
        let rules = [
            ("sql", Effect::Allow, "shop:/web", "shop/back", Some(5_432)),
            ("office", Effect::Allow, "192.0.2.0/24", "shop/front", None),
            ("out", Effect::LimitOut, "shop/closed", "128.0.0.0/1", Some(443)),
        ];
        let rules = rules.map(|(name, effect, from, to, port)| Rule {
            name: name.to_owned(),
            effect: effect.into(),
            from: selector(from),
            to: selector(to),
            ports: Vec::from_iter(port.map(|it| PortRange { first: it, last: it + 1, udp: false })),
        });
        let parties = [from, to].map(|it| (it, it.contains(' ').then(|| member(it))));
        let [from, to] = parties.each_ref().map(|(text, member)| match member {
            Some(member) => Party::Member(member),
            None => Party::Outside(text.parse().unwrap()),
        });
        let network = |name: &str| networks.iter().find(|it| it.name == name);
        judge(Connection { from, to, port, is_udp }, network, rules.iter())
    }

    #[test]
    fn networks_and_rules_decide() {
        use Verdict::{AllowedBy, CommonNetwork, Internal, LimitedBy, LinkLocal};
        use Verdict::{NoCommonNetwork, OpenWayOut};
        let (web, db) = ("shop /web front", "shop /db back");
        for (from, to, port, expected) in [
            ("shop /a front back", db, 1, CommonNetwork("shop/back".into())),
            ("shop /a removed", "shop /b removed", 1, NoCommonNetwork),
            (web, "default /web front", 1, NoCommonNetwork),
            (web, db, 5_433, AllowedBy("sql".into())),
            (web, db, 5_434, NoCommonNetwork),
            (db, web, 5_432, NoCommonNetwork),
            ("default /web front", db, 5_432, NoCommonNetwork),
            ("192.0.2.1", web, 1, AllowedBy("office".into())),
            ("198.51.100.1", web, 1, NoCommonNetwork),
            (web, "192.0.2.1", 1, OpenWayOut),
            (db, "192.0.2.1", 1, Internal),
            ("shop /a removed", "192.0.2.1", 1, Internal),
            ("shop /a back front", "192.0.2.1", 1, OpenWayOut),
            ("shop /a closed", "192.0.2.1", 443, AllowedBy("out".into())),
            ("shop /a closed front", "192.0.2.1", 80, LimitedBy(vec!["out".into()])),
            ("shop /a closed", "169.254.0.1", 443, LinkLocal),
            ("default /a front", "169.254.0.1", 443, OpenWayOut),
        ] {
            assert_eq!(verdict(from, to, port, false), expected, "{from} -> {to}:{port}");
        }
        assert_eq!(verdict(web, db, 5_432, true), NoCommonNetwork);
    }
}
