//! What must hold before a role is restarted. The command checks it, and each server does so again.

use meros_api::masters::Masters;
use meros_api::upgrades::Program;
use meros_cli_shared::failure::Failure;

/// A master that lacks more entries of the registry is still catching up.
const LAG_MAX: u64 = 100;

/// Fails if the cluster may have stored what `program` can't read.
pub fn require_fit(program: &Program, cluster_version: u32) -> Result<(), Failure> {
    if program.cluster_version >= cluster_version {
        return Ok(());
    }
    let release = &program.release;
    Err(Failure::new(format!(
        "the cluster is finalized, and release {release} can't read its data"
    ))
    .hint("the only way back is a backup from before the upgrade: `meros init --restore`"))
}

/// Fails unless each master with a vote is up, so that the restart of one leaves a majority if there can be one.
pub fn require_all_masters(all: &Masters) -> Result<(), Failure> {
    match all.masters.iter().find(|it| it.votes() && (!it.active || it.lag > LAG_MAX)) {
        None => Ok(()),
        Some(master) => {
            Err(Failure::new(format!("the master at {} is silent or behind", master.address))
                .hint("start it, or `meros host remove` a lost server"))
        }
    }
}
