//! Checks the agent's CNI networks, if it has any.

use std::path::PathBuf;

use meros_agent::containerizer::{CniFlags, CniReport};

use super::Finding;
use crate::setup;

/// What isn't given is taken from the agent's settings in `/etc/meros`.
#[derive(Debug, clap::Args)]
#[group(id = "cni")]
#[command(next_help_heading = "CNI networks (default: the agent's settings in /etc/meros)")]
pub(super) struct Flags {
    #[command(flatten)]
    networks: CniFlags,
    /// The agent's work directory, which has the last failure of each network
    #[arg(long, value_name = "PATH")]
    agent_work_dir: Option<PathBuf>,
}

pub(super) fn check(flags: &Flags) -> Vec<Finding> {
    let (stored, work_dir) = setup::agents_cni_settings();
    let given = flags.networks.clone();
    let networks = CniFlags {
        network_cni_config_dir: given.network_cni_config_dir.or(stored.network_cni_config_dir),
        network_cni_plugins_dir: given.network_cni_plugins_dir.or(stored.network_cni_plugins_dir),
        ..given
    };
    let Some(directory) = &networks.network_cni_config_dir else { return Vec::new() };
    let work_dir = flags.agent_work_dir.as_ref().unwrap_or(&work_dir);
    let report = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(CniReport::of(&networks, work_dir)),
        Err(error) => return vec![Finding::Warning(format!("not checked: {error}"))],
    };
    let mut findings = Vec::from_iter(report.problems.into_iter().map(Finding::Problem));
    findings.extend(report.failures.into_iter().map(Finding::Warning));
    if !report.usable.is_empty() {
        findings.push(Finding::Fine(format!("networks: {}", report.usable.join(", "))));
    } else if findings.is_empty() {
        let directory = directory.display();
        findings.push(Finding::Warning(format!("{directory} has no .conf or .conflist file")));
    }
    findings
}
