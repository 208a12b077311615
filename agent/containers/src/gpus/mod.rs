//! The host's GPUs, as the files of the Container Device Interface (CDI) describe them.
//!
//! `cdi` reads the files and `facts` asks for model and memory. The agent's hook `prepare::gpus` hands the GPUs out,
//! and the isolator `devices` keeps a task from the others.

mod cdi;
mod facts;

use std::path::PathBuf;

pub use cdi::{CdiError, Edits, Node};

/// All that the agent offers.
#[derive(Debug, Clone, Default)]
pub struct Gpus(pub Vec<Gpu>);

#[derive(Debug, Clone)]
pub struct Gpu {
    /// As in `nvidia.com/gpu=0`.
    pub name: String,
    /// Its own device files on the host. Unlike its name, they stay when the CDI file is written anew.
    pub devices: Vec<PathBuf>,
    /// With those that all devices of its file need.
    pub edits: Edits,
}

/// The device files of GPUs that a container gets, and those that it must not open.
#[derive(Debug, Clone, Default)]
pub struct DeviceAccess {
    pub granted: Vec<Node>,
    pub denied: Vec<PathBuf>,
}

impl Gpu {
    /// Whether its device files exist.
    pub fn is_present(&self) -> bool {
        self.devices.iter().all(|it| it.exists())
    }

    /// Its device files as one line.
    pub fn key(&self) -> String {
        Vec::from_iter(self.devices.iter().map(|it| it.to_string_lossy())).join(" ")
    }
}

impl Gpus {
    /// A later folder takes precedence, and a missing one is empty. Blocks.
    ///
    /// # Errors
    /// A file can't be read.
    pub fn find(folders: &[PathBuf]) -> Result<Self, CdiError> {
        cdi::gpus_in(folders).map(Self)
    }

    /// `gpu_model` and `gpu_memory` as `NAME:VALUE`, where the driver tells them. Blocks.
    pub fn attributes(&self) -> Vec<String> {
        facts::attributes(&self.0)
    }

    /// For a container with the device files `granted`. GPUs may share one, such as that of their driver.
    pub fn access(&self, granted: &[Node]) -> DeviceAccess {
        let all = self.0.iter().flat_map(|it| &it.edits.device_nodes).map(Node::on_host);
        let denied = all.filter(|path| granted.iter().all(|it| it.on_host() != *path));
        DeviceAccess { granted: granted.to_vec(), denied: denied.map(PathBuf::from).collect() }
    }
}
