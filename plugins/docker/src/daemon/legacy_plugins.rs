//! Plugins that announce themselves by a file. The daemon looks for one only when a container names it.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;

const DIRECTORIES: [&str; 3] =
    ["run/docker/plugins", "etc/docker/plugins", "usr/lib/docker/plugins"];

/// The names in those directories at one time.
pub(super) struct LegacyPlugins {
    root: PathBuf,
    names: BTreeSet<String>,
    /// An inotify instance, which is read like a pipe.
    events: pipe::Receiver,
}

/// The root directory as the daemon sees it, which may not be the agent's. `None` behind a proxy, for example.
pub(super) async fn root_of_daemon(socket: &Path) -> Option<PathBuf> {
    let pid = UnixStream::connect(socket).await.ok()?.peer_cred().ok()?.pid()?;
    let program = std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    // systemd may have opened the socket for it.
    let is_daemon = program.trim() == "dockerd" || (pid, program.trim()) == (1, "systemd");
    is_daemon.then(|| format!("/proc/{pid}/root").into())
}

impl LegacyPlugins {
    /// # Errors
    /// A directory can't be read or watched, so the names aren't known.
    pub(super) fn watch(root: &Path) -> io::Result<Self> {
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        let names = scan(root, events.as_fd())?;
        let events = pipe::Receiver::from_owned_fd_unchecked(events)?;
        Ok(Self { root: root.to_owned(), names, events })
    }

    pub(super) fn names(&self) -> &BTreeSet<String> {
        &self.names
    }

    /// Returns when the names are others, or can't be read any more.
    pub(super) async fn changed(self) {
        while self.events.readable().await.is_ok() {
            while self.events.try_read(&mut [0; 4096]).is_ok() {}
            if !scan(&self.root, self.events.as_fd()).is_ok_and(|it| it == self.names) {
                return;
            }
        }
    }
}

/// Watches each directory before it looks into it. Of one that is missing, the last existing parent is watched.
fn scan(root: &Path, events: BorrowedFd<'_>) -> io::Result<BTreeSet<String>> {
    let changes =
        WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE | WatchFlags::DELETE_SELF;
    let mut names = BTreeSet::new();
    for directory in DIRECTORIES {
        let mut path = root.to_owned();
        let mut is_whole = true;
        for part in directory.split('/') {
            if !path.join(part).try_exists()? {
                inotify::add_watch(events, &path, changes)?;
                // It may have appeared before the watch.
                is_whole = path.join(part).try_exists()?;
            }
            if !is_whole {
                break;
            }
            path.push(part);
        }
        if is_whole {
            inotify::add_watch(events, &path, changes)?;
            for entry in std::fs::read_dir(path)? {
                names.insert(plugin_name(&entry?.file_name().to_string_lossy()).to_owned());
            }
        }
    }
    Ok(names)
}

/// A plugin has a file with one of these endings, or a directory with such a file.
fn plugin_name(file: &str) -> &str {
    [".sock", ".spec", ".json"].into_iter().find_map(|it| file.strip_suffix(it)).unwrap_or(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_plugin_is_noticed_also_in_a_directory_that_was_missing() {
        let root = tempfile::tempdir().expect("a directory");
        let mut known = Vec::new();
        for (file, name) in [
            ("run/docker/plugins/a.sock", "a"),
            ("run/docker/plugins/b.c/b.c.sock", "b.c"),
            ("etc/docker/plugins/d.spec", "d"),
            ("usr/lib/docker/plugins/e.json", "e"),
        ] {
            let (before, file) = (LegacyPlugins::watch(root.path()), root.path().join(file));
            std::fs::create_dir_all(file.parent().expect("a parent")).expect("it is ours");
            std::fs::write(file, "").expect("it is ours");
            let changed = before.expect("it is ours").changed();
            let patience = std::time::Duration::from_secs(60);
            tokio::time::timeout(patience, changed).await.expect("an event");
            known.push(name);
            let after = LegacyPlugins::watch(root.path()).expect("it is ours");
            assert_eq!(Vec::from_iter(after.names()), known);
        }
        assert!(LegacyPlugins::watch(&root.path().join("missing")).is_err());
    }
}
