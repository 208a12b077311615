//! What a definition mounts in its containers, whether its volumes or options of `docker run` say so.

use std::path::{Component, Path, PathBuf};

use meros_objects::kinds::volume::known_paths::is_scratch;
use meros_proto::docker_mounts::{Mount, MountKind, Volume};

use super::{Parameter, RunSpec, VolumeSource};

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
pub(super) struct HostMount {
    pub(super) source: PathBuf,
    pub(super) target: String,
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
pub(super) fn plain(path: &Path) -> PathBuf {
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
    pub(super) fn host_mounts(&self) -> impl Iterator<Item = HostMount> {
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

    /// Whether a `VOLUME` that its task has at `path` is covered by a mount, or only hides a part of one, as
    /// `/app/node_modules` does. Docker also gives an image its `VOLUME`s within a mount, and their files aren't in that.
    pub(crate) fn needs_no_files_at(&self, path: &str) -> bool {
        let is_named_by = |Parameter { key, value }: &Parameter| match key.as_str() {
            "volume" => {
                Volume::parse(value).is_ok_and(|it| Path::new(it.target) == Path::new(path))
            }
            "mount" => Mount::parse(value).is_ok_and(|it| Path::new(&it.target) == Path::new(path)),
            _ => false,
        };
        let mut parameters = self.docker().into_iter().flat_map(|docker| &docker.parameters);
        self.mount_points().any(|point| Path::new(point) == Path::new(path))
            || (self.mounts_over(path) && parameters.any(is_named_by))
    }

    /// Whether `path` is below a mount, also one by an option of `docker run`, such as that for a tmpfs.
    pub(crate) fn hides(&self, path: &str) -> bool {
        self.mounts_over(path)
            || self.option_mounts().any(|it| Path::new(path).starts_with(it.target))
    }
}
