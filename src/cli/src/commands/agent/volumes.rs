//! Persistent volumes that an operator creates on an agent's reserved disk, for any framework of the role.

use meros_cli_shared::cluster::reservations::{as_request, name, size, without_volume};
use meros_cli_shared::cluster::which::Which;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::terminal::escape;
use meros_draft::units;
use meros_proto::v1::Resource;
use meros_proto::v1::resource::disk_info::Persistence;
use meros_proto::v1::value::Scalar;
use meros_proto::v1::volume::Mode;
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
        let found = details.volumes().find(|it| name(it) == volume.name);
        found.map(as_request).ok_or_else(|| {
            Failure::new(format!("agent {} has no volume {}", agent.title(), volume.name))
                .hint(format!("`meros agent show {}` lists its volumes", agent.id))
        })
    };
    let (call, mut message, done) = match &verb {
        Verb::CreateVolume { role, size: wanted, path, principal, .. } => {
            let mut reserved = details.by_role.get(role).into_iter().flatten();
            let free = reserved
                .find(|it| it.name() == "disk" && name(it).is_empty() && size(it) >= *wanted);
            let mut disk = free.map(as_request).ok_or_else(|| {
                Failure::new(format!(
                    "role {role} has no {} MiB of reserved disk left there",
                    number(*wanted)
                ))
                .hint("`meros agent reserve` reserves it")
            })?;
            disk.scalar = Some(Scalar { value: Some(*wanted) });
            let principal = super::reserve::principal(&master, principal.as_ref()).await;
            let info = disk.disk.get_or_insert_default();
            info.persistence = Some(Persistence { id: Some(volume.name.clone()), principal });
            let path = path.as_ref().unwrap_or(&volume.name);
            let mount = info.volume.insert(Default::default());
            mount.container_path = Some(path.clone());
            mount.set_mode(Mode::Rw);
            ("create_volumes", json!({"volumes": [disk]}), "created")
        }
        Verb::ResizeVolume { size: wanted, .. } => match resizing(&existing()?, *wanted) {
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

fn resizing(volume: &Resource, wanted: f64) -> Option<(&'static str, Value)> {
    let difference = Scalar { value: Some((wanted - size(volume)).abs()) };
    if wanted <= size(volume) {
        let is_smaller = wanted < size(volume);
        return is_smaller
            .then(|| ("shrink_volume", json!({"volume": volume, "subtract": difference})));
    }
    let addition = Resource { scalar: Some(difference), ..without_volume(volume) };
    Some(("grow_volume", json!({"volume": volume, "addition": addition})))
}
