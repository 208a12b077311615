//! Keeps a database in a host path from getting a second writer.
//!
//! Instances with the same path are *rivals*, and never run on one host. Different hosts may still share the path,
//! which only their agents know. So a task that has a rival is labelled, and its agent checks the file system.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meros_proto::labels::LOCAL_PATH;
use meros_proto::v1;

use crate::apps::RunSpec;
use crate::groups::Root;
use crate::instances::Instance;
use crate::state::Marathon;

/// The other apps that run the image of `spec` with a database in the same host path, as after a rename.
pub(crate) fn twins<'a>(
    spec: &'a RunSpec,
    root: &'a Root,
) -> impl Iterator<Item = &'a Arc<RunSpec>> {
    let all = spec.has_host_database().then(|| root.apps.values()).into_iter().flatten();
    all.filter(|other| other.id != spec.id && spec.shares_image_with(other))
        .filter(|other| common_paths(spec, other).next().is_some())
}

/// Tells the agent of a task of `instance` which paths no other host may have. `spec` has its templates expanded.
pub(crate) fn label(
    marathon: &Marathon,
    instance: &Instance,
    spec: &RunSpec,
    task: &mut v1::TaskInfo,
) {
    // The failing attempts of a newcomer must not keep the instance from starting that has the database.
    let counts = |other: &Instance| other.has_state() || !instance.has_state();
    let others = rivals(marathon, spec).filter(|other| other.id != instance.id && counts(other));
    let paths = BTreeSet::from_iter(others.flat_map(|other| common_paths(spec, &other.spec)));
    for path in paths {
        let value = Some(path.to_string_lossy().into_owned());
        let label = v1::Label { key: Some(LOCAL_PATH.to_owned()), value };
        task.labels.get_or_insert_default().labels.push(label);
    }
}

/// Says for each rival of the instances of `spec` which host it excludes.
pub(crate) fn excluded_hosts<'a>(
    marathon: &'a Marathon,
    spec: &'a RunSpec,
) -> impl Iterator<Item = String> {
    rivals(marathon, spec).filter_map(move |other| {
        let (host, path) = (&host_of(other)?, common_paths(spec, &other.spec).next()?);
        let owner = match other.id.app() {
            app if *app == spec.id => "one of its instances".to_owned(),
            app if marathon.namespace_of(&other.spec) == marathon.namespace_of(spec) => {
                app.to_string()
            }
            _ => "an app of another namespace".to_owned(),
        };
        Some(format!(
            "no further instance can run on {host}, where {owner} has a database in {}: \
             give each database its own path, or remove the other",
            path.display()
        ))
    })
}

/// The instances of `spec` and of its twins that have a host.
fn rivals<'a>(
    marathon: &'a Marathon,
    spec: &'a RunSpec,
) -> impl Iterator<Item = &'a Arc<Instance>> {
    let own = spec.has_host_database().then_some(&spec.id);
    let apps = own.into_iter().chain(twins(spec, &marathon.root).map(|twin| &twin.id));
    apps.flat_map(|app| marathon.instances.of(app)).filter(|instance| host_of(instance).is_some())
}

pub(super) fn host_of(instance: &Instance) -> Option<&str> {
    let agent = instance.task.as_ref().map(|task| &task.agent).or(instance.state_host.as_ref())?;
    Some(&agent.hostname)
}

/// The host paths in which both keep a database.
pub(crate) fn common_paths(one: &RunSpec, other: &RunSpec) -> impl Iterator<Item = PathBuf> {
    one.host_databases().filter(|own| other.host_databases().any(|theirs| overlap(own, &theirs)))
}

/// Without a named data directory, a database may be anywhere within its mount.
pub(super) fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
