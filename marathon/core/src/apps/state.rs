//! Which of a definition's files outside named and persistent volumes are *state*, and have to last.

use std::path::Path;

use meros_objects::kinds::volume::{SentFiles, Writer, expected_database};
use meros_proto::docker_mounts::{Mount, MountKind, Volume};
use meros_proto::labels::{FILES, STATELESS};

use super::{Parameter, RunSpec, VolumeSource};

/// Nothing below these has to last, in a container or on a host.
const SCRATCH: [&str; 6] = ["/tmp", "/run", "/var/run", "/var/tmp", "/var/log", "/var/cache"];
/// Each host has its own, with no data of an app.
const OF_SYSTEM: [&str; 11] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/lib",
    "/lib64",
    "/proc",
    "/sbin",
    "/sys",
    "/usr",
    "/var/lib/docker",
];
/// The last parts of the names of images whose `VOLUME`s hold a database.
const DATABASE_IMAGES: [&str; 6] = ["postgres", "mysql", "mariadb", "mongo", "redis", "valkey"];

/// Whether a path is for temporary files, logs or caches.
pub(crate) fn is_scratch(path: &str) -> bool {
    SCRATCH.iter().any(|top| Path::new(path).starts_with(top))
}

fn may_hold_data(host_path: &str) -> bool {
    let path = Path::new(host_path);
    path.is_absolute()
        && path.parent().is_some()
        && path.extension().is_none_or(|extension| extension != "sock")
        && !is_scratch(host_path)
        && !OF_SYSTEM.iter().any(|top| path.starts_with(top))
}

/// Where an option of `docker run` mounts a writable host path that may hold data.
fn host_data_of(Parameter { key, value }: &Parameter) -> Option<String> {
    match key.as_str() {
        "volume" => Volume::parse(value)
            .ok()
            .filter(|volume| {
                !volume.is_read_only() && volume.host_path().is_some_and(may_hold_data)
            })
            .map(|volume| volume.target.to_owned()),
        "mount" => Mount::parse(value)
            .ok()
            .filter(|mount| mount.kind == MountKind::Bind && mount.read_only != Some(true))
            .filter(|mount| mount.source.as_deref().is_some_and(may_hold_data))
            .map(|mount| mount.target),
        _ => None,
    }
}

impl RunSpec {
    /// Whether its instances have no state, whatever they write.
    pub(crate) fn is_stateless(&self) -> bool {
        self.global || self.labels.get(STATELESS).is_some_and(|value| value == "true")
    }

    /// Whether no other instance could take the place of one of its instances.
    pub(crate) fn has_distinct_instances(&self) -> bool {
        self.ordered.is_some() || (self.instances_max() <= 1 && !self.runs_revisions_side_by_side())
    }

    /// Whether an update keeps an old instance beside a new one until a user approves that.
    pub(crate) fn runs_revisions_side_by_side(&self) -> bool {
        let rollout = self.rollout.as_ref().filter(|_| self.ordered.is_none());
        rollout.is_some_and(|rollout| rollout.blue_green || !rollout.steps.is_empty())
    }

    /// Where its containers have the writable host paths that may hold data.
    pub(crate) fn host_data(&self) -> impl Iterator<Item = String> {
        let of_app = self.volumes().iter().filter(|volume| {
            matches!(&volume.source, VolumeSource::Host(path) if may_hold_data(path))
                && !volume.read_only
                && self.pod.is_none()
        });
        let mounts = self.containers().iter().flat_map(|container| &container.mounts);
        let of_pod = mounts
            .filter(|mount| !mount.read_only && mount.host.as_deref().is_some_and(may_hold_data));
        let all = of_app.map(|volume| &*volume.container_path);
        let all = all.chain(of_pod.map(|mount| &*mount.path)).map(str::to_owned);
        let parameters = self.docker().into_iter().flat_map(|docker| &docker.parameters);
        all.chain(parameters.filter_map(host_data_of)).filter(|path| !is_scratch(path))
    }

    /// The sent files to whose copies its containers may write data.
    pub(crate) fn sent_data(&self) -> impl Iterator<Item = SentFiles> {
        let labels = self.tasks().filter_map(|task| task.labels.get(FILES));
        let all = labels.flat_map(|label| SentFiles::parse_all(label).unwrap_or_default());
        all.filter(|sent| sent.may_hold_data() && !is_scratch(&sent.target))
    }

    /// Where its containers have a volume or a host path.
    pub(crate) fn mount_points(&self) -> impl Iterator<Item = &str> {
        let of_app = self.volumes().iter().map(|volume| &*volume.container_path);
        let of_pod = self.containers().iter().flat_map(|container| &container.mounts);
        of_app.chain(of_pod.map(|mount| &*mount.path))
    }

    /// Whether one of its mounts hides what a container would otherwise have at `path`.
    pub(crate) fn mounts_over(&self, path: &str) -> bool {
        self.mount_points().any(|point| Path::new(path).starts_with(point))
    }

    /// Whether one of its containers is expected to have a database at `path`.
    pub(crate) fn has_database_at(&self, path: &str) -> bool {
        self.tasks().any(|task| {
            let repository = task.repository().unwrap_or_default();
            expected_database(&repository, path, &Vec::from_iter(task.env.clone())).is_some()
        })
    }

    /// Whether the name of one of its images is that of a database.
    pub(crate) fn has_database_image(&self) -> bool {
        self.tasks().filter_map(Self::repository).any(|repository| {
            DATABASE_IMAGES.contains(&repository.rsplit('/').next().unwrap_or_default())
        })
    }

    fn repository(&self) -> Option<String> {
        self.container.as_ref()?.image().map(Writer::repository_of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absolute_host_paths_outside_the_systems_folders_may_hold_data() {
        for path in ["/srv/db", "/var/lib/app", "/home/me/site", "/tmpfiles", "/data.db"] {
            assert!(may_hold_data(path), "{path}");
        }
        for path in ["/", "data", "/etc/ssl", "/var/cache/app", "/tmp/a", "/srv/app.sock"] {
            assert!(!may_hold_data(path), "{path}");
        }
    }
}
