//! `meros volume resize`. It changes the size in the volume's spec, and reports what the agents make of that.

use std::time::Duration;

use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Place;
use meros_cli_shared::output::terminal::escape;
use meros_draft::units;
use meros_objects::Spec;
use meros_objects::kinds::volume::csi::{Resize, ResizeStep};
use meros_objects::kinds::volume::{Status, Volume};
use serde_json::json;

use super::settings::set_in_spec;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// The volume's name
    name: String,
    /// Its new size, such as 20g
    #[arg(value_parser = units::mebibytes)]
    size: f64,
    /// How long to wait for its driver
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = units::duration)]
    timeout: Duration,
    #[command(flatten)]
    place: Place,
}

pub(super) async fn run(Flags { name, size, timeout, place }: Flags) -> Result<(), Failure> {
    let (volumes, size) = (place.objects(Volume::KIND), size.ceil() as u64);
    let title = set_in_spec(&volumes, &name, "size", json!(size)).await?.key.to_string();
    let ended = volumes.until(&name, |it| outcome(&title, &it.volume_status(), size));
    let late = |_| {
        Failure::new(format!("the {title} isn't resized yet")).hint(
            "that goes on once its driver answers on an agent that reaches it: see `meros plugin ls`",
        )
    };
    let outcome = tokio::time::timeout(timeout, ended).await.map_err(late)??;
    outln!("{}", outcome?);
    Ok(())
}

/// `None`: an agent has yet to do its part.
fn outcome(title: &str, status: &Status, size: u64) -> Option<Result<String, Failure>> {
    let Some(state) = &status.csi else {
        return Some(Ok(format!(
            "{title} is noted with {size} MiB; its storage is unchanged, and a directory is limited to that where quotas are enforced"
        )));
    };
    let Some(volume) = &state.volume else {
        return Some(Ok(format!(
            "{title} has no storage yet, and gets {size} MiB with its first task"
        )));
    };
    let has = match volume.bytes {
        0 => format!("{title} has its old size"),
        bytes => format!("{title} has {} MiB", bytes >> 20),
    };
    Some(match &state.resize {
        None => Ok(has),
        Some(_) if state.due_resize(&status.claims).is_some() => return None,
        Some(Resize { error: Some(why), step, .. }) => {
            let part = if *step == ResizeStep::Node { "its file system" } else { "it" };
            Err(Failure::new(format!("the {has}, and {part} hasn't grown: {}", escape(why)))
                .hint("repeat this command to try again"))
        }
        Some(Resize { step: ResizeStep::Node, .. }) => {
            Ok(format!("{has}; its file system grows when its next task starts"))
        }
        Some(_) => {
            Err(Failure::new(format!("the {has}: its driver can't expand it while it is in use"))
                .hint(format!(
                    "it grows to {size} MiB once it is unused: stop its tasks until then"
                )))
        }
    })
}

/// Follows a volume's state in a list.
pub(super) fn remark(status: &Status) -> &'static str {
    match status.csi.as_ref().and_then(|it| it.resize.as_ref()) {
        Some(Resize { error: Some(_), .. }) => ", resize failed",
        Some(_) => ", resize pending",
        None => "",
    }
}
