//! Refuses the changes after which an instance could not go on with its state.

use std::path::Path;

use meros_objects::kinds::volume::Volume;

use super::home_of_volume;
use crate::apps::RunSpec;
use crate::changes::Draft;
use crate::instances::Instance;
use crate::output::{ChangeError, Violation};
use crate::state::Marathon;
use crate::volumes::state;

/// Undoing a deployment is always possible.
pub(super) fn validate(marathon: &Marathon, draft: &Draft) -> Result<(), ChangeError> {
    let put = draft.put.iter().filter_map(|(id, _)| draft.root.apps.get(id));
    for new in put.filter(|new| draft.undoes.is_none() && state::has_any(marathon, &new.id)) {
        let is_changed = marathon.root.apps.get(&new.id).is_none_or(|old| old.config_differs(new));
        // After a restore, the stored definition may not be the one that runs.
        if !is_changed || new.is_stateless() || marathon.strays.holds(&new.id) {
            continue;
        }
        let mut staying = marathon.instances.of(&new.id).filter(|instance| {
            instance.number().is_none_or(|number| number < new.instances.max(1))
        });
        if let Some((path, why)) = staying.find_map(|instance| obstacle(marathon, instance, new)) {
            let why = format!("{why}. To give its files up, add the label MEROS_STATELESS=true");
            return Err(ChangeError::Invalid(vec![Violation::new(path, why)]));
        }
    }
    Ok(())
}

/// The field of `new` that would part an instance from its state, and why.
fn obstacle(
    marathon: &Marathon,
    instance: &Instance,
    new: &RunSpec,
) -> Option<(&'static str, String)> {
    let (app, host) = (&new.id, instance.state_host.as_ref()?);
    let (agent, host) =
        (marathon.agents.get(&host.id).and_then(|known| known.agent.as_ref()), &host.hostname);
    if new.runs_revisions_side_by_side() {
        let why = format!("{app} has data on {host}, which two revisions can't use side by side");
        return Some(("/rollout", why));
    }
    let rules = marathon.queue.known_rules_of(new);
    let alone = rules.neighbours(std::iter::empty());
    if agent.is_some_and(|agent| rules.broken(agent, &alone).is_some()) {
        return Some(("/constraints", format!("they exclude {host}, where {app} has its data")));
    }
    if let Some((name, home)) = distant_volume(marathon, instance, new) {
        let why = format!(
            "the volume {name} is on {home}, and {app} has its data on {host}: first run `meros volume move \
             {name} --to {host}`"
        );
        return Some(("/container/volumes", why));
    }
    if !instance.has_image_data(&instance.spec) {
        return None;
    }
    let runtimes = agent.and_then(|agent| agent.runtimes.as_ref());
    if instance.spec.docker().is_some() != new.docker().is_some()
        && runtimes.is_none_or(|runtimes| runtimes.has_daemon())
    {
        let why = format!("the other runtime on {host} lacks the files in the VOLUMEs of {app}");
        return Some(("/container/type", why));
    }
    if let Some(name) = lost_container(&instance.spec, new) {
        let why = format!("the files in the VOLUMEs of {app} belong to the container name {name}");
        return Some(("/containers", why));
    }
    if let Some((part, whole)) = hidden_part(instance, new) {
        let why = format!(
            "the new mount would hide what {app} has at {part}, in its image's VOLUME {whole}: first give \
             it a new named volume at {whole}, which takes the files over"
        );
        return Some(("/container/volumes", why));
    }
    let are_paths_known = instance.image_home.as_ref().is_some_and(|home| home.paths.is_some());
    let path = hidden_paths(marathon, instance, new)
        .filter(|path| are_paths_known || instance.spec.has_database_at(path))
        .find(|path| !brings_data(marathon, instance, new, path))?;
    let why = format!(
        "the new mount would hide the files that {app} has in its image's VOLUME {path}: a new named \
         volume without options at exactly that path takes them over"
    );
    Some(("/container/volumes", why))
}

/// A volume that `new` adds, and that only another host than that of the instance has, with the name of that host.
fn distant_volume(
    marathon: &Marathon,
    instance: &Instance,
    new: &RunSpec,
) -> Option<(String, String)> {
    let (host, known) = (instance.state_host.as_ref()?, instance.volume_names());
    let names = new.named_volumes().map(|volume| volume.name_for(instance.number()));
    names.filter(|name| !known.contains(name)).find_map(|name| {
        let home = home_of_volume(marathon, marathon.namespace_of(new), &name)?;
        let is_distant = home.id != host.id.as_str() && home.hostname != host.hostname;
        is_distant.then_some((name, home.hostname))
    })
}

/// A container of a pod that `new` lacks, and that has the pod's state as far as is known.
fn lost_container<'a>(old: &'a RunSpec, new: &RunSpec) -> Option<&'a str> {
    let stays = |name: &str| new.containers().iter().any(|container| container.name == name);
    let stays_any = old.containers().iter().any(|container| stays(&container.name));
    let mut lost = old.containers().iter().filter(|container| !stays(&container.name));
    lost.find(|container| !stays_any || container.task.has_database_image())
        .map(|container| container.name.as_str())
}

/// A new place for data within a `VOLUME` that stays, and that `VOLUME`.
fn hidden_part<'a>(instance: &'a Instance, new: &'a RunSpec) -> Option<(&'a str, &'a str)> {
    let paths = instance.image_home.as_ref()?.paths.as_ref()?;
    let databases = new.mount_points().filter(|point| new.has_database_at(point));
    let places = new.writes().into_iter().map(|write| write.path).chain(databases);
    places.filter(|place| !instance.spec.hides(place)).find_map(|place| {
        let is_around =
            |path: &&String| *path != "/" && !new.hides(path) && Path::new(place).starts_with(path);
        Some((place, paths.iter().find(is_around)?.as_str()))
    })
}

/// Whether the mount at `path` has data of the app, as when a user goes back to an earlier volume.
fn brings_data(marathon: &Marathon, instance: &Instance, new: &RunSpec, path: &str) -> bool {
    let writes = new.writes();
    let mut covering = writes.iter().filter(|write| Path::new(path).starts_with(write.path));
    instance.has_data()
        || covering.any(|write| {
            let name = write.volume.name_for(instance.number());
            let mut earlier =
                marathon.history.get(&new.id).into_iter().flat_map(|all| all.values());
            marathon.volume_facts.has_data(marathon.namespace_of(new), &name)
                && earlier.any(|spec| spec.named_volumes().any(|it| it.name == write.volume.name))
        })
}

/// Whether `new` has a volume at `path` that the instance's agent creates, and fills with the files that it keeps.
fn takes_over(marathon: &Marathon, instance: &Instance, new: &RunSpec, path: &str) -> bool {
    let (table, namespace) = (marathon.objects.table(), marathon.namespace_of(new));
    new.writes().iter().any(|write| {
        let (volume, name) = (write.volume, write.volume.name_for(instance.number()));
        let is_unused = table.volume(namespace, &name).is_none_or(|status| status.agent.is_none());
        Path::new(write.path) == Path::new(path)
            && volume.options.is_empty()
            && volume.written.is_none()
            && (new.instances <= 1 || (new.ordered.is_some() && !volume.shared))
            && table.spec::<Volume>(namespace, &name).is_none_or(|spec| spec.is_directory())
            && is_unused
    })
}

/// The `VOLUME`s of an instance that a mount of `new` hides. If its agent hasn't named them, any new mount may.
pub(crate) fn hidden_paths<'a>(
    marathon: &'a Marathon,
    instance: &'a Instance,
    new: &'a RunSpec,
) -> impl Iterator<Item = &'a str> {
    let paths: Vec<&str> = match instance.image_home.as_ref().map(|home| &home.paths) {
        Some(Some(paths)) => paths.iter().map(String::as_str).collect(),
        Some(None) => new.mount_points().collect(),
        None => Vec::new(),
    };
    paths
        .into_iter()
        .filter(|path| new.hides(path) && !instance.spec.hides(path))
        .filter(|path| !takes_over(marathon, instance, new, path))
}
