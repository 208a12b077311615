//! The container that an app's processes run in.

use std::collections::BTreeMap;

use meros_task::{Docker, Engine, Image, Ipc, Parameter, Seccomp};
use serde::{Deserialize, Serialize};

use super::{IMPLIED_PORT, Protocol};

/// The container of an app's tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// The program that runs it.
    pub engine: Engine,
    /// Directories from outside.
    #[serde(default)]
    pub volumes: Vec<Volume>,
    /// Its ports, in the order of `PORT0`, `PORT1` ... Empty on the agent's own network.
    #[serde(default)]
    pub port_mappings: Vec<PortMapping>,
    /// Only without Docker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipc: Option<Ipc>,
    /// Only without Docker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seccomp: Option<Seccomp>,
}

impl Container {
    /// A container of the agent's own runtime that changes nothing.
    pub fn plain() -> Self {
        Self {
            engine: Engine::Mesos,
            volumes: Vec::new(),
            port_mappings: Vec::new(),
            ipc: None,
            seccomp: None,
        }
    }

    /// The image and its options, for a container of the Docker engine.
    pub fn docker(&self) -> Option<&Docker> {
        match &self.engine {
            Engine::Docker(docker) => Some(docker),
            Engine::Mesos | Engine::MesosImage(_) => None,
        }
    }

    /// The name of its image, in either engine.
    pub fn image(&self) -> Option<&str> {
        match &self.engine {
            Engine::Docker(docker) => Some(&docker.image),
            Engine::MesosImage(image) => Some(&image.name),
            Engine::Mesos => None,
        }
    }

    /// Whether `args` are arguments of the image's entrypoint.
    pub(crate) fn uses_entrypoint(&self) -> bool {
        matches!(
            self.engine,
            Engine::Docker(_) | Engine::MesosImage(Image { override_entrypoint: false, .. })
        )
    }
}

/// A directory or file from outside of the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Where the container finds it.
    pub container_path: String,
    /// Whether it can't be written to.
    pub read_only: bool,
    /// What it is.
    pub source: VolumeSource,
}

/// What a volume is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeSource {
    /// This path on the agent.
    Host(String),
    /// A volume that a Docker volume driver provides.
    External(ExternalVolume),
    /// Disk space of the agent that outlives the tasks.
    Persistent(PersistentVolume),
    /// A volume of the cluster, which outlives the app.
    Named(NamedVolume),
}

/// A volume of the cluster, in the app's namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedVolume {
    /// In an ordered app an instance's number is added, unless it is `shared`.
    pub name: String,
    /// They describe it if it has to be created. Sorted by key.
    pub options: Vec<Parameter>,
    /// Whether all numbers of an ordered app use one volume.
    pub shared: bool,
    /// The `external` of the provider `csi` or `dvdi` that it stands for, as JSON.
    pub written: Option<String>,
}

impl NamedVolume {
    /// The volume that the instance with this number uses.
    pub fn name_for(&self, number: Option<u32>) -> String {
        match number.filter(|_| !self.shared) {
            Some(number) => format!("{}-{number}", self.name),
            None => self.name.clone(),
        }
    }
}

/// A volume on the agent of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    /// In MiB.
    pub size: u32,
    /// The kind of disk that it is on.
    pub disk: DiskType,
    /// The largest mount disk that it may take.
    pub max_size: Option<u32>,
    /// The disk's profile.
    pub profile: Option<String>,
    /// LIKE and UNLIKE on the disk's `path`.
    pub constraints: Vec<meros_placement::Constraint>,
}

/// A kind of disk in Mesos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskType {
    /// That of the agent's work directory.
    Root,
    /// Another directory, which volumes share.
    Path,
    /// A file system that one volume takes as a whole.
    Mount,
}

/// A volume that a Docker volume driver provides, wherever the container runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalVolume {
    /// Its name, the same for all agents.
    pub name: String,
    /// The volume driver.
    pub driver: String,
    /// Whether other apps may use it at the same time.
    pub shared: bool,
}

/// A port of a container that has a network of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortMapping {
    /// Where the container listens. 0: the same number as on the agent, or any where the agent has
    /// no port for it.
    pub container_port: u16,
    /// The agent's port that leads there. 0: any. `None`: there is none.
    pub host_port: Option<u16>,
    /// Its number for load balancers. 0: the core replaces it by a free one.
    pub service_port: u16,
    /// What is spoken on it.
    pub protocol: Protocol,
    /// Its name, for `PORT_<NAME>` and discovery.
    pub name: Option<String>,
    /// Labels, copied to discovery.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The container networks that it is for. Empty: all.
    #[serde(default)]
    pub networks: Vec<String>,
}

impl PortMapping {
    /// The port of an app that declares none.
    pub fn implied() -> Self {
        Self { name: Some(IMPLIED_PORT.to_owned()), ..Self::unnamed() }
    }

    /// A port of which nothing is said.
    pub fn unnamed() -> Self {
        Self {
            container_port: 0,
            host_port: None,
            service_port: 0,
            protocol: Protocol::Tcp,
            name: None,
            labels: BTreeMap::new(),
            networks: Vec::new(),
        }
    }
}
