//! `meros container`: the containers of an agent by their ids, also those that belong to no task.

mod launch;
mod list;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::Session;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::which;
use meros_cli_shared::failure::Failure;
use meros_proto::ids::ContainerId;
use serde_json::json;

use crate::exec;

#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List the running containers of one agent or all
    #[command(alias = "ps")]
    List(list::Flags),
    /// Start a standalone container, or one inside another. Nothing restarts it
    #[command(alias = "run")]
    Launch(launch::Flags),
    /// Wait until a container has ended, and print its exit code
    Wait(Which),
    /// Send a signal to a container's main process
    Kill {
        #[command(flatten)]
        which: Which,
        /// A name or a number
        #[arg(short, long, value_parser = meros_proto::signals::parse, default_value = "KILL")]
        signal: i32,
    },
    /// Delete a launched container that has ended, with its sandbox
    Remove(Which),
    /// Run a command in a container
    Exec {
        #[command(flatten)]
        which: Which,
        /// The program and its arguments
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<String>,
        #[command(flatten)]
        streams: exec::Streams,
        #[command(flatten)]
        options: exec::Options,
    },
    /// Connect to the output and input of a container
    Attach {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        options: exec::AttachOptions,
    },
}

#[derive(Debug, clap::Args)]
pub struct Which {
    /// The agent's id, its end (S1) or its host name
    agent: String,
    /// The container's id; PARENT.NAME for a nested one
    #[arg(value_parser = |text: &str| ContainerId::parse(text).map_err(|it| it.to_string()))]
    container: ContainerId,
    #[command(flatten)]
    cluster: Cluster,
}

pub async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List(flags) => list::run(flags).await?,
        Verb::Launch(flags) => launch::run(flags).await?,
        Verb::Wait(which) => {
            let found = which.find().await?;
            outln!("{}", exec::exit_code(&found.agent, &found.container_id()).await?);
        }
        Verb::Kill { which, signal } => {
            let found = which.find().await?;
            let kill = json!({"container_id": found.container_id(), "signal": signal});
            found.agent.operator_call("kill_container", kill).await?;
            outln!("{}", found.id);
        }
        Verb::Remove(which) => {
            let found = which.find().await?;
            let remove = json!({"container_id": found.container_id()});
            let removed = found.agent.operator_call("remove_container", remove).await;
            removed.map_err(|it| it.or_hint("`meros container kill` ends one that runs"))?;
            outln!("{}", found.id);
        }
        Verb::Exec { which, command, streams, options } => {
            let found = which.find().await?;
            exec::run_as(Session::inside(&found.agent, &found.id)?, command, streams, options)
                .await?;
        }
        Verb::Attach { which, options } => exec::attach_to(which.find().await?, options).await?,
    }
    Ok(())
}

impl Which {
    /// The container's main process.
    async fn find(self) -> Result<Session, Failure> {
        let agents = Agents::of(&Api::master(&self.cluster.master)).await?.slaves;
        let agent = which::find(agents, &self.agent)?.api().without_timeout();
        Ok(Session { agent: agent.into(), id: self.container })
    }
}
