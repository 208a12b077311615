//! Creates, joins, inspects, empties and removes control groups.
//!
//! Independent of controllers: the isolators decide what is written into which file.

use std::{
    ffi::OsStr,
    fs, io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{CWD, Mode, OFlags},
    process::{Pid, Signal},
};

use super::wire::Group;

/// The directory below the mount point of a hierarchy that only Meros uses.
const TOP: &str = "meros";

/// How often a group that was frozen and killed is checked before the caller has to try again.
const ROUNDS: usize = 3;

/// The directory that holds an agent's groups in the hierarchy mounted at `mount`.
pub fn instance_dir(mount: &Path, instance: &str) -> PathBuf {
    mount.join(TOP).join(instance)
}

/// The path of a group, from its bytes on the wire.
pub fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Descriptors by which a process that is being started enters a group.
#[derive(Debug)]
pub struct Entrance {
    /// A process joins the group by writing "0" here.
    pub procs: OwnedFd,
    /// For a v2 group: the directory in which the process can be created instead.
    pub dir: Option<OwnedFd>,
}

/// Creates a group with its settings, and opens the descriptors to enter it.
pub fn make(group: &Group) -> Result<Entrance, (String, io::Error)> {
    let dir = path(&group.dir);
    make_dir(dir).map_err(|error| (format!("make cgroup {}", dir.display()), error))?;
    let not_opened = |error| (format!("open cgroup {}", dir.display()), error);
    let opened = open(CWD, dir, OFlags::PATH | OFlags::DIRECTORY).map_err(not_opened)?;
    for (file, contents) in &group.settings {
        write_at(opened.as_fd(), path(file), contents)
            .map_err(|error| (format!("write {}", dir.join(path(file)).display()), error))?;
    }
    entrance(opened).map_err(not_opened)
}

/// Opens a group that exists.
pub(crate) fn enter(dir: &Path) -> io::Result<Entrance> {
    entrance(open(CWD, dir, OFlags::PATH | OFlags::DIRECTORY)?)
}

fn make_dir(dir: &Path) -> io::Result<()> {
    match fs::create_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir_all(dir),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        done => done,
    }
}

/// A process with one thread that moves itself by v1's `tasks` needs no lock on all processes of the
/// host; by `cgroup.procs`, the only way in v2, it now and then waits 20 ms for one.
fn entrance(dir: OwnedFd) -> io::Result<Entrance> {
    if let Ok(procs) = open(dir.as_fd(), Path::new("tasks"), OFlags::WRONLY) {
        return Ok(Entrance { procs, dir: None });
    }
    let procs = open(dir.as_fd(), Path::new("cgroup.procs"), OFlags::WRONLY)?;
    Ok(Entrance { procs, dir: Some(dir) })
}

fn open(dir: BorrowedFd<'_>, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    Ok(rustix::fs::openat(dir, path, flags | OFlags::CLOEXEC, Mode::empty())?)
}

/// Reads a file of a few lines, which the kernel hands out at once.
pub(crate) fn read_short(file: &Path) -> io::Result<Vec<u8>> {
    let mut buffer = [0; 1024];
    let length = rustix::io::read(open(CWD, file, OFlags::RDONLY)?, &mut buffer)?;
    Ok(buffer[..length].to_vec())
}

/// Writes to a file that must exist: files can't be created in these file systems.
pub fn write(file: &Path, contents: &[u8]) -> io::Result<()> {
    write_at(CWD, file, contents)
}

fn write_at(dir: BorrowedFd<'_>, file: &Path, contents: &[u8]) -> io::Result<()> {
    rustix::io::write(open(dir, file, OFlags::WRONLY)?, contents)?;
    Ok(())
}

/// Moves the calling process, with all its threads, into a group, which is created if necessary.
pub fn join(dir: &Path) -> io::Result<()> {
    make_dir(dir)?;
    write(&dir.join("cgroup.procs"), b"0")
}

/// The processes in a group, those of groups below it included.
pub fn processes(dir: &Path) -> io::Result<Vec<Pid>> {
    let listed = fs::read_to_string(dir.join("cgroup.procs"))?;
    let mut found: Vec<Pid> =
        listed.lines().filter_map(|line| Pid::from_raw(line.parse().ok()?)).collect();
    for below in below(dir) {
        found.extend(processes(&below).unwrap_or_default());
    }
    Ok(found)
}

/// The groups directly below one. Most have none.
fn below(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    entries
        .filter_map(Result::ok)
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

/// Sends a signal to each process of a group. True if there was one.
pub fn signal(dir: &Path, signal: Signal) -> bool {
    let found = processes(dir).unwrap_or_default();
    for pid in &found {
        // A process that has ended meanwhile needs no signal.
        let _ = rustix::process::kill_process(*pid, signal);
    }
    !found.is_empty()
}

/// Kills all processes of a group so that none can escape by forking. They may take a moment to
/// end.
pub fn kill(dir: &Path) {
    // v2: one write kills all processes, those of groups below included.
    if write(&dir.join("cgroup.kill"), b"1").is_ok() {
        return;
    }
    // v1: frozen processes can't fork; the signal takes effect when they are thawed.
    let freezer = dir.join("freezer.state");
    let freezes = write(&freezer, b"FROZEN").is_ok();
    for _ in 0..ROUNDS {
        if !signal(dir, Signal::KILL) {
            break;
        }
        if freezes {
            break;
        }
    }
    if freezes {
        let _ = write(&freezer, b"THAWED");
    }
}

/// The result of an attempt to remove a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// It was removed, or never existed.
    Gone,
    /// It still contains processes.
    Busy,
}

/// Removes a group and those below it, if no process is in them.
pub fn remove(dir: &Path) -> io::Result<Removal> {
    if let Some(done) = try_remove(dir)? {
        return Ok(done);
    }
    // Busy because of processes, or because of groups that the task created below its own.
    for below in below(dir) {
        if remove(&below)? == Removal::Busy {
            return Ok(Removal::Busy);
        }
    }
    Ok(try_remove(dir)?.unwrap_or(Removal::Busy))
}

/// `None` when the directory is reported as busy, which has two possible reasons.
fn try_remove(dir: &Path) -> io::Result<Option<Removal>> {
    match fs::remove_dir(dir) {
        Ok(()) => Ok(Some(Removal::Gone)),
        Err(error) => match error.kind() {
            io::ErrorKind::NotFound => Ok(Some(Removal::Gone)),
            io::ErrorKind::ResourceBusy | io::ErrorKind::DirectoryNotEmpty => Ok(None),
            _ => Err(error),
        },
    }
}

/// Removes the directories for an agent's groups in one hierarchy, as far as they are empty.
pub fn remove_instance(mount: &Path, instance: &str) {
    // Other agents of this host may have groups below `TOP`: then it stays.
    let _ = fs::remove_dir(instance_dir(mount, instance));
    let _ = fs::remove_dir(mount.join(TOP));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_is_not_there_is_gone() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        assert_eq!(remove(&dir.path().join("x")).expect("no error"), Removal::Gone);
        fs::create_dir_all(dir.path().join("x/y/z")).expect("writable");
        assert_eq!(remove(&dir.path().join("x")).expect("no error"), Removal::Gone);
    }

    #[test]
    fn a_setting_that_the_kernel_does_not_have_is_named_in_the_error() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let group = Group {
            dir: dir.path().join("g").as_os_str().as_bytes().to_vec(),
            settings: vec![(b"cpu.shares".to_vec(), b"2".to_vec())],
        };
        let (step, error) = make(&group).expect_err("this is no cgroup file system");
        assert!(step.ends_with("g/cpu.shares"), "{step}");
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_v1_group_is_killed_while_it_is_frozen() {
        let dir = Path::new("/sys/fs/cgroup/freezer").join(format!("meros-{}", std::process::id()));
        if fs::create_dir(&dir).is_err() {
            // The hierarchy doesn't exist here, or we may not write to it.
            return;
        }
        let forks = "echo 0 > $0/cgroup.procs; trap '' TERM; \
                     while :; do sh -c 'sleep 0.01' & sleep 0.01; done";
        let mut child = std::process::Command::new("sh")
            .args(["-c", forks])
            .arg(&dir)
            .spawn()
            .expect("a shell");
        while processes(&dir).expect("readable").len() < 2 {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        while remove(&dir).expect("ours") == Removal::Busy {
            kill(&dir);
            let _ = child.try_wait();
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        assert_eq!(child.wait().expect("it ended").code(), None);
    }
}
