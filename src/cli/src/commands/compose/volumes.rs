//! The cluster's volumes in a project's namespace. Tasks create them, and `down --volumes` removes them.

use std::collections::BTreeMap;

use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, namespace_of};
use meros_compose::OwnVolumes;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Object, Spec};
use meros_sdk::http::StatusCode;

use super::changes::ChangeFlags;
use super::values;

/// Masters without objects have none.
pub(super) async fn all(master: &str, project: &str) -> Result<Vec<Object>, Failure> {
    let namespace = namespace_of(master, project).await?;
    match Objects::new(master, Volume::KIND, Some(namespace)).all().await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(Vec::new()),
        all => all,
    }
}

/// Removes those of the project, once its services are gone.
pub(super) async fn remove(
    project: &str,
    own: &OwnVolumes,
    flags: &ChangeFlags,
) -> Result<(), Failure> {
    let master = &flags.change.cluster.master;
    let all = match all(master, project).await {
        // Only Marathon may be within reach, and then no service has got a volume unasked.
        Err(_) if own.is_empty() => return Ok(()),
        all => all?.into_iter().map(|it| (it.key.name.clone(), it)),
    };
    let mut all = BTreeMap::from_iter(all);
    // The highest number first, so that a repeated command finds the rest.
    let names = own.names(&all.keys().map(String::as_str).collect()).into_iter().rev();
    let found = names.filter_map(|it| all.remove(&it));
    let found = Vec::from_iter(found.map(|it| (Volume::KIND, it)));
    if !flags.change.format.is_data() {
        found.iter().for_each(|(_, it)| outln!("remove volume {}", it.key.name));
    }
    if flags.dry_run { Ok(()) } else { values::remove(master, &found, flags.change.waits()).await }
}
