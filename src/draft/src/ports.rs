//! `--publish`: ports of an app, in Docker's short and long syntax.

use std::fmt;
use std::ops::RangeInclusive;

use meros_api::workload::Port;
use meros_services::labels::{PRIVATE, PUBLISH, PUBLISH_LOCAL, PUBLISH_MODE};

use crate::domains::{close_routed_port, is_protected, routed_ports};
use crate::{Draft, Mistake, push};

/// The ports that agents offer to frameworks by default, and therefore don't publish.
pub const OFFERED: RangeInclusive<u16> = 31_000..=32_000;
/// Each port of a range takes a port of the agent and a service port.
const RANGE_MAX: usize = 1_024;

/// What one `--publish` asks for: one port, or a range of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    text: String,
    ports: Vec<PortWish>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PortWish {
    /// The port that the app listens on; 0: the one that it is given.
    target: u16,
    /// The published port; `None`: any free one of the instance's agent.
    host: Option<u16>,
    protocol: &'static str,
    /// `None`: what suits the app's network.
    mode: Option<Mode>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// On all agents, balanced over the instances.
    Ingress,
    /// On the agents that have a ready instance, balanced over their own.
    Local,
    /// On the agent of each instance.
    Host,
    /// On the 127.0.0.1 of all agents. Without a published port, only for the cluster's own hosts.
    Private,
}

/// Parses `[[127.0.0.1:]HOST:]TARGET[/PROTOCOL]` or `published=HOST,target=TARGET,protocol=PROTOCOL,mode=MODE`.
///
/// # Errors
/// Neither of these, or something that can't be done.
pub fn published(text: &str) -> Result<Published, String> {
    let ports = if text.contains('=') { long(text) } else { short(text) }?;
    Ok(Published { text: text.to_owned(), ports })
}

fn short(text: &str) -> Result<Vec<PortWish>, String> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol_of(protocol)?;
    let (ports, mode) = match ports.strip_prefix("127.0.0.1:") {
        Some(rest) if rest.contains(':') => (rest, Some(Mode::Private)),
        _ => (ports, None),
    };
    let (host, target) = match ports.rsplit_once(':') {
        None => (None, ports),
        Some((host, _)) if host.contains(':') => {
            return Err(
                "an address can't be chosen, except 127.0.0.1: use HOST_PORT:PORT".to_owned()
            );
        }
        Some((host, target)) => (Some(host), target),
    };
    pair(host.filter(|host| !host.is_empty()), target, protocol, mode)
}

fn long(text: &str) -> Result<Vec<PortWish>, String> {
    let (mut host, mut target, mut protocol, mut mode) = (None, None, "tcp", None);
    for part in text.split(',') {
        match part.split_once('=') {
            Some(("published", value)) => host = Some(value),
            Some(("target", value)) => target = Some(value),
            Some(("protocol", value)) => protocol = protocol_of(value)?,
            Some(("mode", "host")) => mode = Some(Mode::Host),
            Some(("mode", "ingress")) => mode = Some(Mode::Ingress),
            Some(("mode", "local")) => mode = Some(Mode::Local),
            Some(("mode", other)) => {
                return Err(format!("unknown mode {other:?}: use ingress, local or host"));
            }
            _ => {
                return Err(format!(
                    "unknown part {part:?}: use published, target, protocol, mode"
                ));
            }
        }
    }
    pair(host, target.ok_or("target=PORT is missing")?, protocol, mode)
}

fn protocol_of(text: &str) -> Result<&'static str, String> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Ok("tcp"),
        "udp" => Ok("udp"),
        _ => Err(format!("protocol {text:?} isn't supported: use tcp or udp")),
    }
}

fn pair(
    host: Option<&str>,
    target: &str,
    protocol: &'static str,
    mode: Option<Mode>,
) -> Result<Vec<PortWish>, String> {
    let targets = range(target)?;
    if targets.len() > RANGE_MAX {
        return Err(format!("a range can have at most {RANGE_MAX} ports"));
    }
    let hosts = host.map(range).transpose()?;
    if hosts.as_ref().is_some_and(|hosts| hosts.len() != targets.len()) {
        return Err("both ranges must have the same length".to_owned());
    }
    if mode == Some(Mode::Local) && hosts.as_ref().is_none_or(|hosts| hosts.contains(&0)) {
        return Err("mode=local needs a published port".to_owned());
    }
    let mut hosts = hosts.into_iter().flatten();
    let port =
        |target| PortWish { target, host: hosts.next().filter(|it| *it != 0), protocol, mode };
    Ok(targets.map(port).collect())
}

fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let port = |text: &str| {
        text.trim().parse::<u16>().map_err(|_| format!("{text:?} is not a port (0 to 65535)"))
    };
    match text.split_once('-') {
        None => port(text).map(|port| port..=port),
        Some((first, last)) => match (port(first)?, port(last)?) {
            (first, last) if first <= last => Ok(first..=last),
            _ => Err(format!("the range {text} is empty")),
        },
    }
}

impl Published {
    /// At any free port of each instance's agent.
    pub fn on_own_agent(target: u16) -> Self {
        let port = PortWish { target, host: None, protocol: "tcp", mode: Some(Mode::Host) };
        Self { text: target.to_string(), ports: vec![port] }
    }

    /// Adds the ports to an app.
    ///
    /// # Errors
    /// They can't be published in the app's network.
    pub fn add_to(&self, draft: &mut Draft) -> Result<(), Mistake> {
        let option = format!("--publish {}", self.text);
        for port in &self.ports {
            // Marathon would make the port private again.
            if port.host.is_none()
                && port.mode != Some(Mode::Private)
                && port.protocol == "tcp"
                && is_protected(draft, port.target)
            {
                let what = format!(
                    "{option}: the port would let everybody go around the protection of its domains"
                );
                return Err(
                    Mistake::new(what).hint("--domain-open-port opens it anyway".to_owned())
                );
            }
            match draft.has_host_network() {
                true => port.add_definition(draft, &option)?,
                false => port
                    .add_mapping(draft, &option)
                    .map_err(|why| Mistake::new(format!("{option}: {why}")))?,
            }
        }
        Ok(())
    }

    /// Takes the ports that the app listens on away: for all protocols, unless one is named. A port to which a domain
    /// leads stays for the gateways.
    ///
    /// # Errors
    /// One isn't published.
    pub fn remove_from(&self, draft: &mut Draft) -> Result<(), Mistake> {
        let names_protocol = self.text.contains('/') || self.text.contains("protocol=");
        let protocol = |port: &PortWish| names_protocol.then_some(port.protocol);
        let routed = routed_ports(draft);
        let option = format!("--publish-rm {self}");
        for port in &self.ports {
            if protocol(port) == Some("udp") || !close_routed_port(draft, port.target, &option) {
                unpublish(draft, port.target, protocol(port))?;
            }
        }
        if routed_ports(draft) != routed {
            let what = format!(
                "--publish-rm {self}: a domain leads to this port, or to a later one by its position"
            );
            return Err(Mistake::new(what)
                .hint("add --domain-rm NAME, and --domain NAME:PORT to keep it".to_owned()));
        }
        Ok(())
    }

    /// The same ports, closed to hosts outside the cluster.
    pub fn private(mut self) -> Self {
        self.ports.iter_mut().for_each(|port| port.mode = Some(Mode::Private));
        self
    }

    /// Adds the ports to an app that has a network of its own, because of `option`.
    pub fn add_mappings(&self, draft: &mut Draft, option: &str) -> Result<(), String> {
        self.ports.iter().try_for_each(|port| port.add_mapping(draft, option))
    }
}

/// The ports on which all agents answer for a port mapping.
pub fn ingress_ports(mapping: &Port) -> impl Iterator<Item = &str> {
    listed(mapping, PUBLISH)
}

/// The same for their 127.0.0.1.
pub fn local_ports(mapping: &Port) -> impl Iterator<Item = &str> {
    listed(mapping, PUBLISH_LOCAL)
}

fn listed<'a>(mapping: &'a Port, label: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let list = mapping.labels.of(label).unwrap_or_default();
    list.split(',').map(str::trim).filter(|port| !port.is_empty())
}

impl PortWish {
    /// Maps a port of the agent to one of the container, and gives it a virtual address.
    fn add_mapping(self, draft: &mut Draft, option: &str) -> Result<(), String> {
        let Self { target, host, protocol, mode } = self;
        let (fixed, ingress) = if mode == Some(Mode::Host) { (host, None) } else { (None, host) };
        if let Some(port) = ingress {
            self.check_ingress(port, &draft.container.port_mappings)?;
        }
        let address = format!("{}:{target}", draft.id);
        let mappings = &mut draft.edit(option).container.port_mappings;
        let serves = |one: &Port| match fixed {
            Some(port) => *one.host_port == port,
            None => one.has_protocol(protocol) && (ingress.is_none() || one.host_port == 0.into()),
        };
        let known = mappings.iter().position(|one| *one.container_port == target && serves(one));
        let new = Port {
            container_port: target.into(),
            host_port: fixed.unwrap_or(0).into(),
            protocol: protocol.into(),
            ..Port::default()
        };
        let index = known.unwrap_or_else(|| push(mappings, new));
        let mapping = &mut mappings[index];
        if !mapping.has_protocol(protocol) {
            // One host port can't be taken twice, but serves both protocols.
            mapping.protocol.set("udp,tcp");
        }
        if target != 0 {
            mapping.labels.entry("VIP_0".to_owned()).or_insert(address);
        }
        // A port is private as long as nothing asks for a public one. With `false`, the user has asked for an open one.
        let is_private = mode == Some(Mode::Private);
        if is_private && known.is_none() {
            mapping.labels.put(PRIVATE, Some("true"));
        } else if !is_private && mapping.labels.of(PRIVATE) != Some("false") {
            mapping.labels.put(PRIVATE, None);
        }
        if let Some(port) = ingress.map(|port| port.to_string()) {
            let label = if is_private { PUBLISH_LOCAL } else { PUBLISH };
            let others = listed(mapping, label).filter(|other| *other != port);
            let all = Vec::from_iter(others.chain([&*port])).join(",");
            if !is_private {
                self.set_mode(mapping, all != port)?;
            }
            mapping.labels.put(label, Some(&all));
        }
        draft.name(format!("/container/portMappings({index})"), option);
        Ok(())
    }

    /// All published ports of a mapping have one mode.
    fn set_mode(self, mapping: &mut Port, has_others: bool) -> Result<(), String> {
        let mode = (self.mode == Some(Mode::Local)).then_some("local");
        if has_others && mode != mapping.labels.of(PUBLISH_MODE).filter(|it| *it == "local") {
            return Err(format!("port {} is already published with another mode", self.target));
        }
        mapping.labels.put(PUBLISH_MODE, mode);
        Ok(())
    }

    fn check_ingress(self, port: u16, mappings: &[Port]) -> Result<(), String> {
        if OFFERED.contains(&port) {
            return Err(format!(
                "agents keep the ports {} to {} for tasks: choose another one, or use mode=host",
                OFFERED.start(),
                OFFERED.end()
            ));
        }
        let takes_it = |one: &&Port| {
            *one.container_port != self.target
                && one.has_protocol(self.protocol)
                && ingress_ports(one).chain(local_ports(one)).any(|other| other.parse() == Ok(port))
        };
        match mappings.iter().find(takes_it) {
            Some(other) => Err(format!("{port} already leads to port {}", other.container_port)),
            None => Ok(()),
        }
    }

    /// Asks for a port of the agent, whose network the app uses.
    fn add_definition(self, draft: &mut Draft, option: &str) -> Result<(), Mistake> {
        let Self { target, host, protocol, mode } = self;
        let needs_network = match mode {
            Some(Mode::Ingress) => Some("mode=ingress"),
            Some(Mode::Local) => Some("mode=local"),
            Some(Mode::Private) => Some("an address"),
            Some(Mode::Host) | None => None,
        };
        if let Some(what) = needs_network {
            return Err(Mistake::new(format!(
                "{option}: {what} needs a container with a network of its own"
            )));
        }
        if host.is_some_and(|host| host != target && target != 0) {
            return Err(Mistake::new(format!(
                "{option}: the app uses its agent's network, so that ports can't be mapped"
            ))
            .hint(format!("name only the port that it listens on: --publish {target}")));
        }
        let port = host.unwrap_or(target);
        if draft.port_definitions.iter().any(|one| (*one.port == 0) != (port == 0)) {
            return Err(Mistake::new(format!(
                "{option}: an app in its agent's network has either fixed ports or any (0)"
            )));
        }
        if port != 0 {
            draft.edit(option).require_ports.set(true);
        }
        let definition = Port { port: port.into(), protocol: protocol.into(), ..Port::default() };
        let index = push(&mut draft.edit(option).port_definitions, definition);
        draft.name(format!("/portDefinitions({index})"), option);
        Ok(())
    }
}

/// Gives each port mapping a virtual address, or takes it away. Then the app's name leads to its instances.
pub fn set_virtual_addresses(draft: &mut Draft, has_addresses: bool, option: &str) {
    let id = draft.id.to_string();
    if draft.has_host_network() {
        return;
    }
    let mappings = draft.edit(option).container.port_mappings.given_mut().into_iter().flatten();
    for mapping in mappings.filter(|one| *one.container_port != 0) {
        if has_addresses {
            let address = format!("{id}:{}", mapping.container_port);
            mapping.labels.entry("VIP_0".to_owned()).or_insert(address);
        } else if let Some(labels) = mapping.labels.given_mut() {
            labels.retain(|name, _| !name.starts_with("VIP_"));
        }
    }
}

/// Takes a published port away: the one that the app listens on, for one protocol or for all.
fn unpublish(draft: &mut Draft, target: u16, protocol: Option<&str>) -> Result<(), Mistake> {
    let option = format!("--publish-rm {target}");
    let app = draft.edit(&option);
    let list = match app.has_host_network() {
        true => &mut app.port_definitions,
        false => &mut app.container.port_mappings,
    };
    let Some(ports) = list.given_mut() else {
        return Err(Mistake::new(format!("{option}: the app publishes no ports")));
    };
    let is_meant = |port: &Port| {
        port.number() == Some(target) && protocol.is_none_or(|it| port.has_protocol(it))
    };
    if !ports.iter().any(is_meant) {
        return Err(Mistake::new(format!("{option}: the app doesn't publish this port")));
    }
    ports.retain_mut(|port| match protocol {
        _ if !is_meant(port) => true,
        Some(protocol) if port.protocol.contains(',') => {
            port.protocol.set(if protocol == "tcp" { "udp" } else { "tcp" });
            true
        }
        _ => false,
    });
    Ok(())
}

impl fmt::Display for Published {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn bridge(options: &[&str]) -> Result<Value, String> {
        let mut draft =
            Draft::of(&json!({"id": "/a/b", "networks": [{"mode": "container/bridge"}]})).unwrap();
        for option in options {
            published(option)?.add_to(&mut draft).map_err(|mistake| mistake.to_string())?;
        }
        Ok(draft.definition()["container"]["portMappings"].clone())
    }

    fn mapping(container: u16, host: u16, protocol: &str, ingress: &str) -> Value {
        let mut labels = json!({"VIP_0": format!("/a/b:{container}")});
        if !ingress.is_empty() {
            labels["MEROS_PUBLISH"] = ingress.into();
        }
        json!({"containerPort": container, "hostPort": host, "protocol": protocol, "labels": labels})
    }

    #[test]
    fn ports_of_a_container_are_mapped_in_docker_s_syntaxes() {
        let dns =
            ["target=53,published=53,mode=host", "target=53,published=53,mode=host,protocol=udp"];
        for (options, mappings) in [
            (&["80:8080"][..], vec![mapping(8080, 0, "tcp", "80")]),
            (&["8080"], vec![mapping(8080, 0, "tcp", "")]),
            (
                &["53:53/udp", "54:53"],
                vec![mapping(53, 0, "udp", "53"), mapping(53, 0, "tcp", "54")],
            ),
            (&["50-51:60-61"], vec![mapping(60, 0, "tcp", "50"), mapping(61, 0, "tcp", "51")]),
            (&["target=80,published=31080,mode=host", "80"], vec![mapping(80, 31_080, "tcp", "")]),
            (&["target=80,published=8080,mode=ingress"], vec![mapping(80, 0, "tcp", "8080")]),
            (&dns, vec![mapping(53, 53, "udp,tcp", "")]),
            (&["80:80", "80:80", "81:80", "80"], vec![mapping(80, 0, "tcp", "80,81")]),
        ] {
            assert_eq!(bridge(options), Ok(Value::from(mappings)), "{options:?}");
        }
    }

    #[test]
    fn a_port_for_loopback_is_private_unless_it_is_also_public() {
        let labels = |options| bridge(options).expect("valid")[0]["labels"].clone();
        let local = json!({"VIP_0": "/a/b:80", PRIVATE: "true", PUBLISH_LOCAL: "81"});
        assert_eq!(labels(&["127.0.0.1:81:80"]), local);
        let both = json!({"VIP_0": "/a/b:80", PUBLISH: "82", PUBLISH_LOCAL: "81"});
        assert_eq!(labels(&["127.0.0.1:81:80", "82:80"]), both);
        assert_eq!(labels(&["82:80", "127.0.0.1:81:80"]), both);
    }

    #[test]
    fn the_last_mode_of_a_published_port_counts() {
        let (local, mut expected) =
            ("published=81,target=80,mode=local", mapping(80, 0, "tcp", "81"));
        assert_eq!(bridge(&[local, "81:80"]), Ok(json!([expected])));
        expected["labels"][PUBLISH_MODE] = "local".into();
        assert_eq!(bridge(&["81:80", local]), Ok(json!([expected])));
    }

    #[test]
    fn an_ingress_port_that_agents_would_not_publish_is_refused() {
        for (options, says) in [
            (&["31000:80"][..], "use mode=host"),
            (&["32000:80"], "use mode=host"),
            (&["target=80,mode=local"], "needs a published port"),
            (&["80:80", "published=81,target=80,mode=local"], "with another mode"),
            (&["80:80", "80:81"], "--publish 80:81: 80 already leads to port 80"),
        ] {
            let error = bridge(options).expect_err(says);
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn ports_of_the_agent_s_network_are_asked_for_by_number() {
        let mut draft = Draft::default();
        for option in ["80", "443:443"] {
            published(option).expect(option).add_to(&mut draft).expect(option);
        }
        let wanted = json!({
            "portDefinitions": [{"port": 80, "protocol": "tcp"}, {"port": 443, "protocol": "tcp"}],
            "requirePorts": true,
        });
        assert_eq!(draft.definition(), wanted);
        for (option, says) in [
            ("80:8080", "can't be mapped"),
            ("0", "either fixed ports or any"),
            ("target=80,mode=ingress", "a network of its own"),
            ("127.0.0.1:80:80", "a network of its own"),
        ] {
            let published = published(option).expect(option);
            let error = published.add_to(&mut draft).expect_err(option).to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn a_port_that_cannot_be_published_is_refused() {
        for (text, says) in [
            ("70000", "is not a port"),
            ("80:", "is not a port"),
            ("192.0.2.1:80:80", "an address can't be chosen"),
            ("80/sctp", "protocol \"sctp\""),
            ("80-81:90", "same length"),
            ("9-8", "is empty"),
            ("published=80", "target=PORT is missing"),
            ("target=80,mode=mesh", "unknown mode"),
            ("1-2000", "at most 1024"),
            ("target=80,host=x", "unknown part"),
        ] {
            let error = published(text).expect_err(text);
            assert!(error.contains(says), "{text}: {error}");
        }
    }

    #[test]
    fn a_published_port_is_taken_away_by_the_app_s_port() {
        let mut draft = Draft::of(&json!({
            "networks": [{"mode": "container/bridge"}],
            "container": {"portMappings": [{"containerPort": 80}, {"containerPort": 81}]},
        }))
        .unwrap();
        unpublish(&mut draft, 80, None).expect("it is published");
        assert_eq!(
            draft.changes(),
            json!({"container": {"portMappings": [{"containerPort": 81}]}})
        );
        assert!(unpublish(&mut draft, 80, None).is_err());
    }
}
