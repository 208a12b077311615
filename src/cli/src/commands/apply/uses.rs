//! What the definition of an app, a pod or a job names of the cluster.

use std::collections::BTreeSet;

use meros_api::workload::{App, Workload};
use meros_cli_shared::cluster::namespace;
use meros_compose::plan::host_data;
use meros_draft::json::{items, text};
use meros_objects::kinds::network::Network;
use meros_objects::kinds::secret::{Config, Secret};
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Spec};
use meros_proto::labels::{PUBLISH, PUBLISH_LOCAL, ROUTES};
use meros_secrets::{Reference, Store};
use serde::Deserialize as _;
use serde_json::{Map, Value};

/// Without its namespace, so two that are equal may still be different things.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Use {
    /// One with a fixed number on agents.
    Port(u64),
    /// A virtual address, or a domain with a path.
    Address(String),
    Volume(String),
    /// One that keeps its app on a host. A successor gets that host once the app is removed.
    HostPath(String),
    Network(String),
    Secret(String),
    Config(String),
}

impl Use {
    pub(super) fn of_object(key: &Key) -> Option<Self> {
        let name = key.name.clone();
        match key.kind.as_str() {
            kind if kind == Network::KIND.name => Some(Self::Network(name)),
            kind if kind == Volume::KIND.name => Some(Self::Volume(name)),
            kind if kind == Secret::KIND.name => Some(Self::Secret(name)),
            kind if kind == Config::KIND.name => Some(Self::Config(name)),
            _ => None,
        }
    }

    /// Whether only one app can have it at a time.
    pub(super) fn is_exclusive(&self) -> bool {
        matches!(self, Self::Port(_) | Self::Address(_) | Self::Volume(_) | Self::HostPath(_))
    }

    fn of_secret(entry: &Value) -> Option<Self> {
        let reference: Reference = entry["source"].as_str()?.parse().ok()?;
        let name = reference.name_in(namespace::name());
        match reference.store {
            Store::Secret => Some(Self::Secret(name)),
            Store::Config => Some(Self::Config(name)),
            Store::Identity | Store::External(_) => None,
        }
    }
}

/// Also takes lists of definitions.
pub(super) fn of(definition: &Value) -> BTreeSet<Use> {
    let mut all = BTreeSet::from_iter(items(definition).flat_map(of));
    if definition.get("container").is_some()
        && let Ok(mut app) = App::deserialize(definition)
    {
        app.instances.set(app.instances.given().copied().unwrap_or(1));
        all.extend(host_data(&Workload::App(app.into())).into_iter().map(Use::HostPath));
    }
    for (key, value) in definition.as_object().into_iter().flatten() {
        let name = |value: &Value| value.as_str().unwrap_or(text(&value["name"])).to_owned();
        match key.as_str() {
            PUBLISH | PUBLISH_LOCAL => {
                all.extend(text(value).split(',').flat_map(|it| it.trim().parse()).map(Use::Port));
            }
            "hostPort" | "servicePort" | "port" => {
                all.extend(value.as_u64().filter(|it| *it > 0).map(Use::Port));
            }
            "routes" => all.extend(items(value).flat_map(sites)),
            ROUTES => {
                let rules: Value = serde_json::from_str(text(value)).unwrap_or_default();
                all.extend(items(&rules).flat_map(sites));
            }
            key if key.starts_with("VIP_") => {
                all.extend([Use::Address(text(value).trim_start_matches('/').to_owned())]);
            }
            "external" => all.extend([Use::Volume(name(value))]),
            "network" => all.extend([Use::Network(name(value))]),
            "networks" => all.extend(items(value).map(name).map(Use::Network)),
            "secrets" => {
                let named = value.as_object().into_iter().flat_map(Map::values);
                all.extend(named.chain(items(value)).filter_map(Use::of_secret));
            }
            "env" | "healthChecks" | "tasks" => {}
            _ => all.extend(of(value)),
        }
    }
    all
}

/// Each domain of a rule with each of its paths.
fn sites(rule: &Value) -> Vec<Use> {
    let mut paths = Vec::from_iter(items(&rule["paths"]).map(text));
    paths.extend(paths.is_empty().then_some("/"));
    let with_paths = |domain| paths.iter().map(move |path| Use::Address(format!("{domain}{path}")));
    items(&rule["domains"]).map(text).flat_map(with_paths).collect()
}
