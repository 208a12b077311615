//! Opens, updates and closes the frontends whose tasks changed. Everything here may block.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ipnet::Ipv4Net;
use meros_agent_network::TableGuard;
use meros_proto::resources::Ranges;
use meros_proto::services::FailedFrontend;
use meros_services::Change;
use meros_services::liveness::FAILED_MAX;
use meros_services::routes::{Frontend, Host};
use tokio::sync::watch;
use tracing::{info, warn};

use super::nftables::{Destination, Nftables};
use super::pool::Pool;
use super::probes::Backends;
use super::proxy::Proxy;
use super::routes::{ANY_PORT, Routes};
use crate::addresses::VirtualAddresses;
use crate::context::AgentContext;
use crate::flags::{Flags, LoadBalancer};

/// Any program may listen on these.
const PROXY_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(127, 128, 0, 0), 9);

pub(crate) struct Balancer {
    routes: Routes,
    addresses: VirtualAddresses,
    kernel: Option<Nftables>,
    proxies: BTreeMap<Frontend, Proxy>,
    /// Frontends that couldn't be opened, and why. They are tried again.
    failed: BTreeMap<Frontend, String>,

    here: IpAddr,
    publish_address: Ipv4Addr,
    offered_ports: Ranges,
    masters: watch::Receiver<Vec<String>>,
}

/// Service names that got or lost their address.
type AddressChanges = Vec<(String, Option<Ipv4Addr>)>;

impl Balancer {
    /// Changes nothing on the host.
    pub(crate) fn new(flags: &Flags, agent: &AgentContext) -> Self {
        let kernel = Nftables::new(agent.address, flags.virtual_ip_range);
        let is_wanted = flags.load_balancer == LoadBalancer::Auto;
        let kernel = match is_wanted.then(|| kernel.check()) {
            Some(Ok(())) => Some(kernel),
            Some(Err(error)) => {
                info!(%error, "no nftables: a proxy balances connections while the agent runs");
                None
            }
            None => {
                kernel.remove();
                None
            }
        };
        let range = if kernel.is_some() { flags.virtual_ip_range } else { PROXY_RANGE };
        Self {
            routes: Routes::new(agent.address.ip(), flags.service_port_groups.clone()),
            addresses: VirtualAddresses::new(range, agent.resolver.used_addresses()),
            kernel,
            proxies: BTreeMap::new(),
            failed: BTreeMap::new(),
            here: agent.address.ip(),
            publish_address: agent.publish_address,
            offered_ports: agent.offered_ports.clone(),
            masters: agent.masters.clone(),
        }
    }

    /// Serves a checkpoint's endpoints. Rules that the kernel still has may be newer, and stay.
    pub(crate) fn restore(
        &mut self,
        changes: &[Change],
        addresses: BTreeMap<String, Ipv4Addr>,
    ) -> AddressChanges {
        self.addresses.prefer(addresses);
        let frontends = self.routes.apply(changes);
        let addresses = self.update(frontends);
        self.restore_rules();
        addresses
    }

    /// `on_loss` is to have [`Self::restore_rules`] called.
    pub(crate) fn guard_rules(
        &self,
        on_loss: impl Fn() + Send + Sync + 'static,
    ) -> Option<TableGuard> {
        Some(self.kernel.as_ref()?.table().guard(on_loss))
    }

    pub(crate) fn restore_rules(&mut self) {
        self.kernel.iter_mut().for_each(Nftables::restore);
    }

    pub(crate) fn apply(&mut self, changes: &[Change]) -> AddressChanges {
        let frontends = self.routes.apply(changes);
        let addresses = self.update(frontends);
        self.kernel.iter_mut().for_each(Nftables::commit);
        addresses
    }

    pub(crate) fn has_failures(&self) -> bool {
        !self.failed.is_empty() || self.kernel.as_ref().is_some_and(Nftables::has_failed)
    }

    pub(crate) fn retry(&mut self) {
        self.refresh(self.failed.keys().cloned().collect());
    }

    /// What this host doesn't serve. Ports come before virtual addresses, for the case that not all fit.
    pub(crate) fn failures(&self) -> Vec<FailedFrontend> {
        let of_kernel =
            self.kernel.as_ref().and_then(Nftables::failure).into_iter().flat_map(|cause| {
                // The proxy that holds a port serves it, too.
                let is_virtual =
                    |it: &&Frontend| it.port != ANY_PORT && !self.proxies.contains_key(it);
                let others = self.routes.frontends().filter(is_virtual);
                others
                    .filter(|it| !self.failed.contains_key(it))
                    .map(move |frontend| (frontend, cause))
            });
        let all = self
            .failed
            .iter()
            .rev()
            .map(|(frontend, cause)| (frontend, cause.as_str()))
            .chain(of_kernel);
        let failure = |(frontend, cause): (&Frontend, &str)| FailedFrontend {
            frontend: frontend.to_string(),
            cause: cause.to_owned(),
        };
        all.take(FAILED_MAX).map(failure).collect()
    }

    /// The suspect backends that this host should try to connect to.
    pub(crate) fn doubtful(&self) -> Backends {
        self.routes.doubtful()
    }

    pub(crate) fn set_failing(&mut self, failing: Backends) {
        let frontends = self.routes.set_failing(failing);
        self.refresh(frontends);
    }

    pub(crate) fn stop(self, is_leaving: bool) {
        self.kernel.iter().filter(|it| is_leaving || it.is_unused()).for_each(Nftables::remove);
    }

    fn refresh(&mut self, frontends: BTreeSet<Frontend>) {
        self.update(frontends);
        self.kernel.iter_mut().filter(|it| it.is_in_charge()).for_each(Nftables::commit);
    }

    fn update(&mut self, frontends: BTreeSet<Frontend>) -> AddressChanges {
        let mut changes = Vec::new();
        for frontend in &frontends {
            let pool = self.routes.pool(frontend).map(Arc::new);
            let address = match &frontend.host {
                Host::Named(name) if pool.is_some() => {
                    let (address, is_new) = self.addresses.assign(name).unzip();
                    if is_new == Some(true) {
                        changes.push((name.clone(), address));
                    }
                    address
                }
                Host::Named(name) => self.addresses.get(name),
                Host::Address(address) => {
                    Some(*address).filter(|it| !self.addresses.range().contains(it))
                }
                Host::Agent => Some(self.publish_address),
                Host::Loopback => Some(Ipv4Addr::LOCALHOST),
            };
            let opened = pool.map(|pool| self.open(frontend, address, pool));
            if !matches!(opened, Some(Ok(()))) {
                self.close(frontend, address);
            }
            match opened {
                Some(Err(error)) => {
                    if self.failed.insert(frontend.clone(), cause(&error)).is_none() {
                        warn!(%frontend, %error, "not balancing a port on this host; trying again");
                    }
                }
                Some(Ok(())) | None => _ = self.failed.remove(frontend),
            }
        }
        // Last, so that no other service of this batch is given an address whose rules still exist.
        for frontend in frontends {
            if let Host::Named(name) = &frontend.host
                && !self.routes.has_host(&frontend.host)
                && self.addresses.release(name)
            {
                changes.push((name.clone(), None));
            }
        }
        changes
    }

    fn open(
        &mut self,
        frontend: &Frontend,
        address: Option<Ipv4Addr>,
        pool: Arc<Pool>,
    ) -> io::Result<()> {
        let address = address.ok_or_else(|| {
            io::Error::other("--virtual-ip-range contains the given address, or is used up")
        })?;
        let is_proxied = match frontend.host {
            Host::Agent | Host::Loopback if self.offered_ports.has(frontend.port.into()) => {
                return Err(io::Error::other("the agent offers this port to frameworks"));
            }
            Host::Address(_) if self.is_reserved(address) => {
                return Err(io::Error::other("the address is this host's or a master's"));
            }
            Host::Address(_) if self.kernel.is_none() => {
                return Err(io::Error::other("only nftables can serve a given address"));
            }
            // The socket keeps other programs from the port, and tells whether one has it.
            Host::Agent | Host::Loopback => true,
            _ => self.kernel.is_none() && frontend.port != ANY_PORT,
        };
        match self.proxies.get_mut(frontend) {
            Some(proxy) => proxy.set_pool(Arc::clone(&pool))?,
            None if is_proxied => {
                let proxy = Proxy::bind(
                    (address, frontend.port).into(),
                    frontend.protocol,
                    Arc::clone(&pool),
                )?;
                self.proxies.insert(frontend.clone(), proxy);
            }
            None => {}
        }
        self.set_rule(frontend, address, Some(pool));
        Ok(())
    }

    fn close(&mut self, frontend: &Frontend, address: Option<Ipv4Addr>) {
        self.proxies.remove(frontend);
        if let Some(address) = address {
            self.set_rule(frontend, address, None);
        }
    }

    /// The kernel can't send connections to a loopback address on to another one.
    fn set_rule(&mut self, frontend: &Frontend, address: Ipv4Addr, pool: Option<Arc<Pool>>) {
        if let Some(kernel) = self.kernel.as_mut().filter(|_| !address.is_loopback()) {
            let address = Some(address).filter(|it| !it.is_unspecified());
            kernel.set(
                Destination { address, port: frontend.port, protocol: frontend.protocol },
                pool,
            );
        }
    }

    /// Whether a label's address would cut the agent off.
    fn is_reserved(&self, address: Ipv4Addr) -> bool {
        let is_master =
            |master: &String| master.parse().is_ok_and(|it: SocketAddr| it.ip() == address);
        self.here == address || self.masters.borrow().iter().any(is_master)
    }
}

/// Why a frontend can't be opened, for users.
fn cause(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "another program listens on the port".to_owned(),
        io::ErrorKind::PermissionDenied => {
            "the agent isn't root, and can't open ports below 1024".to_owned()
        }
        _ => error.to_string(),
    }
}
