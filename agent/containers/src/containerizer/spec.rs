//! What a container is started with.

use std::ffi::CString;
use std::path::PathBuf;
use std::sync::Arc;

use meros_agent_base::sandbox::volumes::VolumeLink;
use meros_agent_members::Applicant;
use meros_images::VolumeFolder;
use meros_plugin_api::container_runtime::ExecCommand;
use meros_proto::{containers::Limits, ids::ContainerId, labels, resources::Ranges, v1};

use crate::additions::{AddedFile, Mount};

/// What to run.
#[derive(Debug, Clone)]
pub struct LaunchSpec {
    /// Names the container; never used twice.
    pub container: ContainerId,
    /// The command: `sh -c value`, or `value` with `arguments` as its argv.
    pub command: v1::CommandInfo,
    /// The whole environment, in order; a later variable replaces an earlier one of its name.
    pub env: Vec<(String, String)>,
    /// The sandbox, absolute. Made here, with its `latest` link, if it does not exist.
    pub sandbox: PathBuf,
    /// Its persistent volumes.
    pub volumes: Vec<VolumeLink>,
    /// Files that were prepared for it.
    pub files: Vec<AddedFile>,
    /// Its volumes of the cluster.
    pub mounts: Vec<Mount>,
    /// What it gets of the host's GPUs.
    pub gpus: crate::gpus::DeviceAccess,
    /// The folder that keeps the `VOLUME`s of its image. Without one they are ordinary directories.
    pub image_volumes: Option<PathBuf>,
    /// How it relates to other containers.
    pub nesting: Nesting,
    /// The task's labels, some of which are options of the container.
    pub labels: Vec<v1::Label>,
    /// Where it looks up short names. Without any, it doesn't use the agent's DNS server.
    pub search_domains: Vec<String>,
    /// The host ports that it may publish.
    pub ports: Ranges,
    /// Its image, volumes, network and Linux options.
    pub info: Option<Box<v1::ContainerInfo>>,
    /// What it may use.
    pub limits: Limits,
    /// The user to run as, when the agent is root. `None`: the agent's own.
    pub user: Option<String>,
    /// It belongs to a namespace that has no right to the host.
    pub is_confined: bool,
    /// The agent's API has started it inside another container, perhaps for an executor that may not become root.
    pub is_nested_by_api: bool,
    /// Without it, `info` can name only networks of the host.
    pub applicant: Option<Arc<Applicant>>,
}

/// How a container relates to others.
#[derive(Debug, Clone, Default)]
pub enum Nesting {
    /// A task or standalone container.
    #[default]
    None,
    /// An executor, whose volumes change while it runs.
    Executor {
        /// Its tasks have images, so that they share an IPC namespace and not the host's.
        has_images: bool,
    },
    /// A container with its own sandbox and file system inside another.
    Child {
        /// The persistent volumes of its parent.
        parent_volumes: Vec<VolumeLink>,
    },
    /// A further command in the parent container, which the rest of the spec describes.
    Exec {
        /// Replaces the parent's.
        command: Box<ExecCommand>,
        /// Files for descriptors 0 to 2, with flags for `open`. They are given to the command's user.
        /// Without any, the output is discarded.
        stdio: [Option<(CString, u32)>; 3],
        /// A user runs it, and not a check.
        is_session: bool,
    },
}

impl LaunchSpec {
    /// A command without limits or isolation.
    pub fn new(container: ContainerId, command: v1::CommandInfo, sandbox: PathBuf) -> Self {
        Self {
            container,
            command,
            env: Vec::new(),
            sandbox,
            volumes: Vec::new(),
            files: Vec::new(),
            mounts: Vec::new(),
            gpus: Default::default(),
            nesting: Nesting::None,
            labels: Vec::new(),
            search_domains: Vec::new(),
            ports: Ranges::new(),
            info: None,
            limits: Limits::default(),
            user: None,
            is_confined: false,
            is_nested_by_api: false,
            image_volumes: None,
            applicant: None,
        }
    }

    /// Whether it has an image and the option `userns=host`. Its start checks that it may.
    pub fn is_exempt_from_remapping(&self) -> bool {
        let info =
            self.info.as_deref().filter(|it| it.r#type() == v1::container_info::Type::Docker);
        let docker = info.and_then(|it| it.docker.as_ref());
        let mut parameters = docker.iter().flat_map(|it| &it.parameters);
        let is_label = |label: &v1::Label| {
            labels::container_option(label.key()).is_some_and(|it| it == "userns")
                && label.value().split_whitespace().any(|it| it == "host")
        };
        (docker.is_some() || self.has_mesos_image())
            && (parameters.any(|it| (it.key(), it.value()) == ("userns", "host"))
                || self.labels.iter().any(is_label))
    }

    /// Whether the agent's supervisor starts its command.
    pub fn is_supervised(&self) -> bool {
        self.has_label(labels::SUPERVISED)
    }

    /// Whether it runs as its owner's user of the host, also in an image.
    pub fn runs_as_owner(&self) -> bool {
        self.has_label(labels::OWNER)
    }

    pub(super) fn has_label(&self, key: &str) -> bool {
        self.labels.iter().any(|it| it.key() == key)
    }

    /// Where its successor finds what it writes outside volumes, if it asks for that.
    pub fn folder_for_own_files(&self) -> Option<VolumeFolder> {
        let mut values = self.labels.iter().filter(|it| it.key() == labels::KEEP_FILES);
        let keeps = values.any(|it| matches!(it.value(), "true" | "auto"));
        self.image_volumes.clone().filter(|_| keeps).map(VolumeFolder)
    }

    pub(super) fn has_mesos_image(&self) -> bool {
        self.info.iter().flat_map(|info| &info.mesos).any(|it| it.image.is_some())
    }

    pub(super) fn exec(&self) -> Option<&ExecCommand> {
        match &self.nesting {
            Nesting::Exec { command, .. } => Some(command),
            _ => None,
        }
    }
}
