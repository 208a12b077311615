//! The ways by which an app's ports are reached without the gateways.

use std::collections::BTreeMap;
use std::fmt;

use meros_objects::kinds::route::Rule;
use meros_proto::labels::{PRIVATE, PUBLISH};

use crate::apps::{Protocol, RunSpec};

/// Identifies a TCP port of an app across its versions. Several mappings may lead to one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// The app listens on this number, in a network of its own.
    Number(u16),
    /// The port has only its position among the TCP ports.
    Position(usize),
}

/// A way to a port from outside the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Opening {
    /// Every agent forwards this port.
    Published(String),
    /// The task's agent forwards this port.
    FixedHostPort(u16),
    /// The task's agent forwards a port of its choice.
    AnyHostPort,
    /// The task listens on its host.
    HostNetwork,
    /// A route that a user has written, by its name.
    Route(String),
}

/// Where an app defines a port: its position in one of two lists.
#[derive(Debug, Clone, Copy)]
pub enum Place {
    /// In the app's port definitions.
    Definition(usize),
    /// In the port mappings of its container.
    Mapping(usize),
}

/// A port definition or a port mapping for TCP.
#[derive(Debug)]
pub struct Listener<'a> {
    /// The port to which it leads.
    pub port: Port,
    labels: &'a BTreeMap<String, String>,
    /// How it is reached at its agent, unless it is private.
    pub at_agent: Option<Opening>,
    /// Where it is defined.
    pub place: Place,
}

/// The ports of `spec` to which `rules` lead.
pub fn ports_to<'a>(spec: &RunSpec, rules: impl Iterator<Item = &'a Rule>) -> Vec<Port> {
    let ports = Port::all(spec);
    let positions = rules.filter_map(|rule| spec.position_of(rule));
    positions.filter_map(|position| ports.get(position).copied()).collect()
}

impl Port {
    /// In the order in which rules count them.
    pub fn all(spec: &RunSpec) -> Vec<Self> {
        Listener::all(spec).iter().map(|listener| listener.port).collect()
    }

    /// The options of `meros app update` that close `opening`, and keep the port for the gateways.
    pub fn closing_options(self, opening: &Opening) -> String {
        match (self, opening) {
            (Self::Number(own), Opening::Published(_) | Opening::FixedHostPort(_)) => {
                format!("--publish-rm {own} -p {own} --domain-open-port=false")
            }
            _ => "--domain-open-port=false".to_owned(),
        }
    }

    /// Whether the user has asked for an open port, on one of the app's `listeners` for it.
    pub fn is_wanted_open(self, listeners: &[Listener<'_>]) -> bool {
        listeners.iter().any(|other| other.port == self && other.privacy() == Some("false"))
    }
}

impl Place {
    /// Gives the port the label [`PRIVATE`].
    pub fn make_private(self, spec: &mut RunSpec) {
        let labels = match (self, &mut spec.container) {
            (Self::Definition(index), _) => &mut spec.ports[index].labels,
            (Self::Mapping(index), Some(container)) => &mut container.port_mappings[index].labels,
            (Self::Mapping(_), None) => return,
        };
        labels.insert(PRIVATE.to_owned(), "true".to_owned());
    }
}

impl<'a> Listener<'a> {
    /// Those of `spec`, in the order in which rules count them.
    pub fn all(spec: &'a RunSpec) -> Vec<Self> {
        let mut all = Vec::new();
        let definitions = spec.ports.iter().enumerate();
        for (index, definition) in definitions.filter(|(_, port)| port.protocol != Protocol::Udp) {
            let (port, labels) = (Port::Position(all.len()), &definition.labels);
            let at_agent = Some(Opening::HostNetwork);
            all.push(Self { port, labels, at_agent, place: Place::Definition(index) });
        }
        let mappings = spec.port_mappings().iter().enumerate();
        for (index, mapping) in mappings.filter(|(_, mapping)| mapping.protocol != Protocol::Udp) {
            let port = match mapping.container_port {
                0 => Port::Position(all.len()),
                number => Port::Number(number),
            };
            let at_agent = mapping.host_port.map(|number| match number {
                0 => Opening::AnyHostPort,
                number => Opening::FixedHostPort(number),
            });
            all.push(Self {
                port,
                labels: &mapping.labels,
                at_agent,
                place: Place::Mapping(index),
            });
        }
        all
    }

    /// The value of its label [`PRIVATE`].
    pub fn privacy(&self) -> Option<&str> {
        self.labels.get(PRIVATE).map(|value| value.trim())
    }

    /// The ways by which everybody reaches it.
    pub fn openings(&self) -> Vec<Opening> {
        let numbers =
            self.labels.get(PUBLISH).into_iter().flat_map(|list| list.split(',')).map(str::trim);
        let mut all = Vec::from_iter(
            numbers
                .filter(|number| !number.is_empty())
                .map(|number| Opening::Published(number.to_owned())),
        );
        // A published port needs a port of the agent, which opens nothing more.
        let is_part_of_those = !all.is_empty() && self.at_agent == Some(Opening::AnyHostPort);
        all.extend(
            self.at_agent.clone().filter(|_| self.privacy() != Some("true") && !is_part_of_those),
        );
        all
    }
}

impl fmt::Display for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Published(number) => write!(f, "the published port {number}"),
            Self::FixedHostPort(number) => write!(f, "the host port {number}"),
            Self::AnyHostPort => f.write_str("its host port"),
            Self::HostNetwork => f.write_str("its port in the host's network"),
            Self::Route(name) => write!(f, "the route {name}"),
        }
    }
}
