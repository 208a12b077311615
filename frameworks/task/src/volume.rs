//! What is mounted into a container.

use meros_proto::v1;
use meros_proto::v1::volume::source::{DockerVolume, SandboxPath, Type, sandbox_path};
use meros_proto::v1::volume::{Mode, Source};

use crate::Parameter;

/// A directory or file from outside of the container. Persistent volumes aren't among them: they
/// come with a task's resources.
#[derive(Debug, Clone, Copy)]
pub struct Volume<'a> {
    /// Where the container finds it.
    pub container_path: &'a str,
    /// Whether it can't be written to.
    pub read_only: bool,
    /// What it is.
    pub source: VolumeSource<'a>,
}

/// What a volume is.
#[derive(Debug, Clone, Copy)]
pub enum VolumeSource<'a> {
    /// This path on the agent.
    Host(&'a str),
    /// This path in the sandbox of a pod's executor.
    Pod(&'a str),
    /// A volume that a Docker volume driver provides, or with [`NAMED_PROVIDER`](crate::NAMED_PROVIDER) the cluster.
    Driver {
        /// The driver.
        driver: &'a str,
        /// The volume's name, the same for all agents.
        name: &'a str,
        /// For the driver, when it creates the volume.
        options: Option<&'a [Parameter]>,
    },
    /// A new one that Docker creates for this container.
    Anonymous,
}

impl From<Volume<'_>> for v1::Volume {
    fn from(volume: Volume<'_>) -> Self {
        let mut info = Self {
            container_path: Some(volume.container_path.into()),
            mode: Some(if volume.read_only { Mode::Ro } else { Mode::Rw }.into()),
            ..Default::default()
        };
        match volume.source {
            VolumeSource::Host(path) => info.host_path = Some(path.into()),
            VolumeSource::Pod(path) => {
                let source = info.source.insert(Source::default());
                source.set_type(Type::SandboxPath);
                source.sandbox_path = Some(SandboxPath {
                    r#type: Some(sandbox_path::Type::Parent.into()),
                    path: Some(path.into()),
                });
            }
            VolumeSource::Driver { driver, name, options } => {
                let source = info.source.insert(Source::default());
                source.set_type(Type::DockerVolume);
                source.docker_volume = Some(DockerVolume {
                    driver: Some(driver.into()),
                    name: Some(name.into()),
                    driver_options: options.map(|all| v1::Parameters {
                        parameter: all.iter().cloned().map(Into::into).collect(),
                    }),
                });
            }
            VolumeSource::Anonymous => {}
        }
        info
    }
}
