//! The container of an app, and the parts that pods and jobs have too.

use serde_json::Value;

use super::field::part;
use super::{Amount, Labels};

/// The provider of the cluster's own volumes.
const CLUSTER: &str = "meros";

part! {
    Container {
        #[serde(rename = "type")]
        engine: String,
        docker: Docker,
        volumes: Vec<Volume>,
        port_mappings: Vec<Port>,
    }
}

part! {
    Docker {
        image: String,
        force_pull_image: bool,
        privileged: bool,
        parameters: Vec<Parameter>,
        pull_config: SecretName,
    }
}

part! {
    /// An option of `docker run`.
    Parameter {
        key: String,
        value: String,
    }
}

part! {
    SecretName {
        secret: String,
    }
}

part! {
    /// A pod's has a `name` in place of a `container_path`.
    Volume {
        container_path: String,
        name: String,
        mode: String,
        host_path: String,
        external: External,
        persistent: Persistent,
        secret: String,
    }
}

part! {
    External {
        name: String,
        provider: String,
        /// An object in an app, and a list in a job.
        options: Value,
        shared: bool,
    }
}

part! {
    Persistent {
        size: Amount,
    }
}

part! {
    /// A port mapping, or a port definition, which has only `port`.
    Port {
        container_port: u16,
        host_port: u16,
        port: u16,
        protocol: String,
        name: String,
        labels: Labels,
        network_names: Vec<String>,
    }
}

impl Container {
    pub fn of_image(image: &str) -> Self {
        let docker = Docker { image: image.into(), ..Docker::default() };
        Self { engine: "DOCKER".into(), docker: docker.into(), ..Self::default() }
    }
}

impl Parameter {
    pub fn new(key: &str, value: &str) -> Self {
        Self { key: key.into(), value: value.into(), ..Self::default() }
    }
}

impl Volume {
    /// One at `path` that has no source yet.
    pub fn at(path: &str, is_read_only: bool) -> Self {
        let mode = if is_read_only { "RO" } else { "RW" };
        Self { container_path: path.into(), mode: mode.into(), ..Self::default() }
    }

    pub fn is_read_only(&self) -> bool {
        *self.mode == "RO"
    }

    /// Its name, if it is a volume of the cluster.
    pub fn in_cluster(&self) -> Option<&str> {
        self.external.name.text().filter(|_| *self.external.provider == CLUSTER)
    }
}

impl Port {
    /// That of a mapping in its container, or that of a definition.
    pub fn number(&self) -> Option<u16> {
        self.container_port.given().or(self.port.given()).copied()
    }

    pub fn has_protocol(&self, protocol: &str) -> bool {
        self.protocol.text().unwrap_or("tcp").split(',').any(|one| one == protocol)
    }
}
