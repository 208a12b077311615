//! Networks: `networks`, and the older `ipAddress` and `container.docker.network`, read and shown.

use std::collections::BTreeMap;

use meros_marathon_core::apps::{Networking, PortMapping};
use meros_objects::kinds::network::{AUTOMATIC, check_joinable};
use meros_service::json::{At, list, map, nonempty_text, text};
use serde::Serialize;

use super::literal::one_of;
use super::port::discovery_port;

/// One of `networks`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NetworkBody {
    /// How the task is attached.
    pub(crate) mode: NetworkMode,
    /// The network, for `container`.
    pub(crate) name: Option<String>,
    /// Labels for the network.
    pub(crate) labels: BTreeMap<String, String>,
    /// The cluster chooses the network. Ports are read as on a bridge.
    pub(crate) is_automatic: bool,
}

/// `mode` of a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NetworkMode {
    /// The agent's own network.
    Host,
    /// A network by name.
    Container,
    /// A network behind the agent's address.
    Bridge,
}

/// `ipAddress`: a task has an address of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IpAddressBody {
    /// The network that gives it.
    pub(crate) network_name: Option<String>,
    /// Labels for the network.
    pub(crate) labels: BTreeMap<String, String>,
    /// The ports of the task, where they are named.
    pub(crate) ports: Option<Vec<PortMapping>>,
}

/// `container.docker.network`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DockerNetwork {
    Bridge,
    Host,
    None,
    User,
}

/// Reads one of `networks`.
pub(crate) fn network(at: At<'_>) -> Option<NetworkBody> {
    let fields = at.fields()?;
    let mode = one_of(&[
        ("host", Some(NetworkMode::Host)),
        ("container", Some(NetworkMode::Container)),
        ("container/bridge", Some(NetworkMode::Bridge)),
        (AUTOMATIC, None),
    ]);
    let mode = fields.optional("mode", mode).unwrap_or(Some(NetworkMode::Container));
    Some(NetworkBody {
        mode: mode.unwrap_or(NetworkMode::Bridge),
        is_automatic: mode.is_none(),
        name: fields.optional("name", network_name),
        labels: fields.optional("labels", map(text)).unwrap_or_default(),
    })
}

/// Small letters and digits, with dashes and underscores between them.
fn network_name(at: At<'_>) -> Option<String> {
    let name = text(at.clone())?;
    if check_joinable(&name).is_ok() {
        Some(name)
    } else {
        at.explained("error.pattern", "up to 63 of a-z and 0-9, with - or _ between them")
    }
}

/// Reads `ipAddress`. Its `groups` never had an effect.
pub(crate) fn ip_address(at: At<'_>) -> Option<IpAddressBody> {
    let fields = at.fields()?;
    let ports = |at: At<'_>| Some(at.fields()?.optional("ports", list(discovery_port)));
    Some(IpAddressBody {
        network_name: fields.optional("networkName", nonempty_text),
        labels: fields.optional("labels", map(text)).unwrap_or_default(),
        ports: fields.optional("discovery", ports).map(Option::unwrap_or_default),
    })
}

/// Reads `container.docker.network`.
pub(crate) fn docker_network(at: At<'_>) -> Option<DockerNetwork> {
    one_of(&[
        ("BRIDGE", DockerNetwork::Bridge),
        ("HOST", DockerNetwork::Host),
        ("NONE", DockerNetwork::None),
        ("USER", DockerNetwork::User),
    ])(at)
}

/// One of `networks` as it is shown.
#[derive(Serialize)]
pub(crate) struct NetworkView<'a> {
    mode: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<&'a BTreeMap<String, String>>,
}

impl<'a> NetworkView<'a> {
    /// Shows all networks of an app; there is always one.
    pub(crate) fn all(networking: &'a Networking) -> Vec<Self> {
        let labelled = |mode, name, labels: &'a BTreeMap<_, _>| {
            let labels = (!labels.is_empty()).then_some(labels);
            Self { mode, name, labels }
        };
        match networking {
            Networking::Host => vec![Self { mode: "host", name: None, labels: None }],
            Networking::Bridge { labels } => vec![labelled("container/bridge", None, labels)],
            Networking::Container(networks) => networks
                .iter()
                .map(|network| labelled("container", Some(&*network.name), &network.labels))
                .collect(),
        }
    }
}
