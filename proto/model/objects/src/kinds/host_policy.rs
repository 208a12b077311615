//! What the cluster does by itself about hosts that are dead.

use meros_proto::cluster_version::Gate;
use serde::{Deserialize, Serialize};

use crate::{Kind, Spec, Table};

/// The spec of the cluster's only policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct HostPolicy {
    /// Stateless instances are replaced before their agent is unreachable, and a master that has been silent for long
    /// is removed once it has a successor.
    pub replace_dead: bool,
}

impl HostPolicy {
    /// The name of its object.
    pub const NAME: &str = "cluster";
}

impl Spec for HostPolicy {
    const KIND: Kind = Kind {
        name: "host-policy",
        plural: "host-policies",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("REPLACE DEAD", "/spec/replaceDead")],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl Table {
    /// See [`HostPolicy::replace_dead`]. A cluster without a policy does, once it is finalized.
    pub fn replaces_dead_hosts(&self) -> bool {
        match self.spec::<HostPolicy>("", HostPolicy::NAME) {
            Some(policy) => policy.replace_dead,
            None => self.cluster_version().allows(Gate::DEAD_HOSTS),
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let only = HostPolicy::NAME;
    (name == only).then_some(()).ok_or_else(|| format!("the only host-policy is '{only}'"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Object};

    #[test]
    fn the_stored_sample_turns_replacement_on() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/host-policy.json");
        let (object, mut table) =
            (serde_json::from_str::<Object>(sample).unwrap(), Table::default());
        assert!(!table.replaces_dead_hosts());
        table.apply(&Event::Put(object.into()));
        assert!(table.replaces_dead_hosts());
    }
}
