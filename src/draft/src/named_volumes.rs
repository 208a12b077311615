//! Volumes of the cluster in an app's definition, and Docker's own volumes, which earlier releases used instead.

use meros_proto::docker_mounts::{Mount, MountKind, Volume};
use meros_volumes::{DRIVER, Reference};
use serde_json::{Value, json};

use crate::json::{items, text};
use crate::{Draft, push};

/// Mounts a volume of the cluster. In an ordered app each number has its own, unless it `is_shared`.
pub fn add(
    draft: &mut Draft,
    volume: &Reference,
    target: &str,
    (is_read_only, is_shared): (bool, bool),
    option: &str,
) {
    let options = Value::from_iter(volume.options());
    let external =
        json!({"name": volume.name, "provider": DRIVER, "options": options, "shared": is_shared});
    let mode = if is_read_only { "RO" } else { "RW" };
    let mount = json!({"containerPath": target, "external": external, "mode": mode});
    let index = push(&mut draft.edit("container", option)["volumes"], mount);
    draft.name(format!("/container/volumes({index})"), option);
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

/// The names of the cluster's volumes among the `volumes` of an app or a job.
pub fn names(volumes: &Value) -> impl Iterator<Item = &str> {
    let named = items(volumes).map(|it| &it["external"]).filter(|it| it["provider"] == DRIVER);
    named.map(|it| text(&it["name"]))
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
pub fn for_job(volumes: &Value) -> Value {
    let convert = |mut volume: Value| {
        if let Some(Value::Object(external)) = volume.get_mut("external") {
            let options = external.get("options").and_then(Value::as_object).into_iter().flatten();
            let options = options.map(|(key, value)| json!({"key": key, "value": value})).collect();
            external.insert("options".to_owned(), options);
            external.remove("shared");
        }
        volume
    };
    items(volumes).cloned().map(convert).collect()
}

/// Whether a Marathon with this `/v2/info` has volumes of the cluster. One that doesn't say is taken to: falling back
/// to Docker's would give an app an empty volume.
pub fn are_supported(info: &Value) -> bool {
    let config = &info["marathon_config"];
    config.is_null() || items(&config["features"]).any(|it| it == "named_volumes")
}
