//! Opens the host's part of the cluster's networks for both runtimes.

use std::net::SocketAddr;
use std::sync::Arc;

use meros_agent_services::MemberNames;

use super::publish_address;
use crate::config::Config;
use crate::error::RunError;
use crate::host::Host;
use crate::networks::{DaemonNetworks, Opened};
use crate::work_dir::{GATE, NETWORK};

/// `None` if the agent has no part in them.
pub(super) fn open(
    config: &Config,
    host: &Host,
    bound: SocketAddr,
) -> Result<Option<(Opened, Arc<DaemonNetworks>)>, RunError> {
    let (directory, addresses) =
        (host.work_dir.join(NETWORK), (host.address.ip(), publish_address(bound)));
    let names = MemberNames::new(config.resolver.clone(), config.services.virtual_ip_range);
    let opened = Opened::open(&config.networks, &directory, addresses, names);
    let Some(opened) = opened.map_err(RunError::Networks)? else { return Ok(None) };
    let for_daemon = DaemonNetworks::new(opened.networks.clone(), host.work_dir.join(GATE));
    Ok(Some((opened, Arc::new(for_daemon.map_err(RunError::Networks)?))))
}
