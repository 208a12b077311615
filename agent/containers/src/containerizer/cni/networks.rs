//! Attaches containers to CNI networks, and detaches them after their end.
//!
//! Each attachment has a task of its own, so a plugin that hangs delays no other container. Its network namespace
//! is mounted in the work directory, so that DEL finds the interface also after a restart of the agent.
//!
//! A DEL that fails is repeated five times within about 20 minutes, and again at the agent's next
//! start. A new container waits at most 5 s for the DELs in its networks.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use meros_agent_base::work_dir::CNI;
use meros_agent_services::Resolver;
use meros_proto::ids::ContainerId;
use meros_proto::{labels, v1};
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_runtime::{private, whole_file};
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;
use uuid::Uuid;

use super::attachment::{Attachment, Link, Target};
use super::catalog::Catalog;
use super::flags::CniFlags;
use super::plugin;
use crate::containerizer::config::ContainerizerConfig;
use crate::containerizer::isolators::{Privileges, create_network_namespace, fd_path};
use crate::containerizer::live::{LiveContainer, LiveContainers};
use crate::containerizer::request::PortMapping;
use crate::containerizer::spec::LaunchSpec;

/// How long an ADD waits for DELs in its networks, which may free its address or its host ports.
const DELETIONS_PATIENCE: Duration = Duration::from_secs(5);
/// How long an agent that leaves waits for DELs. The next agent repeats the rest.
const STOP_PATIENCE: Duration = Duration::from_secs(30);
/// Between the attempts of a DEL, in seconds.
const PAUSES: [u64; 5] = [2, 10, 60, 300, 900];

/// The CNI networks of this agent.
#[derive(Debug)]
pub(crate) struct Cni {
    flags: CniFlags,
    catalog: Catalog,
    directory: PathBuf,
    publish_address: Ipv4Addr,
    resolver: Resolver,
    /// The first attempts of DEL that run, by the ids of their attachments: their networks, and their end.
    deletions: Mutex<HashMap<String, (Vec<String>, CancellationToken)>>,
    tasks: TaskTracker,
    stopping: CancellationToken,
}

/// A network namespace that plugins have set up.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Connection {
    pub namespace: PathBuf,
    /// For each network, in the container's order.
    pub addresses: Vec<Vec<IpAddr>>,
    /// The host's address in one of them.
    pub(crate) gateway: Option<Ipv4Addr>,
    /// The agent's DNS server there.
    pub(crate) name_server: Option<Ipv4Addr>,
    /// Keywords of `resolv.conf` with a value.
    pub resolver: Vec<(&'static str, String)>,
    /// The ports that no plugin forwards.
    pub(crate) unmapped_ports: Vec<PortMapping>,
}

impl Cni {
    /// Blocks.
    pub(crate) fn new(config: &ContainerizerConfig) -> Arc<Self> {
        let flags = config.flags.cni.clone();
        let bridges = Vec::from_iter(config.flags.container_networks.iter().map(|it| &*it.0));
        let mut catalog = Catalog::read(&flags, &bridges);
        if !catalog.networks.is_empty() && Privileges::get() != Privileges::Root {
            let why = "CNI networks need an agent that runs as root".to_owned();
            catalog.networks.values_mut().for_each(|it| *it = Err(why.clone()));
            catalog.problems.push(why);
        }
        for problem in &catalog.problems {
            warn!(problem, "a CNI network is left out");
        }
        Arc::new(Self {
            flags,
            catalog,
            directory: config.work_dir.join(CNI),
            publish_address: config.publish_address,
            resolver: config.resolver.clone(),
            deletions: Mutex::default(),
            tasks: TaskTracker::new(),
            stopping: CancellationToken::new(),
        })
    }

    /// The networks that containers can join.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.catalog.usable().map(|it| it.name.as_str())
    }

    /// Whether the container means a CNI network by this name, and has the right to it.
    pub(crate) fn is_meant(&self, spec: &LaunchSpec, name: &str) -> bool {
        // One that was nested through the API doesn't know its parent's namespace.
        let is_free = || !spec.is_confined && spec.container.parent().is_none();
        let applicant = spec.applicant.as_ref();
        let mut labels = infos(spec, name).flat_map(|it| &it.labels).flat_map(|it| &it.labels);
        self.catalog.networks.contains_key(name)
            && applicant.map_or_else(is_free, |it| it.may_join_host_network(name))
            && !labels.any(|it| it.key() == labels::CLUSTER_NETWORK)
    }

    /// Runs ADD, and DEL after the container's end, also if the future is dropped. The error is for the user.
    pub(crate) async fn attach(
        self: &Arc<Self>,
        (spec, live): (&LaunchSpec, &Arc<LiveContainer>),
        names: &[String],
        ports: &[PortMapping],
    ) -> Result<Connection, String> {
        let (mut attachment, unmapped_ports) = self.plan(spec, names, ports)?;
        let (own, live, (answer, answered)) =
            (Arc::clone(self), Arc::clone(live), oneshot::channel());
        self.tasks.spawn(async move {
            let added = own.stopping.run_until_cancelled(own.add(&mut attachment)).await;
            let added = added.unwrap_or_else(|| Err("the agent is stopping".to_owned()));
            let user = added.is_ok().then_some(live);
            // Fails if the container was killed meanwhile.
            let _ = answer.send(added.map(|()| own.connection(&attachment, unmapped_ports)));
            own.detach_after(user, attachment).await;
        });
        answered.await.map_err(|error| error.to_string())?
    }

    /// Follows the attachments of running containers, and deletes the others. Blocks.
    pub(crate) fn recover(self: &Arc<Self>, running: &LiveContainers) {
        let mut found = Vec::new();
        for file in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let file = file.path();
            if file.extension().is_none_or(|it| it != "json") {
                continue;
            }
            match read(&file) {
                Ok(attachment) => {
                    let container = ContainerId::parse(&attachment.container).ok();
                    found.push((container.and_then(|it| running.get(&it)), attachment));
                }
                Err(error) => warn!(%error, file = %file.display(), "can't read a CNI attachment"),
            }
        }
        let ended = Vec::from_iter(found.iter().filter(|it| it.0.is_none()).map(|it| &it.1.id));
        if !ended.is_empty() {
            plugin::kill_leftovers(|id| ended.iter().any(|it| it.as_bytes() == id));
        }
        for (user, attachment) in found {
            if user.is_some() {
                self.serve_names(&attachment);
            }
            let own = Arc::clone(self);
            self.tasks.spawn(async move { own.detach_after(user, attachment).await });
        }
    }

    /// All containers have ended. Blocks.
    pub(crate) fn shut_down(&self) {
        self.stopping.cancel();
        self.tasks.close();
        if !self.tasks.is_empty() {
            let _ = Handle::current().block_on(timeout(STOP_PATIENCE, self.tasks.wait()));
        }
    }

    /// Also returns the ports that no plugin forwards.
    fn plan(
        &self,
        spec: &LaunchSpec,
        names: &[String],
        ports: &[PortMapping],
    ) -> Result<(Attachment, Vec<PortMapping>), String> {
        let network_of = |port: &PortMapping| {
            let lists = |name: &String| {
                let mut listed = infos(spec, name).flat_map(|it| &it.port_mappings);
                listed.any(|it| it.host_port() == u32::from(port.host))
            };
            names.iter().position(lists).unwrap_or(0)
        };
        let (mut links, mut unmapped) = (Vec::new(), Vec::new());
        for (index, name) in names.iter().enumerate() {
            let fail = |why: &str| failure(name, why);
            let network = self.catalog.networks.get(name).filter(|_| self.is_meant(spec, name));
            let network = network
                .ok_or_else(|| fail("a container in a CNI network can join only CNI networks"))?;
            let network = network.as_ref().map_err(|why| fail(why))?;
            if names[..index].contains(name) {
                return Err(fail("it is named twice"));
            }
            let own = Vec::from_iter(ports.iter().copied().filter(|it| network_of(it) == index));
            if !network.maps_ports() {
                if own.iter().any(|it| it.udp) {
                    return Err(fail("UDP ports need a plugin with the capability portMappings"));
                }
                unmapped.extend_from_slice(&own);
            }
            let info = infos(spec, name).next().cloned().unwrap_or_default();
            links.push(Link::new((index, network), info, &own, self.publish_address));
        }
        // The id of a standalone container may have any form, and be used again.
        let container = spec.container.as_str().to_owned();
        let is_unique = Uuid::try_parse(&container).is_ok_and(|it| it.to_string() == container)
            && !self.file(&container, "json").exists();
        let id = if is_unique { container.clone() } else { Uuid::new_v4().to_string() };
        Ok((Attachment { id, container, links }, unmapped))
    }

    async fn add(&self, attachment: &mut Attachment) -> Result<(), String> {
        self.store(attachment).await?;
        let namespace = self.file(&attachment.id, "net");
        mount_new_namespace(&namespace)
            .map_err(|error| format!("create a network namespace: {error}"))?;
        let _ = timeout(DELETIONS_PATIENCE, self.deletions_near(attachment)).await;
        let namespace = namespace.to_string_lossy();
        let target = Target { id: &attachment.id, namespace: &namespace };
        for link in &mut attachment.links {
            let added = link.add(&self.flags, &target).await;
            self.note(&link.network.name, added.as_ref().err());
            added.map_err(|why| failure(&link.network.name, &why))?;
        }
        self.store(attachment).await
    }

    /// Waits for those that run now in any of its networks.
    async fn deletions_near(&self, attachment: &Attachment) {
        let is_near =
            |names: &[String]| attachment.links.iter().any(|it| names.contains(&it.network.name));
        let ends = Vec::from_iter(
            lock(&self.deletions).values().filter(|it| is_near(&it.0)).map(|it| it.1.clone()),
        );
        for end in ends {
            end.cancelled().await;
        }
    }

    fn connection(&self, attachment: &Attachment, unmapped_ports: Vec<PortMapping>) -> Connection {
        let (gateway, name_server) = self.serve_names(attachment).unzip();
        Connection {
            namespace: self.file(&attachment.id, "net"),
            addresses: attachment.links.iter().map(Link::addresses).collect(),
            gateway,
            name_server: name_server.flatten(),
            resolver: attachment.links.iter().flat_map(Link::resolver).collect(),
            unmapped_ports,
        }
    }

    /// Returns the first gateway that is this host, and the agent's DNS server on it unless plugins name others.
    fn serve_names(&self, attachment: &Attachment) -> Option<(Ipv4Addr, Option<Ipv4Addr>)> {
        let mut gateways = attachment.links.iter().filter_map(Link::gateway);
        let gateway = gateways.find(|it| UdpSocket::bind((it.addr(), 0)).is_ok())?;
        let has_server =
            attachment.links.iter().flat_map(Link::resolver).any(|it| it.0 == "nameserver");
        Some((gateway.addr(), if has_server { None } else { self.resolver.on_bridge(gateway) }))
    }

    async fn detach_after(&self, user: Option<Arc<LiveContainer>>, attachment: Attachment) {
        if let Some(live) = user {
            self.stopping.run_until_cancelled(live.end.wait()).await;
        }
        let names = attachment.links.iter().map(|it| it.network.name.clone()).collect();
        let (id, end) = (&attachment.id, CancellationToken::new());
        lock(&self.deletions).insert(id.clone(), (names, end.clone()));
        let mut is_deleted = self.delete(&attachment).await;
        // The kernel removes the interfaces that are left.
        let _ = unmount(self.file(id, "net"), UnmountFlags::DETACH);
        let _ = fs::remove_file(self.file(id, "net"));
        lock(&self.deletions).remove(id);
        end.cancel();
        for pause in PAUSES.map(Duration::from_secs) {
            if is_deleted {
                break;
            }
            let Some(()) = self.stopping.run_until_cancelled(sleep(pause)).await else { return };
            is_deleted = self.delete(&attachment).await;
        }
        // With a configuration that no plugin accepts, each launch would leave a file for ever.
        if is_deleted || attachment.links.iter().all(|it| it.result.is_none()) {
            let _ = fs::remove_file(self.file(id, "json"));
        }
    }

    async fn delete(&self, attachment: &Attachment) -> bool {
        let path = self.file(&attachment.id, "net");
        let namespace = if is_namespace(&path) { path.to_string_lossy() } else { "".into() };
        let target = Target { id: &attachment.id, namespace: &namespace };
        let mut is_deleted = true;
        for link in attachment.links.iter().rev() {
            if let Err(why) = link.delete(&self.flags, &target).await {
                let (network, container) = (&link.network.name, &attachment.container);
                warn!(network, container, why, "could not leave a CNI network");
                self.note(network, Some(&why));
                is_deleted = false;
            }
        }
        is_deleted
    }

    async fn store(&self, attachment: &Attachment) -> Result<(), String> {
        let fail = |error: &dyn std::error::Error| format!("record its CNI networks: {error}");
        let bytes = serde_json::to_vec(attachment).map_err(|error| fail(&error))?;
        let (directory, file) = (self.directory.clone(), self.file(&attachment.id, "json"));
        let write = move || {
            private::make_folder(&directory)
                .and_then(|()| whole_file::replace(&file, &bytes, 0o600))
        };
        spawn_blocking(write).await.map_err(|error| fail(&error))?.map_err(|error| fail(&error))
    }

    /// Keeps a network's last failure for `meros doctor`, until an ADD succeeds.
    fn note(&self, network: &str, failure: Option<&String>) {
        let file = failure_file(&self.directory, network);
        let _ = failure.map_or_else(|| fs::remove_file(&file), |why| fs::write(&file, why));
    }

    fn file(&self, id: &str, extension: &str) -> PathBuf {
        self.directory.join(format!("{id}.{extension}"))
    }
}

pub(super) fn failure_file(directory: &Path, network: &str) -> PathBuf {
    directory.join(format!("{network}.failure"))
}

fn failure(network: &str, why: &str) -> String {
    format!("join the network {network:?}: {why}")
}

fn infos<'a>(spec: &'a LaunchSpec, name: &'a str) -> impl Iterator<Item = &'a v1::NetworkInfo> {
    spec.info.iter().flat_map(|it| &it.network_infos).filter(move |it| it.name() == name)
}

fn read(file: &Path) -> io::Result<Attachment> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

fn mount_new_namespace(path: &Path) -> io::Result<()> {
    let namespace = create_network_namespace()?;
    fs::write(path, "")?;
    Ok(mount_bind(fd_path(&namespace), path)?)
}

/// After a reboot it is an empty file.
fn is_namespace(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|it| it.dev()).ok();
    device(path).is_some_and(|it| device("/proc/self/ns/net".as_ref()) == Some(it))
}
