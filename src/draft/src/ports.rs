//! `--publish`: ports of an app, in Docker's short and long syntax.

use std::fmt;
use std::ops::RangeInclusive;

use meros_services::labels::{PRIVATE, PUBLISH, PUBLISH_LOCAL, PUBLISH_MODE};
use serde_json::{Value, json};

use crate::domains::{close_routed_port, is_protected, routed_ports};
use crate::json::{items, text};
use crate::{Draft, Mistake, push};

/// The ports that agents offer to frameworks by default, and therefore don't publish.
pub const OFFERED: RangeInclusive<u16> = 31_000..=32_000;
/// Each port of a range takes a port of the agent and a service port.
const RANGE_MAX: usize = 1_024;

/// What one `--publish` asks for: one port, or a range of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    text: String,
    ports: Vec<Port>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Port {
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

fn short(text: &str) -> Result<Vec<Port>, String> {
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

fn long(text: &str) -> Result<Vec<Port>, String> {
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
) -> Result<Vec<Port>, String> {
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
    let port = |target| Port { target, host: hosts.next().filter(|it| *it != 0), protocol, mode };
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
        let protocol = |port: &Port| names_protocol.then_some(port.protocol);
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
pub fn ingress_ports(mapping: &Value) -> impl Iterator<Item = &str> {
    listed(mapping, PUBLISH)
}

/// The same for their 127.0.0.1.
pub fn local_ports(mapping: &Value) -> impl Iterator<Item = &str> {
    listed(mapping, PUBLISH_LOCAL)
}

fn listed<'a>(mapping: &'a Value, label: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    text(&mapping["labels"][label]).split(',').map(str::trim).filter(|port| !port.is_empty())
}

pub(crate) fn has_protocol(mapping: &Value, protocol: &str) -> bool {
    mapping["protocol"].as_str().unwrap_or("tcp").split(',').any(|one| one == protocol)
}

impl Port {
    /// Maps a port of the agent to one of the container, and gives it a virtual address.
    fn add_mapping(self, draft: &mut Draft, option: &str) -> Result<(), String> {
        let Self { target, host, protocol, mode } = self;
        let (fixed, ingress) = if mode == Some(Mode::Host) { (host, None) } else { (None, host) };
        if let Some(port) = ingress {
            self.check_ingress(port, &draft.get("container")["portMappings"])?;
        }
        let address = format!("{}:{target}", text(draft.get("id")));
        let mappings = &mut draft.edit("container", option)["portMappings"];
        let serves = |one: &Value| match fixed {
            Some(port) => one["hostPort"] == port,
            None => has_protocol(one, protocol) && (ingress.is_none() || one["hostPort"] == 0),
        };
        let known = items(mappings).position(|one| one["containerPort"] == target && serves(one));
        let new = json!({ "containerPort": target, "hostPort": fixed.unwrap_or(0), "protocol": protocol });
        let index = known.unwrap_or_else(|| push(mappings, new));
        let mapping = &mut mappings[index];
        if !has_protocol(mapping, protocol) {
            // One host port can't be taken twice, but serves both protocols.
            mapping["protocol"] = "udp,tcp".into();
        }
        if target != 0 && mapping["labels"]["VIP_0"].is_null() {
            mapping["labels"]["VIP_0"] = address.into();
        }
        // A port is private as long as nothing asks for a public one.
        let is_private = mode == Some(Mode::Private);
        if is_private && known.is_none() {
            mapping["labels"][PRIVATE] = "true".into();
        } else if let Some(labels) =
            mapping.get_mut("labels").and_then(Value::as_object_mut).filter(|_| !is_private)
        {
            // With `false`, the user has asked for an open port.
            labels.retain(|key, value| key != PRIVATE || value == "false");
        }
        if let Some(port) = ingress.map(|port| port.to_string()) {
            let label = if is_private { PUBLISH_LOCAL } else { PUBLISH };
            let others = listed(mapping, label).filter(|other| *other != port);
            let all = Vec::from_iter(others.chain([&*port])).join(",");
            if !is_private {
                self.set_mode(mapping, all != port)?;
            }
            mapping["labels"][label] = all.into();
        }
        draft.name(format!("/container/portMappings({index})"), option);
        Ok(())
    }

    /// All published ports of a mapping have one mode.
    fn set_mode(self, mapping: &mut Value, has_others: bool) -> Result<(), String> {
        let is_local = self.mode == Some(Mode::Local);
        if has_others && is_local != (mapping["labels"][PUBLISH_MODE] == "local") {
            return Err(format!("port {} is already published with another mode", self.target));
        }
        if is_local {
            mapping["labels"][PUBLISH_MODE] = "local".into();
        } else if let Some(Value::Object(labels)) = mapping.get_mut("labels") {
            labels.remove(PUBLISH_MODE);
        }
        Ok(())
    }

    fn check_ingress(self, port: u16, mappings: &Value) -> Result<(), String> {
        if OFFERED.contains(&port) {
            return Err(format!(
                "agents keep the ports {} to {} for tasks: choose another one, or use mode=host",
                OFFERED.start(),
                OFFERED.end()
            ));
        }
        let takes_it = |one: &&Value| {
            one["containerPort"] != self.target
                && has_protocol(one, self.protocol)
                && ingress_ports(one).chain(local_ports(one)).any(|other| other.parse() == Ok(port))
        };
        match items(mappings).find(takes_it) {
            Some(other) => Err(format!("{port} already leads to port {}", other["containerPort"])),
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
        let definitions = draft.get("portDefinitions").as_array();
        let is_fixed = definitions.into_iter().flatten().any(|one| one["port"] != 0);
        let is_any = definitions.into_iter().flatten().any(|one| one["port"] == 0);
        if (is_fixed && port == 0) || (is_any && port != 0) {
            return Err(Mistake::new(format!(
                "{option}: an app in its agent's network has either fixed ports or any (0)"
            )));
        }
        if port != 0 {
            draft.set("requirePorts", true, option);
        }
        draft.append("portDefinitions", json!({ "port": port, "protocol": protocol }), option);
        Ok(())
    }
}

/// Gives each port mapping a virtual address, or takes it away. Then the app's name leads to its instances.
pub fn set_virtual_addresses(draft: &mut Draft, has_addresses: bool, option: &str) {
    let id = text(draft.get("id")).to_owned();
    if draft.has_host_network() {
        return;
    }
    let mappings = draft.edit("container", option)["portMappings"].as_array_mut();
    for mapping in mappings.into_iter().flatten().filter(|it| it["containerPort"] != 0) {
        if has_addresses && mapping["labels"]["VIP_0"].is_null() {
            mapping["labels"]["VIP_0"] = format!("{id}:{}", mapping["containerPort"]).into();
        } else if let Some(Value::Object(labels)) = mapping.get_mut("labels") {
            labels.retain(|name, _| has_addresses || !name.starts_with("VIP_"));
        }
    }
}

/// Takes a published port away: the one that the app listens on, for one protocol or for all.
fn unpublish(draft: &mut Draft, target: u16, protocol: Option<&str>) -> Result<(), Mistake> {
    let option = format!("--publish-rm {target}");
    let (list, key) = match draft.has_host_network() {
        true => (draft.edit("portDefinitions", &option), "port"),
        false => (&mut draft.edit("container", &option)["portMappings"], "containerPort"),
    };
    let Value::Array(ports) = list else {
        return Err(Mistake::new(format!("{option}: the app publishes no ports")));
    };
    let is_meant =
        |port: &Value| port[key] == target && protocol.is_none_or(|it| has_protocol(port, it));
    if !ports.iter().any(is_meant) {
        return Err(Mistake::new(format!("{option}: the app doesn't publish this port")));
    }
    ports.retain_mut(|port| match protocol {
        _ if !is_meant(port) => true,
        Some(protocol) if text(&port["protocol"]).contains(',') => {
            port["protocol"] = if protocol == "tcp" { "udp" } else { "tcp" }.into();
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
    use super::*;

    fn bridge(options: &[&str]) -> Result<Value, String> {
        let mut draft =
            Draft::of(json!({"id": "/a/b", "networks": [{"mode": "container/bridge"}]}));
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
        let mut draft = Draft::of(json!({
            "networks": [{"mode": "container/bridge"}],
            "container": {"portMappings": [{"containerPort": 80}, {"containerPort": 81}]},
        }));
        unpublish(&mut draft, 80, None).expect("it is published");
        assert_eq!(
            draft.changes(),
            json!({"container": {"portMappings": [{"containerPort": 81}]}})
        );
        assert!(unpublish(&mut draft, 80, None).is_err());
    }
}
