//! Options for volumes and other mounts.

use bollard::models::{
    Mount, MountBindOptions, MountBindOptionsPropagationEnum as Propagation, MountTmpfsOptions,
    MountType, MountVolumeOptions, MountVolumeOptionsDriverConfig,
};
use meros_proto::docker_values::{boolean, bytes, fields, key_and_value, key_value};

use super::{Applied, push};
use crate::request::Draft;

pub(super) fn apply(draft: &mut Draft, key: &str, value: &str) -> Applied {
    let (body, host) = (&mut draft.body, &mut draft.host);
    Some(match key {
        // Without a source it is a volume that ends with the container.
        "volume" if !value.contains(':') && value.starts_with('/') => {
            push(&mut body.volumes, value.to_owned());
            Ok(())
        }
        "volume" => bind(value).map(|it| push(&mut host.binds, it)),
        "volume-driver" => {
            host.volume_driver = Some(value.to_owned());
            Ok(())
        }
        "volumes-from" => {
            push(&mut host.volumes_from, value.to_owned());
            Ok(())
        }
        "mount" => mount(value).map(|it| push(&mut host.mounts, it)),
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

/// `source:/path[:options]`, where the source is a directory of the host or a volume's name.
fn bind(value: &str) -> Result<String, String> {
    let mut parts = value.split(':');
    let is_valid = parts.next().is_some_and(|source| !source.is_empty())
        && parts.next().is_some_and(|target| target.starts_with('/'))
        && parts.count() <= 1;
    if is_valid {
        Ok(value.to_owned())
    } else {
        Err(format!("'{value}' is not a volume, as in /data:/data:ro"))
    }
}

/// `type=bind,source=...,target=...` with the fields of Docker's `--mount`.
fn mount(value: &str) -> Result<Mount, String> {
    let mut mount = Mount { typ: Some(MountType::VOLUME), ..Mount::default() };
    let (mut bind, mut volume) = (MountBindOptions::default(), MountVolumeOptions::default());
    let (mut driver, mut tmpfs) =
        (MountVolumeOptionsDriverConfig::default(), MountTmpfsOptions::default());
    for field in fields(value)? {
        let (key, value) = key_value(&field)?;
        match &*key.to_ascii_lowercase() {
            "type" => mount.typ = Some(mount_type(&value)?),
            "source" | "src" => mount.source = Some(value),
            "target" | "dst" | "destination" => mount.target = Some(value),
            "readonly" | "ro" => mount.read_only = Some(boolean(&value)?),
            "consistency" => mount.consistency = Some(value),
            "bind-propagation" => bind.propagation = Some(propagation(&value)?),
            "bind-nonrecursive" => bind.non_recursive = Some(boolean(&value)?),
            "bind-create-src" => bind.create_mountpoint = Some(boolean(&value)?),
            "volume-nocopy" => volume.no_copy = Some(boolean(&value)?),
            "volume-subpath" => volume.subpath = Some(value),
            "volume-label" => {
                let (key, value) = key_value(&value)?;
                volume.labels.get_or_insert_default().insert(key, value);
            }
            "volume-driver" => driver.name = Some(value),
            "volume-opt" => {
                let (key, value) = key_and_value(&value)?;
                driver.options.get_or_insert_default().insert(key, value);
            }
            "tmpfs-size" => tmpfs.size_bytes = Some(bytes(&value)?),
            "tmpfs-mode" => {
                let mode = i64::from_str_radix(&value, 8);
                tmpfs.mode = Some(mode.map_err(|_| format!("'{value}' is not a mode"))?);
            }
            _ => return Err(format!("there is no field '{key}'")),
        }
    }
    if mount.target.as_ref().is_none_or(String::is_empty) {
        return Err("it has no target".to_owned());
    }
    if driver != MountVolumeOptionsDriverConfig::default() {
        volume.driver_config = Some(driver);
    }
    let (has_bind, has_volume, has_tmpfs) = (
        bind != MountBindOptions::default(),
        volume != MountVolumeOptions::default(),
        tmpfs != MountTmpfsOptions::default(),
    );
    for (has, kind, name) in [
        (has_bind, MountType::BIND, "bind"),
        (has_volume, MountType::VOLUME, "volume"),
        (has_tmpfs, MountType::TMPFS, "tmpfs"),
    ] {
        if has && mount.typ != Some(kind) {
            return Err(format!("it has options of the type {name}, and another type"));
        }
    }
    if mount.typ == Some(MountType::BIND) && mount.source.as_ref().is_none_or(String::is_empty) {
        return Err("it has no source".to_owned());
    }
    mount.bind_options = has_bind.then_some(bind);
    mount.volume_options = has_volume.then_some(volume);
    mount.tmpfs_options = has_tmpfs.then_some(tmpfs);
    Ok(mount)
}

fn mount_type(value: &str) -> Result<MountType, String> {
    match value {
        "bind" => Ok(MountType::BIND),
        "volume" => Ok(MountType::VOLUME),
        "tmpfs" => Ok(MountType::TMPFS),
        "image" => Ok(MountType::IMAGE),
        _ => Err(format!("there is no type '{value}'")),
    }
}

fn propagation(value: &str) -> Result<Propagation, String> {
    match value {
        "private" => Ok(Propagation::PRIVATE),
        "rprivate" => Ok(Propagation::RPRIVATE),
        "shared" => Ok(Propagation::SHARED),
        "rshared" => Ok(Propagation::RSHARED),
        "slave" => Ok(Propagation::SLAVE),
        "rslave" => Ok(Propagation::RSLAVE),
        _ => Err(format!("there is no propagation '{value}'")),
    }
}
