//! Where the well-known images of databases keep their files, unless they are told another directory.

use std::path::{Path, PathBuf};

use meros_objects::kinds::volume::{is_same_server, is_server};
use meros_proto::image_name::ImageName;

use crate::apps::RunSpec;

/// From this release on, PostgreSQL's image has a folder for each release in `/var/lib/postgresql`.
const POSTGRES_WITH_NEW_LAYOUT: u32 = 18;
const OLD_POSTGRES_DATA: &str = "/var/lib/postgresql/data";
const REDIS_WORKING_DIRECTORY: &str = "/data";

/// Whether the images of `spec` may keep a database in `directory`. Any unknown one may.
pub(super) fn keeps_data_at(spec: &RunSpec, directory: &Path) -> bool {
    let servers = Vec::from_iter(server_images(spec));
    servers.is_empty() || servers.iter().any(|image| image_keeps_data_at(image, directory))
}

fn image_keeps_data_at(image: &ImageName, directory: &Path) -> bool {
    let repository = image.repository();
    if directory.starts_with("/bitnami") || repository.starts_with("bitnami") {
        return directory.starts_with("/bitnami") == repository.starts_with("bitnami");
    }
    if repository.rsplit('/').next() != Some("postgres")
        || !directory.starts_with("/var/lib/postgresql")
    {
        return true;
    }
    match release_of(image) {
        Some(release) => {
            (release < POSTGRES_WITH_NEW_LAYOUT) == directory.starts_with(OLD_POSTGRES_DATA)
        }
        // A digest doesn't say which release it is, and tags such as `alpine` mean the latest.
        None => image.digest().is_some() || !directory.starts_with(OLD_POSTGRES_DATA),
    }
}

fn release_of(image: &ImageName) -> Option<u32> {
    image.tag()?.split(['.', '-']).next()?.parse().ok()
}

/// Whether the images of `spec` are known to leave a mount at `directory` unused. An older `postgres` uses one above
/// its directory, and one without a number may be of any release.
pub(super) fn leaves_unused(spec: &RunSpec, directory: &Path) -> bool {
    let is_certain = |image: ImageName| {
        image.repository().starts_with("bitnami")
            || release_of(&image).is_some_and(|release| release >= POSTGRES_WITH_NEW_LAYOUT)
    };
    !keeps_data_at(spec, directory) && server_images(spec).all(is_certain)
}

/// The data directory that `spec` names, unless its image would choose the same.
pub(super) fn named_directory(spec: &RunSpec) -> Option<PathBuf> {
    let named = spec.data_directory()?;
    let is_default = |image: ImageName| {
        let new = |release| Path::new("/var/lib/postgresql").join(format!("{release}/docker"));
        let release = release_of(&image).filter(|release| *release >= POSTGRES_WITH_NEW_LAYOUT);
        release.is_some_and(|release| named == new(release))
    };
    (!server_images(spec).any(is_default)).then_some(named)
}

/// The working directory of `new`, if Redis has had its files in that of `old`, which was `directory`.
pub(super) fn moved_working_directory(
    old: &RunSpec,
    new: &RunSpec,
    directory: &Path,
) -> Option<PathBuf> {
    let is_redis = server_images(new).any(|image| is_same_server(&image.repository(), "redis"));
    let was_used = old.data_directory().is_none() && working_directory(old) == directory;
    (is_redis && was_used).then(|| working_directory(new).to_owned())
}

fn working_directory(spec: &RunSpec) -> &Path {
    let mut parameters = spec.docker().into_iter().flat_map(|docker| &docker.parameters);
    let named = parameters.rfind(|parameter| parameter.key == "workdir");
    Path::new(named.map_or(REDIS_WORKING_DIRECTORY, |parameter| &parameter.value))
}

pub(super) fn server_images(spec: &RunSpec) -> impl Iterator<Item = ImageName> {
    let names = spec.tasks().filter_map(|task| task.container.as_ref()?.image());
    names
        .filter_map(|name| ImageName::parse(name).ok())
        .filter(|image| is_server(&image.repository()))
}
