//! The agent's folder on a tmpfs, with one folder for each container that has secrets. Blocks briefly.
//!
//! Only the agent can enter it. Containers get their files as read-only mounts.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use meros_agent_containers::additions::{SecretId, Text};
use meros_images::owner;
use meros_proto::ids::ContainerId;
use meros_runtime::private;
use meros_secrets::{Reference, Store, split_grant};
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

const STATE: &str = "state-v1.json";
const TMPFS_MAGIC: u32 = 0x0102_1994;
const RAMFS_MAGIC: u32 = 0x8584_58f6;

#[derive(Debug)]
pub(crate) struct Folder {
    /// Or why there is none.
    path: Result<PathBuf, String>,
}

/// What the next agent needs for a container's checks and commands, and to follow its files.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) values: Vec<(SecretId, Text)>,
    pub(super) followed: Vec<Followed>,
}

/// A file that is replaced in place.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Followed {
    pub(super) secret: SecretId,
    pub(super) file: PathBuf,
    /// 0: none.
    pub(super) signal: i32,
}

impl Followed {
    /// Whether it has the token of an identity.
    pub(super) fn is_identity(&self) -> bool {
        split_grant(&self.secret.0).0.parse().is_ok_and(|it: Reference| it.store == Store::Identity)
    }
}

/// Whose a file is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Access {
    pub(super) owner: (u32, u32),
    /// Without root, the owner is one of the agent's user namespace.
    pub(super) is_in_namespace: bool,
    pub(super) mode: u32,
}

impl Folder {
    /// Below `given`, or else below the first of the usual places that is in memory. It is made when it is needed.
    pub(crate) fn choose(given: Option<&Path>, instance: &str) -> Self {
        let own = match geteuid().is_root() {
            true => Some(PathBuf::from("/run")),
            false => std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from),
        };
        let mut places = match given {
            Some(given) => Vec::from_iter(std::path::absolute(given).ok()),
            None => own.into_iter().chain(["/dev/shm".into()]).collect(),
        };
        let name = format!("meros-secrets-{instance}");
        // A tmpfs is empty after each boot.
        places.retain(|it| it.ancestors().find(|it| it.exists()).is_some_and(is_in_memory));
        // An earlier agent may have had another environment.
        let place = places.iter().find(|it| is_own(&it.join(&name))).or(places.first());
        let none = || {
            "the agent has no place in memory for secrets: set --secrets-dir to a folder on a tmpfs"
                .to_owned()
        };
        Self { path: place.map(|it| it.join(name)).ok_or_else(none) }
    }

    pub(super) fn containers(&self) -> Vec<ContainerId> {
        let path = self.path.iter().filter(|it| is_own(it));
        let entries = path.flat_map(fs::read_dir).flatten().flatten();
        entries.filter_map(|entry| ContainerId::parse(entry.file_name().to_str()?).ok()).collect()
    }

    pub(super) fn write_file(
        &self,
        container: &ContainerId,
        number: usize,
        value: &[u8],
        access: Access,
    ) -> io::Result<PathBuf> {
        let path = self.make(container)?.join(number.to_string());
        let mut file = private::options().write(true).create_new(true).open(&path)?;
        file.write_all(value)?;
        file.set_permissions(Permissions::from_mode(access.mode))?;
        let give = || chown(&path, Some(access.owner.0), Some(access.owner.1));
        match access.owner {
            (0, 0) => {}
            _ if access.is_in_namespace => owner::act(give)?,
            _ => give()?,
        }
        Ok(path)
    }

    pub(super) fn write_state(&self, container: &ContainerId, state: &State) -> io::Result<()> {
        private::write(&self.make(container)?.join(STATE), serde_json::to_vec(state)?)
    }

    /// A container with only fixed files has none.
    pub(super) fn state(&self, container: &ContainerId) -> Option<State> {
        let path = self.path.as_ref().ok()?.join(container.as_str()).join(STATE);
        serde_json::from_slice(&fs::read(path).ok()?).ok()
    }

    pub(super) fn remove(&self, container: &ContainerId) -> io::Result<()> {
        let Some(path) = self.path.as_ref().ok().filter(|it| is_own(it)) else { return Ok(()) };
        match fs::remove_dir_all(path.join(container.as_str())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn make(&self, container: &ContainerId) -> io::Result<PathBuf> {
        let path = self.path.as_ref().map_err(|why| io::Error::other(why.clone()))?;
        let make = |path: &Path| match DirBuilder::new().mode(0o700).recursive(true).create(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        };
        make(path)?;
        if !is_own(path) {
            return Err(io::Error::other(format!("{} is open to another user", path.display())));
        }
        let own = path.join(container.as_str());
        make(&own).map(|()| own)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // It stays while containers have secrets.
        let _ = self.path.as_ref().map(fs::remove_dir);
    }
}

/// Changes the contents of a file, which its mounts keep showing. Returns whether they were others.
pub(super) fn replace(path: &Path, value: &[u8]) -> io::Result<bool> {
    owner::act(|| {
        let mode = fs::metadata(path)?.permissions();
        // Without root, the mode also holds for the agent.
        let is_bound = !geteuid().is_root();
        if is_bound {
            fs::set_permissions(path, Permissions::from_mode(mode.mode() | 0o600))?;
        }
        let (old, file) = (fs::read(path), File::options().write(true).open(path));
        if is_bound {
            fs::set_permissions(path, mode)?;
        }
        if old? == value {
            return Ok(false);
        }
        let file = file?;
        file.write_all_at(value, 0)?;
        file.set_len(value.len() as u64).map(|()| true)
    })
}

/// Anybody can create names in `/dev/shm`.
fn is_own(path: &Path) -> bool {
    fs::symlink_metadata(path)
        .is_ok_and(|it| it.is_dir() && it.uid() == geteuid().as_raw() && it.mode() & 0o077 == 0)
}

fn is_in_memory(path: &Path) -> bool {
    rustix::fs::statfs(path)
        .is_ok_and(|it| [TMPFS_MAGIC, RAMFS_MAGIC].contains(&(it.f_type as u32)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_written_to_a_disk_or_into_a_folder_that_others_have_made() {
        let container = ContainerId::parse("c").expect("an id");
        let write = |base: &Path| {
            Folder::choose(Some(base), "a").write_state(&container, &State::default())
        };
        let error = write(Path::new("/proc")).expect_err("it is no tmpfs");
        assert!(error.to_string().contains("--secrets-dir"), "{error}");

        let base = tempfile::tempdir_in("/dev/shm").expect("a temporary directory");
        std::os::unix::fs::symlink(base.path(), base.path().join("meros-secrets-a"))
            .expect("writable");
        let error = write(base.path()).expect_err("it is a link");
        assert!(error.to_string().contains("open to another user"), "{error}");
        write(&base.path().join("new")).expect("a missing folder in memory is made");
    }

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample = include_str!("../../../../tests/formats/0.3.0/secrets-state.json");
        let state: State = serde_json::from_str(sample).expect("it is valid");
        assert_eq!(serde_json::to_string(&state).expect("it is JSON"), sample.trim());
    }
}
