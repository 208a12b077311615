//! `meros task`: the tasks of all frameworks.

mod kill;
pub mod list;
mod sandbox;
pub mod show;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::target::Target;
use meros_cli_shared::cluster::tasks::Tasks;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;

use crate::{cp, exec, logs, port_forward};

#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List tasks
    #[command(alias = "ps")]
    List(list::Flags),
    /// Show one task, with the states that it went through
    Show {
        /// The task's id, its short name, or a unique part of its id
        task: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Kill tasks of apps, pods and jobs. Others replace them, unless --scale is given
    Kill(kill::Flags),
    /// Connect to the output and input of a task
    Attach(exec::AttachFlags),
    /// List the files in a task's sandbox, also after its end
    Files(sandbox::ListFlags),
    /// Print a file of a task's sandbox, also after its end
    Cat(sandbox::PrintFlags),
    #[command(flatten)]
    Inside(Inside),
}

// The verbs that `meros` itself has for tasks, also below each noun that has tasks.
#[derive(Debug, clap::Subcommand)]
pub enum Inside {
    /// Print the output of tasks
    Logs(Box<logs::Flags>),
    /// Run a command in a task's container
    Exec(Box<exec::Flags>),
    /// Copy files from or to a task
    Cp(Box<cp::Flags>),
    /// Forward local ports to a task's ports
    PortForward(Box<port_forward::Flags>),
}

pub async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List(flags) => list::run(flags).await,
        Verb::Show { task, listing } => {
            let master = Api::master(&listing.cluster.master);
            let tasks = Tasks::of(&master).await?.tasks;
            let target = Target::find(&master, &tasks, &task).await;
            let target = target.map_err(|failure| master.noting_hidden_tasks(failure))?;
            show::run(&master, show::only(&tasks, &target, &task)?, listing.format).await
        }
        Verb::Kill(flags) => kill::run(flags).await,
        Verb::Attach(flags) => exec::attach(flags).await,
        Verb::Files(flags) => sandbox::list(flags).await,
        Verb::Cat(flags) => sandbox::print(flags).await,
        Verb::Inside(verb) => verb.run().await,
    }
}

impl Inside {
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Logs(flags) => Box::pin(logs::run(*flags)).await,
            Self::Exec(flags) => Box::pin(exec::run(*flags)).await,
            Self::Cp(flags) => Box::pin(cp::run(*flags)).await,
            Self::PortForward(flags) => Box::pin(port_forward::run(*flags)).await,
        }
    }
}
