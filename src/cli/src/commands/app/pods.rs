//! `meros pod`: the verbs of `meros app`, for pods only.

use super::{list, update, verbs};
use crate::cluster::found::Scope;
use crate::failure::Failure;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// List pods; `meros app deploy` creates them
    List(list::Flags),
    /// Change a pod's settings or number of instances, or one of its containers
    Update(Box<update::Flags>),
    #[command(flatten)]
    Shared(verbs::Verb),
}

pub(crate) async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List(flags) => list::run(Scope::Pods, flags).await,
        Verb::Update(flags) => Box::pin(update::run(Scope::Pods, *flags)).await,
        Verb::Shared(verb) => Box::pin(verbs::run(Scope::Pods, verb)).await,
    }
}
