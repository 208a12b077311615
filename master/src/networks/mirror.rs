//! Keeps the leader's pools, subnets, networks and rules equal to the objects.

use std::collections::BTreeSet;

use meros_networks::leader::Leader;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::network::{DEFAULT_NETWORK, Network};
use meros_objects::kinds::network_host::NetworkHost;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::network_rule::NetworkRule;
use meros_objects::{DEFAULT_NAMESPACE, Event, Key, Spec, Table};
use meros_proto::networks as wire;

/// `table` includes the event. `None`: events were missed. Returns whether subnets may have become free.
pub(super) fn apply(leader: &mut Leader, table: &Table, event: Option<&Event>) -> bool {
    let key = match event {
        Some(Event::Put(object)) => &object.key,
        Some(Event::Remove(key)) => key,
        Some(Event::All(_)) | None => {
            load(leader, table);
            return true;
        }
    };
    match key.kind.as_str() {
        kind if kind == NetworkPool::KIND.name => set_pools(leader, table),
        kind if kind == NetworkHost::KIND.name => set_host(leader, table, &key.name),
        kind if kind == Network::KIND.name => set_network(leader, table, &key.namespace, &key.name),
        kind if kind == NetworkRule::KIND.name => {
            set_rule(leader, table, &key.namespace, &key.name);
        }
        kind if kind == Namespace::KIND.name => {
            set_network(leader, table, &key.name, DEFAULT_NETWORK);
            // Apps with its name have changed their namespace.
            let rules = leader.rules().values().filter(|it| names_app_in(it, &key.name));
            for rule in Vec::from_iter(rules.map(|it| split(&it.name))) {
                set_rule(leader, table, &rule.0, &rule.1);
            }
        }
        _ => {}
    }
    key.kind == NetworkPool::KIND.name
}

pub(super) fn load(leader: &mut Leader, table: &Table) {
    let keys =
        |kind| table.list(kind, None).map(|it| (it.key.namespace.clone(), it.key.name.clone()));
    set_pools(leader, table);
    let hosts = leader.hosts().iter().filter(|it| !it.1.subnets().is_empty());
    let hosts = hosts.map(|it| it.0.to_string()).chain(keys(NetworkHost::KIND.name).map(|it| it.1));
    for host in BTreeSet::from_iter(hosts) {
        set_host(leader, table, &host);
    }
    let namespaces = keys(Namespace::KIND.name).map(|it| it.1).chain([DEFAULT_NAMESPACE.into()]);
    let networks =
        namespaces.map(|it| (it, DEFAULT_NETWORK.into())).chain(keys(Network::KIND.name));
    let networks = networks.chain(leader.networks().keys().map(|it| split(it)));
    for (namespace, name) in BTreeSet::from_iter(networks) {
        set_network(leader, table, &namespace, &name);
    }
    let rules = keys(NetworkRule::KIND.name).chain(leader.rules().keys().map(|it| split(it)));
    for (namespace, name) in BTreeSet::from_iter(rules) {
        set_rule(leader, table, &namespace, &name);
    }
}

fn set_pools(leader: &mut Leader, table: &Table) {
    leader.set_pools(table.pools().collect(), !table.encrypts_networks());
}

fn set_host(leader: &mut Leader, table: &Table, id: &str) {
    match table.spec::<NetworkHost>("", id) {
        Some(host) => leader.set_subnets(id, host.nets()),
        None => leader.remove_host(id),
    }
}

fn set_network(leader: &mut Leader, table: &Table, namespace: &str, name: &str) {
    let spec = match name {
        DEFAULT_NETWORK => table.has_namespace(namespace).then(Network::default),
        _ => table.spec::<Network>(namespace, name),
    };
    let name = format!("{namespace}/{name}");
    let network = spec.map(|it| wire::Network { name: name.clone(), internal: it.internal });
    leader.set_network(&name, network);
}

fn set_rule(leader: &mut Leader, table: &Table, namespace: &str, name: &str) {
    let key = Key::of::<NetworkRule>(namespace, name);
    let rule = table.spec::<NetworkRule>(namespace, name).map(|it| it.resolve(&key, table));
    leader.set_rule(&format!("{namespace}/{name}"), rule);
}

fn names_app_in(rule: &wire::Rule, namespace: &str) -> bool {
    rule.from.iter().flat_map(|it| &it.apps).any(|app| app.contains(namespace))
}

fn split(name: &str) -> (String, String) {
    let (namespace, name) = name.split_once('/').unwrap_or_default();
    (namespace.to_owned(), name.to_owned())
}
