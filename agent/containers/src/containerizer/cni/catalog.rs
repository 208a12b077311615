//! Reads the networks in `--network-cni-config-dir`. Blocks.
//!
//! A file of Mesos's type `mesos-cni-port-mapper` needs no program of Mesos: it is read as a list
//! of its `delegate` and the plugin `portmap`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use meros_images::small_file;
use meros_proto::containers::DEFAULT_BRIDGE;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::flags::CniFlags;
use super::plugin;

/// DC/OS uses the last one.
const EXTENSIONS: [&str; 4] = ["conf", "conflist", "json", "cni"];
const VERSIONS: [&str; 7] = ["0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];
const NAME_BYTES_MAX: usize = 128;
/// It is a program of Mesos.
const PORT_MAPPER: &str = "mesos-cni-port-mapper";

#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// A broken network keeps its name, so that its tasks fail with the cause and join no other.
    pub(super) networks: BTreeMap<String, Result<Definition, String>>,
    /// Each with its file.
    pub(super) problems: Vec<String>,
}

/// A `.conflist`, or a `.conf` as a list of one. It is part of a stored attachment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) plugins: Vec<Map<String, Value>>,
}

impl Catalog {
    /// `bridges` are the names in `--container-networks`.
    pub(super) fn read(flags: &CniFlags, bridges: &[&str]) -> Self {
        let mut catalog = Self::default();
        let Some(directory) = &flags.network_cni_config_dir else { return catalog };
        let mut files: Vec<PathBuf> = match fs::read_dir(directory) {
            Ok(entries) => entries.flatten().map(|it| it.path()).collect(),
            Err(error) => {
                catalog.problems.push(format!("read {}: {error}", directory.display()));
                return catalog;
            }
        };
        files.retain(|file| EXTENSIONS.iter().any(|it| file.extension() == Some(it.as_ref())));
        files.sort();
        for file in files {
            if let Err(problem) = catalog.add(&file, flags, bridges) {
                catalog.problems.push(problem);
            }
        }
        catalog
    }

    pub(super) fn usable(&self) -> impl Iterator<Item = &Definition> {
        self.networks.values().flatten()
    }

    fn add(&mut self, file: &Path, flags: &CniFlags, bridges: &[&str]) -> Result<(), String> {
        let at = |why: String| format!("{}: {why}", file.display());
        let document: Map<String, Value> = serde_json::from_str(&small_file::read(file)?)
            .map_err(|error| at(error.to_string()))?;
        let name = document.get("name").and_then(Value::as_str).filter(|it| is_name(it));
        let name = name.map(str::to_owned).ok_or_else(|| {
            at(format!("\"name\" must be 1 to {NAME_BYTES_MAX} letters, digits and . _ -"))
        })?;
        if name == DEFAULT_BRIDGE || bridges.contains(&name.as_str()) {
            return Err(at(format!("{name:?} is a bridge of the agent, which is used instead")));
        }
        if self.networks.contains_key(&name) {
            return Err(at(format!("an earlier file has the network {name:?}")));
        }
        let definition = Definition::of(name.clone(), document, flags).map_err(at);
        let outcome = definition.as_ref().map(drop).map_err(String::clone);
        self.networks.insert(name, definition);
        outcome
    }
}

impl Definition {
    fn of(
        name: String,
        mut document: Map<String, Value>,
        flags: &CniFlags,
    ) -> Result<Self, String> {
        let given = document.get("cniVersion").cloned().unwrap_or_else(|| VERSIONS[0].into());
        let mut version = (VERSIONS.into_iter().find(|it| given == *it))
            .ok_or_else(|| format!("\"cniVersion\" must be one of {}", VERSIONS.join(", ")))?;
        let (plugins, is_list) = match document.remove("plugins") {
            Some(Value::Array(list)) if !list.is_empty() => (list, true),
            Some(_) => return Err("\"plugins\" must be a list of at least one".to_owned()),
            None if document.get("type").is_some_and(|it| it == PORT_MAPPER) => {
                // The first version in which a plugin gets the result of the one before.
                version = version.max("0.3.0");
                let delegate = document.remove("delegate").ok_or("\"delegate\" is missing")?;
                let mapper = json!({"type": "portmap", "capabilities": {"portMappings": true}});
                (vec![delegate, mapper], false)
            }
            None => (vec![Value::Object(document)], false),
        };
        let checked = plugins.into_iter().enumerate().map(|(index, plugin)| {
            let place = if is_list { format!("plugins[{index}]: ") } else { String::new() };
            check_plugin(plugin, flags).map_err(|why| place + &why)
        });
        Ok(Self { name, version: version.to_owned(), plugins: checked.collect::<Result<_, _>>()? })
    }

    pub(super) fn maps_ports(&self) -> bool {
        self.plugins.iter().any(|it| has_capability(it, "portMappings"))
    }
}

pub(super) fn has_capability(plugin: &Map<String, Value>, name: &str) -> bool {
    plugin.get("capabilities").is_some_and(|all| all[name] == true)
}

pub(super) fn program_of(plugin: &Map<String, Value>) -> &str {
    plugin.get("type").and_then(Value::as_str).unwrap_or_default()
}

fn check_plugin(plugin: Value, flags: &CniFlags) -> Result<Map<String, Value>, String> {
    let Value::Object(plugin) = plugin else { return Err("a plugin must be an object".to_owned()) };
    if program_of(&plugin).is_empty() {
        return Err("\"type\" must name a plugin".to_owned());
    }
    let of_addresses = plugin.get("ipam").and_then(Value::as_object).map(program_of);
    for program in [program_of(&plugin)].into_iter().chain(of_addresses.filter(|it| !it.is_empty()))
    {
        plugin::find(flags, program)?;
    }
    Ok(plugin)
}

fn is_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
}
