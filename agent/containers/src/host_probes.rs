//! What an agent in this process could do on this host, found by the probes of its start. All of them block.
//!
//! Each text has the cause and the remedy.

use std::path::PathBuf;

use meros_agent_network::Survey;
use meros_agent_network::order::SLOT;
pub use meros_agent_network::{DEFAULT_TUNNEL_PORT, forwarded_packets, incoming_packets};

use crate::containerizer::{Cgroups, ContainerizerConfig, Privileges};

/// Why the built-in runtime can't run images.
pub fn without_namespaces() -> Option<&'static str> {
    Privileges::obstacle()
}

/// Why containers of the built-in runtime have only the user root.
pub fn single_user() -> Option<&'static str> {
    Privileges::get().single_user()
}

/// What cgroups can't limit. Creates empty cgroups, and removes them again.
pub fn cgroup_notices() -> Vec<String> {
    let name = format!("probe-{}", std::process::id());
    let defaults = ContainerizerConfig::new(PathBuf::new(), PathBuf::new(), name.clone());
    let cgroups = Cgroups::detect(name, &defaults);
    cgroups.withdraw();
    cgroups.notices().to_vec()
}

/// Has `nft` and the kernel check a rule for address translation, without adding it.
///
/// # Errors
/// What is missing.
pub fn nftables() -> std::io::Result<()> {
    let chain = "chain probe { type nat hook postrouting priority 100; masquerade; }";
    meros_agent_network::run_nft(&["--check"], &format!("table ip meros-probe {{ {chain}; }}\n"))
}

/// The same for the rules that balance connections, which need the most of `nft`.
fn balancing() -> Result<(), String> {
    let key = format!("ip daddr . tcp dport . {SLOT}");
    let script = format!(
        "table ip meros-probe {{
            map slots {{ typeof {key} : ip daddr . tcp dport; }}
            chain probe {{ {SLOT} set numgen random mod 2 dnat ip to {key} map @slots; }}
        }}\n"
    );
    meros_agent_network::run_nft(&["--check"], &script)
        .map_err(|error| format!("nftables 1.0.2 or later, on a kernel with nft_numgen ({error})"))
}

/// Whether an agent could have `--cluster-network`.
///
/// # Errors
/// What is missing.
pub fn cluster_network() -> Result<(), String> {
    if Privileges::get() != Privileges::Root {
        return Err("they need root, and the right to create namespaces".to_owned());
    }
    nftables().map_err(|error| format!("they need the package nftables ({error})"))?;
    balancing().map_err(|missing| format!("they need {missing}"))
}

/// Names the WireGuard that an agent would use.
///
/// # Errors
/// There is none.
pub fn wireguard() -> Result<&'static str, &'static str> {
    meros_agent_network::find_wireguard().ok_or(
        "the kernel has no WireGuard, so containers reach no other host: install the package \
         wireguard-go",
    )
}

/// A pool that overlaps nothing on this host: `wanted`, or any. A text that is no range is left to the master's check.
///
/// # Errors
/// What is in the way.
pub fn network_pool(wanted: Option<&str>) -> Result<String, String> {
    let survey = Survey::take().map_err(|error| format!("read this host's routes: {error}"))?;
    let Some(wanted) = wanted else {
        let none = "this host routes all ranges that a pool has by default";
        return survey.free_pool().map(|it| it.to_string()).ok_or_else(|| none.to_owned());
    };
    wanted.parse().ok().and_then(|it| survey.conflict(it)).map_or(Ok(wanted.to_owned()), Err)
}
