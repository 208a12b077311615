//! What the definition of an app, a pod or a job names of the cluster.

use std::collections::BTreeSet;

use meros_draft::json::{items, text};
use meros_proto::labels::{PUBLISH, PUBLISH_LOCAL};
use serde_json::Value;

/// Without its namespace, so two that are equal may still be different things.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Use {
    /// One with a fixed number on agents.
    Port(u64),
    Volume(String),
    Network(String),
}

/// Also takes lists of definitions.
pub(super) fn of(definition: &Value) -> BTreeSet<Use> {
    let mut all = BTreeSet::from_iter(items(definition).flat_map(of));
    for (key, value) in definition.as_object().into_iter().flatten() {
        let name = |value: &Value| value.as_str().unwrap_or(text(&value["name"])).to_owned();
        match key.as_str() {
            PUBLISH | PUBLISH_LOCAL => {
                all.extend(text(value).split(',').flat_map(|it| it.trim().parse()).map(Use::Port));
            }
            "hostPort" | "servicePort" | "port" => {
                all.extend(value.as_u64().filter(|it| *it > 0).map(Use::Port));
            }
            "external" => all.extend([Use::Volume(name(value))]),
            "network" => all.extend([Use::Network(name(value))]),
            "networks" => all.extend(items(value).map(name).map(Use::Network)),
            "env" | "healthChecks" | "tasks" => {}
            _ => all.extend(of(value)),
        }
    }
    all
}
