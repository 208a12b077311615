//! Keeps instances from starting beside another writer of a volume that allows only one.
//!
//! The agent is the safety: it refuses such a task. This spares the failures, and lets updates stop first.

use std::sync::Arc;

use meros_objects::kinds::volume::{Writer, Writing};

use crate::apps::{NamedVolume, RunSpec, UpgradeStrategy, VolumeSource};
use crate::groups::Root;
use crate::instances::Instance;
use crate::path_id::PathId;
use crate::state::Marathon;

const STOP_FIRST: UpgradeStrategy =
    UpgradeStrategy { minimum_health_capacity: 0.0, maximum_over_capacity: 0.0 };

/// A writable mount of a named volume.
pub(crate) struct Write<'a> {
    pub(crate) volume: &'a NamedVolume,
    /// The app, or the container of a pod.
    task: &'a RunSpec,
    pub(crate) path: &'a str,
}

impl Write<'_> {
    /// As the agent would describe it. `instance` only has to differ from that of the other writer.
    fn writer(&self, app: &PathId, instance: &str) -> Writer {
        Writer {
            instance: instance.to_owned(),
            app: app.to_string(),
            image: self.task.repository().unwrap_or_default(),
            path: self.path.to_owned(),
            expects: self.task.database_at(self.path).map(str::to_owned),
            ..Writer::default()
        }
    }
}

impl RunSpec {
    pub(crate) fn writes(&self) -> Vec<Write<'_>> {
        let mut all = Vec::new();
        for own in self.volumes() {
            let VolumeSource::Named(volume) = &own.source else { continue };
            if self.pod.is_none() && !own.read_only {
                all.push(Write { volume, task: self, path: &own.container_path });
            }
            for container in self.containers() {
                let mounts = container.mounts.iter();
                for mount in mounts.filter(|it| it.volume == own.container_path && !it.read_only) {
                    all.push(Write { volume, task: &container.task, path: &mount.path });
                }
            }
        }
        all
    }

    /// The mounts that all its instances have: those of an ordered app's numbers are left out.
    fn common_writes(&self) -> impl Iterator<Item = Write<'_>> {
        self.writes().into_iter().filter(|write| self.ordered.is_none() || write.volume.shared)
    }

    fn all_write_to(&self, name: &str) -> bool {
        self.common_writes().any(|write| write.volume.name == name)
    }

    /// The most instances that it may get.
    pub(crate) fn instances_max(&self) -> u32 {
        self.active_autoscale().map_or(self.instances, |it| it.max.max(self.instances))
    }
}

impl Marathon {
    /// The mounts of all instances of `spec` whose volumes allow only one of them.
    fn limited_writes<'a>(
        &'a self,
        spec: &'a RunSpec,
    ) -> impl Iterator<Item = (Write<'a>, &'a Writing)> {
        spec.common_writes().filter_map(move |write| {
            let limit = self.volume_facts.limit(self.namespace_of(spec), &write.volume.name)?;
            Some((write, limit))
        })
    }

    /// Whether `spec` asks for several instances although a volume allows only one, as when that was new at first.
    pub(crate) fn has_too_many_writers(&self, spec: &RunSpec) -> bool {
        spec.instances > 1 && self.limited_writes(spec).next().is_some()
    }

    /// The strategy by which an update to `target` proceeds, if its definition asks for `wanted`.
    pub(crate) fn strategy_for_volumes(
        &self,
        target: &RunSpec,
        wanted: UpgradeStrategy,
    ) -> UpgradeStrategy {
        if self.limited_writes(target).next().is_some() { STOP_FIRST } else { wanted }
    }

    /// Why an instance has to wait for another writer of one of its volumes.
    pub(crate) fn other_writer(&self, instance: &Instance) -> Option<String> {
        let (spec, app) = (&instance.spec, instance.id.app());
        let namespace = self.namespace_of(spec);
        spec.writes().into_iter().find_map(|write| {
            let name = write.volume.name_for(instance.number());
            let limit = self.volume_facts.limit(namespace, &name)?;
            let is_writing = |other: &Arc<Instance>| {
                other.task.is_some()
                    && other.id != instance.id
                    && self.namespace_of(&other.spec) == namespace
                    && other.spec.all_write_to(&name)
            };
            let has_sibling = spec.all_write_to(&name) && self.instances.of(app).any(is_writing);
            let sibling = has_sibling.then(|| write.writer(app, "sibling"));
            // The masters' list lags behind what Marathon knows of its own instances.
            let others = limit.writers.iter().filter(|writer| writer.app != app.as_str());
            let own = write.writer(app, "");
            let conflict = sibling.iter().chain(others).find_map(|it| limit.conflict(it, &own))?;
            Some(format!("it waits for the volume {name}: {}", conflict.explain(namespace, &name)))
        })
    }

    /// Asks for offers when the instance that kept another one waiting may have ended.
    pub(crate) fn review_writers(&mut self, app: &PathId) {
        let is_limited = |spec: &Arc<RunSpec>| self.limited_writes(spec).next().is_some();
        let is_writing =
            |instance: &Arc<Instance>| instance.task.is_some() && is_limited(&instance.spec);
        if self.waiting_specs(app).any(is_limited) && !self.instances.of(app).any(is_writing) {
            self.request_offers(app);
        }
    }

    /// Why `new`, which follows `old`, asks for a writer that could never start. What runs already may stay.
    /// Without a `root`, other apps don't count.
    pub(crate) fn second_writer(
        &self,
        root: Option<&Root>,
        old: Option<&RunSpec>,
        new: &RunSpec,
    ) -> Option<String> {
        self.limited_writes(new).find_map(|(write, limit)| {
            let (namespace, name) = (self.namespace_of(new), &write.volume.name);
            let had = old.filter(|old| old.all_write_to(name)).map_or(0, RunSpec::instances_max);
            let own = write.writer(&new.id, "");
            let conflict = match new.instances_max() {
                wanted if wanted <= had => None,
                1 => {
                    let others = root?.apps.values().filter(|other| {
                        other.id != new.id
                            && other.instances > 0
                            && other.has_named_volumes()
                            && self.namespace_of(other) == namespace
                    });
                    let mut writers = others.flat_map(|other| {
                        let writes = other.common_writes().filter(|it| it.volume.name == *name);
                        writes.map(|it| it.writer(&other.id, "other"))
                    });
                    writers.find_map(|other| limit.conflict(&other, &own))
                }
                _ => limit.conflict(&write.writer(&new.id, "sibling"), &own),
            };
            let why = conflict?.explain(namespace, name);
            Some(format!("{} would be a second writer of the volume {name}: {why}", new.id))
        })
    }
}
