//! `meros volume move`. It begins a move and waits for its end. The agents do the rest, also without the command.

use std::time::Duration;

use meros_cli_shared::cluster::agents::{Agent, State};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, Place};
use meros_cli_shared::output::print::with_progress;
use meros_cli_shared::output::terminal::escape;
use meros_draft::units;
use meros_objects::kinds::volume::{Move, MoveOrder, Status, Volume};
use meros_objects::{Object, Spec};
use serde_json::json;

use super::archives::choose;
use super::groups::{self, Group};

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Volumes of one agent. Those that an app or pod uses with them move too
    #[arg(required = true)]
    names: Vec<String>,
    /// The id or host name of the agent that gets them
    #[arg(long, value_name = "AGENT", required_unless_present = "cancel")]
    to: Option<String>,
    /// How long the old agent keeps its copy, which no task gets again [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    keep: Option<Duration>,
    /// Move them even if their instances can't run on that agent
    #[arg(long)]
    force: bool,
    /// Don't wait until they have moved
    #[arg(long)]
    no_wait: bool,
    /// End an unfinished move. The volume stays where it is, and its tasks run there
    #[arg(long, conflicts_with_all = ["to", "keep", "force", "no_wait"])]
    cancel: bool,
    #[command(flatten)]
    place: Place,
}

const KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);

/// The move of a group, which the masters have accepted.
pub(super) struct Begun {
    volumes: Objects,
    names: Vec<String>,
    /// That of the first one after the move.
    generation: u64,
    title: String,
    /// Its id, and its title.
    target: (String, String),
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let (place, volumes) = (&flags.place, flags.place.objects(Volume::KIND));
    let Some(to) = &flags.to else { return cancel_named(&volumes, &flags.names).await };
    let (target, mut source) = (choose(place, Some(to)).await?, None);
    for name in &flags.names {
        let volume = volumes.get(name).await?;
        let (key, status) = (&volume.key, volume.volume_status());
        let home = status.agent.unwrap_or_default().id;
        let why = if !volume.spec().is_some_and(|it: Volume| it.is_directory()) {
            format!("the {key} has a driver or options: only a directory of an agent can be moved")
        } else if status.generation == 0 {
            format!("no agent has data of the {key}")
        } else if let Some(other) = status.moving.filter(|it| it.to.id != target.id) {
            format!("the {key} is being moved to {} already: --cancel ends that", other.target())
        } else if home == target.id {
            outln!("{key} is on agent {} already", escape(&target.title()));
            continue;
        } else if *source.get_or_insert_with(|| home.clone()) != home {
            "the volumes are on several agents: move those of each by themselves".to_owned()
        } else {
            continue;
        };
        return Err(Failure::new(why));
    }
    let Some(source) = source else { return Ok(()) };
    if !matches!(target.state(), State::Active | State::DockerDown) {
        return Err(Failure::new(format!("the agent {} takes no tasks", target.title()))
            .hint("`meros agent list` shows its state"));
    }
    choose(place, Some(&source)).await.map_err(|it| it.about("the data is out of reach"))?;
    let mut all = groups::on_agent(&place.cluster.marathon, &source, &volumes.all().await?).await;
    let group = groups::take_joined(&mut all, place.namespace(), &flags.names);
    let group = group.ok_or_else(|| Failure::new("the volume was moved or removed meanwhile"))?;
    if let Some(why) = group.objection(&target).filter(|_| !flags.force) {
        return Err(Failure::new(why).hint("with --force the volume moves, and its instances wait"));
    }
    let begun = Begun::begin(&place.cluster.master, &group, &target, flags.keep, false).await?;
    if flags.no_wait {
        return Ok(());
    }
    with_progress("copying", begun.until(|it| it.stops_tasks)).await?;
    with_progress("stopping the tasks, and copying the rest", begun.finish()).await
}

async fn cancel_named(volumes: &Objects, names: &[String]) -> Result<(), Failure> {
    let mut moves = Vec::new();
    for name in names {
        let volume = volumes.get(name).await?;
        let none = || Failure::new(format!("the {} is not being moved", volume.key));
        moves.push((name, volume.volume_status().moving.ok_or_else(none)?.id));
    }
    for (name, id) in moves {
        cancel(volumes, name, &id).await?;
    }
    Ok(())
}

pub(super) async fn cancel(volumes: &Objects, name: &str, id: &str) -> Result<(), Failure> {
    let volume = volumes.post(name, "move", &json!(MoveOrder::Cancel { id: id.into() })).await?;
    if volume.volume_status().id == id {
        return Err(Failure::new(format!("the move of the {} has finished meanwhile", volume.key)));
    }
    outln!("the move of the {} is cancelled", volume.key);
    Ok(())
}

impl Begun {
    pub(super) async fn begin(
        master: &str,
        group: &Group,
        target: &Agent,
        keep: Option<Duration>,
        waits_for_tasks: bool,
    ) -> Result<Self, Failure> {
        let volumes = Objects::new(master, Volume::KIND, Some(group.namespace.clone()));
        let keep_seconds = units::seconds(keep.unwrap_or(KEPT_FOR)).try_into().unwrap_or(u32::MAX);
        let (agent, with) = (target.id.clone(), Vec::from_iter(group.names.clone()));
        let first = with[0].clone();
        let order = MoveOrder::Begin { agent, keep_seconds, with, waits_for_tasks };
        let status = volumes.post(&first, "move", &json!(order)).await?.volume_status();
        let generation = status.generation + u64::from(status.moving.is_some());
        let (title, shown) = (group.title(), escape(&target.title()).to_string());
        outln!("moving the {title} to agent {shown}");
        let names = Vec::from_iter(group.names.clone());
        Ok(Self { volumes, names, generation, title, target: (target.id.clone(), shown) })
    }

    /// Waits until all volumes have come this far, or have moved.
    pub(super) async fn until(&self, is_reached: fn(&Move) -> bool) -> Result<(), Failure> {
        let own_move =
            |it: &Object| it.volume_status().moving.filter(|it| it.to.id == self.target.0);
        for name in &self.names {
            self.volumes
                .until(name, |it| own_move(it).as_ref().is_none_or(is_reached).then_some(()))
                .await?;
        }
        // They switch together, and may have moved on since.
        let first = self.volumes.until(&self.names[0], |it| Some(it.clone())).await?;
        let Status { generation, move_failure, .. } = first.volume_status();
        if generation >= self.generation || own_move(&first).is_some() {
            return Ok(());
        }
        let why = move_failure.unwrap_or_else(|| "another command has cancelled it".to_owned());
        Err(Failure::new(format!(
            "the move of the {} to agent {} has failed: {why}",
            self.title, self.target.1
        ))
        .hint("the volume stays where it was"))
    }

    pub(super) async fn finish(&self) -> Result<(), Failure> {
        self.until(|_| false).await?;
        let verb = if self.names.len() > 1 { "are" } else { "is" };
        outln!("{} {verb} moved to agent {}", self.title, self.target.1);
        Ok(())
    }
}
