//! The truth about all containers, without any index.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use meros_networks::policy::{Connection, Party, judge};
use meros_networks::{Located, prefix_of};
use meros_proto::networks::rule::Effect;
use meros_proto::networks::{Member, Peer, Rule, Selector};

use super::world::{Host, Policy, World};

/// Checks that two hosts let no pair talk that was forbidden ever since the later of them was admitted. Returns the
/// number of such pairs that one of their hosts allows.
pub(super) fn check_rights(world: &World) -> Result<usize, String> {
    let all =
        || world.hosts.iter().flat_map(|host| host.running.values().map(move |it| (host, it)));
    let mut inherited_by_one = 0;
    for (from, to) in all().flat_map(|from| all().map(move |to| (from, to))) {
        if from.0.id == to.0.id {
            continue;
        }
        let allowing = [from.0, to.0].into_iter().filter(|it| host_allows(it, from, to)).count();
        let admissions = [from.1, to.1].map(|it| &world.admissions[&it.task]);
        let later = admissions.into_iter().max_by_key(|it| it.order).expect("there are two");
        if allowing == 0 || world.policies[later.policy..].iter().any(|it| allows(it, from.1, to.1))
        {
            continue;
        }
        if allowing == 2 {
            return Err(format!("both hosts let {:?} connect to {:?}", from.1, to.1));
        }
        inherited_by_one += 1;
    }
    Ok(inherited_by_one)
}

/// Checks that each host knows exactly what concerns its members.
pub(super) fn check_views(world: &World) -> Result<(), String> {
    let policy = world.policy();
    for host in &world.hosts {
        let own = || host.running.values();
        let (mut members, mut peers) = (BTreeMap::new(), BTreeMap::new());
        for other in &world.hosts {
            let place = Some(other.id.clone()).filter(|it| *it != host.id);
            let concerns = |it: &&Member| place.is_none() || own().any(|own| meet(policy, own, it));
            for member in other.running.values().filter(concerns).cloned() {
                let subnets = vec![prefix_of(world.subnets[&other.id])];
                let peer = Peer { tunnel: Some(other.tunnel.clone()), subnets, ..Peer::default() };
                peers.extend(place.clone().map(|id| (id, peer)));
                members.insert(member.address.into(), Located { host: place.clone(), member });
            }
        }
        let Policy { mut networks, mut rules } = policy.clone();
        networks.retain(|name, _| own().any(|it| it.networks.contains(name)));
        rules.retain(|_, rule| own().any(|it| selects(&rule.from, it) || selects(&rule.to, it)));
        let (view, subnets) = (&host.view, vec![prefix_of(world.subnets[&host.id])]);
        let expected = (&members, &peers, &networks, &rules, &subnets);
        let found = (
            view.members(),
            view.peers(),
            view.networks(),
            view.rules(),
            &view.assignment().subnets,
        );
        if let Some(barrier) = view.barriers().next() {
            return Err(format!("{} still has {barrier:?}", host.id));
        }
        if found != expected {
            return Err(format!("{} has {found:#?}\ninstead of {expected:#?}", host.id));
        }
    }
    Ok(())
}

/// A packet counts as that of an address only if it comes from the host that the view has for it.
fn host_allows(host: &Host, from: (&Host, &Member), to: (&Host, &Member)) -> bool {
    let view = &host.view;
    let party = |(owner, member): (&Host, &Member)| {
        let found = view.members().get(&member.address.into())?;
        (*found.host.as_ref().unwrap_or(&host.id) == owner.id)
            .then_some(Party::Member(&found.member))
    };
    let (own, other) = if from.0.id == host.id { (from.1, to.0) } else { (to.1, from.0) };
    let own = Ipv4Addr::from(own.address);
    if view.barriers().any(|it| it.members.contains(&own) && it.hosts.contains(&other.id)) {
        return false;
    }
    party(from).zip(party(to)).is_some_and(|(from, to)| {
        let connection = Connection { from, to, port: 80, is_udp: false };
        judge(connection, |name| view.networks().get(name), view.rules().values()).allows()
    })
}

fn allows(policy: &Policy, from: &Member, to: &Member) -> bool {
    from.networks.iter().any(|it| to.networks.contains(it) && policy.networks.contains_key(it))
        || policy.rules.values().any(|rule| opens(rule, from, to))
}

fn meet(policy: &Policy, one: &Member, other: &Member) -> bool {
    one.networks.iter().any(|it| other.networks.contains(it))
        || policy.rules.values().any(|rule| opens(rule, one, other) || opens(rule, other, one))
}

fn opens(rule: &Rule, from: &Member, to: &Member) -> bool {
    rule.effect() == Effect::Allow && selects(&rule.from, from) && selects(&rule.to, to)
}

fn selects(selector: &Option<Selector>, member: &Member) -> bool {
    selector.iter().any(|it| {
        it.networks.iter().any(|it| member.networks.contains(it))
            || it.apps.iter().any(|it| it.strip_prefix("n:") == Some(&member.app))
    })
}
