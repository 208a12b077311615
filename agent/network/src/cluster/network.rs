//! Brings the kernel to what a view asks for.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;
use meros_networks::{Change, View, net_of, prefix_of};
use meros_proto::networks::{self, Condition};
use tokio::sync::Notify;
use tracing::{info, warn};

use super::filter::{
    BRIDGE_VERDICT, Barriers, GUARDED_CHAIN, IsPrivate, Ruleset, ServiceTable, Skeleton,
};
use super::guard::{Expected, Guard};
use super::layout::{Host, Layout, Overlaps, gateway_of};
use super::links::Links;
use super::paths::{Paths, split_changed_peers};
use super::probes::{Fault, Probes};
use super::sweeper::Sweeper;
use super::tunnel::{self, OVERHEAD_BYTES, Settings, Tunnel};
use super::wireguard::{Key, find_wireguard};
use super::{DEVICES, LINKS, TABLE, TUNNELS, links, problems, records, routing};
use crate::forwarding::{keep_forwarding_with, problem_of_uplink};
use crate::netlink::{Link, Netlink};
use crate::tools::Flows;
use crate::{Opening, Table, conntrack, devices, for_containers, release_forwarding, run_nft};

pub const DEFAULT_TUNNEL_PORT: u16 = 51871;
/// The pause before the next attempt to open the tunnel doubles between these.
const RETRY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));

#[derive(Clone)]
pub struct Config {
    /// For the private key.
    pub directory: PathBuf,
    /// Where other hosts reach this one.
    pub address: Ipv4Addr,
    /// The tunnel's UDP port.
    pub port: u16,
    /// Where host ports are published. `None`: on all addresses.
    pub publish_address: Option<Ipv4Net>,
    /// Such a port of a member is closed to containers on bridges.
    pub is_private: IsPrivate,
    /// Asks for a call of [`ClusterNetwork::reconcile`], from another thread. It must not block.
    pub on_loss: Arc<dyn Fn() + Send + Sync>,
}

/// One agent of a host may have it. Dropping it leaves the kernel as it is, so traffic continues.
pub struct ClusterNetwork {
    config: Config,
    key: Key,
    /// The host has WireGuard, and an address that others reach.
    can_relay: bool,
    netlink: Netlink,
    links: Links,
    table: Table,
    guard: Guard,
    sweeper: Sweeper,
    probes: Probes,
    state: State,
    services: ServiceTable,
    overlaps: Overlaps,
    /// The pause after the last failed attempt to open the tunnel.
    retry: Option<Duration>,
    mtu: u32,
}

enum State {
    /// Before the first reconciliation, and after an error.
    Unknown,
    /// The host has no subnet that it can use, and the kernel has nothing of ours.
    Empty,
    Installed(Box<Installed>),
}

struct Installed {
    ruleset: Ruleset,
    barriers: Barriers,
    paths: Paths,
    /// The error is a sentence for operators.
    tunnel: Result<Tunnel, String>,
}

impl ClusterNetwork {
    /// Loads or makes the key. Changes nothing in the kernel.
    pub fn open(config: Config) -> io::Result<Self> {
        let (key, netlink) = (Key::load_or_make(&config.directory)?, Netlink::open()?);
        let mut opening = Opening::for_devices(TABLE, &format!("{DEVICES}+"));
        if !config.address.is_loopback() {
            opening = opening.with_udp_port(config.port).with_icmp(&format!("{TUNNELS}+"));
        }
        let table = Table::new(TABLE.to_owned(), GUARDED_CHAIN).with_opening(opening);
        let links = Links::open()?;
        let own = [netlink.port()?, links.lock().netlink.port()?];
        let guard = Guard::start(table.clone(), own, Arc::clone(&config.on_loss))?;
        let (state, overlaps) = (State::Unknown, Overlaps::default());
        let services = ServiceTable::new();
        Ok(Self {
            can_relay: !config.address.is_loopback() && find_wireguard().is_some(),
            config,
            key,
            netlink,
            links,
            table,
            guard,
            sweeper: Sweeper::start()?,
            probes: Probes::default(),
            state,
            services,
            overlaps,
            retry: None,
            mtu: 0,
        })
    }

    pub fn services(&mut self) -> &mut ServiceTable {
        &mut self.services
    }

    /// Writes the whole state, and deletes the links of addresses that aren't this host's members.
    ///
    /// A tunnel that can't be opened is no error: it shows in the [condition](Self::condition), and is tried again.
    pub fn reconcile(&mut self, view: &View) -> io::Result<()> {
        let was_installed = matches!(self.state, State::Installed(_));
        self.state = State::Unknown;
        links::delete_retired(&self.netlink)?;
        let (routes, links) = (self.netlink.routes()?, links::existing()?);
        let mut in_use = routing::gateways(&self.netlink)?;
        in_use.extend(links.iter().map(|(address, _)| *address));
        let host = Host { address: self.config.address, routes: &routes, in_use: &in_use };
        let (layout, overlaps) = Layout::of(view.assignment(), &host);
        self.links.lock().hint = overlaps.problems.join(" ");
        self.overlaps = overlaps;
        let pools = Vec::from_iter(view.assignment().pools.iter().filter_map(net_of));
        self.guard.expect(&self.netlink, Expected { pools: pools.clone(), ..Expected::default() });
        let Some(layout) = layout else {
            if !in_use.is_empty() {
                self.clear()?;
            }
            self.state = State::Empty;
            return Ok(());
        };

        let (ruleset, barriers) = self.write_table(view, &layout, &in_use, was_installed)?;
        routing::set_rules(&self.netlink, Some(&layout))?;
        routing::set_gateway(&self.netlink, Some(layout.gateway))?;
        for (address, index) in links {
            let done = match ruleset.is_own(address) {
                true => links::complete(&self.netlink, (address, index), layout.gateway),
                false => self.netlink.delete_link(index),
            };
            // Its container may have ended meanwhile.
            if done.is_err() && self.netlink.link_at(index)?.is_some() {
                return done;
            }
        }
        keep_forwarding_with(
            &self.table,
            vec![
                (format!("{LINKS}*"), routing::OF_LINK),
                (format!("{TUNNELS}*"), routing::of_tunnel(&layout)),
            ],
            self.uplink_name(),
        )?;
        conntrack::CLOSE_WAIT.raise();

        let uplink = self.uplink()?;
        let mtu = uplink.map_or_else(|| self.netlink.default_mtu(), |it| Ok(it.mtu))?;
        self.mtu = mtu.saturating_sub(OVERHEAD_BYTES);
        {
            let mut links = self.links.lock();
            links.admitted =
                view.members().keys().copied().filter(|it| ruleset.is_own(*it)).collect();
            (links.gateway, links.mtu) = (layout.gateway, self.mtu);
        }
        let mut paths = Paths::of(view, &layout);
        let tunnel = self.open_tunnel(&layout, &mut paths);
        let device =
            tunnel.as_ref().ok().map(|it| Link { index: it.index, mtu: self.mtu, is_up: true });
        self.guard.expect(&self.netlink, Expected { pools, tunnel: device, uplink });
        self.table.open_firewall();
        self.probe(tunnel.is_ok().then_some(layout.gateway));
        self.state = State::Installed(Box::new(Installed { ruleset, barriers, paths, tunnel }));
        Ok(())
    }

    /// Applies the `changes` that have led to `view`, with at most one nftables transaction.
    pub fn apply(&mut self, view: &View, changes: &[Change]) -> io::Result<()> {
        let installed = match &mut self.state {
            _ if changes.contains(&Change::Assignment) => return self.reconcile(view),
            State::Unknown => return self.reconcile(view),
            State::Empty => return Ok(()),
            State::Installed(installed) => installed,
        };
        // Relaying to a peer without a route gives senders an error. But a peer that takes over another's
        // addresses must get no route until the filter has forgotten their rights.
        let (early, late) = split_changed_peers(view.peers(), changes);
        let mut update = || {
            installed.update_tunnel(view, &early, &self.netlink, &mut self.guard)?;
            installed.update_filter(view, changes, &mut self.services, &self.sweeper)?;
            installed.admit(changes, &self.links);
            installed.update_tunnel(view, &late, &self.netlink, &mut self.guard)
        };
        update().or_else(|error| {
            info!(%error, "could not update the cluster network; writing it anew");
            self.state = State::Unknown;
            self.reconcile(view)
        })
    }

    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Takes the link down, if there is one. It is deleted a moment later.
    pub fn disconnect(&self, address: Ipv4Addr) -> io::Result<()> {
        self.links.retire(address).inspect(|()| self.sweeper.delete_retired_links())
    }

    pub fn tunnel(&self) -> networks::Tunnel {
        networks::Tunnel {
            address: self.config.address.into(),
            port: self.config.port.into(),
            public_key: self.key.public().to_vec().into(),
            relays: self.can_relay,
        }
    }

    /// Traffic to each peer pauses until it has learned the new [`tunnel`](Self::tunnel).
    pub fn rotate_key(&mut self) -> io::Result<()> {
        self.key = Key::make(&self.config.directory)?;
        let device = self.working_tunnel().and_then(Tunnel::wireguard);
        // The new key is the host's now, and the next reconciliation sets it.
        if device.is_some_and(|mut it| it.set_key(&self.key).is_err()) {
            (self.config.on_loss)();
        }
        Ok(())
    }

    pub fn key_age(&self) -> Duration {
        self.key.age()
    }

    /// Whether containers that start here can reach other hosts. The condition may have problems even so.
    pub fn has_tunnel(&self) -> bool {
        self.working_tunnel().is_some()
    }

    /// Why the host can use none of its subnets.
    pub fn overlap(&self) -> Option<&str> {
        self.overlaps
            .problems
            .first()
            .filter(|_| matches!(self.state, State::Empty))
            .map(String::as_str)
    }

    /// Why the tunnel couldn't be opened.
    pub fn tunnel_problem(&self) -> Option<&str> {
        match &self.state {
            State::Installed(installed) => installed.tunnel.as_ref().err().map(String::as_str),
            State::Unknown | State::Empty => None,
        }
    }

    pub fn condition(&self) -> Condition {
        let mut all = Vec::from_iter(self.overlaps.problems.iter().cloned().map(problems::local));
        if let State::Installed(installed) = &self.state
            && !self.config.address.is_loopback()
        {
            all.extend(
                self.uplink_name().and_then(|it| problem_of_uplink(&it)).map(problems::local),
            );
            all.extend(installed.problems(&self.probes, self.mtu));
            all.extend(problems::unencrypted(&self.probes.leaks()).map(problems::local));
        }
        let unusable = self.overlaps.unusable.iter().copied().map(prefix_of).collect();
        let (problems, problem_tunnels) = all.into_iter().unzip();
        Condition { problems, mtu: self.mtu, unusable, problem_tunnels }
    }

    /// The peers that answer no probe.
    pub fn silent_hosts(&self, view: &View) -> BTreeSet<String> {
        let faults = self.probes.faults(Some).into_iter();
        let silent = BTreeSet::from_iter(faults.filter(|it| it.1 == Fault::Silent).map(|it| it.0));
        let peers = view.peers().iter().take_while(|_| !silent.is_empty());
        let peers =
            peers.filter(|it| gateway_of(&it.1.subnets).is_some_and(|it| silent.contains(&it)));
        peers.map(|it| it.0.clone()).collect()
    }

    /// Is notified when probes have changed the [condition](Self::condition).
    pub fn condition_changes(&self) -> Arc<Notify> {
        Arc::clone(&self.probes.changes)
    }

    /// Removes everything from the kernel, and ends wireguard-go. The key stays.
    pub fn remove(mut self) -> io::Result<()> {
        self.guard.expect(&self.netlink, Expected::default());
        self.clear()
    }

    fn write_table(
        &mut self,
        view: &View,
        layout: &Layout,
        in_use: &[Ipv4Addr],
        was_installed: bool,
    ) -> io::Result<(Ruleset, Barriers)> {
        let Config { address, port: tunnel_port, publish_address, .. } = self.config;
        let is_lost = !self.table.is_intact();
        let mut ruleset = Ruleset::of(view, layout, Arc::clone(&self.config.is_private));
        let bridge_rules = &for_containers(address.into(), BRIDGE_VERDICT);
        let skeleton =
            Skeleton { layout, address, bridge_rules, tunnel_port, publish_address }.script();
        let services = self.services.whole_script(layout.gateway);
        let mut barriers = Barriers::default();
        let script = skeleton + &ruleset.take_script() + &barriers.update(view) + &services;
        let mapped = in_use.iter().flat_map(|it| ruleset.mapped_udp_ports(*it)).collect();
        self.table.write(&(script + &records::script_to_keep(mapped, is_lost)?))?;
        self.sweeper.forget_service_flows(self.services.take_departed());
        let stale = ruleset.take_stale_flows();
        if is_lost {
            self.sweeper.forget_flows(stale, Flows::All);
        } else if !was_installed {
            self.sweeper.forget_flows(stale, Flows::Unbalanced);
        }
        Ok((ruleset, barriers))
    }

    fn open_tunnel(&mut self, layout: &Layout, paths: &mut Paths) -> Result<Tunnel, String> {
        if self.config.address.is_loopback() {
            return Err("No other host reaches a loopback address.".to_owned());
        }
        let endpoint = SocketAddrV4::new(self.config.address, self.config.port);
        let settings = Settings { layout, endpoint, key: &self.key, mtu: self.mtu };
        let tunnel = Tunnel::open(&self.netlink, settings, paths);
        if let (Err(error), None) = (&tunnel, self.retry) {
            warn!(%error, "no tunnel to other hosts; trying again");
        }
        let longer = self.retry.map_or(RETRY.0, |last| RETRY.1.min(last * 2));
        self.retry = tunnel.is_err().then_some(longer);
        self.guard.retry_after(self.retry);
        if let Some(device) = tunnel.as_ref().ok().and_then(Tunnel::shared_wireguard) {
            self.guard.repeat_handshakes(device);
        }
        tunnel.map_err(|error| format!("There is no tunnel to other hosts: {error}."))
    }

    /// Probes from this gateway. Without one it stops, and forgets the faults.
    fn probe(&mut self, gateway: Option<Ipv4Addr>) {
        self.guard.probe(gateway.map(|it| self.probes.clone().run(it, self.mtu)));
        if gateway.is_none() {
            self.probes.clear();
        }
    }

    fn working_tunnel(&self) -> Option<&Tunnel> {
        match &self.state {
            State::Installed(installed) => installed.tunnel.as_ref().ok(),
            State::Unknown | State::Empty => None,
        }
    }

    /// The device with the host's address, unless that is loopback or behind NAT.
    fn uplink(&self) -> io::Result<Option<Link>> {
        self.uplink_name().map_or(Ok(None), |name| self.netlink.link(&name))
    }

    fn uplink_name(&self) -> Option<String> {
        devices::with_address(IpAddr::V4(self.config.address)).filter(|it| it != "lo")
    }

    /// The gateway goes last, so that it marks whatever is left.
    fn clear(&mut self) -> io::Result<()> {
        (self.state, self.retry) = (State::Unknown, None);
        self.guard.retry_after(None);
        self.probe(None);
        self.links.lock().admitted.clear();
        for (_, index) in links::existing()? {
            self.netlink.delete_link(index)?;
        }
        tunnel::remove_all(&self.netlink, None)?;
        routing::set_rules(&self.netlink, None)?;
        self.table.remove();
        self.table.close_firewall();
        routing::set_gateway(&self.netlink, None)?;
        release_forwarding();
        Ok(())
    }
}

impl Installed {
    fn problems(&self, probes: &Probes, mtu: u32) -> Vec<problems::Problem> {
        let silent = match &self.tunnel {
            Ok(tunnel) => tunnel.wireguard().map_or(Ok(Vec::new()), |it| it.silent_peers()),
            Err(problem) => return vec![problems::local(problem.clone())],
        };
        let endpoints = LazyCell::new(|| self.paths.endpoints());
        let faults = probes.faults(|gateway| (*endpoints).get(&gateway).copied());
        match silent {
            Ok(silent) => problems::describe(silent.into_iter().collect(), &faults, mtu).collect(),
            Err(error) => vec![problems::local(format!("WireGuard doesn't answer: {error}."))],
        }
    }

    fn update_filter(
        &mut self,
        view: &View,
        changes: &[Change],
        services: &mut ServiceTable,
        sweeper: &Sweeper,
    ) -> io::Result<()> {
        self.ruleset.apply(view, changes);
        let script = self.ruleset.take_script() + &self.barriers.update(view);
        run_nft(&[], &(script + &services.take_script()))?;
        sweeper.forget_service_flows(services.take_departed());
        sweeper.forget_flows(self.ruleset.take_stale_flows(), Flows::All);
        Ok(())
    }

    fn admit(&self, changes: &[Change], links: &Links) {
        let admitted = &mut links.lock().admitted;
        for change in changes {
            if let Change::Member { address, .. } = change {
                match self.ruleset.is_own(*address) {
                    true => admitted.insert(*address),
                    false => admitted.remove(address),
                };
            }
        }
    }

    fn update_tunnel(
        &mut self,
        view: &View,
        hosts: &[&str],
        netlink: &Netlink,
        guard: &mut Guard,
    ) -> io::Result<()> {
        let Ok(tunnel) = &self.tunnel else { return Ok(()) };
        if !hosts.is_empty() {
            hosts.iter().for_each(|host| self.paths.update(view, host));
            tunnel.update(netlink, &mut self.paths)?;
            tunnel.shared_wireguard().into_iter().for_each(|it| guard.repeat_handshakes(it));
        }
        Ok(())
    }
}
