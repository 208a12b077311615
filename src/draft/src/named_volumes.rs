//! Volumes of the cluster in an app's definition, and Docker's own volumes, which earlier releases used instead.

use meros_api::workload;
use meros_proto::docker_mounts::{Mount, MountKind, Volume};
use meros_volumes::{DRIVER, Reference};
use serde_json::{Value, json};

use crate::Draft;

/// Mounts a volume of the cluster. In an ordered app each number has its own, unless it `is_shared`.
pub fn add(
    draft: &mut Draft,
    volume: &Reference,
    target: &str,
    (is_read_only, is_shared): (bool, bool),
    option: &str,
) {
    let mut mount = workload::Volume::at(target, is_read_only);
    mount.external.name.set(&volume.name);
    mount.external.provider.set(DRIVER);
    mount.external.options.set(Value::from_iter(volume.options()));
    mount.external.shared.set(is_shared);
    draft.add_volume(mount, option);
}

/// The volume of the cluster that stands for one of Docker with this name, driver and options.
///
/// # Errors
/// Why none can.
pub fn reference<'a>(
    name: &str,
    driver: Option<&str>,
    options: impl IntoIterator<Item = (&'a str, &'a str)>,
    nocopy: bool,
) -> Result<Reference, String> {
    let mut reference = Reference { nocopy, ..Reference::parse(name, [])? };
    driver.into_iter().for_each(|it| it.clone_into(&mut reference.spec.driver));
    reference.spec.options.extend(options.into_iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
    reference.spec.storage()?;
    Ok(reference)
}

/// The name of Docker's own volume in an option of `docker run`.
pub fn of_docker(key: &str, value: &str) -> Option<String> {
    match key {
        "volume" => {
            Volume::parse(value).ok().filter(|it| it.host_path().is_none())?.source.map(Into::into)
        }
        "mount" => Mount::parse(value).ok().filter(|it| it.kind == MountKind::Volume)?.source,
        _ => None,
    }
}

/// An app's `volumes` as a job has them.
pub fn for_job(volumes: &[workload::Volume]) -> Vec<workload::Volume> {
    let mut all = volumes.to_vec();
    for external in all.iter_mut().filter_map(|volume| volume.external.given_mut()) {
        let options = external.options.as_object().into_iter().flatten();
        let options =
            Value::from_iter(options.map(|(key, value)| json!({"key": key, "value": value})));
        external.options.set(options);
        external.shared.unset();
    }
    all
}
