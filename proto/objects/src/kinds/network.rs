//! Networks across hosts. Their members may talk to each other.

use serde::{Deserialize, Serialize};

use crate::{Kind, Spec};

/// The network that each namespace has. It has no object.
pub const DEFAULT_NETWORK: &str = "default";

/// The spec of a network.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    /// It gives its members no way out of the cluster's networks.
    pub internal: bool,
}

impl Spec for Network {
    const KIND: Kind = Kind {
        name: "network",
        plural: "networks",
        is_namespaced: true,
        check_name,
        normalize: Self::normalize,
        columns: &[("INTERNAL", "/spec/internal")],
    };

    fn validate(&self) -> Result<(), String> {
        Ok(())
    }
}

fn check_name(name: &str) -> Result<(), String> {
    match name {
        DEFAULT_NETWORK => Err(format!("the network {name} is built in, and has no settings")),
        _ => crate::check_name(name),
    }
}
