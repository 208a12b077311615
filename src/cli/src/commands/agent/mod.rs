//! `meros agent VERB`: what operators do with agents, through the master.

use std::collections::BTreeMap;

use meros_api::agents::SetLabels;
use meros_cli_objects::volume;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::with_json::WithJson;
use meros_cli_shared::cluster::agents::{Agent, Agents, State, naming};
use meros_cli_shared::cluster::reservations;
use meros_cli_shared::cluster::reservations::{OfAgents, Reservations};
use meros_cli_shared::cluster::which::{self, Which};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::task::list::View;
use meros_sdk::http::Method;
use serde_json::{Value, json};

pub(super) mod drain;
mod list;
mod reserve;
pub(crate) mod show;
pub(crate) mod volumes;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// List the agents
    List(list::Flags),
    /// Show one agent with its reservations, volumes and tasks
    Show {
        /// The agent's id, its end (S1) or its host name; a unique beginning is enough
        agent: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// List the tasks on an agent
    Tasks {
        /// The agent's id, its end (S1) or its host name; a unique beginning is enough
        agent: String,
        #[command(flatten)]
        view: View,
    },
    /// Set or remove labels, which work like attributes in constraints
    Label {
        #[command(flatten)]
        which: Which,
        /// NAME=VALUE sets a label, NAME- removes it
        #[arg(required = true, value_name = "LABEL", value_parser = label_change)]
        changes: Vec<(String, Option<String>)>,
    },
    /// Move or end all tasks of an agent, and exclude it from offers
    Drain(drain::Flags),
    /// Exclude an agent from offers; its tasks keep running
    #[command(alias = "cordon")]
    Deactivate(Which),
    /// Offer a drained or deactivated agent again
    #[command(alias = "uncordon")]
    Reactivate(Which),
    /// Mark an agent as gone: its tasks end at once, its volumes are given up, and it can't return under its id
    Remove(Which),
    /// Delete the images that no container of an agent uses, except those of its Docker daemon
    Prune {
        #[command(flatten)]
        which: Which,
        /// Keep this image, too
        #[arg(long, value_name = "IMAGE", value_parser = meros_draft::words::image)]
        keep: Vec<String>,
    },
    /// Reserve resources of an agent for a role
    Reserve(reserve::Flags),
    /// Remove a reservation of resources
    Unreserve(reserve::Flags),
    #[command(flatten)]
    Volumes(volumes::Verb),
}

pub(crate) async fn run(verb: Verb) -> Result<(), Failure> {
    let find = async |agent: &str, listing: &Listing| {
        which::find(Agents::all(&Api::master(&listing.cluster.master)).await?, agent)
    };
    match verb {
        Verb::List(flags) => list::run(flags).await,
        Verb::Show { agent, listing } => show::run(&find(&agent, &listing).await?, &listing).await,
        Verb::Tasks { agent, view } => {
            show::tasks(&find(&agent, &view.listing).await?, &view).await
        }
        Verb::Label { which, changes } => label(which, changes).await,
        Verb::Drain(flags) => drain::run(flags).await,
        Verb::Deactivate(which) => deactivate(which).await,
        Verb::Reactivate(which) => reactivate(which).await,
        Verb::Remove(which) => remove(which).await,
        Verb::Prune { which, keep } => prune(which, &keep).await,
        Verb::Reserve(flags) => reserve::reserve(flags).await,
        Verb::Unreserve(flags) => reserve::unreserve(flags).await,
        Verb::Volumes(verb) => volumes::run(verb).await,
    }
}

fn label_change(text: &str) -> Result<(String, Option<String>), &'static str> {
    match text.split_once(['=', ':']) {
        Some((name, value)) => Ok((name.to_owned(), Some(value.to_owned()))),
        None => Ok((
            text.strip_suffix('-').ok_or("write NAME=VALUE, or NAME- to remove it")?.to_owned(),
            None,
        )),
    }
}

async fn label(which: Which, changes: Vec<(String, Option<String>)>) -> Result<(), Failure> {
    let master = which.master();
    let id = which.find(&master).await?.id;
    let body = json!(SetLabels { agent_id: id.clone(), labels: BTreeMap::from_iter(changes) });
    master.call(Method::POST, "/agents/labels", Some(&body)).await?;
    let labelled = Agents::of(&master).await?.find(&id).map(list::attributes).unwrap_or_default();
    outln!("{id}  {}", escape(&labelled));
    Ok(())
}

async fn deactivate(which: Which) -> Result<(), Failure> {
    let master = which.master();
    let agent = which.find(&master).await?;
    master.operator_call("deactivate_agent", naming(&agent)).await?;
    outln!("agent {} on {} is not offered any more", agent.id, escape(&agent.hostname));
    Ok(())
}

async fn reactivate(which: Which) -> Result<(), Failure> {
    let master = which.master();
    let agent = which.find(&master).await?;
    let answer = master.operator_call("reactivate_agent", naming(&agent)).await;
    answer.map_err(|failure| match agent.state() {
        State::Draining => {
            failure.or_hint(format!("`meros agent drain --cancel {}` stops the drain", agent.id))
        }
        _ => failure,
    })?;
    outln!("agent {} on {} is offered again", agent.id, escape(&agent.hostname));
    Ok(())
}

async fn remove(which: Which) -> Result<(), Failure> {
    let master = which.master();
    let lost = name_unreachable(&master).await?;
    let agent = which.find(&master).await.map_err(|failure| match &lost {
        Some(lost) => failure.hint(lost),
        None => failure,
    })?;
    // A host that has got a new disk is a new agent with the same host name.
    if let Some(lost) = lost.filter(|_| agent.state() == State::Active) {
        which.confirmation.ask_or_warn(&format!("agent {} is active; {lost}", agent.title()))?;
    }
    let drain = format!("`meros agent drain --gone {}`", agent.id);
    confirm_removal(&master, &agent, &drain, which.confirmation).await?;
    master.operator_call("mark_agent_gone", naming(&agent)).await?;
    outln!("agent {} is gone", agent.id);
    Ok(())
}

/// Asks before tasks end or volumes are given up. `drain` is what would move the tasks first.
pub(super) async fn confirm_removal(
    master: &Api,
    agent: &Agent,
    drain: &str,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let (title, state) = (agent.title(), agent.state());
    let details = details(master, agent).await?;
    let volumes = Vec::from_iter(details.volumes().map(reservations::name)).join(", ");
    if agent.has_tasks() {
        let concern = format!("this ends all tasks of agent {title} at once, which is {state}");
        let hint = format!("{drain} moves them first; --yes confirms");
        confirmation.require(&concern).map_err(|failure| failure.hint(hint))?;
    }
    if !volumes.is_empty() {
        let concern =
            format!("this gives up the data in the persistent volumes of {title}: {volumes}");
        confirmation.require(&concern)?;
    } else if details.json.is_null() {
        let concern = format!("this gives up any persistent volumes of {title}, which is {state}");
        confirmation.ask_or_warn(&concern)?;
    }
    volume::confirm_leaving(master, &agent.id, confirmation).await
}

/// `None` if no agent is unreachable.
async fn name_unreachable(master: &Api) -> Result<Option<String>, Failure> {
    const NAMED_MAX: usize = 10;
    let all = Agents::of(master).await?.into_all();
    let lost = all.iter().filter(|it| it.state() == State::Unreachable).take(NAMED_MAX);
    let ids = Vec::from_iter(lost.map(Agent::short_id)).join(", ");
    Ok((!ids.is_empty()).then(|| format!("unreachable agents are known only by their ids: {ids}")))
}

async fn prune(which: Which, keep: &[String]) -> Result<(), Failure> {
    let agent = which.find(&which.master()).await?;
    let kept = Value::from_iter(
        keep.iter().map(|name| json!({"type": "DOCKER", "docker": {"name": name}})),
    );
    agent
        .api()
        .without_timeout()
        .operator_call("prune_images", json!({"excluded_images": kept}))
        .await?;
    outln!("agent {} has deleted its unused images", agent.id);
    Ok(())
}

/// The agent's object in `/slaves`, with each of its resources. Null if it isn't registered.
async fn details(master: &Api, agent: &Agent) -> Result<WithJson<Reservations>, Failure> {
    let OfAgents { mut slaves } = master.get(&format!("/slaves?slave_id={}", agent.id)).await?;
    Ok(slaves.pop().unwrap_or_default())
}
