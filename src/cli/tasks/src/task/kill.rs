//! `meros task kill`. Marathon finds the tasks, since the master doesn't know those that only stand for volumes.

use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::{Found, NamedBy, Scope};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::cluster::tasks::{app_of, is_named, job_of, shown_id};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_sdk::http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Tasks or instances by their ids or short names; an app, a pod or a group stands for all of its
    #[arg(required = true, value_name = "TASK")]
    tasks: Vec<String>,
    /// Only those on this host
    #[arg(long)]
    host: Option<String>,
    /// Lower the number of instances, so that they aren't replaced
    #[arg(long)]
    scale: bool,
    /// Delete the data in their persistent volumes and their images' VOLUMEs, so that their successors may start on any agent
    #[arg(long, conflicts_with = "scale")]
    wipe: bool,
    /// With --scale: override running deployments
    #[arg(long, requires = "scale")]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
}

/// An instance of an app or pod.
#[derive(PartialEq)]
struct Victim {
    /// The id of its task. That of a pod's instance without one is the instance's own.
    id: String,
    /// The path of that instance.
    parked_pod: Option<String>,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let marathon = Api::marathon(&flags.cluster.marathon);
    let mut victims = Vec::new();
    let (of_jobs, others): (Vec<_>, Vec<_>) =
        flags.tasks.iter().partition(|it| app_of(it).is_none() && job_of(it).is_some());
    if let Some(name) =
        of_jobs.first().filter(|_| flags.scale || flags.wipe || flags.host.is_some())
    {
        return Err(Failure::new(format!("{name} is a task of a job"))
            .hint("--scale, --wipe and --host are for apps and pods"));
    }
    for name in others {
        let mut found = find(&marathon, name, &flags).await?;
        found.retain(|it| !victims.contains(it));
        victims.extend(found);
    }
    if flags.wipe {
        let names = Vec::from_iter(victims.iter().map(|it| shown_id(&it.id))).join(", ");
        let concern = format!(
            "this gives up what {names} have in persistent volumes and in the VOLUMEs of their images, and their hosts. Host paths and named volumes stay as they are"
        );
        flags.confirmation.ask_or_warn(&concern)?;
    }
    for task in of_jobs {
        let path = format!("/v1/batch/tasks/{}/kill", utf8_percent_encode(task, NON_ALPHANUMERIC));
        flags.batch.api().call(Method::POST, &path, None).await?;
        outln!("killing {}", escape(task));
    }
    if victims.is_empty() {
        return Ok(());
    }
    let query = format!("?scale={}&wipe={}&force={}", flags.scale, flags.wipe, flags.force);
    let ids = Vec::from_iter(victims.iter().filter(|it| it.parked_pod.is_none()).map(|it| &it.id));
    marathon
        .call(Method::POST, &format!("/v2/tasks/delete{query}"), Some(&json!({"ids": ids})))
        .await?;
    for path in victims.iter().filter_map(|it| it.parked_pod.as_ref()) {
        marathon.call(Method::DELETE, &format!("{path}{query}"), None).await?;
    }
    victims.iter().for_each(|it| outln!("killing {}", escape(&shown_id(&it.id))));
    Ok(())
}

async fn find(marathon: &Api, name: &str, flags: &Flags) -> Result<Vec<Victim>, Failure> {
    let owner = Found::find(marathon, Scope::Any, name).await?;
    if owner.named_by != NamedBy::Task {
        owner.confirm(name, flags.confirmation)?;
    }
    let mut victims = Vec::new();
    for member in owner.members() {
        let path = match member.kind {
            Kind::Pod => member.path() + "::status",
            _ => format!("{}/tasks?state={}", member.path(), flags.wipe),
        };
        let Instances { instances } = marathon.get(&path).await?;
        for it in instances.iter().filter(|it| flags.host.is_none() || it.host == flags.host) {
            let tasks = it.containers.iter().filter_map(|it| it.container_id.as_ref());
            if owner.named_by == NamedBy::Task
                && !tasks.chain([&it.id]).any(|id| is_named(id, name))
            {
                continue;
            }
            victims.push(Victim::of(&member, it));
        }
    }
    match victims.len() {
        0 => Err(Failure::new(format!("{} has no such task", owner.id))
            .hint(format!("`meros app show {}` lists its tasks", owner.id))),
        1 => Ok(victims),
        count => {
            let concern = format!("this kills {count} instances of {} at once", owner.id);
            flags.confirmation.ask_or_warn(&concern).map(|()| victims)
        }
    }
}

#[derive(Deserialize)]
struct Instances {
    #[serde(alias = "tasks", default)]
    instances: Vec<Instance>,
}

/// A task of an app, or an instance of a pod.
#[derive(Deserialize)]
struct Instance {
    id: String,
    #[serde(alias = "agentHostname")]
    host: Option<String>,
    #[serde(default)]
    containers: Vec<Container>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    container_id: Option<String>,
}

impl Victim {
    fn of(owner: &Found, shown: &Instance) -> Self {
        let id = shown.id.clone();
        match shown.containers.first().and_then(|it| it.container_id.as_ref()?.rsplit('.').next()) {
            // Marathon names the tasks of a pod's instance together like an app's.
            Some(launch) => Self { id: format!("{id}._app.{launch}"), parked_pod: None },
            None => {
                let path = || format!("{}::instances/{id}", owner.path());
                Self { parked_pod: (owner.kind == Kind::Pod).then(path), id }
            }
        }
    }
}
