//! Opens the host's part of the cluster's networks for both runtimes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use meros_agent_base::host::Host;
use meros_agent_base::work_dir::{GATE, NETWORK};
use meros_agent_containers::containerizer::Privileges;
use meros_agent_containers::daemon_networks::DaemonNetworks;
use meros_agent_members::{JOURNAL, Opened, SharedNetworks};
use meros_agent_services::{FallbackSettings, MemberNames};

use crate::config::{Config, OnShutdown};
use crate::error::RunError;

/// What the agent has to run, and the way to it. One that uses another agent's part has only the way.
pub(super) fn open(
    config: &Config,
    host: &Host,
    bound: SocketAddr,
) -> Result<(Option<Opened>, Option<Arc<DaemonNetworks>>), RunError> {
    let shared = config.shared_networks.as_ref();
    let (mut opened, mut networks) = (None, shared.and_then(SharedNetworks::opened));
    if networks.is_none() {
        let (directory, addresses) =
            (host.work_dir.join(NETWORK), (host.address.ip(), publish_address(bound)));
        let names = MemberNames::new(config.resolver.clone(), config.services.virtual_ip_range);
        let private = config.resolver.private_ports().clone();
        let is_privileged = || Privileges::get() == Privileges::Root;
        let settings = (&config.networks, shared);
        opened = Opened::open(settings, &directory, addresses, names, private, is_privileged)
            .map_err(RunError::Networks)?;
        networks = opened.as_ref().map(|it| it.networks.clone());
    }
    let for_daemon = networks.map(|it| DaemonNetworks::new(it, host.work_dir.join(GATE)));
    Ok((opened, for_daemon.transpose().map_err(RunError::Networks)?.map(Arc::new)))
}

/// For an agent with a part in the networks. `None` if its containers end with it.
pub(super) fn dns_fallback(config: &Config, host: &Host) -> Option<FallbackSettings> {
    let keeps_tasks = config.on_shutdown == OnShutdown::Keep && !config.cleans_up();
    keeps_tasks.then(|| FallbackSettings {
        program: config.launcher.exe.clone(),
        journal: host.work_dir.join(NETWORK).join(JOURNAL),
        lifetime: config.recovery_timeout,
    })
}

/// An agent on loopback is for trying things out, and publishes nothing to other hosts.
pub(super) fn publish_address(bound: SocketAddr) -> Ipv4Addr {
    match bound.ip() {
        IpAddr::V4(own) if own.is_loopback() => own,
        _ => Ipv4Addr::UNSPECIFIED,
    }
}
