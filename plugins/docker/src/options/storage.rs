//! Options for volumes and other mounts.

use std::collections::{BTreeMap, HashMap};

use bollard::models::{
    Mount, MountBindOptions, MountImageOptions, MountTmpfsOptions, MountType, MountVolumeOptions,
    MountVolumeOptionsDriverConfig,
};
use meros_proto::docker_mounts::{self, BindOptions, MountKind, Volume, VolumeOptions};
use meros_proto::docker_values::{boolean, key_and_value};

use super::{Applied, push};
use crate::request::Draft;

pub(super) fn apply(draft: &mut Draft, key: &str, value: &str) -> Applied {
    let (body, host) = (&mut draft.body, &mut draft.host);
    Some(match key {
        "volume" => Volume::parse(value).map(|it| match it.source {
            Some(_) => push(&mut host.binds, value.to_owned()),
            None => push(&mut body.volumes, value.to_owned()),
        }),
        "volume-driver" => {
            host.volume_driver = Some(value.to_owned());
            Ok(())
        }
        "volumes-from" => {
            push(&mut host.volumes_from, value.to_owned());
            Ok(())
        }
        "mount" => docker_mounts::Mount::parse(value).map(|it| push(&mut host.mounts, mount(it))),
        "tmpfs" => {
            let (path, options) = value.split_once(':').unwrap_or((value, ""));
            host.tmpfs.get_or_insert_default().insert(path.to_owned(), options.to_owned());
            Ok(())
        }
        "storage-opt" => key_and_value(value).map(|(key, value)| {
            host.storage_opt.get_or_insert_default().insert(key, value);
        }),
        "read-only" => boolean(value).map(|on| host.readonly_rootfs = Some(on)),
        _ => return None,
    })
}

fn mount(mount: docker_mounts::Mount) -> Mount {
    let (size_bytes, mode) = (mount.tmpfs_size, mount.tmpfs_mode.map(i64::from));
    Mount {
        typ: Some(match mount.kind {
            MountKind::Bind => MountType::BIND,
            MountKind::Volume => MountType::VOLUME,
            MountKind::Tmpfs => MountType::TMPFS,
            MountKind::Image => MountType::IMAGE,
        }),
        source: mount.source,
        target: Some(mount.target),
        read_only: mount.read_only,
        consistency: mount.consistency,
        bind_options: unless_default(bind_options(&mount.bind)),
        volume_options: unless_default(volume_options(mount.volume)),
        tmpfs_options: unless_default(MountTmpfsOptions { size_bytes, mode, options: None }),
        image_options: unless_default(MountImageOptions { subpath: mount.image_subpath }),
    }
}

fn bind_options(bind: &BindOptions) -> MountBindOptions {
    MountBindOptions {
        propagation: bind.propagation.and_then(|it| it.parse().ok()),
        non_recursive: bind.non_recursive,
        create_mountpoint: bind.create_source,
        read_only_non_recursive: bind.read_only_non_recursive,
        read_only_force_recursive: bind.read_only_force_recursive,
    }
}

fn volume_options(volume: VolumeOptions) -> MountVolumeOptions {
    let map = |all: BTreeMap<String, String>| unless_default(HashMap::from_iter(all));
    let driver =
        MountVolumeOptionsDriverConfig { name: volume.driver, options: map(volume.driver_options) };
    MountVolumeOptions {
        no_copy: volume.no_copy,
        labels: map(volume.labels),
        driver_config: unless_default(driver),
        subpath: volume.subpath,
    }
}

/// The daemon refuses the options of another type, also empty ones.
fn unless_default<T: Default + PartialEq>(options: T) -> Option<T> {
    (options != T::default()).then_some(options)
}
