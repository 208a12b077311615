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

use super::user_routes::UserRoutes;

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
    /// A route that a user has written, by its name.
    Route(String),
}

/// Where an app defines a port: its position in one of two lists.
#[derive(Clone, Copy)]
enum Place {
    Definition(usize),
    Mapping(usize),
}

/// A port definition or a port mapping for TCP.
struct Listener<'a> {
    port: Port,
    labels: &'a BTreeMap<String, String>,
    /// How it is reached at its agent, unless it is private.
    at_agent: Option<Opening>,
    place: Place,
}

pub(super) fn close(
    spec: &mut Arc<RunSpec>,
    stored: Option<&RunSpec>,
    of_users: &UserRoutes,
) -> Result<(), ApiError> {
    let own_rules = stored.into_iter().chain([&**spec]).flat_map(|version| &version.routes);
    if !own_rules.chain(of_users.rules()).any(Rule::is_protected) {
        return Ok(());
    }
    let (listeners, mut closed) = (Listener::all(spec), Vec::new());
    let routed = ports_of(spec, of_users, |_| true);
    let protected = ports_of(spec, of_users, Rule::is_protected);
    let was_protected =
        stored.map(|old| ports_of(old, of_users, Rule::is_protected)).unwrap_or_default();
    let old_listeners = stored.map(Listener::all).unwrap_or_default();
    let is_restarted = stored.is_none_or(|old| spec.config_differs(old));
    for (position, listener) in listeners.iter().enumerate() {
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
        // In its host's network, an app that had one of its own may listen on other numbers than it is given.
        let keeps_network = earlier.iter().all(|old| old.at_agent == listener.at_agent);
        for opening in listener.openings() {
            let is_chosen_by_agent = opening == Opening::AnyHostPort
                || (opening == Opening::HostNetwork && keeps_network);
            let can_be_closed = is_chosen_by_agent && spec.pod.is_none() && !has_lost_rules;
            if can_be_closed && (is_restarted || !known.contains(&opening)) {
                closed.push(listener.place);
            } else if !known.contains(&opening) {
                return Err(refusal(spec, &opening));
            }
        }
        if let Some(route) = route_around_first_login(spec, stored, of_users, position) {
            return Err(refusal(spec, &Opening::Route(route.to_owned())));
        }
    }
    for place in closed {
        place.make_private(Arc::make_mut(spec));
    }
    Ok(())
}

/// The ports to which the rules lead that are `chosen`.
fn ports_of(spec: &RunSpec, of_users: &UserRoutes, chosen: impl Fn(&Rule) -> bool) -> Vec<Port> {
    let (ports, rules) = (Port::all(spec), spec.routes.iter().chain(of_users.rules()));
    let positions = rules.filter(|rule| chosen(rule)).filter_map(|rule| spec.position_of(rule));
    positions.filter_map(|position| ports.get(position).copied()).collect()
}

/// An open route that is older than the protection of the app's domains. Later ones are open only on request.
fn route_around_first_login<'a>(
    spec: &RunSpec,
    stored: Option<&RunSpec>,
    of_users: &'a UserRoutes,
    position: usize,
) -> Option<&'a str> {
    if stored.is_some_and(|old| old.routes.iter().any(Rule::is_protected)) {
        return None;
    }
    let rules = spec.routes.iter().filter(|rule| spec.position_of(rule) == Some(position));
    rules.filter(|rule| rule.is_protected()).find_map(|rule| of_users.around(spec, rule))
}

fn refusal(spec: &RunSpec, opening: &Opening) -> ApiError {
    let remedy = match opening {
        Opening::Published(_) | Opening::FixedHostPort(_) => {
            "Don't publish it (--publish-rm, or `expose` in place of `ports`)".to_owned()
        }
        Opening::AnyHostPort | Opening::HostNetwork => format!("Give it the label {PRIVATE}=true"),
        Opening::Route(name) => {
            format!(
                "Remove that route, or protect it too with `meros route update {name}` and --passwords, --login or --allow"
            )
        }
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

impl Place {
    fn make_private(self, spec: &mut RunSpec) {
        let labels = match (self, &mut spec.container) {
            (Self::Definition(index), _) => &mut spec.ports[index].labels,
            (Self::Mapping(index), Some(container)) => &mut container.port_mappings[index].labels,
            (Self::Mapping(_), None) => return,
        };
        labels.insert(PRIVATE.to_owned(), "true".to_owned());
    }
}

impl<'a> Listener<'a> {
    fn all(spec: &'a RunSpec) -> Vec<Self> {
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
            Self::Route(name) => write!(f, "the route {name}"),
        }
    }
}
