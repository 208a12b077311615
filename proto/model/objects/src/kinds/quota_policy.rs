//! Whether the cluster enforces limits on what tasks and volumes use, or only warns.

use meros_proto::cluster_version::Gate;
use serde::{Deserialize, Serialize};

use crate::{Kind, Spec, Table};

/// The spec of the cluster's only policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QuotaPolicy {
    /// Agents end the tasks that exceed a limit, or exhaust their host.
    pub enforce: bool,
}

impl QuotaPolicy {
    /// The name of its object.
    pub const NAME: &str = "cluster";
}

impl Spec for QuotaPolicy {
    const KIND: Kind = Kind {
        name: "quota-policy",
        plural: "quota-policies",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("ENFORCE", "/spec/enforce")],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl Table {
    /// Whether limits on use are enforced. A cluster without a policy enforces them once it is finalized.
    pub fn enforces_quotas(&self) -> bool {
        match self.spec::<QuotaPolicy>("", QuotaPolicy::NAME) {
            Some(policy) => policy.enforce,
            None => self.cluster_version().allows(Gate::ENFORCED_QUOTAS),
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let only = QuotaPolicy::NAME;
    (name == only).then_some(()).ok_or_else(|| format!("the only quota-policy is '{only}'"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Object};

    #[test]
    fn the_stored_sample_turns_enforcement_on() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/quota-policy.json");
        let (object, mut table) =
            (serde_json::from_str::<Object>(sample).unwrap(), Table::default());
        assert!(!table.enforces_quotas());
        table.apply(&Event::Put(object.into()));
        assert!(table.enforces_quotas());
    }
}
