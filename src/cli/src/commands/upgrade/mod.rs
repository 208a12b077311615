//! `meros upgrade`: restarts the roles of all hosts with a new program, one at a time, and later finalizes that.
//!
//! Start at `rollout`. It reads the `hosts`, has `plan` order their roles, and orders each restart from the host's
//! agent, through the masters. `src/setup/upgrade` carries the orders out, and shares `checks` and `package`.
//!
//! The command stores nothing: it derives what is left from what the hosts run. So repeating it resumes an upgrade,
//! going back is an upgrade to an earlier package, and two commands at once take the same steps in turns.

mod rollout;
mod status;

mod checks;
mod hosts;
mod package;
mod plan;

use std::path::PathBuf;
use std::time::Duration;

use clap::ArgGroup;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_proto::spans;

pub use checks::{require_all_masters, require_fit};
pub use package::{read_package, sha256};
pub use status::cluster_version;

/// How long a role may take until it works, unless `--timeout` says otherwise.
pub const ROLE_TIMEOUT: &str = "2mins";

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("step").args(["status", "finalize"])))]
pub(crate) struct Flags {
    /// Install this binary or Debian package on each host. That of the previous release goes back [default: restart
    /// the roles with what each host has installed]
    #[arg(long, value_name = "FILE", conflicts_with = "step")]
    package: Option<PathBuf>,
    /// Where to write the backup of the masters
    #[arg(long, value_name = "DIR", default_value = ".", conflicts_with = "step")]
    backup_dir: PathBuf,
    /// How long to wait for each role
    #[arg(long, value_name = "TIME", default_value = ROLE_TIMEOUT, value_parser = spans::parse_typed, conflicts_with = "step")]
    timeout: Duration,
    /// Only show which processes aren't upgraded yet, which features wait for --finalize, and which settings of
    /// new clusters this one lacks
    #[arg(long)]
    status: bool,
    /// Let all roles use this release's formats. After that, the previous release can't be started again
    #[arg(long)]
    finalize: bool,
    /// Leave out agents that are absent. With --finalize, wait only for the masters and for open roles
    #[arg(long, conflicts_with = "status")]
    force: bool,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    if flags.finalize {
        status::finalize(&master, &flags).await?;
    } else if !flags.status {
        rollout::run(&master, &flags).await?;
    }
    status::show(&master, &flags).await
}
