//! What must be true of a whole root, whatever each app looks like.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::apps::{DiskType, ExternalVolume, Limit, PersistentVolume, RunSpec, VolumeSource};
use crate::groups::Root;
use crate::groups::history::replaced;
use crate::output::Violation;
use crate::path_id::PathId;

/// The longest safe id of an app: its task ids must not be longer than a file name.
const SAFE_ID_MAX: usize = 190;

/// The pairs of an app and one that it depends on. A group stands for all its apps.
const DEPENDENCY_PAIRS_MAX: usize = 250_000;

/// Refuses dependencies that would take too much memory to order, unless `old` has as many.
pub(super) fn dependency_pairs(old: &Root, new: &Root) -> Result<(), Vec<Violation>> {
    let count = pairs(new);
    if count <= DEPENDENCY_PAIRS_MAX || count <= pairs(old) {
        return Ok(());
    }
    let message = format!(
        "would make {count} pairs of an app and one that it waits for: at most \
         {DEPENDENCY_PAIRS_MAX}. Depend on single apps instead of large groups"
    );
    Err(vec![Violation::new("/dependencies", message)])
}

fn pairs(root: &Root) -> usize {
    let mut sizes = BTreeMap::new();
    let mut size = |id| {
        *sizes.entry(id).or_insert_with(|| match root.apps.contains_key(id) {
            true => 1,
            false => root.apps_within(id).count(),
        })
    };
    let of_apps: usize = root.apps.values().flat_map(|app| &app.dependencies).map(&mut size).sum();
    let of_groups =
        root.groups.iter().flat_map(|(id, it)| it.dependencies.iter().map(move |on| (id, on)));
    of_apps + of_groups.map(|(group, on)| size(group) * size(on)).sum::<usize>()
}

/// Validates the rules that concern all apps together, and the apps that differ from those of `old`.
pub(super) fn root(old: &Root, root: &Root) -> Result<(), Vec<Violation>> {
    let mut violations = Vec::new();
    let changed = replaced(&old.apps, &root.apps, Arc::ptr_eq);
    let suspects = BTreeSet::from_iter(changed.keys().chain(root.groups.keys()));
    for (id, spec) in suspects.into_iter().filter_map(|id| root.apps.get_key_value(id)) {
        let mut refuse = |message: String| {
            violations.push(Violation { path: "/id".into(), message });
        };
        if id.is_root() {
            refuse("Path must contain at least one path element".into());
        }
        if root.groups.contains_key(id) {
            let kind = if spec.pod.is_some() { "Pods" } else { "Applications" };
            refuse(format!("Groups and {kind} may not have the same identifier."));
        }
        let name =
            spec.containers().iter().map(|container| container.name.len()).max().unwrap_or(0);
        if too_long(id, name) {
            refuse(format!("must not be longer than {} characters", SAFE_ID_MAX - name));
        }
        for (path, number) in numbers(spec) {
            // No others can be stored, and read again.
            if !(number.is_finite() && number >= 0.0) {
                let message = "must be a number, and not less than 0".into();
                violations.push(Violation { path: path.into(), message });
            }
        }
    }
    external_volumes(root, &mut violations);
    if root.layers().is_none() {
        violations.push(Violation {
            path: "/".into(),
            message: "Dependency graph has cyclic dependencies.".into(),
        });
    }
    if violations.is_empty() { Ok(()) } else { Err(violations) }
}

/// Validates the step from one definition to the next. Persistent volumes can't change, except for
/// their size on disks that can be divided.
pub(super) fn update(old: &RunSpec, new: &RunSpec) -> Result<(), Vec<Violation>> {
    let volumes = |spec: &RunSpec| -> BTreeMap<String, PersistentVolume> {
        let fixed = |it: &PersistentVolume| PersistentVolume {
            size: if it.disk == DiskType::Mount { it.size } else { 0 },
            ..it.clone()
        };
        spec.persistent_volumes().map(|(path, volume)| (path.into(), fixed(volume))).collect()
    };
    let volumes_at = if new.pod.is_some() { "/volumes" } else { "/container/volumes" };
    let rules = [
        (
            old.pod.is_some() != new.pod.is_some(),
            "/id",
            "Applications and Pods may not share the same id",
        ),
        (old.global != new.global, "/global", "can't be changed: remove the app first"),
        (
            old.ordered.is_some() != new.ordered.is_some(),
            "/ordered",
            "can't be turned on or off: remove the app first",
        ),
        (volumes(old) != volumes(new), volumes_at, "Persistent volumes can not be changed!"),
        (
            old.is_resident() && old.role != new.role,
            "/role",
            "can't be changed: the volumes are reserved for it",
        ),
    ];
    let broken: Vec<_> = rules
        .iter()
        .filter(|rule| rule.0)
        .map(|(_, path, message)| Violation::new(path, *message))
        .collect();
    if broken.is_empty() { Ok(()) } else { Err(broken) }
}

/// A volume of a driver is used by one app at a time, unless all that use it share it.
fn external_volumes(root: &Root, violations: &mut Vec<Violation>) {
    let mut owners: BTreeMap<&str, &PathId> = BTreeMap::new();
    for (id, spec) in &root.apps {
        let own = volumes_of(spec).filter(|volume| !volume.shared);
        owners.extend(own.map(|volume| (&*volume.name, id)));
    }
    for (id, spec) in &root.apps {
        for volume in volumes_of(spec) {
            if let Some(owner) = owners.get(&*volume.name).filter(|owner| **owner != id) {
                violations.push(Violation {
                    path: "/container/volumes".into(),
                    message: format!(
                        "Volume name '{}' in {id} conflicts with volume(s) of same name in app(s): \
                         {owner}",
                        volume.name
                    ),
                });
            }
        }
    }
}

fn volumes_of(spec: &RunSpec) -> impl Iterator<Item = &ExternalVolume> {
    let volumes = spec.container.iter().flat_map(|container| &container.volumes);
    volumes.filter_map(|volume| match &volume.source {
        VolumeSource::External(external) => Some(external),
        VolumeSource::Host(_) | VolumeSource::Persistent(_) | VolumeSource::Named(_) => None,
    })
}

/// The fractional numbers of an app, with their paths.
fn numbers(spec: &RunSpec) -> Vec<(&'static str, f64)> {
    let limit = |path, limit| match limit {
        Some(Limit::Amount(amount)) => Some((path, amount)),
        Some(Limit::Unlimited) | None => None,
    };
    let always = [
        ("/cpus", spec.cpus),
        ("/mem", spec.mem),
        ("/disk", spec.disk),
        ("/backoffFactor", spec.backoff.factor),
        ("/upgradeStrategy/minimumHealthCapacity", spec.upgrade.minimum_health_capacity),
        ("/upgradeStrategy/maximumOverCapacity", spec.upgrade.maximum_over_capacity),
    ];
    let limits = [
        limit("/resourceLimits/cpus", spec.limits.cpus),
        limit("/resourceLimits/mem", spec.limits.mem),
    ];
    always.into_iter().chain(limits.into_iter().flatten()).collect()
}

fn too_long(id: &PathId, container_name: usize) -> bool {
    // Without its leading slash, the path is as long as its safe form.
    id.as_str().len() + container_name > SAFE_ID_MAX + 1
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::apps::tests::app;
    use crate::apps::{Container, Volume};
    use crate::groups::tests::id;

    fn messages(apps: &[(&str, &str)]) -> Vec<String> {
        let mut all = Root::default();
        for (name, on) in apps {
            let mut spec = app(name, 1);
            spec.dependencies = [id(on)].into();
            all.put_app(Arc::new(spec));
        }
        let violations = root(&Root::default(), &all).err().unwrap_or_default();
        violations.into_iter().map(|violation| violation.message).collect()
    }

    #[test]
    fn numbers_that_could_not_be_read_again_are_refused() {
        for cpus in [f64::NAN, f64::INFINITY, -1.0] {
            let mut all = Root::default();
            let mut spec = app("/a", 1);
            spec.cpus = cpus;
            spec.limits.mem = Some(Limit::Amount(cpus));
            all.put_app(Arc::new(spec));
            let violations = root(&Root::default(), &all).unwrap_err();
            let paths: Vec<_> = violations.iter().map(|violation| &*violation.path).collect();
            assert_eq!(paths, ["/cpus", "/resourceLimits/mem"]);
        }
    }

    #[test]
    fn a_volume_of_a_driver_is_of_one_app_unless_it_is_shared() {
        let with_volume = |name: &str, shared| {
            let volume = ExternalVolume { name: "data".into(), driver: "rexray".into(), shared };
            let mut container = Container::plain();
            container.volumes.push(Volume {
                container_path: "/data".into(),
                read_only: false,
                source: VolumeSource::External(volume),
            });
            RunSpec { container: Some(container), ..app(name, 1) }
        };
        for (shared, conflicts) in [([true, true], 0), ([true, false], 1), ([false, false], 1)] {
            let mut all = Root::default();
            all.put_app(Arc::new(with_volume("/a", shared[0])));
            all.put_app(Arc::new(with_volume("/b", shared[1])));
            let violations = root(&Root::default(), &all).err().unwrap_or_default();
            assert_eq!(violations.len(), conflicts, "{shared:?}: {violations:?}");
        }
    }

    #[test]
    fn what_contradicts_itself_is_refused() {
        let long = format!("/{}", "a".repeat(191));
        let just_right = format!("/{}", "a".repeat(190));
        for (apps, expected) in [
            (&[("/a", "/b"), ("/b", "/c")][..], None),
            (&[("/a", "/b"), ("/b", "/a")][..], Some("cyclic dependencies")),
            (&[("/a", "/x"), ("/a/b", "/x")][..], Some("same identifier")),
            (&[(&*long, "/x")][..], Some("longer than 190")),
            (&[(&*just_right, "/x")][..], None),
        ] {
            let messages = messages(apps);
            match expected {
                None => assert!(messages.is_empty(), "{messages:?}"),
                Some(text) => assert!(messages.iter().any(|m| m.contains(text)), "{messages:?}"),
            }
        }
    }
}
