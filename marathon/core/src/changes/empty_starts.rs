//! Finds the changes after which an app starts without files that it has now.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::volumes::location::keeps_place;
use super::volumes::state::hidden_paths;
use crate::apps::RunSpec;
use crate::deployment::Plan;
use crate::instances::Instance;
use crate::output::EmptyStart;
use crate::state::Marathon;

/// A writable mount of one instance.
#[derive(PartialEq)]
struct Mount<'a> {
    path: &'a str,
    volume: String,
}

impl Marathon {
    /// What the caller of `plan` is warned of.
    pub(super) fn empty_starts(&self, plan: &Plan) -> Vec<EmptyStart> {
        let mut found = Vec::new();
        for (app, change) in &plan.affected {
            let has_data = |it: &Arc<Instance>| it.has_state() && it.has_image_data(&it.spec);
            if change.after.is_none() && self.instances.of(app).any(has_data) {
                found.push(EmptyStart::RemovedState { app: app.clone() });
            }
            let (Some(old), Some(new)) = (&change.before, &change.after) else { continue };
            // After a restore, `old` may not be what runs.
            if self.strays.holds(app) && !new.is_stateless() {
                continue;
            }
            if old.revision() != new.revision() || new.instances == 0 {
                let lost = self.instances.of(app).filter_map(|it| lost_files(self, it, old, new));
                found.extend(lost.min());
            }
            let stateful = self.instances.of(app).find(|instance| has_data(instance));
            if let Some(instance) = stateful.filter(|_| !new.is_stateless()) {
                found.extend(left_state(instance, old, new));
            }
            found.extend(self.lost_mounts(old, new));
        }
        found
    }

    /// Why `new` is refused: a database on an empty volume looks healthy, and takes writes that belong to the old one.
    pub(super) fn renamed_database(&self, old: &RunSpec, new: &RunSpec) -> Option<String> {
        self.lost_mounts(old, new).into_iter().find_map(|start| {
            let EmptyStart::NewVolume { app, from, to } = start else { return None };
            let (database, namespace) = (self.database_in(old, &from)?, self.namespace_of(new));
            Some(format!(
                "{app} would start empty on the new volume {to}, and its database ({database}) is in {from}. Keep the \
                 old name, or copy the data with `meros volume export` and `import`. To start empty, first run \
                 `meros volume create {to} --namespace {namespace}`"
            ))
        })
    }

    /// Compares `new` with the definition that it replaces, and with those that still run, as after a failed update.
    pub(super) fn lost_mounts(&self, old: &RunSpec, new: &RunSpec) -> BTreeSet<EmptyStart> {
        let mut found = BTreeSet::new();
        if old.revision() == new.revision() {
            return found;
        }
        let running = self.instances.of(&old.id).filter(|it| it.task.is_some()).map(|it| &*it.spec);
        let earlier = running.chain([old]).filter(|spec| spec.has_named_volumes());
        for earlier in
            BTreeMap::from_iter(earlier.map(|spec| (spec.revision(), spec))).into_values()
        {
            for number in self.numbers_with_data(earlier) {
                found.extend(self.lost_mounts_of(number, earlier, new));
            }
        }
        found
    }

    /// `None` stands for the instances of an app that isn't ordered. A suspended app has its numbers' volumes too.
    fn numbers_with_data(&self, spec: &RunSpec) -> Vec<Option<u32>> {
        if spec.ordered.is_none() {
            return vec![None];
        }
        let has_data = |number: &u32| {
            let mut own = spec.named_volumes().filter(|volume| !volume.shared);
            own.any(|it| {
                self.volume_facts.has_data(self.namespace_of(spec), &it.name_for(Some(*number)))
            })
        };
        let wanted = spec.instances.max(1);
        let with_data = (1..wanted).filter(has_data).chain((wanted..).take_while(has_data));
        std::iter::once(0).chain(with_data).map(Some).collect()
    }

    fn lost_mounts_of(&self, number: Option<u32>, old: &RunSpec, new: &RunSpec) -> Vec<EmptyStart> {
        let (before, after) = (mounts(old, number), mounts(new, number));
        let has_volume =
            |all: &[Mount<'_>], mount: &Mount<'_>| all.iter().any(|it| it.volume == mount.volume);
        let is_new = |mount: &&Mount<'_>| {
            !has_volume(&before, mount)
                && self.objects.table().volume(self.namespace_of(new), &mount.volume).is_none()
        };
        let looks_elsewhere = old.data_directory() != new.data_directory();
        let with_data = before
            .iter()
            .filter(|it| self.volume_facts.has_data(self.namespace_of(old), &it.volume));
        let lost = with_data.filter_map(|mount| {
            let (app, volume) = (new.id.clone(), mount.volume.clone());
            let is_database = self.database_in(old, &volume).is_some();
            if has_volume(&after, mount) {
                let has_moved =
                    (looks_elsewhere || !after.contains(mount)) && !keeps_place(self, old, new);
                return (is_database && has_moved)
                    .then_some(EmptyStart::MovedDatabase { app, volume });
            }
            // A database's next release may have another path, as postgres:18 does.
            match after.iter().filter(is_new).find(|next| is_database || next.path == mount.path) {
                Some(next) => {
                    Some(EmptyStart::NewVolume { app, from: volume, to: next.volume.clone() })
                }
                None => is_database.then_some(EmptyStart::LeftDatabase { app, volume }),
            }
        });
        lost.collect()
    }

    pub(super) fn database_in(&self, spec: &RunSpec, volume: &str) -> Option<&str> {
        self.volume_facts.limit(self.namespace_of(spec), volume)?.database.as_deref()
    }
}

/// The files that an instance loses when its task ends because `new` follows `old`.
fn lost_files(
    marathon: &Marathon,
    instance: &Instance,
    old: &RunSpec,
    new: &RunSpec,
) -> Option<EmptyStart> {
    let app = instance.image_home.as_ref().map(|_| new.id.clone())?;
    let loses_data = match instance.has_state() {
        true => new.is_stateless() || hidden_paths(marathon, instance, new).next().is_some(),
        false => {
            !old.keeps_files() && !old.is_stateless() && instance.has_image_data(&instance.spec)
        }
    };
    if loses_data {
        return Some(EmptyStart::ImageVolume { app });
    }
    let gets_new_container = !instance.has_state() || old.revision() != new.revision();
    // Under Docker, too, a changed service is a new container.
    (old.keeps_files() && gets_new_container && !old.config_differs(new))
        .then_some(EmptyStart::OwnFiles { app })
}

/// What an instance with state stops using, or no longer has to keep, when `new` follows `old`.
fn left_state(instance: &Instance, old: &RunSpec, new: &RunSpec) -> Vec<EmptyStart> {
    let app = || new.id.clone();
    let replaced = old.sent_data().filter(|sent| new.sent_data().all(|other| other != *sent));
    let replaced = replaced.map(|sent| EmptyStart::SentFile { app: app(), path: sent.target });
    let becomes_replica = instance.counts_state_under(old) && !instance.counts_state_under(new);
    replaced.chain(becomes_replica.then(|| EmptyStart::Replicas { app: app() })).collect()
}

fn mounts(spec: &RunSpec, number: Option<u32>) -> Vec<Mount<'_>> {
    let all = spec.writes().into_iter().map(|write| Mount {
        path: write.path.trim_end_matches('/'),
        volume: write.volume.name_for(number),
    });
    all.collect()
}
