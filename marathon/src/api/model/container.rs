//! `container`: read and shown.

use meros_marathon_core::apps::{
    Container, Docker, Engine, Image, Ipc, IpcMode, Parameter, PortMapping, RunSpec, Seccomp,
    Volume,
};
use meros_service::json::{At, boolean, integer, list, nonempty_text, text};
use serde::Serialize;

use super::literal::one_of;
use super::network::{DockerNetwork, docker_network};
use super::port::{PortMappingView, port_mapping};
use super::secrets::{self, Named};
use super::unsupported::{NOT_SUPPORTED, Unsupported, unless_empty};
use super::volume::{VolumeBody, VolumeView, volume};

/// `container` as a client sends it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ContainerBody {
    /// The image and its options; none for a container of the agent's own runtime.
    pub(crate) docker: Option<Docker>,
    /// Directories from outside.
    pub(crate) volumes: Vec<Volume>,
    /// Paths, each with the name of a secret.
    pub(crate) secret_files: Vec<(String, String)>,
    /// The name of the secret for the image's registry.
    pub(crate) pull_secret: Option<String>,
    /// The image of a container of type MESOS.
    pub(crate) image: Option<Image>,
    pub(crate) linux: LinuxInfo,
    /// `None`: not given.
    pub(crate) port_mappings: Option<Vec<PortMapping>>,
    /// The older place of `port_mappings`.
    pub(crate) docker_port_mappings: Option<Vec<PortMapping>>,
    /// The older form of the app's `networks`.
    pub(crate) docker_network: Option<DockerNetwork>,
    /// What was asked for that this version can't do.
    pub(crate) unsupported: Vec<Unsupported>,
}

/// `linuxInfo`, as it is read and shown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct LinuxInfo {
    #[serde(rename = "ipcInfo", skip_serializing_if = "Option::is_none")]
    pub(crate) ipc: Option<Ipc>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seccomp: Option<Seccomp>,
}

impl LinuxInfo {
    pub(crate) fn of(container: &Container) -> Option<Self> {
        Some(Self { ipc: container.ipc, seccomp: container.seccomp.clone() })
            .filter(|it| *it != Self::default())
    }
}

/// Unsupported fields of containers of type DOCKER, with the message for clients.
const UNSUPPORTED_IN_DOCKER: &[(&str, &str)] = &[("/docker/credential", "must be empty")];
/// Unsupported fields of containers of type MESOS, with the message for clients.
const UNSUPPORTED_IN_MESOS: &[(&str, &str)] =
    &[("/docker/credential", NOT_SUPPORTED), ("/appc", NOT_SUPPORTED)];

/// Reads a container.
pub(crate) fn container(at: At<'_>) -> Option<ContainerBody> {
    let fields = at.fields()?;
    let in_docker = fields.optional("type", one_of(&[("DOCKER", true), ("MESOS", false)]));
    let in_docker = in_docker.unwrap_or(true);
    let docker = if in_docker { fields.required("docker", docker) } else { None };
    let options = docker.iter().flat_map(|it| &it.parameters).map(|it| (&*it.key, &*it.value));
    for warning in meros_proto::docker_options::warnings(options) {
        at.warn("/docker/parameters", &warning);
    }
    let unsupported = if in_docker { UNSUPPORTED_IN_DOCKER } else { UNSUPPORTED_IN_MESOS };
    let asks = |path: &str| at.value().pointer(path).is_some_and(unless_empty);
    let mut unsupported: Vec<Unsupported> = unsupported
        .iter()
        .filter(|(path, _)| asks(path))
        .map(|(path, message)| Unsupported::because(*path, message))
        .collect();
    let (mut volumes, mut secret_files) = (Vec::new(), Vec::new());
    let bodies = fields.optional("volumes", list(|at| volume(at, in_docker)));
    for (index, body) in bodies.into_iter().flatten().enumerate() {
        match body {
            VolumeBody::Volume(volume) => volumes.push(volume),
            VolumeBody::Secret(path, name) => secret_files.push((path, name)),
            VolumeBody::Unsupported(part) => {
                unsupported.push(part.within(&format!("/volumes({index})")));
            }
        }
    }
    let unsupported = unsupported.into_iter().map(|part| part.within("/container")).collect();
    let older = fields.at("docker").and_then(|at| at.fields());
    let older = older.as_ref();
    let of_mesos = |name| fields.at(name).filter(|at| !in_docker && unless_empty(at.value()));
    // As in Marathon, `privileged` and `parameters` are dropped.
    let image = of_mesos("docker").and_then(self::docker).map(|it| Image {
        name: it.image,
        force_pull: it.force_pull,
        override_entrypoint: false,
    });
    Some(ContainerBody {
        docker,
        image,
        linux: of_mesos("linuxInfo").and_then(linux_info).unwrap_or_default(),
        volumes,
        secret_files,
        pull_secret: older
            .and_then(|docker| docker.at("pullConfig"))
            .filter(|at| unless_empty(at.value()))
            .and_then(secrets::named),
        port_mappings: fields.optional("portMappings", list(port_mapping)),
        docker_port_mappings: older
            .and_then(|docker| docker.optional("portMappings", list(port_mapping))),
        docker_network: older.and_then(|docker| docker.optional("network", docker_network)),
        unsupported,
    })
}

/// Reads `container.docker`, except for what stands elsewhere since Marathon 1.5.
fn docker(at: At<'_>) -> Option<Docker> {
    let fields = at.fields()?;
    let image = fields.required("image", nonempty_text);
    if let Some(warning) = image.as_deref().and_then(meros_proto::docker_options::image_warning) {
        at.warn("/image", &warning);
    }
    let flag = |name| fields.optional(name, boolean).unwrap_or(false);
    Some(Docker {
        force_pull: flag("forcePullImage"),
        privileged: flag("privileged"),
        parameters: fields.optional("parameters", list(parameter)).unwrap_or_default(),
        image: image?,
    })
}

pub(crate) fn linux_info(at: At<'_>) -> Option<LinuxInfo> {
    let fields = at.fields()?;
    Some(LinuxInfo {
        ipc: fields.optional("ipcInfo", ipc),
        seccomp: fields.optional("seccomp", seccomp),
    })
}

fn seccomp(at: At<'_>) -> Option<Seccomp> {
    let fields = at.fields()?;
    let profile_name = fields.optional("profileName", nonempty_text);
    let unconfined = fields.optional("unconfined", boolean).unwrap_or(false);
    if profile_name.is_some() == unconfined {
        at.breaks("needs either a profileName or unconfined");
    }
    Some(Seccomp { profile_name, unconfined })
}

fn ipc(at: At<'_>) -> Option<Ipc> {
    let ipc = at.fields()?;
    let shm_size =
        ipc.optional("shmSize", integer(1, i32::MAX.into())).and_then(|it| it.try_into().ok());
    let mode = ipc.required(
        "mode",
        one_of(&[("PRIVATE", IpcMode::Private), ("SHARE_PARENT", IpcMode::ShareParent)]),
    )?;
    if shm_size.is_some() && mode != IpcMode::Private {
        ipc.at("shmSize")?.breaks("needs the mode PRIVATE");
    }
    Some(Ipc { mode, shm_size })
}

fn parameter(at: At<'_>) -> Option<Parameter> {
    let fields = at.fields()?;
    let (key, value) = (fields.required("key", nonempty_text), fields.required("value", text));
    Some(Parameter { key: key?, value: value? })
}

/// A container as it is shown.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ContainerView<'a> {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    docker: Option<DockerView<'a>>,
    volumes: Vec<VolumeView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    linux_info: Option<LinuxInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    port_mappings: Option<Vec<PortMappingView<'a>>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DockerView<'a> {
    image: &'a str,
    force_pull_image: bool,
    privileged: bool,
    parameters: Vec<ParameterView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pull_config: Option<Named<'a>>,
}

#[derive(Serialize)]
struct ParameterView<'a> {
    key: &'a str,
    value: &'a str,
}

impl<'a> ContainerView<'a> {
    /// Shows the container of `app`.
    pub(crate) fn new(app: &'a RunSpec, container: &'a Container) -> Self {
        let pull_config = || app.secrets.pull.as_deref().map(|secret| Named { secret });
        let files = app.secrets.files.iter().map(VolumeView::of_secret);
        let docker = container.docker().map(|docker| DockerView {
            pull_config: pull_config(),
            image: &docker.image,
            force_pull_image: docker.force_pull,
            privileged: docker.privileged,
            parameters: docker
                .parameters
                .iter()
                .map(|parameter| ParameterView { key: &parameter.key, value: &parameter.value })
                .collect(),
        });
        let mappings = || container.port_mappings.iter().map(PortMappingView::new).collect();
        Self {
            r#type: if docker.is_some() { "DOCKER" } else { "MESOS" },
            docker: match &container.engine {
                Engine::MesosImage(it) => Some(DockerView {
                    image: &it.name,
                    force_pull_image: it.force_pull,
                    privileged: false,
                    parameters: Vec::new(),
                    pull_config: pull_config(),
                }),
                _ => docker,
            },
            volumes: container.volumes.iter().map(VolumeView::new).chain(files).collect(),
            linux_info: LinuxInfo::of(container),
            port_mappings: (!app.networking.is_host()).then(mappings),
        }
    }
}
