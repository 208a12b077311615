//! Persistent volumes that an operator creates on an agent's reserved disk, for any framework of the role.

use meros_cli_shared::cluster::reservations::{all, as_request, name, size, without_volume};
use meros_cli_shared::cluster::which::Which;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::items;
use meros_draft::units;
use serde_json::{Value, json};

#[derive(Debug, clap::Subcommand)]
#[expect(clippy::enum_variant_names, reason = "they are the names of the verbs")]
pub(crate) enum Verb {
    /// Create a persistent volume on disk that is reserved for a role
    CreateVolume {
        #[command(flatten)]
        volume: Volume,
        /// The role that the disk is reserved for
        #[arg(long)]
        role: String,
        /// Its size, such as 10g
        #[arg(long, value_parser = units::mebibytes)]
        size: f64,
        /// Where tasks find it, relative to their sandbox [default: its name]
        #[arg(long)]
        path: Option<String>,
        /// The principal of the volume [default: yours]
        #[arg(long)]
        principal: Option<String>,
    },
    /// Grow or shrink a persistent volume that no task uses
    ResizeVolume {
        #[command(flatten)]
        volume: Volume,
        /// Its new size, such as 20g
        #[arg(long, value_parser = units::mebibytes)]
        size: f64,
    },
    /// Delete a persistent volume that no task uses, with its data. The disk stays reserved
    RemoveVolume(Volume),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Volume {
    #[command(flatten)]
    which: Which,
    /// The volume's persistence id, as `meros agent show` lists it
    name: String,
}

pub(super) async fn run(verb: Verb) -> Result<(), Failure> {
    let (Verb::CreateVolume { volume, .. }
    | Verb::ResizeVolume { volume, .. }
    | Verb::RemoveVolume(volume)) = &verb;
    let master = volume.which.master();
    let agent = volume.which.find(&master).await?;
    let details = super::details(&master, &agent).await?;
    let existing = || {
        let found = all(&details).find(|it| name(it) == volume.name);
        found.map(as_request).ok_or_else(|| {
            Failure::new(format!("agent {} has no volume {}", agent.title(), volume.name))
                .hint(format!("`meros agent show {}` lists its volumes", agent.id))
        })
    };
    let (call, mut message, done) = match &verb {
        Verb::CreateVolume { role, size: wanted, path, principal, .. } => {
            let mut reserved = items(&details["reserved_resources_full"][role]);
            let free = reserved
                .find(|it| it["name"] == "disk" && name(it).is_empty() && size(it) >= *wanted);
            let mut disk = free.map(as_request).ok_or_else(|| {
                Failure::new(format!(
                    "role {role} has no {} MiB of reserved disk left there",
                    number(*wanted)
                ))
                .hint("`meros agent reserve` reserves it")
            })?;
            disk["scalar"] = json!({"value": wanted});
            let principal = super::reserve::principal(&master, principal.as_ref()).await;
            disk["disk"]["persistence"] = json!({"id": volume.name, "principal": principal});
            let path = path.as_ref().unwrap_or(&volume.name);
            disk["disk"]["volume"] = json!({"container_path": path, "mode": "RW"});
            ("create_volumes", json!({"volumes": [disk]}), "created")
        }
        Verb::ResizeVolume { size: wanted, .. } => match resizing(existing()?, *wanted) {
            Some((call, message)) => (call, message, "resized"),
            None => {
                outln!("volume {} has that size", escape(&volume.name));
                return Ok(());
            }
        },
        Verb::RemoveVolume(_) => {
            let message = json!({"volumes": [existing()?]});
            volume
                .which
                .confirmation
                .ask_or_warn(&format!("this deletes the data in {}", volume.name))?;
            ("destroy_volumes", message, "removed")
        }
    };
    message["agent_id"] = json!({"value": agent.id});
    master.operator_call(call, message).await?;
    outln!("volume {} of agent {} is {done}", escape(&volume.name), agent.id);
    Ok(())
}

fn resizing(volume: Value, wanted: f64) -> Option<(&'static str, Value)> {
    let difference = json!({"value": (wanted - size(&volume)).abs()});
    if wanted <= size(&volume) {
        let is_smaller = wanted < size(&volume);
        return is_smaller
            .then(|| ("shrink_volume", json!({"volume": volume, "subtract": difference})));
    }
    let mut addition = without_volume(&volume);
    addition["scalar"] = difference;
    Some(("grow_volume", json!({"volume": volume, "addition": addition})))
}
