//! Which members share an address, and under which names each is found. Pure.

use meros_networks::Group;
use meros_networks::policy::UNRESTRICTED;
use meros_proto::networks::Member;
use meros_services::addresses::{owner_of, service_id};
use meros_services::names::{self, below};

/// The network that each namespace has. Unrelated groups of apps share it.
const DEFAULT_NETWORK: &str = "default";

/// The instances of an app, pod or job. An update of its networks or aliases leaves it the same one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Service {
    pub(crate) name: String,
    namespace: String,
    owner: String,
    id: u64,
}

/// What a name is to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// With its group: `db.shop`.
    Whole,
    /// An alias in the group that is named like a network, without that group.
    InNetwork,
    /// Without the group of its app.
    Short,
    Hostname,
    /// A whole name ends with it.
    Parent,
}

pub(crate) type Key = (Group, Kind, String);

impl Service {
    pub(crate) fn of(member: &Member) -> Self {
        Self {
            name: member.names.first().cloned().unwrap_or_default(),
            namespace: member.namespace.clone(),
            owner: owner_of(member),
            id: service_id(member),
        }
    }

    /// Its address follows from it.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn is_app(&self) -> bool {
        self.owner.starts_with('/')
    }
}

pub(crate) fn keys(member: &Member) -> Vec<Key> {
    let own_group = member.names.first().and_then(|it| group_of(it));
    let mut keys = Vec::new();
    for group in Group::of_member(member) {
        let network = match &group {
            Group::Network(name) => name.split_once('/').map(|it| it.1),
            Group::App(id) if id.ends_with('/') => continue,
            Group::App(_) => None,
        };
        let of_network = network.map(|name| group_of_network(&member.namespace, name));
        // Otherwise `db` would lead to another project's database while the own one is down.
        let own_group = own_group.filter(|_| network != Some(DEFAULT_NETWORK));
        let mut add = |kind, name: &str| keys.push((group.clone(), kind, name.to_owned()));
        for name in &member.names {
            add(Kind::Whole, name);
            name.match_indices('.').for_each(|(dot, _)| add(Kind::Parent, &name[dot + 1..]));
            for (kind, group) in
                [(Kind::InNetwork, of_network.as_deref()), (Kind::Short, own_group)]
            {
                group.and_then(|it| before(name, it)).into_iter().for_each(|it| add(kind, it));
            }
        }
        if !member.hostname.is_empty() {
            add(Kind::Hostname, &member.hostname);
        }
    }
    keys
}

/// The group that is named like a network.
pub(crate) fn group_of_network(namespace: &str, name: &str) -> String {
    match namespace {
        UNRESTRICTED => names::of_path(name),
        _ => names::of_path(&format!("{namespace}/{name}")),
    }
}

/// `shop` of `db.shop`.
pub(crate) fn group_of(name: &str) -> Option<&str> {
    Some(name.split_once('.')?.1)
}

pub(crate) fn namespace_of(group: &Group) -> &str {
    let (Group::Network(name) | Group::App(name)) = group;
    name.split(['/', ':']).next().unwrap_or_default()
}

/// `a.b` of `a.b.c` and `c`.
pub(crate) fn before<'a>(name: &'a str, parent: &str) -> Option<&'a str> {
    below(name, parent)?.strip_suffix('.')
}
