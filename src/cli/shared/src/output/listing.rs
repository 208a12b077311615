//! Arguments that several listing verbs share.

use super::format::Format;
use crate::client::addresses::Cluster;

/// Arguments of a verb that only lists something.
#[derive(Debug, Clone, clap::Args)]
pub struct Listing {
    #[command(flatten)]
    pub cluster: Cluster,
    #[command(flatten)]
    pub format: Format,
    #[command(flatten)]
    watch: super::watch::Watch,
}

/// The option `--quiet` of a list.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Quiet {
    /// Print only the ids
    #[arg(short, long, conflicts_with_all = ["json", "output"])]
    pub quiet: bool,
}
