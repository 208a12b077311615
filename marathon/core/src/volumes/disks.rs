//! Chooses the disks for an instance's volumes.

use std::cmp::Reverse;

use meros_placement::{Operator, PatternBudget};
use meros_proto::resources::{
    Disk, DiskKind, DiskSource, Name, Resource, Resources, Scalar, Value,
};

use crate::apps::{DiskType, PersistentVolume, RunSpec};

/// Takes space for each volume out of `free`, the largest first. Each comes with its path.
pub(super) fn choose<'a>(
    spec: &'a RunSpec,
    free: &mut Resources,
) -> Option<Vec<(&'a str, Resource)>> {
    let mut volumes: Vec<_> = spec.persistent_volumes().collect();
    volumes.sort_by_key(|(_, volume)| Reverse(volume.size));
    let take = |(path, volume): (&'a str, &PersistentVolume)| {
        let suitable = free.iter().filter(|disk| suits(disk, volume));
        let space = match volume.disk {
            DiskType::Mount => suitable.min_by_key(|disk| disk.as_scalar())?.clone(),
            _ => suitable
                .max_by_key(|disk| disk.as_scalar())?
                .clone()
                .with_value(Value::Scalar(volume.size.into())),
        };
        *free -= &Resources::from(space.clone());
        Some((path, space))
    };
    volumes.into_iter().map(take).collect()
}

fn suits(disk: &Resource, volume: &PersistentVolume) -> bool {
    let source = source(disk);
    let kind = match volume.disk {
        DiskType::Root => None,
        DiskType::Path => Some(DiskKind::Path),
        DiskType::Mount => Some(DiskKind::Mount),
    };
    let sizes = Scalar::from(volume.size)..=volume.max_size.map_or(Scalar::MAX, Scalar::from);
    let path = source.and_then(|it| it.root.as_deref()).unwrap_or_default();
    let mut budget = PatternBudget::stored();
    *disk.name() == Name::Disk
        && disk.is_unreserved()
        && !disk.is_revocable()
        && source.map(|it| it.kind) == kind
        && source.and_then(|it| it.profile.as_deref()) == volume.profile.as_deref()
        && disk.as_scalar().is_some_and(|size| sizes.contains(&size))
        && volume.constraints.iter().all(|rule| {
            budget.compile(rule.pattern().unwrap_or_default()).is_ok_and(|it| it.is_match(path))
                == (rule.operator == Operator::Like)
        })
}

pub(super) fn source(disk: &Resource) -> Option<&DiskSource> {
    disk.disk()?.source.as_ref()
}

/// The space that a volume is on. Other resources stay as they are.
pub(super) fn without_volume(resource: &Resource) -> Resource {
    resource.clone().with_disk(source(resource).cloned().map(Disk::of))
}

#[cfg(test)]
mod tests {
    use meros_placement::Constraint;
    use meros_proto::resources::Role;

    use super::*;
    use crate::apps::tests::app;
    use crate::apps::{Container, Volume, VolumeSource};

    #[test]
    fn a_path_volume_takes_a_part_of_the_largest_disk_and_a_mount_volume_the_smallest_that_fits() {
        let mut free = Resources::parse("disk:15", &Role::star()).unwrap();
        let root = free.iter().next().unwrap().clone();
        for (kind, path, size) in [
            (DiskKind::Path, "/p1", 50),
            (DiskKind::Path, "/p2", 90),
            (DiskKind::Mount, "/m1", 30),
            (DiskKind::Mount, "/m2", 70_u32),
        ] {
            free.add(
                root.clone()
                    .with_value(Value::Scalar(size.into()))
                    .with_disk(Some(Disk::of(DiskSource::at(kind, Some(path))))),
            );
        }
        for (disk, max_size, unlike, expected) in [
            (DiskType::Root, None, "x", None),
            (DiskType::Path, None, "x", Some("/p2 20")),
            (DiskType::Path, None, ".*2", Some("/p1 20")),
            (DiskType::Mount, None, "x", Some("/m1 30")),
            (DiskType::Mount, Some(60), "/m1", None),
        ] {
            let constraints = vec![Constraint {
                field: "path".into(),
                operator: Operator::Unlike,
                value: Some(unlike.into()),
            }];
            let volume = VolumeSource::Persistent(PersistentVolume {
                size: 20,
                disk,
                max_size,
                profile: None,
                constraints,
            });
            let volumes =
                vec![Volume { container_path: "data".into(), read_only: false, source: volume }];
            let spec = RunSpec {
                container: Some(Container { volumes, ..Container::plain() }),
                ..app("/a", 1)
            };
            let text = |it: &Resource| {
                format!(
                    "{} {}",
                    source(it).unwrap().root.as_ref().unwrap(),
                    it.as_scalar().unwrap()
                )
            };
            assert_eq!(
                choose(&spec, &mut free.clone()).map(|all| text(&all[0].1)).as_deref(),
                expected
            );
        }
    }
}
