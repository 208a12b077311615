//! Arguments that several listing verbs share.

use clap::Subcommand;

use super::format::Format;
use crate::client::addresses::Cluster;

/// Arguments of a verb that only lists something.
#[derive(Debug, clap::Args)]
pub(crate) struct Listing {
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) format: Format,
    #[command(flatten)]
    watch: super::watch::Watch,
}

/// A verb with subcommands that lists something when none is given.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct OrderOrList<Order: Subcommand> {
    #[command(subcommand)]
    pub(crate) order: Option<Order>,
    #[command(flatten)]
    pub(crate) listing: Listing,
}
