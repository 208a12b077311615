//! Connects containers to the networks of this agent.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex};

use meros_agent_members::Attachment;
use meros_agent_network::{Access, Bridge, TableGuard};
use meros_agent_services::Resolver;
use meros_launcher::setup::SetupStep;
use meros_proto::containers::DEFAULT_BRIDGE;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use tracing::warn;

use super::namespace;
use super::proxy::PortProxy;
use crate::containerizer::cni::Connection;
use crate::containerizer::config::ContainerizerConfig;
use crate::containerizer::isolators::isolator::{Container, Isolator, Plan};
use crate::containerizer::isolators::privileges::Privileges;
use crate::containerizer::live::LiveContainer;
use crate::containerizer::request::{Network, PortMapping};
use crate::containerizer::state::State;

#[derive(Debug)]
pub(crate) struct Networks {
    bridges: BTreeMap<String, Arc<Mutex<Bridge>>>,
    _guards: Vec<TableGuard>,
    publish_address: Ipv4Addr,
    resolver: Resolver,
}

impl Networks {
    pub(crate) fn new(config: &ContainerizerConfig, instance: &str) -> Self {
        let publish_address = config.publish_address;
        let all = [(DEFAULT_BRIDGE.to_owned(), None)]
            .into_iter()
            .chain(config.flags.container_networks.clone());
        let bridges = all.map(|(name, subnet)| {
            let is_routed = match &config.flags.routed_networks {
                Some(routed) => routed.contains(&name),
                // Other hosts are given the addresses of containers on all but this one.
                None => name != DEFAULT_BRIDGE,
            };
            let access = Access { publish_address, is_routed };
            (name.clone(), Arc::new(Mutex::new(Bridge::new(instance, &name, subnet, access))))
        });
        let (bridges, resolver) = (BTreeMap::from_iter(bridges), config.resolver.clone());
        let _guards = bridges.values().map(|bridge| guard(bridge, &resolver)).collect();
        Self { bridges, _guards, publish_address, resolver }
    }

    fn connect(
        &self,
        container: &Container<'_>,
        plan: &mut Plan,
        name: &str,
        wanted: Option<Ipv4Addr>,
    ) -> io::Result<()> {
        let unknown = "it isn't in this agent's --container-networks or --network-cni-config-dir";
        let bridge = self.bridges.get(name).ok_or_else(|| io::Error::other(unknown))?;
        if Privileges::get() == Privileges::Root {
            let mut bridge = lock(bridge);
            let endpoint = bridge.allocate(wanted)?;
            (plan.state.bridge, plan.state.address) =
                (Some(name.to_owned()), Some(endpoint.address.addr()));
            // Without nftables there is no NAT either, and the proxy checks its clients.
            if let (Err(error), true) = (self.resolver.private_ports().enforce(), bridge.has_nat())
            {
                return Err(io::Error::other(format!("close private ports: {error}")));
            }
            plan.state.is_proxied = !bridge.publish(endpoint.address.addr(), &plan.state.ports)?;
            plan.gateway = bridge.gateway().map(|it| it.addr());
            plan.name_server = bridge.gateway().and_then(|it| self.resolver.on_bridge(it));
            drop(bridge);
            let namespace = namespace::create()?;
            endpoint.connect(namespace.as_fd())?;
            let namespace = plan.pass(namespace);
            plan.setup.steps.push(SetupStep::EnterNetwork(namespace));
            plan.state.namespaces |= libc::CLONE_NEWNET;
        } else {
            plan.create_namespace(libc::CLONE_NEWNET);
            plan.state.is_proxied = true;
        }
        self.proxy(container.live, &plan.state)
    }

    /// The agent releases the address, since both runtimes have members.
    fn connect_member(
        &self,
        container: &Container<'_>,
        plan: &mut Plan,
        Attachment { place, networks }: &Attachment,
    ) -> io::Result<()> {
        let cluster = container.config.networks.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let namespace = namespace::create()?;
        cluster.connect(place.address, namespace.as_fd())?;
        let namespace = plan.pass(namespace);
        plan.setup.steps.push(SetupStep::EnterNetwork(namespace));
        plan.state.namespaces |= libc::CLONE_NEWNET;
        plan.state.networks.clone_from(networks);
        (plan.state.address, plan.state.gateway) = (Some(place.address), Some(place.gateway));
        (plan.gateway, plan.name_server) = (Some(place.gateway), place.name_server);
        Ok(())
    }

    fn enter_cni(
        &self,
        container: &Container<'_>,
        plan: &mut Plan,
        connection: &Connection,
    ) -> io::Result<()> {
        let namespace = plan.pass(File::open(&connection.namespace)?.into());
        plan.setup.steps.push(SetupStep::EnterNetwork(namespace));
        plan.state.namespaces |= libc::CLONE_NEWNET;
        plan.state.cni_addresses.clone_from(&connection.addresses);
        plan.state.address = connection.addresses.iter().flatten().find_map(|it| match it {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(_) => None,
        });
        plan.state.gateway = connection.gateway;
        (plan.gateway, plan.name_server) = (connection.gateway, connection.name_server);
        (plan.state.ports, plan.state.is_proxied) = (connection.unmapped_ports.clone(), true);
        self.proxy(container.live, &plan.state)
    }

    fn proxy(&self, live: &Arc<LiveContainer>, state: &State) -> io::Result<()> {
        for PortMapping { host, container, udp } in state.ports.iter().filter(|_| state.is_proxied)
        {
            if *udp {
                return Err(io::Error::other(
                    "publishing UDP ports needs root and the program nft",
                ));
            }
            let proxy =
                PortProxy::bind((self.publish_address, *host).into(), Arc::clone(live), *container);
            let proxy = proxy
                .map_err(|error| io::Error::other(format!("listen on port {host}: {error}")))?;
            // It ends with the container.
            spawn(proxy.guarded_by(self.resolver.private_ports().clone()).run());
        }
        Ok(())
    }
}

impl Isolator for Networks {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        match &container.request.network {
            Network::Inherited => {
                plan.share_namespaces(container, libc::CLONE_NEWNET);
                plan.state.address = container.parent.and_then(|(_, parent)| parent.address);
                let of_parent =
                    container.parent.and_then(|(_, it)| self.bridges.get(it.bridge.as_ref()?));
                if let Some((_, parent)) = container.parent {
                    plan.state.networks.clone_from(&parent.networks);
                    plan.state.cni_addresses.clone_from(&parent.cni_addresses);
                    plan.state.gateway = parent.gateway;
                }
                let of_bridge = of_parent.and_then(|it| Some(lock(it).gateway()?.addr()));
                plan.gateway = of_bridge.or(plan.state.gateway);
                let is_on_host = plan.state.namespaces & libc::CLONE_NEWNET == 0;
                if is_on_host && container.spec.exec().is_none() {
                    self.resolver.private_ports().close_for_launch(&container.spec.ports)?;
                }
                return Ok(());
            }
            Network::LoopbackOnly => plan.create_namespace(libc::CLONE_NEWNET),
            Network::Cluster(attachment) => {
                self.connect_member(container, plan, attachment).map_err(|error| {
                    format!("join the network {}: {error}", attachment.networks.join(", "))
                })?;
            }
            Network::Cni(connection) => {
                self.enter_cni(container, plan, connection)
                    .map_err(|error| format!("join its CNI networks: {error}"))?;
            }
            Network::Named { names, address, ports } => {
                let [name] = &names[..] else {
                    return Err("a container can join only one network of its host".to_owned());
                };
                plan.state.ports.clone_from(ports);
                self.connect(container, plan, name, *address)
                    .map_err(|error| format!("join the network {name:?}: {error}"))?;
            }
        }
        plan.setup.steps.push(SetupStep::InitNetwork);
        Ok(())
    }

    fn recover(&self, running: &[Arc<LiveContainer>]) {
        let states = || running.iter().filter_map(|live| Some((live, live.state()?)));
        for (name, bridge) in &self.bridges {
            let members = states().map(|it| it.1).filter(|it| it.bridge.as_ref() == Some(name));
            let members = Vec::from_iter(members.filter_map(|it| {
                Some((it.address?, if it.is_proxied { &[][..] } else { &it.ports }))
            }));
            report(if members.is_empty() {
                lock(bridge).remove()
            } else {
                lock(bridge).recover(&members)
            });
            lock(bridge).gateway().and_then(|it| self.resolver.on_bridge(it));
        }
        states().for_each(|(live, state)| report(self.proxy(live, state)));
    }

    fn release(&self, state: &State) {
        if let Some((bridge, address)) =
            state.bridge.as_ref().and_then(|name| self.bridges.get(name)).zip(state.address)
        {
            report(lock(bridge).release(address, &state.ports));
        }
    }

    fn shut_down(&self) {
        self.bridges.values().for_each(|bridge| report(lock(bridge).remove()));
    }
}

/// Restores a bridge's table when another program has removed or replaced it.
fn guard(bridge: &Arc<Mutex<Bridge>>, resolver: &Resolver) -> TableGuard {
    let table = lock(bridge).table();
    let (bridge, private_ports) = (Arc::clone(bridge), resolver.private_ports().clone());
    table.guard(move || {
        // First, or they would be forwarded for every host.
        private_ports.restore();
        report(lock(&bridge).restore_nat());
    })
}

fn report(result: io::Result<()>) {
    if let Err(error) = result {
        warn!(error = &error as &dyn std::error::Error, "could not update a container network");
    }
}
