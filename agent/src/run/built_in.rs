//! Sets up the built-in runtime.

use std::net::SocketAddr;

use meros_agent_containers::containerizer::{Containerizer, ContainerizerConfig};
use meros_agent_members::Networks;
use meros_runtime::work_dir::WorkDir;
use tracing::warn;

use super::networks::publish_address;
use crate::config::Config;

pub(super) fn config(
    config: &Config,
    work_dir: &WorkDir,
    bound: SocketAddr,
    networks: Option<Networks>,
) -> ContainerizerConfig {
    ContainerizerConfig {
        launcher_args: config.launcher.args.clone(),
        recovery_timeout: config.recovery_timeout,
        cgroups: config.cgroups,
        cfs_quota: config.cfs_quota,
        flags: config.containers.clone(),
        sandbox_directory: config.sandbox_directory.clone().into(),
        enforce_disk_quota: config.quota.enforced,
        publish_address: publish_address(bound),
        resolver: config.resolver.clone(),
        networks,
        ..ContainerizerConfig::new(
            work_dir.path().to_owned(),
            config.launcher.exe.clone(),
            name_on_host(bound),
        )
    }
}

pub(super) fn warn_of_missing_isolation(containerizer: &Containerizer) {
    // The notices are about the host, which the agents of `meros dev` share.
    static NOTICES: std::sync::Once = std::sync::Once::new();
    NOTICES.call_once(|| {
        for notice in containerizer.isolation_notices() {
            warn!("{notice}");
        }
    });
}

/// Agents in containers of one host can have the same port and the same paths, and may see each other's processes.
/// Under one name, each would end the other's tasks as its own leftovers.
fn name_on_host(bound: SocketAddr) -> String {
    let network = rustix::fs::stat("/proc/thread-self/ns/net").map_or(0, |it| it.st_ino);
    format!("agent-{}-{network:x}", bound.port())
}
