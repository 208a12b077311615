//! An app remembers its named volumes, and its instances wait while a name leads to another one.
//!
//! The app follows a volume through moves and `meros backup restore --replace`. An ordered app forgets the volume
//! of a number that it has scaled away once that volume is removed. Tasks of other frameworks remember no volume.

use std::collections::BTreeSet;

use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Spec};
use meros_service_core::{RememberedVolumes, VolumeUsers};

use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::state::Marathon;

impl RunSpec {
    /// Whether it uses the volume `name`. For one of a number: `Some` of that number.
    fn number_of_volume(&self, name: &str) -> Option<Option<u32>> {
        self.named_volumes().find_map(|volume| {
            if self.ordered.is_none() || volume.shared {
                return (volume.name == name).then_some(None);
            }
            name.strip_prefix(&volume.name)?.strip_prefix('-')?.parse().ok().map(Some)
        })
    }
}

impl Marathon {
    /// The mirror has `changed` these objects.
    pub(crate) fn volume_facts_changed(&mut self, changed: &[Key]) {
        let apps = match self.volume_facts.follow(&self.objects, changed) {
            VolumeUsers::Only(apps) => apps,
            VolumeUsers::All => {
                let users = self.root.apps.values().filter(|spec| spec.has_named_volumes());
                users.map(|spec| spec.id.clone()).collect()
            }
        };
        for app in &apps {
            self.mark(app);
            self.request_offers(app);
        }
    }

    /// Has the volumes of an app's definition remembered, and those forgotten that it no longer names.
    pub(crate) fn remember_volumes(&mut self, app: &PathId) {
        let target = self.root.apps.get(app).filter(|spec| spec.has_named_volumes());
        let names = target.iter().flat_map(|spec| spec.named_volumes());
        self.volume_facts.set_names(app, names.map(|volume| volume.name.clone()).collect());
        let memory = target.map_or(RememberedVolumes::NONE, |spec| self.memory_for(spec));
        if memory != self.reconciler.of(app).volumes {
            self.reconciler.change(app, |revisions| revisions.volumes = memory);
        }
    }

    fn memory_for(&self, target: &RunSpec) -> RememberedVolumes {
        let (facts, namespace) = (&self.volume_facts, self.namespace_of(target));
        let mut memory = self.reconciler.of(&target.id).volumes.clone();
        memory.retain(|name| match target.number_of_volume(name) {
            // Removing the volume of a number that was scaled away is the way to have it start empty.
            Some(Some(number)) if (1..=number).contains(&target.instances) => {
                !facts.is_removed(namespace, name)
            }
            named => named.is_some(),
        });
        let numbers = match target.ordered {
            Some(_) => Vec::from_iter(self.instances.of(&target.id).map(|it| it.number())),
            None => vec![None],
        };
        for number in numbers {
            for volume in target.named_volumes() {
                facts.remember(namespace, &volume.name_for(number), &mut memory);
            }
        }
        memory
    }

    /// Why the instance with this number must not start with the volumes that the names in `spec` lead to.
    pub(crate) fn other_volume(&self, spec: &RunSpec, number: Option<u32>) -> Option<String> {
        spec.named_volumes().find_map(|volume| {
            let (name, memory) = (volume.name_for(number), &self.reconciler.of(&spec.id).volumes);
            self.volume_facts.mismatch(self.namespace_of(spec), &name, memory)
        })
    }

    /// Why the successors of the running instances of `old` would wait for that reason.
    pub(crate) fn other_volume_in_update(&self, old: &RunSpec, new: &RunSpec) -> Option<String> {
        if new.instances == 0 || new.revision() == old.revision() {
            return None;
        }
        let running = self.instances.of(&old.id).filter(|it| it.counts() && it.task.is_some());
        let mut distinct = running.take(new.distinct_volume_users());
        distinct.find_map(|instance| self.other_volume(new, instance.number()))
    }

    /// Why an app would leave data behind if `new` followed `old`, whose role is in another namespace.
    pub(crate) fn volume_left_behind(&self, old: &RunSpec, new: &RunSpec) -> Option<String> {
        if !old.has_named_volumes() || self.namespace_of(old) == self.namespace_of(new) {
            return None;
        }
        let (from, to) = (self.namespace_of(old), self.namespace_of(new));
        let all = self.objects.table().list(Volume::KIND.name, Some(from));
        let names = BTreeSet::from_iter(all.map(|volume| volume.key.name.as_str()));
        let mut kept = names.into_iter().filter(|name| {
            old.number_of_volume(name).is_some() && new.number_of_volume(name).is_some()
        });
        kept.find_map(|name| self.volume_facts.left_behind(from, to, name))
    }
}
