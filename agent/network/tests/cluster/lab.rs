//! Two hosts on a LAN. The test plays the leader, and tells each host everything.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ipnet::Ipv4Net;
use meros_agent_network::{ClusterNetwork, Config, DEFAULT_TUNNEL_PORT};
use meros_networks::{View, prefix_of};
use meros_proto::networks::{Assignment, Member, Network, Peer, PeerUpdate, Rule, Tunnel, Update};
use meros_test_kit::block_until;
use tempfile::TempDir;

use crate::namespace::Namespace;
use crate::traffic::{Client, Server};

/// The addresses of the namespace `lan`. The first is the hosts' router.
pub(crate) const OUTSIDE: [Ipv4Addr; 3] =
    [Ipv4Addr::new(192, 0, 2, 100), Ipv4Addr::new(198, 51, 100, 7), Ipv4Addr::new(169, 254, 7, 7)];
/// Every member, and each address of `lan`, has servers on these.
pub(crate) const PORTS: [u16; 2] = [80, 443];
/// The only private port of each host.
pub(crate) const PRIVATE_PORT: u16 = 31_443;

pub(crate) struct Lab {
    pub(crate) lan: Namespace,
    pub(crate) hosts: [Host; 2],
    pub(crate) networks: Vec<Network>,
    pub(crate) rules: Vec<Rule>,
    pub(crate) members: BTreeMap<Ipv4Addr, Member>,
    pub(crate) unencrypted: bool,
    /// Hosts learn all host ports of each other's members.
    pub(crate) relays: bool,
    /// A host that hasn't joined the leader, which therefore sends nothing of it.
    pub(crate) unheard: Option<usize>,
    containers: BTreeMap<Ipv4Addr, (Namespace, [Server; 2])>,
    _servers: Vec<Server>,
}

pub(crate) struct Host {
    pub(crate) namespace: Namespace,
    pub(crate) address: Ipv4Addr,
    pub(crate) view: View,
    pub(crate) directory: TempDir,
    /// `None`: its agent is down.
    pub(crate) network: Option<ClusterNetwork>,
    is_lost: Arc<AtomicBool>,
}

/// The address `number` of a host's subnet. 1 is its gateway.
pub(crate) fn at(host: usize, number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 200, host as u8, number)
}

pub(crate) fn host_of(address: Ipv4Addr) -> usize {
    address.octets()[2].into()
}

impl Lab {
    /// `None`, with a message, if this machine can't run it.
    pub(crate) fn new() -> Option<Self> {
        let tools = "for it in nft ip iptables conntrack tcpdump wg wireguard-go; do command -v $it; done; test -w /dev/net/tun";
        let has_tools = Command::new("sh").args(["-ec", tools]).output().unwrap().status.success();
        let Some(lan) = Namespace::new().filter(|_| has_tools) else {
            eprintln!(
                "skipped: needs root, nft, ip, iptables, conntrack, tcpdump, wg and wireguard-go"
            );
            return None;
        };
        lan.shell(&format!(
            "ip link set lo up; ip link add lan up type bridge; ip address add {}/24 dev lan
            ip address add {} dev lan; ip address add {} dev lan",
            OUTSIDE[0], OUTSIDE[1], OUTSIDE[2]
        ));
        let hosts = [0, 1].map(|index| Host::new(&lan, index));
        let addresses = OUTSIDE.into_iter().flat_map(|it| PORTS.map(|port| (it, port)));
        let _servers = addresses.map(|it| Server::new(&lan, it)).collect();
        let network = |name: &str| Network { name: format!("default/{name}"), internal: false };
        let (networks, rules) = (vec![network("red"), network("blue")], Vec::new());
        let (members, containers) = (BTreeMap::new(), BTreeMap::new());
        Some(Self {
            lan,
            hosts,
            networks,
            rules,
            members,
            unencrypted: false,
            relays: true,
            unheard: None,
            containers,
            _servers,
        })
    }

    /// Takes effect with the next [`Lab::publish`].
    pub(crate) fn add(&mut self, address: Ipv4Addr, network: &str) -> &mut Member {
        let (namespace, networks) = ("default".to_owned(), vec![format!("default/{network}")]);
        let member = Member { address: address.into(), namespace, networks, ..Member::default() };
        self.members.insert(address, member);
        self.members.get_mut(&address).unwrap()
    }

    pub(crate) fn stop(&mut self, address: Ipv4Addr) {
        self.members.remove(&address);
        if self.containers.remove(&address).is_some() {
            self.hosts[host_of(address)].with(|network, _| network.disconnect(address).unwrap());
        }
    }

    /// Tells the running agents what has changed, and starts the new members.
    pub(crate) fn publish(&mut self) {
        let subnets = |host| vec![prefix_of(Ipv4Net::new_assert(at(host, 0), 24))];
        for (own, other) in [(0, 1), (1, 0)] {
            let on = |host| {
                self.members.iter().filter(move |it| host_of(*it.0) == host).map(|it| it.1.clone())
            };
            let tunnel = self.hosts[other].network.as_ref().map(ClusterNetwork::tunnel);
            let relayed = |is_udp: bool| {
                let ports = on(other).flat_map(|member| member.ports);
                let ports = ports.filter(|port| self.relays && port.udp == is_udp);
                Vec::from_iter(ports.map(|port| port.host_port))
            };
            let mut update = Update {
                assignment: Some(Assignment {
                    pools: vec![prefix_of(Ipv4Net::new_assert(at(0, 0), 16))],
                    subnets: subnets(own),
                    unencrypted: self.unencrypted,
                    ..Assignment::default()
                }),
                reset: true,
                networks: self.networks.clone(),
                rules: self.rules.clone(),
                peers: vec![PeerUpdate {
                    host: other.to_string(),
                    peer: tunnel.map(|it| Peer {
                        tunnel: Some(Tunnel { relays: self.relays, ..it }),
                        subnets: subnets(other),
                        relayed_tcp_ports: relayed(false),
                        relayed_udp_ports: relayed(true),
                    }),
                    reset: true,
                    members: on(other).collect(),
                    ..PeerUpdate::default()
                }],
                ..Update::default()
            };
            update.peers.retain(|_| self.unheard != Some(other));
            let (host, mut changes) = (&mut self.hosts[own], Vec::new());
            if host.network.is_some() {
                host.view.apply(update, &mut changes);
                for address in Vec::from_iter(host.view.members().keys().copied()) {
                    if !self.members.contains_key(&address) {
                        host.view.remove_own(address, &mut changes);
                    }
                }
                on(own).for_each(|member| host.view.put_own(member, &mut changes));
                host.with(|network, view| network.apply(view, &changes).unwrap());
            }
        }
        for address in self.members.keys().copied() {
            self.containers.entry(address).or_insert_with(|| {
                let namespace = Namespace::new().unwrap();
                let host = &mut self.hosts[host_of(address)];
                host.with(|network, _| network.links().connect(address, namespace.fd()).unwrap());
                let servers = PORTS.map(|port| Server::new(&namespace, (address, port)));
                (namespace, servers)
            });
        }
    }

    pub(crate) fn container(&self, address: Ipv4Addr) -> &Namespace {
        &self.containers[&address].0
    }

    /// A member's clients for TCP and UDP.
    pub(crate) fn clients(&self, from: Ipv4Addr, to: Ipv4Addr, port: u16) -> [Client; 2] {
        [false, true].map(|is_udp| {
            let mut client = Client::new(self.container(from), (to, port), is_udp);
            client.name += &format!(" from {from}");
            client
        })
    }
}

impl Host {
    /// It checks routes back strictly, as RHEL does.
    fn new(lan: &Namespace, index: u8) -> Self {
        let (namespace, address) = (Namespace::new().unwrap(), Ipv4Addr::new(192, 0, 2, index + 1));
        let inside = namespace.path();
        lan.shell(&format!(
            "ip link add host{index} up master lan type veth peer eth0 netns {inside}"
        ));
        namespace.shell(&format!(
            "echo 0 > /proc/sys/net/ipv4/ip_forward; echo 1 > /proc/sys/net/ipv4/conf/all/rp_filter
            ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0
            ip route add default via {}",
            OUTSIDE[0]
        ));
        let (view, directory, is_lost) = (View::default(), TempDir::new().unwrap(), Arc::default());
        let mut host = Self { namespace, address, view, directory, network: None, is_lost };
        host.start();
        host
    }

    pub(crate) fn start(&mut self) {
        let is_lost = Arc::clone(&self.is_lost);
        let config = Config {
            directory: self.directory.path().join("network"),
            address: self.address,
            port: DEFAULT_TUNNEL_PORT,
            publish_address: None,
            is_private: Arc::new(|port| port == PRIVATE_PORT),
            on_loss: Arc::new(move || is_lost.store(true, Ordering::SeqCst)),
        };
        self.network = Some(self.namespace.enter(|| ClusterNetwork::open(config).unwrap()));
    }

    pub(crate) fn with<T: Send>(
        &mut self,
        work: impl FnOnce(&mut ClusterNetwork, &View) -> T + Send,
    ) -> T {
        self.namespace.enter(|| work(self.network.as_mut().unwrap(), &self.view))
    }

    /// Changes the kernel as another program would. Earlier calls of the guard don't count for it.
    pub(crate) fn disturb(&self, script: &str) {
        self.is_lost.store(false, Ordering::SeqCst);
        self.namespace.shell(script);
    }

    /// Reconciles whenever the guard asks for it, and at least once, until the host is as wanted.
    #[track_caller]
    pub(crate) fn repair(&mut self, what: &str, is_done: impl Fn(&mut Self) -> bool) {
        let mut was_asked = false;
        block_until(what, || {
            if self.is_lost.swap(false, Ordering::SeqCst) {
                self.with(|network, view| network.reconcile(view).unwrap());
                was_asked = true;
            }
            was_asked && is_done(self)
        });
    }

    pub(crate) fn problems(&mut self) -> String {
        self.with(|network, _| network.condition().problems.join(" "))
    }

    /// What the kernel has of ours.
    pub(crate) fn state(&self) -> String {
        self.namespace.shell(
            "ip -4 -brief address | grep -v ^mrsc | sed 's/  */ /g'; ip -brief link | grep -o '^mrs[a-z0-9]*' | sort
            ip -4 rule; ip -4 route show table all | sort; cat /proc/sys/net/ipv4/ip_forward
            nft list tables | grep meros | sort; iptables -S | sort",
        )
    }

    pub(crate) fn remove(&mut self) {
        let network = self.network.take().unwrap();
        self.namespace.enter(|| network.remove().unwrap());
    }
}

/// wireguard-go would keep the namespace.
impl Drop for Host {
    fn drop(&mut self) {
        if self.network.is_none() {
            self.start();
        }
        self.remove();
    }
}
