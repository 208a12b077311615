//! Binds a project's new volumes to the agents whose Docker daemons have data under their names, as after release 0.2.0.
//! Otherwise a service would start on any agent, with an empty volume.
//!
//! Only projects in the namespace `default` are searched, and only for volumes that have no data in the
//! cluster. The copies on the agents that weren't chosen stay, so an `up` after `down --volumes` finds them
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_api::hosts::DockerVolume;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::agents::{Agent, Agents, State};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, namespace_of};
use meros_cli_shared::output::terminal::escape;
use meros_compose::Stack;
use meros_draft::json::{items, text};
use meros_objects::kinds::volume::Volume;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

const AGENTS_AT_ONCE: usize = 64;
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);

/// The volumes that take over Docker's.
#[derive(Default)]
pub(super) struct Adoptions {
    agents: Vec<Agent>,
    /// Each name with an index of `agents`.
    volumes: Vec<(String, usize)>,
}

/// The copies of one volume: for each agent that has one, a text that is the same for agents of one daemon.
type Copies = BTreeMap<usize, String>;

impl Adoptions {
    /// Changes nothing. Of several agents with data, the first in `preferred` is taken.
    pub(super) async fn find(
        master: &str,
        stack: &Stack,
        preferred: &[String],
    ) -> Result<Self, Failure> {
        let mut names = directories(stack);
        if names.is_empty() || namespace_of(master, &stack.id).await? != DEFAULT_NAMESPACE {
            return Ok(Self::default());
        }
        for it in objects(master).all().await? {
            if it.volume_status().generation > 0
                || !it.spec().is_some_and(|it: Volume| it.is_directory())
            {
                names.remove(&it.key.name);
            }
        }
        if names.is_empty() {
            return Ok(Self::default());
        }
        let agents = Agents::of(&Api::master(master)).await?.into_all();
        if let Some(unknown) =
            preferred.iter().find(|name| !agents.iter().any(|it| is_called(it, name)))
        {
            let what = format!("--volumes-on: there is no agent {unknown}");
            return Err(Failure::new(what).hint("`meros agent list` shows them"));
        }
        let mut volumes = Vec::new();
        for (name, copies) in search(&agents, &names, preferred).await? {
            let at = choose(&name, &copies, &agents, preferred)?;
            volumes.push((name, at));
        }
        Ok(Self { agents, volumes })
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = String> {
        self.volumes.iter().map(|(name, at)| {
            format!(
                "take over Docker's volume {name} on agent {}",
                escape(&self.agents[*at].title())
            )
        })
    }

    pub(super) async fn store(&self, master: &str) -> Result<(), Failure> {
        let objects = objects(master);
        for (name, at) in &self.volumes {
            match objects.get(name).await {
                Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
                    objects.create(name, json!({})).await?
                }
                found => found?,
            };
            let agent = &self.agents[*at];
            let grant = encoded(&objects.grant(name, &agent.id).await?);
            agent.api().call(Method::POST, &format!("{}&grant={grant}", path(name)), None).await?;
        }
        Ok(())
    }
}

/// The project's volumes that are directories of agents. Those of an ordered service's numbers have new names.
fn directories(stack: &Stack) -> BTreeSet<String> {
    let of_apps = stack.apps.iter().flat_map(|app| {
        app.container.volumes.iter().filter(|volume| !app.is_ordered() || *volume.external.shared)
    });
    let of_jobs = stack.jobs.iter().flat_map(|it| it.definition.task.docker.volumes.iter());
    let is_plain = |options: &Value| {
        let keys = options.as_object().into_iter().flatten().map(|it| it.0.as_str());
        keys.chain(items(options).map(|it| text(&it["key"]))).all(|it| it == "nocopy")
    };
    let plain = of_apps.chain(of_jobs).filter(|volume| is_plain(&volume.external.options));
    plain.filter_map(|volume| volume.in_cluster().map(str::to_owned)).collect()
}

/// An agent that doesn't answer stops only a project that is known to have data: a lost host must not hold up new ones.
async fn search(
    agents: &[Agent],
    names: &BTreeSet<String>,
    preferred: &[String],
) -> Result<BTreeMap<String, Copies>, Failure> {
    let mut answers =
        stream::iter(agents).map(|it| ask(it, names)).buffered(AGENTS_AT_ONCE).enumerate();
    let (mut found, mut silent) = (BTreeMap::<_, Copies>::new(), Vec::new());
    while let Some((at, answer)) = answers.next().await {
        let title = agents[at].title();
        match answer {
            Ok(all) => all
                .into_iter()
                .for_each(|(name, data)| _ = found.entry(name).or_default().insert(at, data)),
            Err(failure) if preferred.iter().any(|it| is_called(&agents[at], it)) => {
                return Err(failure.about(&format!("agent {title}")));
            }
            Err(failure) => silent.push(format!("{title}: {}", failure.what())),
        }
    }
    if let Some(first) = silent.first() {
        let is_chosen = |at: &usize| preferred.iter().any(|it| is_called(&agents[*at], it));
        if let Some((name, copies)) = found.iter().find(|it| !it.1.keys().any(is_chosen)) {
            let titles = Vec::from_iter(copies.keys().map(|at| agents[*at].title())).join(", ");
            let what = format!(
                "Docker has a volume {name} on {titles}, and may have a newer one on {first}"
            );
            return Err(Failure::new(what).hint("try again later, or choose: --volumes-on AGENT"));
        }
        errln!(
            "warning: {} of {} agents could not be searched for Docker volumes of this project, such as {}",
            silent.len(),
            agents.len(),
            escape(first)
        );
    }
    Ok(found)
}

async fn ask(agent: &Agent, names: &BTreeSet<String>) -> Result<Vec<(String, String)>, Failure> {
    if matches!(agent.state(), State::Disconnected | State::Reconnecting | State::Unreachable) {
        return Err(Failure::new("it is not connected"));
    }
    let (api, mut found) = (agent.api(), Vec::new());
    for name in names {
        let answer: DockerVolume =
            match tokio::time::timeout(ANSWER_WAIT_MAX, api.get(&path(name))).await {
                Ok(answer) => answer?,
                Err(_) => return Err(Failure::new("it doesn't answer")),
            };
        found.extend(answer.data.map(|it| (name.clone(), it)));
    }
    Ok(found)
}

fn choose(
    name: &str,
    copies: &Copies,
    agents: &[Agent],
    preferred: &[String],
) -> Result<usize, Failure> {
    let called =
        |name: &String| Vec::from_iter(copies.keys().filter(|at| is_called(&agents[**at], name)));
    let named = preferred.iter().map(called).find(|it| !it.is_empty());
    let all = named.unwrap_or_else(|| copies.keys().collect());
    match all.iter().min_by_key(|at| agents[***at].state() != State::Active) {
        Some(first) if all.iter().all(|at| copies[at] == copies[first]) => Ok(**first),
        _ => {
            let titles = Vec::from_iter(all.iter().map(|at| agents[**at].title())).join(", ");
            Err(Failure::new(format!("Docker has a volume {name} on several agents: {titles}"))
                .hint("name the one with the current data: --volumes-on AGENT. The others keep their copies"))
        }
    }
}

fn is_called(agent: &Agent, name: &str) -> bool {
    agent.names().contains(&name)
}

fn objects(master: &str) -> Objects {
    Objects::new(master, Volume::KIND, Some(DEFAULT_NAMESPACE.to_owned()))
}

fn path(name: &str) -> String {
    format!("/docker-volume?name={}", encoded(name))
}
