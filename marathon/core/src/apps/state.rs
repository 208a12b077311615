//! Which of a definition's files outside named and persistent volumes are *state*, and have to last.

use std::borrow::Cow;
use std::path::{Component, Path, PathBuf};

use meros_objects::kinds::volume::{
    SentFiles, Writer, expected_database, is_same_server, named_data_directory,
};
use meros_placement::{Constraint, Operator};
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

/// What an option of `docker run` mounts. Without a source, a volume is like one of the image, and hides nothing.
struct OptionMount {
    target: String,
    host_path: Option<String>,
    read_only: bool,
}

impl OptionMount {
    fn parse(Parameter { key, value }: &Parameter) -> Option<Self> {
        let (target, host_path, read_only) = match key.as_str() {
            "tmpfs" => (value.split(':').next()?.to_owned(), None, false),
            "volume" => {
                let volume = Volume::parse(value).ok().filter(|it| it.source.is_some())?;
                let host_path = volume.host_path().map(str::to_owned);
                (volume.target.to_owned(), host_path, volume.is_read_only())
            }
            "mount" => {
                let mount = Mount::parse(value).ok();
                let mount =
                    mount.filter(|it| it.kind != MountKind::Volume || it.source.is_some())?;
                let host_path = mount.source.filter(|_| mount.kind == MountKind::Bind);
                (mount.target, host_path, mount.read_only == Some(true))
            }
            _ => return None,
        };
        Some(Self { target, host_path, read_only })
    }
}

/// A host path that a container has writable.
struct HostMount {
    source: PathBuf,
    target: String,
}

impl HostMount {
    /// `None` for a path in the sandbox, or one at which the container keeps temporary files.
    fn new(source: &str, target: &str) -> Option<Self> {
        (source.starts_with('/') && !is_scratch(target))
            .then(|| Self { source: source.into(), target: target.to_owned() })
    }
}

/// A writable mount.
pub(crate) struct Store {
    pub(crate) path: PathBuf,
    pub(crate) source: Source,
}

#[derive(PartialEq)]
pub(crate) enum Source {
    /// The name of a volume, without the number of an instance.
    Named(String),
    Host(PathBuf),
    Other,
}

/// Without `..`, as far as that is possible without the file system.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(part);
        }
    }
    plain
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
        let lasting =
            self.host_mounts().filter(|mount| may_hold_data(&mount.source.to_string_lossy()));
        lasting.map(|mount| mount.target)
    }

    fn host_mounts(&self) -> impl Iterator<Item = HostMount> {
        let writable = self.volumes().iter().filter(|it| !it.read_only && self.pod.is_none());
        let of_app = writable.filter_map(|volume| match &volume.source {
            VolumeSource::Host(path) => HostMount::new(path, &volume.container_path),
            _ => None,
        });
        let mounts = self.containers().iter().flat_map(|container| &container.mounts);
        let of_pod = mounts
            .filter(|mount| !mount.read_only)
            .filter_map(|mount| HostMount::new(mount.host.as_deref()?, &mount.path));
        let of_options = self.option_mounts().filter(|it| !it.read_only);
        let of_options = of_options.filter_map(|it| HostMount::new(&it.host_path?, &it.target));
        of_app.chain(of_pod).chain(of_options)
    }

    fn option_mounts(&self) -> impl Iterator<Item = OptionMount> {
        self.docker()
            .into_iter()
            .flat_map(|docker| &docker.parameters)
            .filter_map(OptionMount::parse)
    }

    /// The host paths in which it is expected to keep a database.
    pub(crate) fn host_databases(&self) -> impl Iterator<Item = PathBuf> {
        self.host_mounts().filter(|mount| self.has_database_at(&mount.target)).map(|mount| {
            let directory = self.data_directory().unwrap_or_default();
            let within = directory.strip_prefix(&mount.target).unwrap_or(Path::new(""));
            plain(&mount.source.join(within))
        })
    }

    /// The writable mounts of its containers.
    pub(crate) fn stores(&self) -> Vec<Store> {
        let named = self.writes().into_iter();
        let named = named.map(|it| (it.path.to_owned(), Source::Named(it.volume.name.clone())));
        let of_host = self.host_mounts().map(|it| (it.target, Source::Host(plain(&it.source))));
        let writable = self.volumes().iter().filter(|it| !it.read_only);
        let others = writable.map(|it| it.container_path.clone());
        let others =
            others.chain(self.option_mounts().filter(|it| !it.read_only).map(|it| it.target));
        let mut all = Vec::<Store>::new();
        for (path, source) in named.chain(of_host).chain(others.map(|it| (it, Source::Other))) {
            if all.iter().all(|store| store.path != Path::new(&path)) {
                all.push(Store { path: path.into(), source });
            }
        }
        all
    }

    /// The data directory that the command line or a variable gives to a database.
    pub(crate) fn data_directory(&self) -> Option<PathBuf> {
        self.tasks().find_map(|task| {
            let repository = task.repository().unwrap_or_default();
            let variables = Vec::from_iter(task.env.clone());
            named_data_directory(&repository, &variables, &task.command_line()).map(PathBuf::from)
        })
    }

    fn command_line(&self) -> Vec<&str> {
        self.cmd.iter().chain(&self.args).map(String::as_str).collect()
    }

    /// Whether it keeps a database in a host path, so that a second instance on that host would damage it.
    pub(crate) fn has_host_database(&self) -> bool {
        !self.is_stateless() && self.host_databases().next().is_some()
    }

    /// Whether one of its images has the same server as one of `other`.
    pub(crate) fn shares_image_with(&self, other: &Self) -> bool {
        let name = |task: &Self| task.repository().unwrap_or_default();
        other
            .tasks()
            .any(|theirs| self.tasks().any(|own| is_same_server(&name(own), &name(theirs))))
    }

    /// Its constraints, and the one that such a database needs.
    pub(crate) fn all_constraints(&self) -> Cow<'_, [Constraint]> {
        let mut all = Cow::from(&self.constraints);
        if self.has_host_database() {
            let field = "hostname".to_owned();
            all.to_mut().push(Constraint { field, operator: Operator::Unique, value: None });
        }
        all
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

    /// The same, also by an option of `docker run`, such as that for a tmpfs.
    pub(crate) fn hides(&self, path: &str) -> bool {
        self.mounts_over(path)
            || self.option_mounts().any(|it| Path::new(path).starts_with(it.target))
    }

    /// Whether one of its containers is expected to have a database at `path`.
    pub(crate) fn has_database_at(&self, path: &str) -> bool {
        self.tasks().any(|task| {
            let repository = task.repository().unwrap_or_default();
            let variables = Vec::from_iter(task.env.clone());
            expected_database(&repository, path, &variables, &task.command_line()).is_some()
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
