//! What differs among the tasks of one definition: Swarm's templates, and the volumes of numbers.
//!
//! Agents of Mesos name no architecture, so `{{.Node.Platform.Architecture}}` is empty on them.

use std::borrow::Cow;

use meros_proto::placeholders::Field;

use crate::apps::{RunSpec, VolumeSource};
use crate::instances::{Instance, Task};

/// The definition from which `task`, the next one of `instance`, is described.
pub(crate) fn expanded<'a>(instance: &'a Instance, task: &Task) -> Cow<'a, RunSpec> {
    let mut spec = with_placeholders(instance, task);
    if instance.number().is_some() && spec.has_named_volumes() {
        for volume in spec.to_mut().container.iter_mut().flat_map(|it| &mut it.volumes) {
            if let VolumeSource::Named(named) = &mut volume.source {
                named.name = named.name_for(instance.number());
            }
        }
    }
    spec
}

fn with_placeholders<'a>(instance: &'a Instance, task: &Task) -> Cow<'a, RunSpec> {
    let Instance { id, spec, incarnation, .. } = instance;
    if !spec.has_templates() {
        return Cow::Borrowed(&**spec);
    }
    let (name, agent) = (spec.id.safe(), &task.agent);
    let slot = instance.slot.map_or_else(|| agent.id.to_string(), |it| it.to_string());
    // The whole id is too long for a host name.
    let short_id = format!("{:.8}-{incarnation}", id.uuid());
    Cow::Owned(spec.expanded(|field| match field {
        Field::ServiceId | Field::ServiceName => name.clone(),
        Field::ServiceLabel(key) => spec.labels.get(key).cloned().unwrap_or_default(),
        Field::NodeId => agent.id.to_string(),
        Field::NodeHostname => agent.hostname.clone(),
        Field::NodeOs => "linux".to_owned(),
        Field::NodeArchitecture => {
            let architecture = agent.runtimes.as_ref().and_then(|it| it.architecture());
            as_by_uname(architecture.unwrap_or_default()).to_owned()
        }
        Field::TaskId => short_id.clone(),
        Field::TaskName => format!("{name}.{slot}.{short_id}"),
        Field::TaskSlot => slot.clone(),
    }))
}

/// Swarm has the kernel's names, and agents have those of images.
fn as_by_uname(architecture: &str) -> &str {
    match architecture {
        "amd64" => "x86_64",
        "arm64" => "aarch64",
        same => same,
    }
}
