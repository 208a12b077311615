//! What the plugins of one container are called with, and what they have answered.
//!
//! As in Mesos, each plugin gets the task's `NetworkInfo` below `org.apache.mesos` in `args`. An
//! address that the task asks for is passed as `args.cni.ips`, and must be in the result.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use meros_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::catalog::{Definition, has_capability, program_of};
use super::flags::CniFlags;
use super::plugin;
use crate::containerizer::request::PortMapping;

/// Stored as `cni-v1/ID.json`, so that DEL gets what ADD got, whatever has become of the operator's files.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Attachment {
    /// `CNI_CONTAINERID`. It is never used twice.
    pub(super) id: String,
    pub(super) container: String,
    pub(super) links: Vec<Link>,
}

/// A container's interface in one network.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Link {
    pub(super) network: Definition,
    interface: String,
    /// Added to each plugin's `args`.
    args: Map<String, Value>,
    /// For the plugins that declare them.
    capabilities: Map<String, Value>,
    /// Of the last plugin whose ADD has succeeded.
    pub(super) result: Option<Value>,
}

/// Where plugins find a container.
pub(super) struct Target<'a> {
    pub(super) id: &'a str,
    /// The path of its network namespace; empty if that is gone.
    pub(super) namespace: &'a str,
}

impl Link {
    pub(super) fn new(
        (index, network): (usize, &Definition),
        mut info: v1::NetworkInfo,
        ports: &[PortMapping],
        publish_address: Ipv4Addr,
    ) -> Self {
        let protocol = |port: &PortMapping| if port.udp { "udp" } else { "tcp" };
        let host = Some(publish_address).filter(|it| !it.is_unspecified());
        let host = host.map(|it| it.to_string()).unwrap_or_default();
        let mapping = |it: &PortMapping| json!({"hostPort": it.host, "containerPort": it.container, "protocol": protocol(it), "hostIP": host});
        let mut capabilities = Map::new();
        if !ports.is_empty() {
            capabilities.insert("portMappings".to_owned(), ports.iter().map(mapping).collect());
        }
        // Only these were checked against the task's resources.
        info.port_mappings = Vec::from_iter(ports.iter().map(|it| v1::network_info::PortMapping {
            host_port: Some(it.host.into()),
            container_port: Some(it.container.into()),
            protocol: Some(protocol(it).to_owned()),
        }));
        let mut args = Map::new();
        args.insert("org.apache.mesos".to_owned(), json!({"network_info": info}));
        let wanted = Vec::from_iter(info.ip_addresses.iter().flat_map(|it| &it.ip_address));
        if !wanted.is_empty() {
            args.insert("cni".to_owned(), json!({"ips": wanted}));
        }
        let interface = format!("eth{index}");
        Self { network: network.clone(), interface, args, capabilities, result: None }
    }

    /// The error is for the user.
    pub(super) async fn add(
        &mut self,
        flags: &CniFlags,
        target: &Target<'_>,
    ) -> Result<(), String> {
        for plugin in &self.network.plugins {
            let result = self.call(flags, target, (plugin, "ADD"), self.result.as_ref()).await?;
            if !result.is_object() {
                return Err(format!("the CNI plugin {} printed no result", program_of(plugin)));
            }
            self.result = Some(result);
        }
        let given = self.addresses();
        let mut wanted = self.args.get("cni").into_iter().flat_map(|it| texts(&it["ips"]));
        match wanted.find(|it| !it.parse().is_ok_and(|it| given.contains(&it))) {
            Some(address) => Err(format!("its plugins did not assign the address {address:.50}")),
            None => Ok(()),
        }
    }

    /// Calls all plugins, so that a broken one doesn't keep the address. Returns the first error.
    pub(super) async fn delete(&self, flags: &CniFlags, target: &Target<'_>) -> Result<(), String> {
        let result = self.result.as_ref().filter(|_| self.network.version.as_str() >= "0.4.0");
        let mut outcome = Ok(());
        for plugin in self.network.plugins.iter().rev() {
            let deleted = self.call(flags, target, (plugin, "DEL"), result).await;
            outcome = outcome.and(deleted.map(drop));
        }
        outcome
    }

    /// IPv4 first.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        let mut addresses = Vec::from_iter(self.assigned().map(|(subnet, _)| subnet.addr()));
        addresses.sort_by_key(IpAddr::is_ipv6);
        addresses
    }

    /// With the length of the container's subnet.
    pub(super) fn gateway(&self) -> Option<Ipv4Net> {
        self.assigned().find_map(|(subnet, entry)| {
            Ipv4Net::new(entry["gateway"].as_str()?.parse().ok()?, subnet.prefix_len()).ok()
        })
    }

    /// Keywords of `resolv.conf` with a value.
    pub(super) fn resolver(&self) -> Vec<(&'static str, String)> {
        let Some(dns) = self.result.as_ref().map(|it| &it["dns"]) else { return Vec::new() };
        let keywords = [
            ("nameserver", "nameservers"),
            ("search", "domain"),
            ("search", "search"),
            ("options", "options"),
        ];
        let mut lines = Vec::new();
        for (keyword, key) in keywords {
            let values = texts(&dns[key]).flat_map(str::split_whitespace);
            lines.extend(values.map(|it| (keyword, it.to_owned())));
        }
        lines
    }

    /// Results before version 0.3.0 have `ip4` and `ip6`.
    fn assigned(&self) -> impl Iterator<Item = (IpNet, &Value)> {
        let entries = self.result.iter().flat_map(|result| {
            result["ips"].as_array().into_iter().flatten().chain([&result["ip4"], &result["ip6"]])
        });
        entries.filter_map(|entry| {
            Some((entry["address"].as_str().or(entry["ip"].as_str())?.parse().ok()?, entry))
        })
    }

    async fn call(
        &self,
        flags: &CniFlags,
        target: &Target<'_>,
        (plugin, verb): (&Map<String, Value>, &str),
        previous: Option<&Value>,
    ) -> Result<Value, String> {
        let variables = [
            ("CNI_CONTAINERID", target.id),
            ("CNI_NETNS", target.namespace),
            ("CNI_IFNAME", self.interface.as_str()),
            ("CNI_ARGS", "IgnoreUnknown=1"),
        ];
        let input = self.input(plugin, previous);
        plugin::call(flags, (program_of(plugin), verb), &variables, &input).await
    }

    fn input(&self, plugin: &Map<String, Value>, previous: Option<&Value>) -> Value {
        let mut input = Value::Object(plugin.clone());
        let mut declared = self.capabilities.clone();
        declared.retain(|name, _| has_capability(plugin, name));
        for (key, additions) in [("args", &self.args), ("runtimeConfig", &declared)] {
            if !additions.is_empty() {
                merge(&mut input[key], &Value::Object(additions.clone()));
            }
        }
        input["name"] = self.network.name.as_str().into();
        input["cniVersion"] = self.network.version.as_str().into();
        if let Value::Object(input) = &mut input {
            input.remove("capabilities");
            input.extend(previous.map(|it| ("prevResult".to_owned(), it.clone())));
        }
        input
    }
}

/// A string, or those of a list.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().into_iter().flatten().chain([value]).filter_map(Value::as_str)
}

fn merge(into: &mut Value, additions: &Value) {
    match (into, additions) {
        (Value::Object(own), Value::Object(additions)) => {
            for (key, value) in additions {
                merge(own.entry(key).or_insert(Value::Null), value);
            }
        }
        (own, _) => own.clone_from(additions),
    }
}
