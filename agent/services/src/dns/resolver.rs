//! Opens the DNS server's sockets, and tells container runtimes where it is.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};

use ipnet::Ipv4Net;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::devices;
use super::fallback::Fallback;
use super::forwarder::Forwarder;
use super::http_api::HttpApi;
use super::listener::{self, Server};
use super::zones::Zones;
use crate::addresses::Used;
use crate::context::AgentContext;
use crate::directory::Directory;
use crate::flags::{DnsForTasks, Flags};
use crate::members::Members;
use crate::private_ports::PrivatePorts;
use crate::subscription::Masters;

/// The only port that `resolv.conf` can name.
const STANDARD_PORT: u16 = 53;
const UNPRIVILEGED_PORT: u16 = 8_053;

/// Says which name server a container gets; `None` leaves it the host's. Clones are the same one.
#[derive(Clone, Default)]
pub struct Resolver(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Of the agent that serves.
    directory: Mutex<Option<Arc<Directory>>>,
    sockets: Mutex<Option<Listeners>>,
    private_ports: PrivatePorts,
    members: Members,
    used_addresses: Used,
    fallback: Fallback,
}

struct Listeners {
    server: Arc<Server>,
    fallback: Fallback,
    flags: Flags,
    port: u16,
    addresses: BTreeSet<Ipv4Addr>,
    runtime: Handle,
    stopping: CancellationToken,
}

impl Resolver {
    /// For a task in the host's network.
    pub fn on_loopback(&self, has_image: bool) -> Option<Ipv4Addr> {
        let sockets = self.lock();
        let sockets = sockets.as_ref()?;
        let is_wanted = has_image || sockets.flags.dns_for_tasks == DnsForTasks::All;
        sockets.for_tasks(sockets.flags.dns_address).filter(|_| is_wanted)
    }

    /// For a container on the bridge with this address and subnet. Listens there from now on.
    pub fn on_bridge(&self, gateway: Ipv4Net) -> Option<Ipv4Addr> {
        let mut sockets = self.lock();
        let sockets = sockets.as_mut().filter(|it| it.port == STANDARD_PORT)?;
        if let Err(error) = sockets.listen(gateway) {
            info!(%error, gateway = %gateway.addr(), "no DNS server for the containers of a bridge");
        }
        sockets.for_tasks(gateway.addr())
    }

    /// The same for Docker's bridge.
    pub fn on_docker_bridge(&self) -> Option<Ipv4Addr> {
        let name = self.lock().as_ref()?.flags.docker_bridge.clone();
        let of = |name: &str| devices::subnets(|device| device == name).next();
        // Podman has Docker's API, and other names for its bridge.
        let of_podman = || ["podman0", "cni-podman0"].into_iter().find_map(of);
        self.on_bridge(of(&name).or_else(|| of_podman().filter(|_| name == "docker0"))?)
    }

    /// The address at which this host balances the service of this full name.
    pub fn virtual_address(&self, name: &str) -> Option<Ipv4Addr> {
        self.directory().as_ref()?.virtual_address(name)
    }

    /// The addresses of all agents and masters. `None`: no master has named them.
    pub async fn cluster_hosts(&self) -> Option<BTreeSet<std::net::IpAddr>> {
        let directory = self.directory().clone()?;
        let (agents, masters) = tokio::join!(
            directory.look_up(crate::directory::AGENTS),
            directory.look_up(crate::private_ports::MASTERS)
        );
        Some(&agents?.addresses | &masters?.addresses)
    }

    /// Those of all agents that share it.
    pub fn private_ports(&self) -> &PrivatePorts {
        &self.0.private_ports
    }

    pub(crate) fn members(&self) -> &Members {
        &self.0.members
    }

    pub(crate) fn fallback(&self) -> &Fallback {
        &self.0.fallback
    }

    pub(crate) fn used_addresses(&self) -> Used {
        Arc::clone(&self.0.used_addresses)
    }

    /// Whether the caller is the first of the agents that share it.
    pub(crate) fn claim(&self, directory: &Arc<Directory>) -> bool {
        Arc::ptr_eq(self.directory().get_or_insert_with(|| Arc::clone(directory)), directory)
    }

    pub(crate) fn release(&self) {
        *self.lock() = None;
        *self.directory() = None;
        self.0.fallback.release();
    }

    fn directory(&self) -> MutexGuard<'_, Option<Arc<Directory>>> {
        lock(&self.0.directory)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Listeners>> {
        lock(&self.0.sockets)
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

/// Serves until `stopping`. A port that is taken, as by a mesos-dns, is no reason not to start.
pub(crate) async fn start(
    flags: Flags,
    agent: &AgentContext,
    directory: Arc<Directory>,
    masters: Masters,
    stopping: CancellationToken,
) {
    let (address, port) = (flags.dns_address, flags.dns_port.unwrap_or(STANDARD_PORT));
    if agent.offered_ports.has(port.into()) {
        return info!(port, "no DNS server: its port is offered to frameworks");
    }
    let zones = Zones::new(&flags, directory);
    let server =
        Arc::new(Server::new(zones, Forwarder::new(&flags), agent.resolver.members().clone()));
    let (runtime, addresses) = (Handle::current(), BTreeSet::new());
    let fallback = agent.resolver.fallback().clone();
    let mut sockets = Listeners { server, fallback, flags, port, addresses, runtime, stopping };
    let loopback = Ipv4Net::new_assert(address, 8);
    let mut result = sockets.listen(loopback);
    let is_denied = result.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::PermissionDenied);
    if is_denied && sockets.flags.dns_port.is_none() {
        sockets.port = UNPRIVILEGED_PORT;
        result = sockets.listen(loopback);
    }
    match result {
        Ok(()) => info!(ip = %address, port = sockets.port, "answering DNS queries"),
        Err(error) => {
            info!(%error, ip = %address, port = sockets.port, "no DNS server on loopback");
        }
    }

    let http = SocketAddr::from((address, sockets.flags.dns_http_port));
    if http.port() != 0 && !agent.offered_ports.has(http.port().into()) {
        let api = HttpApi {
            server: Arc::clone(&sockets.server),
            flags: Flags { dns_port: Some(sockets.port), ..sockets.flags.clone() },
            masters,
            authorizer: Arc::clone(&agent.authorizer),
        };
        if let Err(error) = api.start(http, sockets.stopping.clone()).await {
            info!(%error, port = http.port(), "no HTTP API of mesos-dns");
        }
    }
    *agent.resolver.lock() = Some(sockets);
    // For the containers that an earlier agent started.
    agent.resolver.on_docker_bridge();
}

impl Listeners {
    /// Answers the clients in a subnet, on our address in it.
    fn listen(&mut self, own: Ipv4Net) -> io::Result<()> {
        if !self.addresses.contains(&own.addr()) {
            let _context = self.runtime.enter();
            let serving =
                listener::serve(Arc::clone(&self.server), self.fallback.bind(own, self.port)?)?;
            spawn(self.stopping.clone().run_until_cancelled_owned(serving));
            self.addresses.insert(own.addr());
        }
        Ok(())
    }

    fn for_tasks(&self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        let is_wanted = self.flags.dns_for_tasks != DnsForTasks::None;
        (is_wanted && self.port == STANDARD_PORT && self.addresses.contains(&address))
            .then_some(address)
    }
}
