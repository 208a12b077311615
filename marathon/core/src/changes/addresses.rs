//! Keeps an app from taking what another already answers at: a published port, a virtual address or a domain.
//!
//! Only addresses that an app doesn't have yet are checked, so apps that share one stay changeable. A suspended app
//! keeps its addresses.

use std::fmt;

use meros_objects::DEFAULT_NAMESPACE;
use meros_objects::kinds::route::Rule;
use meros_proto::labels::COMPOSE_SERVICE;
use meros_proto::services::Port;
use meros_services::labels::{self, WEIGHT};
use meros_services::names;

use super::Draft;
use crate::apps::RunSpec;
use crate::output::{ChangeError, Violation};
use crate::state::Marathon;

/// The apps of a blue-green deployment by marathon-lb have the same value of this label.
const DEPLOYMENT_GROUP: &str = "HAPROXY_DEPLOYMENT_GROUP";

/// Something at which clients reach an app.
#[derive(Debug, PartialEq, Eq)]
enum Address {
    /// A port of all agents. A local one is only on their 127.0.0.1.
    Published {
        port: u32,
        transport: &'static str,
        is_local: bool,
    },
    Virtual {
        name: String,
        port: u32,
        transport: &'static str,
    },
    /// No groups stand for all gateways.
    Site {
        domain: String,
        path: String,
        priority: i32,
        groups: Vec<String>,
    },
}

/// An address of an app.
#[derive(Debug)]
struct Claim {
    address: Address,
    /// Other apps may have it too, if they say the same.
    is_shared: bool,
}

/// Refuses a draft that gives an app an address of another one. Undoing a deployment is always possible.
pub(super) fn validate(marathon: &Marathon, draft: &Draft) -> Result<(), ChangeError> {
    let sent = draft.sent.iter().filter(|_| draft.undoes.is_none());
    let mut added = Vec::new();
    for spec in sent.filter_map(|id| draft.root.apps.get(id)) {
        let had = marathon.root.apps.get(&spec.id).map(|old| claims(old)).unwrap_or_default();
        let is_new = |claim: &Claim| had.iter().all(|old| old.address != claim.address);
        added.extend(claims(spec).into_iter().filter(is_new).map(|claim| (spec, claim)));
    }
    if added.is_empty() {
        return Ok(());
    }
    for other in draft.root.apps.values() {
        for held in claims(other) {
            let mut rivals = added.iter().filter(|(_, claim)| claim.conflicts_with(&held));
            if let Some((spec, claim)) = rivals.find(|(spec, _)| !may_overlap(spec, other)) {
                let why =
                    explain_conflict(marathon, (spec, &claim.address), (other, &held.address));
                return Err(ChangeError::Invalid(vec![Violation::new("/", why)]));
            }
        }
    }
    Ok(())
}

/// An app of a namespace doesn't learn the ids of other namespaces.
fn explain_conflict(
    marathon: &Marathon,
    (spec, wanted): (&RunSpec, &Address),
    (other, held): (&RunSpec, &Address),
) -> String {
    let namespace = marathon.namespace_of(spec);
    let owner = match namespace == DEFAULT_NAMESPACE || namespace == marathon.namespace_of(other) {
        true => other.id.to_string(),
        false => "an app of another namespace".to_owned(),
    };
    let remedy = match held {
        Address::Site { .. } => ". Choose another domain or path, or remove it there first".into(),
        Address::Published { is_local, .. } if wanted != held => {
            let place = if *is_local { "127.0.0.1" } else { "all addresses" };
            format!(" on {place}. Publish another port")
        }
        Address::Published { .. } | Address::Virtual { .. } => {
            format!(". Choose another one, or give both the label {WEIGHT} to share it")
        }
    };
    format!("{wanted} of {} is taken: {owner} has it{remedy}", spec.id)
}

fn may_overlap(spec: &RunSpec, other: &RunSpec) -> bool {
    let group = spec.labels.get(DEPLOYMENT_GROUP);
    // A service that has left its Compose files is suspended instead of removed if it has data.
    let is_predecessor = other.is_suspended()
        && other.id.parent() == spec.id.parent()
        && [spec, other].iter().all(|app| app.labels.contains_key(COMPOSE_SERVICE));
    spec.id == other.id
        || is_predecessor
        || group.is_some() && group == other.labels.get(DEPLOYMENT_GROUP)
}

fn claims(spec: &RunSpec) -> Vec<Claim> {
    let mut all = Vec::new();
    for request in spec.port_requests().filter(|request| !request.labels.is_empty()) {
        let mut parsed = Port::default();
        for (key, value) in request.labels {
            // Validation has refused a wrong value.
            let _ = labels::apply(&mut parsed, key, value);
        }
        let is_shared = request.labels.contains_key(WEIGHT) || spec.labels.contains_key(WEIGHT);
        let addresses = request.protocol.transports().flat_map(|it| addresses_of(&parsed, it));
        all.extend(addresses.map(|address| Claim { address, is_shared }));
    }
    if spec.may_have_rules() {
        for (position, rule) in spec.gateway_rules().iter().enumerate() {
            // The rules from marathon-lb's labels come last, and marathon-lb lets apps have the same one.
            let is_shared = position >= spec.routes.len();
            all.extend(sites_of(rule).map(|address| Claim { address, is_shared }));
        }
    }
    all
}

fn addresses_of(parsed: &Port, transport: &'static str) -> impl Iterator<Item = Address> {
    let published =
        move |is_local| move |port: &u32| Address::Published { port: *port, transport, is_local };
    let virtual_addresses = parsed.virtual_addresses.iter().map(move |address| Address::Virtual {
        name: names::of_path(&address.host),
        port: address.port,
        transport,
    });
    let public = parsed.published_ports.iter().map(published(false));
    public.chain(parsed.loopback_ports.iter().map(published(true))).chain(virtual_addresses)
}

fn sites_of(rule: &Rule) -> impl Iterator<Item = Address> {
    let paths = rule.paths.iter().map(String::as_str).chain(rule.paths.is_empty().then_some("/"));
    paths.flat_map(move |path| {
        rule.domains.iter().map(move |domain| Address::Site {
            domain: domain.clone(),
            path: path.to_owned(),
            priority: rule.priority,
            groups: rule.groups.clone(),
        })
    })
}

impl Claim {
    fn conflicts_with(&self, other: &Self) -> bool {
        let is_shared = self.is_shared && other.is_shared;
        match (&self.address, &other.address) {
            // A host can't listen on one port both at all its addresses and at 127.0.0.1.
            (
                Address::Published { port, transport, is_local },
                Address::Published { port: their_port, transport: theirs, is_local: are_local },
            ) => (port, transport) == (their_port, theirs) && !(is_shared && is_local == are_local),
            (
                Address::Site { domain, path, priority, groups },
                Address::Site { domain: name, path: prefix, priority: rank, groups: theirs },
            ) => {
                (domain, path, priority) == (name, prefix, rank)
                    && !is_shared
                    && (groups.is_empty()
                        || theirs.is_empty()
                        || groups.iter().any(|group| theirs.contains(group)))
            }
            (own, theirs) => own == theirs && !is_shared,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Published { port, transport, .. } => write!(f, "port {port}/{transport}"),
            Self::Virtual { name, port, .. } => write!(f, "the virtual address {name}:{port}"),
            Self::Site { domain, path, .. } => {
                write!(f, "the domain {domain}{}", path.trim_end_matches('/'))
            }
        }
    }
}
