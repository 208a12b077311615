//! The runtimes that run containers, each with its image and options.

use meros_proto::v1;
use serde::{Deserialize, Serialize};

/// The program that runs a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Engine {
    /// The agent's own runtime, on the agent's file system.
    Mesos,
    /// A Docker daemon.
    Docker(Docker),
    /// The agent's own runtime with an image.
    MesosImage(Image),
}

/// An image for the agent's own runtime.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// Its name.
    pub name: String,
    /// Whether it is pulled even if the agent has it.
    pub force_pull: bool,
    /// Whether the first of `args` is the program, and not an argument of the image's entrypoint.
    pub override_entrypoint: bool,
}

/// What a Docker daemon is asked to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Docker {
    /// The name of the image.
    pub image: String,
    /// Whether the image is pulled even if the agent has it.
    pub force_pull: bool,
    /// Whether the container may do on the host what root may.
    pub privileged: bool,
    /// Options of `docker run`, in order.
    pub parameters: Vec<Parameter>,
}

/// An option of `docker run`: `--key=value`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    /// Its name, without the dashes.
    pub key: String,
    /// Its value.
    pub value: String,
}

impl From<Parameter> for v1::Parameter {
    fn from(Parameter { key, value }: Parameter) -> Self {
        Self { key: Some(key), value: Some(value) }
    }
}
