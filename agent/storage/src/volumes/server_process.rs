//! The running server of a database, as `/proc` shows it. Blocks.
//!
//! A server is known by the name of its program, and its data directory by the device and inode. So it is found in any
//! image, behind a link or a bind mount, and if Meros hasn't started it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use meros_agent_containers::transfer::listens;
use meros_launcher::tree;
use meros_proto::ids::ContainerId;
use meros_volumes::{database_with_files, open_file_of, server_of};

#[derive(Debug)]
pub(super) struct ServerProcess {
    pub(super) pid: i32,
    pub(super) database: &'static str,
    program: String,
}

impl ServerProcess {
    /// Only the name is read, since the directory of another program may be on a file system that hangs.
    pub(super) fn of(pid: i32) -> Option<Self> {
        let program = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?.trim_end().to_owned();
        Some(Self { pid, database: server_of(&program)?, program })
    }

    /// Those of the whole host.
    pub(super) fn all_of(database: &str) -> impl Iterator<Item = Self> {
        let all = tree::everyone().into_iter().filter_map(Self::of);
        all.filter(move |server| server.database == database)
    }

    /// Whether `directory` is its data directory.
    pub(super) fn works_in(&self, directory: &Path) -> bool {
        let wanted = directory.join(open_file_of(self.database).unwrap_or_default());
        self.place().is_some_and(|place| Some(place) == identity(&wanted))
    }

    /// Is the same for two servers of one kind if their data directory is.
    pub(super) fn place(&self) -> Option<(u64, u64)> {
        identity(&self.held()?)
    }

    /// Whether its first thread waits for something other than the processor or the disk.
    pub(super) fn is_asleep(&self) -> bool {
        tree::stat_fields(self.pid)
            .is_some_and(|fields| fields.first().is_some_and(|state| state == "S"))
    }

    /// The link to a file that it has open, by the path that it sees.
    pub(super) fn find_open(&self, is_wanted: impl Fn(&Path) -> bool) -> Option<PathBuf> {
        let mut links = fs::read_dir(self.path("fd")).ok()?.flatten().map(|entry| entry.path());
        links.find(|link| fs::read_link(link).is_ok_and(|target| is_wanted(&target)))
    }

    /// Whether it has chosen its data directory, and takes clients from the network. The servers that scripts start to
    /// create or upgrade a database don't.
    pub(super) fn is_serving(&self) -> bool {
        self.held().is_some_and(|held| held.exists()) && listens(self.pid)
    }

    /// Whether its data directory had a database before `time`.
    pub(super) fn has_files_from_before(&self, time: SystemTime) -> bool {
        let is_old = |file: &Path| {
            // A copy may have kept the time of its original.
            let times = file.metadata().into_iter().flat_map(|it| [it.created(), it.modified()]);
            times.flatten().any(|made| made < time)
        };
        self.held().is_some_and(|held| match open_file_of(self.database) {
            Some(_) => is_old(&held),
            None => database_with_files(|file| is_old(&held.join(file))).is_some(),
        })
    }

    /// Whether it runs, and neither is `root` nor descends from it. A list of descendants would lack the process that
    /// a server has forked for a client since.
    pub(super) fn is_outside_of(&self, root: i32) -> bool {
        let parent_of = |pid: &i32| tree::stat_fields(*pid)?.get(1)?.parse().ok();
        let mut ancestors = std::iter::successors(Some(self.pid), parent_of);
        ancestors.find(|pid| [root, 0].contains(pid)) == Some(0)
    }

    /// Whether it runs in the same pod as `container`. Each container of a pod has its sandbox in that of the pod.
    pub(super) fn is_in_pod_of(&self, container: &ContainerId) -> bool {
        let Some(pod) = container.parent().map(|_| container.root()) else { return false };
        let mounts = fs::read(self.path("mountinfo")).unwrap_or_default();
        let mounts = String::from_utf8_lossy(&mounts);
        let mut sources = mounts.lines().filter_map(|line| line.split(' ').nth(3));
        sources.any(|source| source.contains(pod.as_str()))
    }

    /// Tells a user why another task can't have this server's database, which is at `path`.
    pub(super) fn refuse_second_writer(&self, path: &Path) -> String {
        format!(
            "it would be a second writer of the database in {}, where {} (process {}) runs already. Stop that \
             server, give each its own folder, or mount it read-only (:ro)",
            path.display(),
            self.program,
            self.pid
        )
    }

    /// The link to what it holds of its data directory: that directory, or a file in it.
    fn held(&self) -> Option<PathBuf> {
        let Some(file) = open_file_of(self.database) else { return Some(self.path("cwd")) };
        self.find_open(|target| target.ends_with(file))
    }

    fn path(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/{name}", self.pid))
    }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

#[cfg(test)]
pub(super) mod stand_in {
    use std::io::Read as _;
    use std::net::TcpListener;
    use std::os::fd::OwnedFd;
    use std::path::Path;
    use std::process::{Child, Command, Stdio};

    /// A shell with the name of a server, which listens on loopback until it is dropped.
    pub(in crate::volumes) struct StandIn(Child);

    impl StandIn {
        /// Returns when `script` has run in `directory`, and the shell waits.
        pub(in crate::volumes) fn start(name: &str, directory: &Path, script: &str) -> Self {
            let programs = tempfile::tempdir().unwrap();
            std::os::unix::fs::symlink("/bin/sh", programs.path().join(name)).unwrap();
            let listener = OwnedFd::from(TcpListener::bind("127.0.0.1:0").unwrap());
            let mut command = Command::new(programs.path().join(name));
            command.args(["-c", &format!("{script}\necho; read line")]).current_dir(directory);
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(listener);
            let mut child = command.spawn().unwrap();
            child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            let process = super::ServerProcess {
                pid: child.id().cast_signed(),
                database: "",
                program: String::new(),
            };
            while !process.is_asleep() {
                std::thread::yield_now();
            }
            Self(child)
        }

        pub(in crate::volumes) fn pid(&self) -> i32 {
            self.0.id().cast_signed()
        }
    }

    impl Drop for StandIn {
        fn drop(&mut self) {
            // It ends with its input.
            self.0.wait().unwrap();
        }
    }
}
