//! Networks across hosts. Hosts are network namespaces on one bridge, with real agents.
//!
//! A `lab` is a cluster on such hosts, and a `crowd` gives it the members of simulated agents. `references` are the
//! links that Meros is compared with. Each other file is one part of the benchmark.

mod changes;
mod join;
mod starts;
mod traffic;

mod crowd;
mod hosts;
mod lab;
mod references;

use clap::ValueEnum;

use crate::cluster::Place;
use crate::report::Report;

pub(crate) use hosts::set_up;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Measure only this part
    #[arg(long)]
    only: Option<Part>,
    /// Members of the large cluster
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(100..=100_000))]
    addresses: u32,
    /// Rules of the large cluster
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    rules: u16,
    /// Simulated agents that another one joins
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(100..=10_000))]
    agents: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Traffic,
    Starts,
    Changes,
    Join,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    for part in
        Part::value_variants().iter().filter(|it| flags.only.is_none_or(|only| only == **it))
    {
        match part {
            Part::Traffic => traffic::run(flags, place, report).await?,
            Part::Starts => starts::run(place, report).await?,
            Part::Changes => changes::run(flags, place, report).await?,
            Part::Join => join::run(flags, place, report).await?,
        }
    }
    Ok(())
}
