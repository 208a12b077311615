//! The subnets of an agent, under its id. Only the leading master changes them.

use meros_networks::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::{Kind, Spec, check_name};

/// The spec of a host.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkHost {
    /// In the order of their assignment.
    pub subnets: Vec<String>,
}

impl Spec for NetworkHost {
    const KIND: Kind = Kind {
        name: "network-host",
        plural: "network-hosts",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("SUBNETS", "/spec/subnets")],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

impl NetworkHost {
    /// Its subnets.
    pub fn nets(&self) -> Vec<Ipv4Net> {
        self.subnets.iter().filter_map(|it| it.parse().ok()).collect()
    }
}
