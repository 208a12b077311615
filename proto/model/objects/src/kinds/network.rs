//! Networks across hosts. Their members may talk to each other.

use serde::{Deserialize, Serialize};

use crate::{Kind, Spec};

/// The network that each namespace has. It has no object.
pub const DEFAULT_NETWORK: &str = "default";
/// In a definition: [`DEFAULT_NETWORK`], if the cluster has networks. Frameworks store what it stands for.
pub const AUTOMATIC: &str = "container/auto";
const NAME_BYTES_MAX: usize = 63;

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
    check_joinable(name)?;
    match name {
        DEFAULT_NETWORK => Err(format!("the network {name} is built in, and has no settings")),
        _ if meros_namespaces::may_name_cluster_network(name) => Ok(()),
        _ => {
            Err(format!("the name {name} is reserved: `--network {name}` has a meaning of its own"))
        }
    }
}

/// Marathon's rule for the name of a network that an app or pod joins.
///
/// # Errors
/// For the user.
pub fn check_joinable(name: &str) -> Result<(), String> {
    let is_plain = name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
    let has_plain_ends = name.trim_matches(['-', '_']) == name;
    match is_plain && has_plain_ends && (1..=NAME_BYTES_MAX).contains(&name.len()) {
        true => Ok(()),
        false => Err(format!(
            "'{name:.80}' is no valid name of a network: use up to {NAME_BYTES_MAX} of a-z and \
             0-9, with - or _ between them"
        )),
    }
}
