//! `meros volume move`. It orders the steps at the master, and passes the data between the two agents.
//!
//! It keeps no state, so it can be repeated. After a failure it cancels the move, so that the tasks run again.

use std::time::Duration;

use meros_draft::units;
use meros_objects::kinds::volume::{MoveOrder, Status, Volume};
use meros_objects::{Key, Spec};
use serde_json::json;
use tokio::io::{AsyncWriteExt, duplex};

use super::archives::{choose, open};
use crate::client::session::{PIECE_BYTES, Session, Transfer};
use crate::cluster::agents::{Agent, State};
use crate::commands::objects::Place;
use crate::failure::Failure;
use crate::output::print::with_progress;
use crate::output::terminal::escape;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The volume's name
    name: String,
    /// The id or host name of the agent that gets it
    #[arg(long, value_name = "AGENT", required_unless_present = "cancel")]
    to: Option<String>,
    /// How long the old agent keeps its copy, which no task gets again
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = units::duration)]
    keep: Duration,
    /// End an unfinished move. The volume stays where it is, and its tasks run there
    #[arg(long, conflicts_with_all = ["to", "keep"])]
    cancel: bool,
    #[command(flatten)]
    place: Place,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let (name, place) = (&flags.name, &flags.place);
    let status = place.objects(Volume::KIND).get(name).await?.volume_status();
    let title = Key::of::<Volume>(place.namespace(), name);
    let Some(to) = &flags.to else {
        let none = || Failure::new(format!("the {title} is not being moved"));
        let id = status.moving.ok_or_else(none)?.id;
        if flags.order(MoveOrder::Cancel { id: id.clone() }).await?.id == id {
            return Err(Failure::new(format!("the move of the {title} has finished meanwhile")));
        }
        outln!("the move of the {title} is cancelled");
        return Ok(());
    };
    let target = choose(place, Some(to)).await?;
    let shown = escape(&target.title()).to_string();
    let home = status.agent.map(|it| it.id);
    if home.as_ref() == Some(&target.id) && status.moving.is_none() {
        outln!("{title} is on agent {shown} already");
        return Ok(());
    }
    if !matches!(target.state(), State::Active | State::DockerDown) {
        return Err(Failure::new(format!("the agent {shown} takes no tasks"))
            .hint("`meros agent list` shows its state"));
    }
    let home = home.ok_or_else(|| Failure::new(format!("no agent has data of the {title}")))?;
    let source = choose(place, Some(&home)).await?;
    let keep_seconds = units::seconds(flags.keep).try_into().unwrap_or(u32::MAX);
    let begun = flags.order(MoveOrder::Begin { agent: target.id.clone(), keep_seconds }).await?;
    let moving = begun.moving.ok_or_else(|| Failure::new("the master has begun no move"))?;
    let (id, agents) = (moving.id, [&source, &target]);
    let steps = async {
        if !moving.stops_tasks {
            with_progress("copying", flags.round(agents)).await?;
            flags.order(MoveOrder::Stop { id: id.clone() }).await?;
        }
        with_progress("stopping its tasks, and copying the rest", flags.round(agents)).await
    };
    let failure = steps.await.err().unwrap_or_else(|| Failure::new("the move was interrupted"));
    // This changes nothing after the switch, so its answer says where the volume is.
    match flags.order(MoveOrder::Cancel { id: id.clone() }).await {
        Ok(status) if status.id == id => outln!("{title} is moved to agent {shown}"),
        Ok(_) => {
            return Err(failure.hint("the move is cancelled, and the volume stays where it was"));
        }
        Err(unanswered) => {
            let what = format!("{}; then: {}", failure.what(), unanswered.what());
            return Err(Failure::new(what)
                .hint("its tasks may be stopped: repeat this command, or run it with --cancel"));
        }
    }
    Ok(())
}

impl Flags {
    async fn order(&self, order: MoveOrder) -> Result<Status, Failure> {
        let volumes = self.place.objects(Volume::KIND);
        Ok(volumes.post(&self.name, "move", &json!(order)).await?.volume_status())
    }

    /// The one that begins after the tasks were stopped ends with the switch.
    async fn round(&self, [source, target]: [&Agent; 2]) -> Result<(), Failure> {
        let (sender, data) = open("volume-source", &self.name, source, &self.place).await?;
        let (receiver, wishes) = open("volume-target", &self.name, target, &self.place).await?;
        tokio::try_join!(pass(target, wishes, &sender), pass(source, data, &receiver)).map(drop)
    }
}

/// Makes an agent's output the input of the other's session, in pieces that are worth a request.
async fn pass(from: &Agent, mut output: Transfer, to: &Session) -> Result<(), Failure> {
    let (mut writer, reader) = duplex(PIECE_BYTES);
    let failed = |it: Failure| Failure::new(format!("on agent {}: {}", from.title(), it.what()));
    let reading = async move {
        while let Some(piece) = output.next().await.map_err(failed)? {
            writer.write_all(piece.as_ref()).await.map_err(|it| Failure::new(it.to_string()))?;
        }
        Ok(())
    };
    tokio::try_join!(reading, to.send_all(reader))?;
    to.end_input().await
}
