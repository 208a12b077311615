//! Arguments and data that several listing verbs share.

use clap::Subcommand;
use serde::Deserialize;

use super::{Cluster, Format};

/// Arguments of a verb that only lists something.
#[derive(Debug, clap::Args)]
pub(crate) struct Listing {
    #[command(flatten)]
    pub(super) cluster: Cluster,
    #[command(flatten)]
    pub(super) format: Format,
    #[command(flatten)]
    watch: super::Watch,
}

/// A verb with subcommands that lists something when none is given.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct OrderOrList<Order: Subcommand> {
    #[command(subcommand)]
    pub(super) order: Option<Order>,
    #[command(flatten)]
    pub(super) listing: Listing,
}

/// Amounts of resources, as in the master's endpoints.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Amounts {
    pub(super) cpus: f64,
    pub(super) mem: f64,
    pub(super) disk: f64,
    /// `[31000-31001, 31005-31005]`
    pub(super) ports: Option<String>,
}
