//! `meros volume`.

mod archives;
mod evacuation;
mod groups;
mod moves;
mod resize;
pub mod settings;
mod trash;

pub use evacuation::Evacuation;

use std::collections::BTreeMap;

use clap::Subcommand;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::quotas::Quotas;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_draft::units;
use meros_objects::kinds::volume::{Status, Storage, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{DEFAULT_NAMESPACE, Object, Spec};
use meros_sdk::http::StatusCode;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Order {
    /// List volumes, and where their data is
    List {
        /// Only those of this namespace
        #[arg(long, short = 'n', value_name = "NAME")]
        namespace: Option<String>,
        /// List the trash: removed volumes and replaced copies, each under its id
        #[arg(long, conflicts_with = "namespace")]
        removed: bool,
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create a volume. A task that names a missing one creates it, too
    Create(NewVolume),
    /// Show a volume with its agent and claims
    Show {
        /// Its name
        name: String,
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        format: Format,
    },
    /// Set how many tasks may write to a volume
    Update(settings::Update),
    /// Let the apps and jobs that wait for an earlier volume of this name start on the present one
    Accept(settings::Accept),
    /// Expand a volume of a CSI driver. For a directory, change its limit
    Resize(resize::Flags),
    /// Move a volume to another agent. Its tasks stop for the last part of the copy, and start there
    Move(moves::Flags),
    /// Write a volume's files as a tar archive
    Export(archives::Export),
    /// Give a new volume the files of a tar archive
    Import(archives::Import),
    /// Remove volumes that no task uses. Their data stays in the trash for a day
    Remove(trash::Remove),
    /// Make a removed volume or a replaced copy the volume again
    Reinstate(trash::Reinstate),
    /// End a conflict between a volume's copies. The others go to the trash
    Choose(trash::Choose),
}

#[derive(Debug, clap::Args)]
pub struct NewVolume {
    /// Its name
    name: String,
    /// local, the name of a Docker volume plugin, or csi:NAME
    #[arg(short, long, default_value = "local")]
    driver: String,
    /// Set an option of the driver. local has type, o and device, as in Docker
    #[arg(long = "opt", value_name = "KEY=VALUE")]
    options: Vec<String>,
    /// Every agent reaches the same data through this host path or plugin
    #[arg(long)]
    shared: bool,
    /// How many tasks may write to it. With auto any number, but to a database only one of each app or image
    #[arg(long, value_parser = settings::mode_parser())]
    mode: Option<meros_objects::kinds::volume::Mode>,
    /// Its size, such as 10g. Where quotas are enforced, it limits a directory too
    #[arg(long, value_parser = units::mebibytes)]
    size: Option<f64>,
    /// Set a label
    #[arg(short, long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    #[command(flatten)]
    place: Place,
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List { removed: true, listing, quiet, .. } => {
            let deletions = Objects::new(&listing.cluster.master, VolumeDeletion::KIND, None);
            deletions.list(listing.format, quiet, "no data is waiting to be deleted").await
        }
        Order::List { namespace, listing, quiet, .. } => list(namespace, &listing, quiet).await,
        Order::Create(new) => create(new).await,
        Order::Show { name, place, format } => {
            place.objects(Volume::KIND).show(&name, format).await
        }
        Order::Update(flags) => settings::update(flags).await,
        Order::Accept(flags) => settings::accept(flags).await,
        Order::Resize(flags) => resize::run(flags).await,
        Order::Move(flags) => moves::run(flags).await,
        Order::Export(flags) => archives::export(flags).await,
        Order::Import(flags) => archives::import(flags).await,
        Order::Remove(flags) => trash::remove(flags).await,
        Order::Reinstate(flags) => trash::reinstate(flags).await,
        Order::Choose(flags) => trash::choose(flags).await,
    }
}

/// The volumes whose data is on an agent or on its way there, as far as the caller may see them.
pub async fn on_agent(master: &Api, agent: &str) -> Vec<String> {
    let all: Vec<Object> = master.get("/objects/volumes").await.unwrap_or_default();
    let is_there = |it: &Object| it.volume_status().stays_on(agent);
    let title = |it: Object| match &*it.key.namespace {
        DEFAULT_NAMESPACE => it.key.name,
        namespace => format!("{namespace}/{}", it.key.name),
    };
    all.into_iter().filter(is_there).map(title).collect()
}

/// The volumes that an agent has to detach before another one gets them.
pub async fn attached_to(master: &Api, agent: &str) -> Result<Vec<Object>, Failure> {
    let mut all: Vec<Object> = match master.get("/objects/volumes").await {
        // A master of Mesos.
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Vec::new(),
        answer => answer?,
    };
    all.retain(|it| it.volume_status().movable && is_claimed_by(it, agent));
    Ok(all)
}

pub async fn until_released(
    master: &str,
    agent: &str,
    volumes: Vec<Object>,
) -> Result<(), Failure> {
    for Object { key, .. } in volumes {
        let objects = Objects::new(master, Volume::KIND, Some(key.namespace));
        objects.until(&key.name, |it| (!is_claimed_by(it, agent)).then_some(())).await?;
    }
    Ok(())
}

fn is_claimed_by(volume: &Object, agent: &str) -> bool {
    volume.volume_status().claims.iter().any(|it| it.agent == agent)
}

/// Asks before an agent with the data of volumes is marked as gone.
pub async fn confirm_leaving(
    master: &Api,
    agent: &str,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    match on_agent(master, agent).await.join(", ") {
        names if names.is_empty() => Ok(()),
        names => confirmation.ask_or_warn(&format!(
            "the tasks of the volumes {names} can't start until an agent joins with the same work directory, or \
             `meros backup restore --replace` brings them back; `meros agent drain --move-volumes` takes them off a working agent"
        )),
    }
}

async fn create(new: NewVolume) -> Result<(), Failure> {
    let NewVolume { name, driver, options, shared, mode, size, labels, place } = new;
    let size = size.map(|it| it.ceil() as u64);
    let spec = Volume { driver, options: pairs(&options), size, shared, mode, replaces: None };
    let body = json!({"version": 0, "labels": pairs(&labels), "spec": spec});
    outln!("{} is created", place.objects(Volume::KIND).put(&name, &body).await?.key);
    Ok(())
}

fn pairs(all: &[String]) -> BTreeMap<String, String> {
    let pairs = all.iter().map(|it| it.split_once('=').unwrap_or((it, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

async fn list(namespace: Option<String>, listing: &Listing, quiet: Quiet) -> Result<(), Failure> {
    let volumes = Objects::new(&listing.cluster.master, Volume::KIND, namespace).all().await?;
    let quotas = Quotas::read(&Api::master(&listing.cluster.master)).await;
    if listing.format.is_data() {
        let with_size = |volume: &Object| {
            let mut shown = json!(volume);
            shown["usedMib"] = json!(quotas.used_by(&volume.key));
            shown
        };
        listing.format.print(&volumes.iter().map(with_size).collect());
        return Ok(());
    }
    let mut table =
        Table::new(&["NAME", "NAMESPACE", "DRIVER", "AGENT", "STATE", "AGE", "USED(MiB)"]);
    volumes.iter().for_each(|it| table.row([row(it), vec![quotas.cell_of(&it.key)]].concat()));
    table.print_unless(quiet, "no volumes; add one with `meros volume create NAME`");
    Ok(())
}

fn row(volume: &Object) -> Vec<String> {
    let (spec, status) = (volume.spec::<Volume>().unwrap_or_default(), volume.volume_status());
    let driver = match spec.storage() {
        Ok(Storage::Nfs { .. }) => "nfs".to_owned(),
        Ok(Storage::HostPath(_)) => "bind".to_owned(),
        _ => spec.driver,
    };
    let state = state_of(&status) + resize::remark(&status);
    let anywhere = if status.shared || status.movable { "any" } else { "" };
    let agent = status.agent.map_or(anywhere.to_owned(), |it| it.hostname);
    let (name, namespace) = (volume.key.name.clone(), volume.key.namespace.clone());
    vec![name, namespace, driver, agent, state, age_of(&volume.created)]
}

pub fn state_of(status: &Status) -> String {
    match (&status.moving, status.claims.len(), status.generation) {
        _ if status.conflict.is_some() => "blocked by a conflict".to_owned(),
        _ if status.running_restore().is_some() => "being restored".to_owned(),
        _ if status.awaits_restore => "restore failed".to_owned(),
        _ if status.reinstating => "being reinstated".to_owned(),
        (Some(it), ..) if it.stops_tasks => format!("moving to {}, tasks stopped", it.target()),
        (Some(it), ..) if it.is_ready && it.waits_for_tasks => {
            format!("moving to {} once its tasks end", it.target())
        }
        (Some(it), ..) => format!("moving to {}", it.target()),
        (None, 0, 0) => "new".to_owned(),
        (None, 0, _) => "unused".to_owned(),
        _ => "in use".to_owned(),
    }
}
