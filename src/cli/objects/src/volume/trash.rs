//! `meros volume remove`, `reinstate` and `choose`: the commands that put copies into the trash, or take them out.

use std::time::Duration;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_objects::kinds::volume::{CopyOrder, Discarded, Found, Named, Storage, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Key, Object, Spec};
use meros_sdk::http::{Method, StatusCode};
use serde_json::json;

/// How long a command waits for an agent to take a copy out of the trash.
const AGENT_WAIT_MAX: Duration = Duration::from_secs(30);
/// The shortest beginning of an id that stands for it.
const ID_CHARS_MIN: usize = 8;

#[derive(Debug, clap::Args)]
pub struct Remove {
    /// Their names. With --purge, also ids from `meros volume list --removed`
    #[arg(required = true)]
    names: Vec<String>,
    /// Delete the data now
    #[arg(long)]
    purge: bool,
    /// Remove them even if an app, a pod or a job names them
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
pub struct Reinstate {
    /// Its id in `meros volume list --removed`, or the volume's name if it has one copy there
    id: String,
    /// Put the data that the volume has now into the trash
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
pub struct Choose {
    /// The volume's name
    name: String,
    /// The id of the copy or the host name of its agent, as `meros why NAME` shows them
    copy: String,
    #[command(flatten)]
    place: Place,
}

pub(super) async fn remove(flags: Remove) -> Result<(), Failure> {
    let Remove { names, purge, force, confirmation, place } = flags;
    let (mut volumes, mut entries, mut with_data) = (Vec::new(), Vec::new(), Vec::new());
    for name in &names {
        match place.objects(Volume::KIND).get(name).await {
            Err(failure) if purge && failure.has_status(StatusCode::NOT_FOUND) => {
                let (key, entry) = find_in_trash(&place, name).await?;
                with_data.push(describe(&key, &entry));
                entries.push((key, entry));
            }
            found => {
                let (object, name) = (found?, name.clone());
                let volume = object.named_volume().unwrap_or_default();
                with_data.extend(volume.owns_data().then_some(name));
                volumes.push((object.key, volume));
            }
        }
    }
    if !with_data.is_empty() {
        confirmation.ask_or_warn(&format!("this deletes the data in {}", with_data.join(", ")))?;
    }
    let master = Api::master(&place.cluster.master);
    for (key, volume) in volumes {
        let path = path_of(&key, "") + &format!("&purge={purge}&force={force}");
        master.call(Method::DELETE, &path, None).await?;
        outln!("volume {} is removed{}", key.name, escape(&fate_of(&place, &volume).await));
    }
    for (key, entry) in entries {
        send(&place, &key, &CopyOrder::Purge { id: entry.status.id.clone() }).await?;
        outln!("{} is being deleted", escape(&describe(&key, &entry)));
    }
    Ok(())
}

/// What has become of the data of a volume that was just removed.
async fn fate_of(place: &Place, volume: &Named) -> String {
    if !volume.owns_data() || matches!(volume.spec.storage(), Ok(Storage::Plugin(_))) {
        return String::new();
    }
    let id = &volume.status.id;
    let trash = all_in_trash(place).await.unwrap_or_default();
    let is_kept = |entry: &Discarded| entry.awaits_agent() || entry.after.is_some();
    match trash.iter().any(|(_, entry)| entry.status.id == *id && is_kept(entry)) {
        true => format!("; for a day, `meros volume reinstate {id}` brings it back"),
        false => String::new(),
    }
}

pub(super) async fn reinstate(Reinstate { id, replace, place }: Reinstate) -> Result<(), Failure> {
    let (key, entry) = find_in_trash(&place, &id).await?;
    let volumes = Objects::new(&place.cluster.master, Volume::KIND, Some(key.namespace.clone()));
    let replaced = volumes.get(&key.name).await.ok().and_then(|it| it.named_volume());
    send(&place, &key, &CopyOrder::Reinstate { id: entry.status.id, replace }).await?;
    print_discarded(replaced.iter().flat_map(Named::candidates));
    until_usable(&volumes, &key).await?;
    outln!("{key} is reinstated");
    Ok(())
}

pub(super) async fn choose(Choose { name, copy, place }: Choose) -> Result<(), Failure> {
    let volumes = place.objects(Volume::KIND);
    let object = volumes.get(&name).await?;
    let (key, (chosen, others)) = (&object.key, find_candidate(&object, &copy)?);
    let (id, disk) = (chosen.copy.id.clone(), Some(chosen.agent.disk.clone()));
    send(&place, key, &CopyOrder::Choose { id, disk }).await?;
    print_discarded(others.into_iter());
    until_usable(&volumes, key).await?;
    outln!("{key} has the copy {}", chosen.copy.id);
    Ok(())
}

/// The one copy in a volume's conflict that has this id or host name, and the others.
pub(super) fn find_candidate(
    object: &Object,
    wanted: &str,
) -> Result<(Found, Vec<Found>), Failure> {
    let (key, volume) = (&object.key, object.named_volume().unwrap_or_default());
    if volume.status.conflict.is_none() {
        return Err(Failure::new(format!("the {key} has no conflict between copies")));
    }
    let is_meant = |found: &Found| is_id(&found.copy.id, wanted) || found.agent.hostname == wanted;
    let (meant, others): (Vec<_>, Vec<_>) = volume.candidates().into_iter().partition(is_meant);
    match <[Found; 1]>::try_from(meant) {
        Ok([found]) => Ok((found, others)),
        Err(meant) => {
            Err(Failure::new(format!("'{wanted}' means {} copies of the {key}", meant.len()))
                .hint(format!("`meros why {}` lists them", key.title())))
        }
    }
}

/// The one entry with this id, or of the volume with this name in the place's namespace.
pub(super) async fn find_in_trash(
    place: &Place,
    wanted: &str,
) -> Result<(Key, Discarded), Failure> {
    let mut all = all_in_trash(place).await?;
    let named = Key::of::<Volume>(place.namespace(), wanted);
    all.retain(|(key, entry)| is_id(&entry.status.id, wanted) || *key == named);
    let what = match <[_; 1]>::try_from(all) {
        Ok([found]) => return Ok(found),
        Err(none) if none.is_empty() => format!("the trash has no copy '{wanted}'"),
        Err(several) => {
            format!("'{wanted}' means {} copies in the trash: give an id", several.len())
        }
    };
    Err(Failure::new(what).hint("`meros volume list --removed` shows it"))
}

async fn all_in_trash(place: &Place) -> Result<Vec<(Key, Discarded)>, Failure> {
    let all = Objects::new(&place.cluster.master, VolumeDeletion::KIND, None).all().await?;
    Ok(all.iter().filter_map(Object::discarded).collect())
}

async fn send(place: &Place, volume: &Key, order: &CopyOrder) -> Result<(), Failure> {
    let (master, path) = (Api::master(&place.cluster.master), path_of(volume, "/copies"));
    master.call(Method::POST, &path, Some(&json!(order))).await.map(drop)
}

async fn until_usable(volumes: &Objects, key: &Key) -> Result<(), Failure> {
    let usable = volumes.until(&key.name, |it| (!it.volume_status().reinstating).then_some(()));
    tokio::time::timeout(AGENT_WAIT_MAX, usable).await.map_err(|_| {
        Failure::new(format!("the agent of the {key} has not taken it out of the trash yet"))
            .hint("it does so once it is connected")
    })?
}

fn print_discarded(copies: impl Iterator<Item = Found>) {
    for Found { agent, copy } in copies.filter(|found| found.copy.spec.is_directory()) {
        outln!("the copy {} on {} is in the trash for a day", copy.id, escape(&agent.hostname));
    }
}

fn describe(volume: &Key, entry: &Discarded) -> String {
    format!("the copy {} of {}", entry.status.id, volume.title())
}

fn is_id(id: &str, given: &str) -> bool {
    id == given || given.len() >= ID_CHARS_MIN && id.starts_with(given)
}

fn path_of(volume: &Key, below: &str) -> String {
    format!("/objects/volumes/{}{below}?namespace={}", volume.name, encoded(&volume.namespace))
}
