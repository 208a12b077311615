//! Finds the changes after which an app starts without files that it has now.

use crate::apps::{RunSpec, VolumeSource};
use crate::deployment::Plan;
use crate::output::{EmptyStart, RenamedVolume};
use crate::state::Marathon;

impl Marathon {
    /// What the caller of `plan` is warned of.
    pub(super) fn empty_starts(&self, plan: &Plan) -> Vec<EmptyStart> {
        let mut found = Vec::new();
        for (app, change) in &plan.affected {
            let (Some(old), Some(new)) = (&change.before, &change.after) else { continue };
            let ends_all = old.revision() != new.revision() || new.instances == 0;
            if ends_all && self.instances.of(app).any(|it| it.image_home.is_some()) {
                found.push(EmptyStart::ImageVolume(app.clone()));
            }
            found.extend(self.renamed_volumes(old, new).into_iter().map(EmptyStart::Renamed));
        }
        found
    }

    /// Why `new` is refused: a database on an empty volume looks healthy, and takes writes that belong to the old one.
    pub(super) fn renamed_database(&self, old: &RunSpec, new: &RunSpec) -> Option<String> {
        let namespace = self.namespace_of(new);
        self.renamed_volumes(old, new).into_iter().find_map(|RenamedVolume { app, from, to }| {
            let database = self.volume_facts.limit(self.namespace_of(old), &from)?.database.as_ref()?;
            Some(format!(
                "{app} would start empty on the new volume {to}, and its database ({database}) is in {from}. Keep the \
                 old name, or copy the data with `meros volume export` and `import`. To start empty, first run \
                 `meros volume create {to} --namespace {namespace}`"
            ))
        })
    }

    /// The volumes with data at whose paths `new` has one that doesn't exist. Of an ordered app, those of number 0.
    fn renamed_volumes(&self, old: &RunSpec, new: &RunSpec) -> Vec<RenamedVolume> {
        let (before, after) = (mounts(old), mounts(new));
        let dropped =
            before.iter().filter(|mount| after.iter().all(|it| it.volume != mount.volume));
        let renamed = dropped.filter_map(|mount| {
            let (from, to) =
                (&mount.volume, &after.iter().find(|it| it.path == mount.path)?.volume);
            let is_empty = self.volume_facts.has_data(self.namespace_of(old), from)
                && self.objects.table().volume(self.namespace_of(new), to).is_none();
            is_empty.then(|| RenamedVolume {
                app: new.id.clone(),
                from: from.clone(),
                to: to.clone(),
            })
        });
        renamed.collect()
    }
}

struct Mount<'a> {
    /// In a pod, the name by which its containers mount the volume.
    path: &'a str,
    volume: String,
}

fn mounts(spec: &RunSpec) -> Vec<Mount<'_>> {
    let (mut all, first_number) = (Vec::new(), spec.ordered.is_some().then_some(0));
    for own in spec.volumes() {
        if let VolumeSource::Named(named) = &own.source {
            let path = own.container_path.trim_end_matches('/');
            all.push(Mount { path, volume: named.name_for(first_number) });
        }
    }
    all
}
