//! Keeps a port behind a protected rule from being reached without the gateways.
//!
//! A port that an agent chooses becomes private. A change that adds any other way in is refused. With the label
//! [`PRIVATE`] set to `false`, the user has asked for an open port. Ways that were open already don't hold up a change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use meros_marathon_core::apps::{Protocol, RunSpec};
use meros_objects::kinds::route::Rule;
use meros_proto::labels::{PRIVATE, PUBLISH};
use meros_service::http::ApiError;

/// Identifies a TCP port of an app across its versions. Several mappings may lead to one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    /// The app listens on this number, in a network of its own.
    Number(u16),
    /// The port has only its position among the TCP ports.
    Position(usize),
}

/// A way to a port from outside the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Opening {
    Published(String),
    FixedHostPort(u16),
    AnyHostPort,
    HostNetwork,
}

/// A port definition or a port mapping for TCP.
struct Listener<'a> {
    port: Port,
    labels: &'a BTreeMap<String, String>,
    /// How it is reached at its agent, unless it is private.
    at_agent: Option<Opening>,
    /// Its position among all port mappings.
    mapping: Option<usize>,
}

pub(super) fn close(spec: &mut Arc<RunSpec>, stored: Option<&RunSpec>) -> Result<(), ApiError> {
    if !stored.into_iter().chain([&**spec]).flat_map(|it| &it.routes).any(Rule::is_protected) {
        return Ok(());
    }
    let (listeners, mut closed) = (Listener::all(spec), Vec::new());
    let (routed, protected) = (ports_of(spec, |_| true), ports_of(spec, Rule::is_protected));
    let was_protected = stored.map(|old| ports_of(old, Rule::is_protected)).unwrap_or_default();
    let old_listeners = stored.map(Listener::all).unwrap_or_default();
    let is_restarted = stored.is_none_or(|old| spec.config_differs(old));
    for listener in &listeners {
        let port = listener.port;
        let has_lost_rules = was_protected.contains(&port) && !routed.contains(&port);
        let is_wanted_open =
            listeners.iter().any(|other| other.port == port && other.privacy() == Some("false"));
        if !(protected.contains(&port) || has_lost_rules) || is_wanted_open {
            continue;
        }
        // A port with another number takes the place of one that is gone.
        let is_same = |old: &Port| *old == port || listeners.iter().all(|other| other.port != *old);
        let earlier = Vec::from_iter(
            old_listeners
                .iter()
                .filter(|old| is_same(&old.port) && was_protected.contains(&old.port)),
        );
        // A way that was open on request goes with that request.
        let unasked = earlier.iter().filter(|old| old.privacy() != Some("false"));
        let known = BTreeSet::from_iter(unasked.flat_map(|old| old.openings()));
        for opening in listener.openings() {
            let can_be_closed =
                opening == Opening::AnyHostPort && spec.pod.is_none() && !has_lost_rules;
            match opening {
                _ if can_be_closed && (is_restarted || !known.contains(&opening)) => {
                    closed.extend(listener.mapping);
                }
                _ if known.contains(&opening) => {}
                // An app in its host's network has no other way to listen.
                Opening::HostNetwork if earlier.is_empty() => {}
                _ => return Err(refusal(spec, &opening)),
            }
        }
    }
    for index in closed {
        if let Some(container) = &mut Arc::make_mut(spec).container {
            container.port_mappings[index].labels.insert(PRIVATE.to_owned(), "true".to_owned());
        }
    }
    Ok(())
}

/// The ports to which the rules lead that are `chosen`.
fn ports_of(spec: &RunSpec, chosen: impl Fn(&Rule) -> bool) -> Vec<Port> {
    let (ports, rules) = (Port::all(spec), spec.routes.iter().filter(|rule| chosen(rule)));
    rules.filter_map(|rule| ports.get(spec.position_of(rule)?).copied()).collect()
}

fn refusal(spec: &RunSpec, opening: &Opening) -> ApiError {
    let remedy = match opening {
        Opening::Published(_) | Opening::FixedHostPort(_) => {
            "Don't publish it (--publish-rm, or `expose` in place of `ports`)".to_owned()
        }
        Opening::AnyHostPort | Opening::HostNetwork => format!("Give it the label {PRIVATE}=true"),
    };
    let why = format!(
        "{opening} would let everybody reach {} without the login or the allowed addresses of its domains. {remedy}, \
         or leave it open with --domain-open-port, which gives it the label {PRIVATE}=false",
        spec.id
    );
    ApiError::invalid("/", why)
}

impl Port {
    /// In the order in which rules count them.
    pub(super) fn all(spec: &RunSpec) -> Vec<Self> {
        Listener::all(spec).iter().map(|listener| listener.port).collect()
    }
}

impl<'a> Listener<'a> {
    fn all(spec: &'a RunSpec) -> Vec<Self> {
        let mut all = Vec::new();
        for definition in spec.ports.iter().filter(|port| port.protocol != Protocol::Udp) {
            let (port, labels) = (Port::Position(all.len()), &definition.labels);
            all.push(Self { port, labels, at_agent: Some(Opening::HostNetwork), mapping: None });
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
            all.push(Self { port, labels: &mapping.labels, at_agent, mapping: Some(index) });
        }
        all
    }

    fn privacy(&self) -> Option<&str> {
        self.labels.get(PRIVATE).map(|value| value.trim())
    }

    fn openings(&self) -> Vec<Opening> {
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
        }
    }
}
