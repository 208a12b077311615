//! The networks that tasks are attached to.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How tasks are attached to networks.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Networking {
    /// They share the agent's network.
    #[default]
    Host,
    /// Each has a network of its own behind the agent's address.
    Bridge {
        /// Labels for the network.
        #[serde(default)]
        labels: BTreeMap<String, String>,
    },
    /// Each has an address of its own on these networks; at least one.
    Container(Vec<ContainerNetwork>),
}

/// A network that gives each task an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerNetwork {
    /// Its name on the agents.
    pub name: String,
    /// Labels for the network.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

impl Networking {
    /// Whether tasks share the agent's network.
    pub fn is_host(&self) -> bool {
        *self == Self::Host
    }

    /// The networks that give each task an address.
    pub fn containers(&self) -> &[ContainerNetwork] {
        match self {
            Self::Container(networks) => networks,
            Self::Host | Self::Bridge { .. } => &[],
        }
    }
}

/// A port of the agent that leads to a port of the container.
#[derive(Debug, Clone, Copy)]
pub struct PublishedPort<'a> {
    /// The agent's.
    pub host: u16,
    /// The container's.
    pub container: u16,
    /// `tcp` or `udp`.
    pub transport: &'static str,
    /// The container networks that it is for. Empty: all.
    pub networks: &'a [String],
}
