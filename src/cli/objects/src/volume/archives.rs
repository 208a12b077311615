//! `meros volume export` and `import`. The master gives a grant, with which the agent claims the volume.

use std::fs::File;
use std::io::{self, BufReader, IsTerminal as _, Write};
use std::path::Path;
use std::rc::Rc;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::{PIECE_BYTES, Session, Transfer};
use meros_cli_shared::cluster::agents::{Agent, Agents, State};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Place;
use meros_cli_shared::output::print::with_progress;
use meros_cli_shared::output::raw;
use meros_cli_tasks::cp::{decompress, next, send_archive};
use meros_objects::kinds::volume::{Found, Home, Volume};
use meros_objects::{Key, Spec};
use meros_proto::ids::ContainerId;
use meros_runtime::whole_file::sync_folder;
use meros_sdk::http::StatusCode;
use serde_json::json;

use super::trash;

#[derive(Debug, clap::Args)]
pub struct Export {
    /// The volume's name
    name: String,
    /// The archive to write, or - for standard output
    file: String,
    /// Export a copy in the trash. NAME may be its id in `meros volume list --removed`
    #[arg(long)]
    removed: bool,
    /// Export this copy of a volume with a conflict: the beginning of its id, or its agent's host name
    #[arg(long, conflicts_with = "removed")]
    copy: Option<String>,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, clap::Args)]
pub struct Import {
    /// The volume's name. It is created if it is missing
    name: String,
    /// The archive, which may be compressed with gzip, or - for standard input
    file: String,
    /// The id or host name of the agent that gets the data [default: the only active one]
    #[arg(long)]
    agent: Option<String>,
    /// Don't shift the owners by the agent's --userns-remap: for containers of Docker, and tasks without an image
    #[arg(long)]
    host_owners: bool,
    #[command(flatten)]
    place: Place,
}

pub(super) async fn export(
    Export { name, file, removed, copy, place }: Export,
) -> Result<(), Failure> {
    if file == "-" && io::stdout().is_terminal() {
        return Err(
            Failure::new("standard output is a terminal").hint("name a file, or redirect it")
        );
    }
    let (title, mut archive) = if removed {
        let (key, entry) = trash::find_in_trash(&place, &name).await?;
        open_copy(&key, (&entry.status.id, &entry.agent), &place).await?
    } else if let Some(wanted) = copy {
        let volume = place.objects(Volume::KIND).get(&name).await?;
        let (Found { agent, copy }, _) = trash::find_candidate(&volume, &wanted)?;
        open_copy(&volume.key, (&copy.id, &agent), &place).await?
    } else {
        open_volume(&name, &place).await?
    };
    if file == "-" {
        while let Some(piece) = next(&mut archive, &title).await? {
            raw::print(piece.as_ref())?;
        }
        return Ok(());
    }
    with_progress("exporting", save(archive, &title, &file)).await?;
    outln!("{title} is exported to {file}");
    Ok(())
}

/// Returns its title, and its archive.
async fn open_volume(name: &str, place: &Place) -> Result<(String, Transfer), Failure> {
    let volume = place.objects(Volume::KIND).get(name).await?;
    let (status, title) = (volume.volume_status(), volume.key.to_string());
    let home = status
        .agent
        .filter(|_| status.generation > 0)
        .ok_or_else(|| Failure::new(format!("no agent has data of the {title}")))?;
    let agent = choose(place, Some(&home.id)).await?;
    Ok((title, open("volume-out", name, &agent, place, &[]).await?.1))
}

/// The same for a copy that no task can have, so that it needs no claim.
async fn open_copy(
    volume: &Key,
    (id, home): (&str, &Home),
    place: &Place,
) -> Result<(String, Transfer), Failure> {
    if home.id.is_empty() {
        return Err(Failure::new(format!("no agent has that copy of the {volume}")));
    }
    let session = session_on(&choose(place, Some(&home.id)).await?)?;
    let query = [("namespace", &*volume.namespace), ("name", &*volume.name), ("copy", id)];
    Ok((format!("copy {id} of the {volume}"), session.open("volume-out", &query).await?))
}

/// A regular file is replaced only by a complete archive.
async fn save(mut archive: Transfer, title: &str, name: &str) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::new(format!("write {name}: {error}"));
    let path =
        Path::new(name).canonicalize().or_else(|_| std::path::absolute(name)).map_err(failed)?;
    if Path::new(name).metadata().is_ok_and(|it| !it.is_file()) {
        return Err(
            Failure::new(format!("{name} is no regular file")).hint("- means standard output")
        );
    }
    let mut new = tempfile::NamedTempFile::new_in(path.with_file_name("")).map_err(failed)?;
    while let Some(piece) = next(&mut archive, title).await? {
        new.write_all(piece.as_ref()).map_err(failed)?;
    }
    new.as_file().sync_all().map_err(failed)?;
    new.persist(&path).map_err(|it| it.error).and_then(|_| sync_folder(&path)).map_err(failed)
}

pub(super) async fn import(
    Import { name, file, agent, host_owners, place }: Import,
) -> Result<(), Failure> {
    let input = (file != "-").then(|| File::open(&file)).transpose();
    let input = input.map_err(|error| Failure::new(format!("read {file}: {error}")))?;
    let volumes = place.objects(Volume::KIND);
    let existing = match volumes.get(&name).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => None,
        found => Some(found?),
    };
    let home = existing.as_ref().and_then(|it| it.volume_status().agent).map(|it| it.id);
    let agent = choose(&place, agent.or(home).as_deref()).await?;
    if agent.state() == State::NoResources {
        return Err(Failure::new(
            "the agent has no resources, so no task could use the volume there",
        ));
    }
    let title = match &existing {
        Some(volume) => volume.key.to_string(),
        None => volumes.create(&name, json!({})).await?.key.to_string(),
    };
    let options = [("host_owners", if host_owners { "true" } else { "false" })];
    let write = move |writer| match input {
        Some(file) => decompress(BufReader::with_capacity(PIECE_BYTES, file), writer),
        None => decompress(io::stdin().lock(), writer),
    };
    let sending = async {
        let (session, outcome) = open("volume-in", &name, &agent, &place, &options).await?;
        with_progress("importing", send_archive(&session, outcome, &title, write)).await
    };
    if let Err(failure) = sending.await {
        // An empty volume of the name would tell Marathon that an app may start empty.
        if existing.is_none() && volumes.delete(&name).await.is_ok() {
            return Err(failure);
        }
        return Err(failure.or_hint("repeat the import before a task uses the volume"));
    }
    outln!(
        "{title} is imported on agent {}",
        meros_cli_shared::output::terminal::escape(&agent.title())
    );
    Ok(())
}

/// The connected agent of this name, or else the only active one.
pub(super) async fn choose(place: &Place, name: Option<&str>) -> Result<Agent, Failure> {
    let mut agents = Agents::of(&Api::master(&place.cluster.master)).await?.slaves;
    agents.retain(|it| match name {
        Some(name) => it.names().contains(&name) && it.state() != State::Disconnected,
        None => matches!(it.state(), State::Active | State::DockerDown),
    });
    let what = match (<[Agent; 1]>::try_from(agents), name) {
        (Ok([agent]), _) => return Ok(agent),
        (Err(none), Some(name)) if none.is_empty() => {
            format!("the agent {name} is not connected, or unknown")
        }
        (Err(none), None) if none.is_empty() => "no agent is active".to_owned(),
        (Err(several), _) => {
            let flag = if name.is_some() { "" } else { " with --agent" };
            format!("{} agents could get the data: give one's id{flag}", several.len())
        }
    };
    Err(Failure::new(what).hint("`meros agent list` shows them"))
}

async fn open(
    kind: &str,
    name: &str,
    agent: &Agent,
    place: &Place,
    options: &[(&str, &str)],
) -> Result<(Session, Transfer), Failure> {
    let grant = place.objects(Volume::KIND).grant(name, &agent.id).await?;
    let session = session_on(agent)?;
    let query = [&[("name", name), ("grant", grant.as_str())][..], options].concat();
    let transfer = session.open(kind, &query).await?;
    Ok((session, transfer))
}

fn session_on(agent: &Agent) -> Result<Session, Failure> {
    let parent = ContainerId::parse("volumes").expect("it is plain");
    Session::inside(&Rc::new(agent.api().without_timeout()), &parent)
}
