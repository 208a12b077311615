//! How an agent describes the host that it runs on.

use std::net::SocketAddr;

use meros_agent_base::host::{self, Host};
use meros_runtime::clock::Clock;
use meros_runtime::host_name::reachable_address;
use meros_runtime::logging;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::work_dir::WorkDir;

use crate::config::Config;
use crate::error::RunError;
use crate::resources;

/// Describes the host of an agent that listens at `bound`. What isn't configured is measured.
///
/// # Errors
/// [`RunError::Config`] when the resources can't be read.
pub(crate) async fn host(
    config: &Config,
    work_dir: &WorkDir,
    bound: SocketAddr,
) -> Result<Host, RunError> {
    let total = config
        .total_of(&resources::with_gpus(resources::detect(work_dir.path()), config.gpus.0.len()))?;
    let (ip, masters) = (bound.ip(), config.masters.clone());
    let reachable = spawn_blocking(move || reachable_address(ip, &masters));
    let ip = config.advertise_ip.unwrap_or(reachable.await.unwrap_or(bound.ip()));
    let port = config.advertise_port.unwrap_or(bound.port());
    Ok(Host {
        number: 1,
        hostname: config.hostname.clone(),
        address: SocketAddr::new(ip, port),
        resources: total,
        attributes: config.attributes.clone(),
        domain: config.domain.clone(),
        work_dir: work_dir.path().to_owned(),
        boot_id: host::boot_id(),
        incarnation: uuid::Uuid::new_v4().to_string(),
        started: Clock::start().now().wall,
        flags: [config.in_effect(), logging::shown().flags.clone()].concat().into(),
    })
}
