//! Finds the data directory of an app's database, and the mount that holds it.

use std::path::{Path, PathBuf};

use super::layouts::{moved_working_directory, named_directory};
use crate::apps::{RunSpec, Source, Store};
use crate::state::Marathon;
use crate::volumes::state;

/// Whether `old` has written a database to `directory` that `new` doesn't give up.
pub(super) fn has_files(
    marathon: &Marathon,
    old: &RunSpec,
    new: &RunSpec,
    directory: &Path,
) -> bool {
    match place(&old.stores(), directory).0 {
        Some(Source::Named(name)) => has_database(marathon, old, name),
        Some(Source::Host(_)) => state::has_any(marathon, &old.id) && !new.is_stateless(),
        Some(Source::Other) => false,
        None => is_in_image_volume(marathon, new, directory),
    }
}

/// Where its containers have their database.
pub(super) fn directory_of(marathon: &Marathon, spec: &RunSpec) -> Option<PathBuf> {
    let has_files = |store: &Store| matches!(&store.source, Source::Named(name) if has_database(marathon, spec, name));
    let found = || spec.stores().into_iter().find(has_files).map(|store| store.path);
    named_directory(spec).or_else(|| usual_directory(marathon, spec)).or_else(found)
}

/// Where `new` looks for the database that `old` has in `directory`. `None`: in no mount, and in no `VOLUME`.
pub(super) fn next_directory(
    marathon: &Marathon,
    old: &RunSpec,
    new: &RunSpec,
    directory: &Path,
) -> Option<PathBuf> {
    let by_default = named_directory(old).is_none().then(|| directory.to_owned());
    let usual = by_default.clone().filter(|it| old.has_database_at(&it.to_string_lossy()));
    let named = named_directory(new).or_else(|| moved_working_directory(old, new, directory));
    named.or(usual).or_else(|| usual_directory(marathon, new)).or(by_default)
}

/// Whether `new` looks for the database of `old` at the same place of the same mount.
pub(crate) fn keeps_place(marathon: &Marathon, old: &RunSpec, new: &RunSpec) -> bool {
    directory_of(marathon, old).is_some_and(|directory| {
        next_directory(marathon, old, new, &directory)
            .is_some_and(|next| place(&new.stores(), &next) == place(&old.stores(), &directory))
    })
}

/// The innermost mount or `VOLUME` that is known as a data directory.
fn usual_directory(marathon: &Marathon, spec: &RunSpec) -> Option<PathBuf> {
    let mounts = spec.stores().into_iter().map(|store| store.path);
    let all = mounts.chain(image_volumes(marathon, spec).map(PathBuf::from));
    all.filter(|path| spec.has_database_at(&path.to_string_lossy())).max()
}

/// What is mounted at `directory` or above it, and the way from there.
pub(super) fn place<'a>(
    stores: &'a [Store],
    directory: &'a Path,
) -> (Option<&'a Source>, &'a Path) {
    let above = stores.iter().filter_map(|it| Some((it, directory.strip_prefix(&it.path).ok()?)));
    let innermost = above.max_by_key(|(store, _)| &store.path);
    innermost.map_or((None, directory), |(store, within)| (Some(&store.source), within))
}

/// The mounts within a data directory. Below `/var/lib/postgresql`, only `data` and releases have the database.
pub(super) fn parts<'a>(
    stores: &'a [Store],
    directory: &'a Path,
) -> impl Iterator<Item = &'a Path> {
    let within = stores.iter().filter_map(move |store| store.path.strip_prefix(directory).ok());
    within.filter(move |part| {
        let Some(first) = part.iter().next().and_then(|it| it.to_str()) else { return false };
        directory != Path::new("/var/lib/postgresql")
            || first == "data"
            || first.parse::<u32>().is_ok()
    })
}

fn has_database(marathon: &Marathon, spec: &RunSpec, volume: &str) -> bool {
    let first = spec.ordered.is_some().then_some(0);
    let mut same = spec.named_volumes().filter(|it| it.name == volume);
    same.any(|it| marathon.database_in(spec, &it.name_for(first)).is_some())
}

fn is_in_image_volume(marathon: &Marathon, spec: &RunSpec, directory: &Path) -> bool {
    !spec.is_stateless() && image_volumes(marathon, spec).any(|path| directory.starts_with(path))
}

/// Those of its first instance with state.
fn image_volumes<'a>(marathon: &'a Marathon, spec: &'a RunSpec) -> impl Iterator<Item = &'a str> {
    let all = state::has_any(marathon, &spec.id).then(|| marathon.instances.of(&spec.id));
    let first = all.into_iter().flatten().find(|instance| instance.has_state());
    let paths = first.and_then(|instance| instance.image_home.as_ref()?.paths.as_ref());
    paths.into_iter().flatten().map(String::as_str)
}
