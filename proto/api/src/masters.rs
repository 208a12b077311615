//! `/masters` and the routes below it.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Masters {
    pub term: u64,
    pub masters: Vec<Master>,
    /// The ids of removed masters that the state store's group still counts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Master {
    /// A string, because many JSON parsers lose digits of 64-bit numbers.
    pub id: String,
    pub address: String,
    pub role: String,
    /// Whether it was heard from recently.
    pub active: bool,
    /// Entries of the registry's log that it isn't known to have.
    pub lag: u64,
    /// The same for the state store's log. `None` while another master leads that group.
    pub store_lag: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MemberOrder {
    /// An id or address.
    pub master: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TokenOrder {
    /// Whether to revoke the previous tokens.
    pub change: bool,
    /// How long the tokens are valid. `None`: a day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
    /// Whether they are valid until they are changed instead.
    pub lasting: bool,
}

/// Each has the addresses of masters.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct JoinTokens {
    pub master: String,
    pub agent: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecoveryKeyOrder {
    pub public_key: String,
    #[serde(default)]
    pub replace: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RenewedAuthority {
    /// When the last certificates of the previous authority expire.
    pub former_until: Option<String>,
}

/// How far the cluster has left an authority that was stolen.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ShutOut {
    /// The certificate of the current authority, in PEM.
    pub authority: String,
    /// The previous authority was stolen, and its certificates no longer work.
    pub is_complete: bool,
    /// Since then all secrets were encrypted with a new key.
    pub is_key_replaced: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Upgrade {
    /// The leading master's.
    pub release: String,
    pub version: u32,
    pub finalized: bool,
    /// The features and protections that the cluster lacks until it is finalized.
    pub waiting: Vec<String>,
    pub pending: Vec<Pending>,
    /// What `meros init` gives a new cluster and no upgrade does, since it changes how running workloads behave.
    pub lacking: Vec<Lack>,
}

/// A setting that some roles don't have.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Lack {
    /// A flag, with its value if only one will do.
    pub setting: String,
    /// The host names of agents, or the name of a framework.
    pub names: Vec<String>,
}

/// A process that isn't known to run the leader's release, or that the previous release has left open.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Pending {
    pub role: String,
    pub name: String,
    pub reason: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct FinalizeOrder {
    /// Whether to go on although agents, gateways or frameworks are pending.
    pub force: bool,
}

impl Master {
    pub fn leads(&self) -> bool {
        self.role == "leader"
    }

    pub fn votes(&self) -> bool {
        self.role != "observer"
    }
}

impl Masters {
    /// The addresses of the silent voters, if the others would be no majority without the master at `address`.
    pub fn missed_without(&self, address: &str) -> Vec<&str> {
        let others = self.masters.iter().filter(|it| it.votes() && it.address != address);
        let (up, silent): (Vec<_>, Vec<_>) = others.partition(|it| it.active);
        match up.len() > silent.len() {
            true => Vec::new(),
            false => silent.into_iter().map(|it| &*it.address).collect(),
        }
    }

    pub fn at(&self, address: SocketAddr) -> Option<&Master> {
        self.masters.iter().find(|it| it.address == address.to_string())
    }
}
