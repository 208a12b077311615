//! What an agent in this process could do on this host, found by the probes of its start. All of them block.
//!
//! Each text has the cause and the remedy.

use std::path::PathBuf;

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
