//! Persistent volumes of instances that Marathon has forgotten, as after a restore: listed, adopted or deleted.

use std::collections::{BTreeMap, BTreeSet};

use meros_api::apps::{AdoptOrder, Orphans};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::{Found, Scope};
use meros_cli_shared::cluster::frameworks::Frameworks;
use meros_cli_shared::cluster::marathon::{INFO, Info};
use meros_cli_shared::cluster::reservations::{self, OfAgents, Reservations};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_proto::v1::Resource;
use meros_sdk::http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

/// So many ids fit in one URL.
const ASKED_AT_ONCE: usize = 10;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Verb {
    /// List the persistent volumes of instances that Marathon doesn't know
    Orphans {
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Give such an instance back to its app or pod, which starts it when it is scaled up
    Adopt {
        /// As `meros app orphans` lists it
        instance: String,
        /// The number that it had in an ordered app
        #[arg(long)]
        number: Option<u32>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Delete the volumes of such an instance, and free its reservation
    Discard {
        /// As `meros app orphans` lists it
        instance: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: Cluster,
    },
}

/// What is reserved for one instance.
#[derive(Debug, Default)]
struct Orphan {
    instance: String,
    app: String,
    agent: String,
    host: String,
    role: String,
    /// As requests have them.
    resources: Vec<Resource>,
}

pub(super) async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Orphans { listing, quiet } => list(&listing, quiet).await,
        Verb::Adopt { instance, number, cluster } => {
            adopt(&find(&cluster, &instance).await?, number, &cluster).await
        }
        Verb::Discard { instance, confirmation, cluster } => {
            let orphan = find(&cluster, &instance).await?;
            confirmation
                .require(&format!("this deletes the data of {instance} on {}", orphan.host))?;
            discard(&orphan, &Api::master(&cluster.master)).await
        }
    }
}

async fn list(listing: &Listing, quiet: Quiet) -> Result<(), Failure> {
    let orphans = all(&listing.cluster).await?;
    if listing.format.is_data() {
        let shown = orphans.iter().map(|Orphan { instance, app, agent, host, resources, .. }| {
            json!({"instance": instance, "appId": app, "agentId": agent, "hostname": host, "resources": resources})
        });
        listing.format.print(&Value::from_iter(shown));
        return Ok(());
    }
    let mut table = Table::new(&["INSTANCE", "APP", "AGENT", "VOLUMES"]);
    for orphan in orphans {
        let described =
            |it| format!("{} ({} MiB)", reservations::path(it), number(reservations::size(it)));
        let described = Vec::from_iter(orphan.volumes().map(described)).join(", ");
        table.row(vec![orphan.instance, orphan.app, orphan.host, described]);
    }
    table.print_unless(quiet, "no persistent volume is without its instance");
    Ok(())
}

async fn adopt(orphan: &Orphan, number: Option<u32>, cluster: &Cluster) -> Result<(), Failure> {
    let (Orphan { instance, app, role, .. }, marathon) = (orphan, Api::marathon(&cluster.marathon));
    let paths = BTreeSet::from_iter(orphan.volumes().map(reservations::path));
    let listed = Vec::from_iter(paths.iter().copied()).join(", ");
    let hint = format!("it needs {app} in the role {role}, with the persistent volumes {listed}");
    let found =
        Found::find(&marathon, Scope::Any, app).await.map_err(|it| it.hint(hint.clone()))?;
    let stored = found.workload()?;
    let persistent = stored.volumes().iter().filter(|it| it.persistent.is_given());
    let wanted = persistent.map(|it| it.container_path.text().unwrap_or(&it.name));
    if found.id != *app || stored.role() != role || BTreeSet::from_iter(wanted) != paths {
        return Err(
            Failure::new(format!("{} can't use the volumes of {instance}", found.id)).hint(hint)
        );
    }
    let body =
        json!(AdoptOrder { instance: instance.clone(), agent: orphan.agent.clone(), number });
    let option = |path: &str| (path == "/number").then(|| "--number".to_owned());
    let adopted = marathon.call(Method::POST, "/v2/orphans/adopt", Some(&body)).await;
    adopted.map_err(|failure| failure.name_fields(option))?;
    outln!("{} has its instance back; scaling up or `meros app resume` starts it", escape(app));
    Ok(())
}

/// The master refuses it while a task uses the volumes. After an interruption the reservation is still listed.
async fn discard(orphan: &Orphan, master: &Api) -> Result<(), Failure> {
    let (agent, all) = (json!({"value": orphan.agent}), Vec::from_iter(orphan.volumes()));
    if !all.is_empty() {
        master.operator_call("destroy_volumes", json!({"agent_id": agent, "volumes": all})).await?;
    }
    let resources = Vec::from_iter(orphan.resources.iter().map(reservations::without_volume));
    master
        .operator_call("unreserve_resources", json!({"agent_id": agent, "resources": resources}))
        .await?;
    outln!("{} is deleted", escape(&orphan.instance));
    Ok(())
}

async fn find(cluster: &Cluster, instance: &str) -> Result<Orphan, Failure> {
    all(cluster).await?.into_iter().find(|it| it.instance == instance).ok_or_else(|| {
        Failure::new(format!("{instance} is no orphan")).hint("`meros app orphans` lists them")
    })
}

/// Marathon stores an instance before it reserves for it, so it is asked last.
async fn all(cluster: &Cluster) -> Result<Vec<Orphan>, Failure> {
    let (master, marathon) = (Api::master(&cluster.master), Api::marathon(&cluster.marathon));
    let OfAgents { slaves: agents } = master.get("/slaves").await?;
    let frameworks = Frameworks::without_tasks(&master).await?.frameworks;
    let own = marathon.get::<Info>(INFO).await?.framework_id;
    let others =
        frameworks.iter().map(|it| it.id.as_str()).filter(|id| Some(*id) != own.as_deref());
    let mut reserved = reservations(&agents, &others.collect());
    let ids = Vec::from_iter(
        reserved.keys().map(|it| format!("instance={}", utf8_percent_encode(it, NON_ALPHANUMERIC))),
    );
    let mut orphans = Vec::new();
    for some in ids.chunks(ASKED_AT_ONCE) {
        let answer: Orphans = marathon.get(&format!("/v2/orphans?{}", some.join("&"))).await?;
        orphans.extend(
            answer
                .orphans
                .into_iter()
                .filter_map(|it| Some(Orphan { app: it.app_id, ..reserved.remove(&it.instance)? })),
        );
    }
    Ok(orphans)
}

/// By instance, without those of the `others` among the frameworks: another Marathon has its own instances.
fn reservations(agents: &[Reservations], others: &BTreeSet<&str>) -> BTreeMap<String, Orphan> {
    let mut all = BTreeMap::new();
    for agent in agents {
        for resource in agent.all() {
            let Some(reservation) = resource.reservations.last() else { continue };
            let label = |key: &str| {
                reservation
                    .labels
                    .as_ref()?
                    .labels
                    .iter()
                    .find(|it| it.key() == key)?
                    .value
                    .as_deref()
            };
            let is_of_other = label("marathon_framework_id").is_some_and(|it| others.contains(it));
            let Some(instance) = label("marathon_task_id").filter(|_| !is_of_other) else {
                continue;
            };
            let orphan = all.entry(instance.to_owned()).or_insert_with(|| Orphan {
                instance: instance.to_owned(),
                agent: agent.id.clone(),
                host: agent.hostname.clone(),
                role: reservation.role().to_owned(),
                ..Orphan::default()
            });
            orphan.resources.push(reservations::as_request(resource));
        }
    }
    all
}

impl Orphan {
    fn volumes(&self) -> impl Iterator<Item = &Resource> {
        self.resources.iter().filter(|it| !reservations::name(it).is_empty())
    }
}
