//! Notices with inotify that the content behind a path may have changed.
//!
//! Files are written in place, replaced by a rename, or reached through a symbolic link that is switched, also that of
//! a directory. So the file is watched, and every name on the way to it.

use std::ffi::OsString;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use tracing::warn;

/// The pause between an event and the reading, in which an editor finishes saving.
const SETTLING: Duration = Duration::from_millis(200);

/// The most symbolic links in one path, as in Linux.
const LINKS_MAX: usize = 40;

/// Starts a thread that calls `changed` once the paths are watched, and after each possible change.
///
/// # Errors
/// The system refused a thread.
pub(super) fn start(paths: Vec<PathBuf>, changed: impl Fn() + Send + 'static) -> io::Result<()> {
    let watch = move || -> io::Result<()> {
        loop {
            // Anew, because the paths may lead elsewhere now. Before the reading, so that no change is missed.
            let watches = Watches::new(&paths)?;
            changed();
            watches.wait()?;
            thread::sleep(SETTLING);
        }
    };
    let watching = move || {
        if let Err(error) = watch() {
            warn!(%error, "credentials and ACLs can't be watched: send SIGHUP to reload them");
        }
    };
    thread::Builder::new().name("access-files".to_owned()).spawn(watching).map(drop)
}

struct Watches {
    inotify: OwnedFd,
    /// The entries of directories that matter, with the directory's watch.
    names: Vec<(i32, OsString)>,
}

impl Watches {
    fn new(paths: &[PathBuf]) -> io::Result<Self> {
        let mut watches = Self { inotify: inotify::init(CreateFlags::CLOEXEC)?, names: Vec::new() };
        for path in paths {
            let mut links = LINKS_MAX;
            watches.add_names(PathBuf::new(), &std::path::absolute(path)?, &mut links)?;
            // The file itself, since its directory isn't told of writes if it is mounted into a container.
            watches.add(path, WatchFlags::CLOSE_WRITE | WatchFlags::ATTRIB)?;
        }
        Ok(watches)
    }

    /// Watches the names that lead from the directory `at` along `path`. Returns where they lead.
    fn add_names(
        &mut self,
        mut at: PathBuf,
        path: &Path,
        links: &mut usize,
    ) -> io::Result<PathBuf> {
        for component in path.components() {
            let Component::Normal(name) = component else {
                at.push(component);
                continue;
            };
            let entries = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
            if let Some(watch) = self.add(&at, entries)? {
                self.names.push((watch, name.to_owned()));
            }
            match fs::read_link(at.join(name)) {
                Ok(target) if *links > 0 => {
                    *links -= 1;
                    at = self.add_names(at, &target, links)?;
                }
                _ => at.push(name),
            }
        }
        Ok(at)
    }

    /// `None`: the path leads nowhere now, which a watch further up notices, or this user may not read it.
    fn add(&self, path: &Path, events: WatchFlags) -> io::Result<Option<i32>> {
        match inotify::add_watch(&self.inotify, path, events) {
            Ok(watch) => Ok(Some(watch)),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::ACCESS) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Blocks until an event of a file or of one of the names.
    fn wait(self) -> io::Result<()> {
        let mut buffer = [MaybeUninit::uninit(); 4_096];
        let mut events = inotify::Reader::new(&self.inotify, &mut buffer);
        loop {
            let event = match events.next() {
                Err(Errno::INTR) => continue,
                event => event?,
            };
            let Some(name) = event.file_name() else { return Ok(()) };
            let is_it = |(watch, known): &(i32, OsString)| {
                *watch == event.wd() && known.as_bytes() == name.to_bytes()
            };
            if self.names.iter().any(is_it) {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn every_way_of_replacing_a_file_is_noticed() {
        let home = tempfile::tempdir().expect("a directory");
        let at = |name: &str| home.path().join(name);
        let write = |name: &str, text: &str| fs::write(at(name), text).expect("it is ours");
        let rename = |from: &str, to: &str| fs::rename(at(from), at(to)).expect("it is ours");
        let link = |target: &str, name: &str| {
            symlink(target, at("link")).expect("it is ours");
            rename("link", name);
        };
        for version in ["1", "2", "3"] {
            fs::create_dir(at(version)).expect("it is ours");
            write(&format!("{version}/file"), version);
        }
        link("1", "current");
        link("current/file", "file");
        let (path, (sender, read)) = (at("file"), mpsc::channel());
        let changed = move || drop(sender.send(fs::read_to_string(&path).unwrap_or_default()));
        start(vec![at("file")], changed).expect("a thread");
        let sees = |text: &str| {
            while read.recv_timeout(Duration::from_secs(30)).expect(text) != text {}
        };
        sees("1");
        write("1/file", "in place");
        sees("in place");
        write("1/new", "renamed");
        rename("1/new", "1/file");
        sees("renamed");
        link("2", "current");
        sees("2");
        rename("2", "gone");
        sees("");
        rename("3", "2");
        sees("3");
        link("1/file", "file");
        sees("renamed");
    }
}
