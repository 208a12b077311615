//! `meros pod`: the verbs of `meros app`, for pods only.

use meros_cli_shared::cluster::found::Scope;
use meros_cli_shared::failure::Failure;

use super::{list, update, verbs};

#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List pods; `meros app deploy` creates them
    List(list::Flags),
    /// Change a pod's settings or number of instances, or one of its containers
    Update(Box<update::Flags>),
    #[command(flatten)]
    Shared(verbs::Verb),
}

pub async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List(flags) => list::run(Scope::Pods, flags).await,
        Verb::Update(flags) => Box::pin(update::run(Scope::Pods, *flags)).await,
        Verb::Shared(verb) => Box::pin(verbs::run(Scope::Pods, verb)).await,
    }
}
