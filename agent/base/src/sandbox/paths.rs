//! Where a sandbox lies, and how it is made.
//!
//! The tree is the one that tools know from Mesos agents:
//! `slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>`, with a link
//! `latest` beside the runs. Ids are path components as they are: their rules forbid `/` and `..`.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Component, Path, PathBuf},
};

use meros_proto::ids::{AgentId, ContainerId, ExecutorId, FrameworkId};

use super::access::make_behind_gate;
use super::directory::Directory;
use crate::work_dir::SANDBOXES;

/// The name of the link to an executor's newest run.
const LATEST: &str = "latest";

/// Holds the sandboxes of containers that are in another; in the work directory, of standalone ones.
pub const NESTED: &str = "containers";

/// The directory of one executor, below which its runs lie.
pub fn executor_dir(
    work_dir: &Path,
    agent: &AgentId,
    framework: &FrameworkId,
    executor: &ExecutorId,
) -> PathBuf {
    work_dir
        .join("slaves")
        .join(agent.as_str())
        .join("frameworks")
        .join(framework.as_str())
        .join("executors")
        .join(executor.as_str())
}

/// The sandbox of one container.
pub fn run_dir(
    work_dir: &Path,
    agent: &AgentId,
    framework: &FrameworkId,
    executor: &ExecutorId,
    container: &ContainerId,
) -> PathBuf {
    executor_dir(work_dir, agent, framework, executor).join("runs").join(container.as_str())
}

/// The folders `runs` of all executors, of earlier ids of the agent too.
pub fn run_folders(work_dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let agents = directories(&work_dir.join(SANDBOXES));
    let frameworks = agents.flat_map(|agent| directories(&agent.join("frameworks")));
    let executors = frameworks.flat_map(|framework| directories(&framework.join("executors")));
    executors.map(|executor| executor.join("runs"))
}

/// The directories in a folder, without links.
pub fn directories(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir())).map(|it| it.path())
}

/// The sandbox of a container nested in another, whose sandbox is `outer`.
pub fn nested_dir(outer: &Path, container: &ContainerId) -> PathBuf {
    container
        .as_str()
        .split('.')
        .skip(1)
        .fold(outer.to_owned(), |dir, name| dir.join(NESTED).join(name))
}

/// The sandbox that a nested container's sandbox is in.
pub fn parent_dir(nested: &Path) -> &Path {
    nested.ancestors().nth(2).unwrap_or(nested)
}

/// Splits a sandbox into the outermost one, and the rest, in which a parent container could have put links.
pub fn split<'a>(sandbox: &'a Path, container: &ContainerId) -> (&'a Path, &'a Path) {
    let outer = container.as_str().matches('.').fold(sandbox, |dir, _| parent_dir(dir));
    (outer, sandbox.strip_prefix(outer).unwrap_or(sandbox))
}

/// Deletes a sandbox if it exists, without following such links.
pub fn remove(sandbox: &Path, container: &ContainerId) -> io::Result<()> {
    let (outer, below) = split(sandbox, container);
    match below.parent().zip(below.file_name()) {
        Some((above, name)) if sandbox.exists() => {
            Directory::open(outer)?.make_beneath(above, None)?.remove(name)
        }
        Some(_) => Ok(()),
        None => meros_images::tree::remove(sandbox),
    }
}

/// Holds a directory for each isolated container, with its changes to its image.
pub fn provisions_dir(work_dir: &Path) -> PathBuf {
    work_dir.join("provisions")
}

/// The virtual path under which an executor's newest sandbox is readable.
pub fn virtual_latest(framework: &FrameworkId, executor: &ExecutorId) -> String {
    format!("/framework/{framework}/executor/{executor}/latest")
}

/// Makes the sandbox of a nested container, if it isn't there, and gives it to `owner` (uid, gid).
pub fn make_nested(sandbox: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    // The directories above it are a task's.
    let outer = parent_dir(sandbox);
    let below = sandbox.strip_prefix(outer).unwrap_or(sandbox);
    Directory::open(outer)?.make_beneath(below, owner)?.give(owner)
}

/// Makes an outermost sandbox, if it isn't there, and points its `latest` link to it.
///
/// `owner` (uid, gid) gets the sandbox, not the directories above it.
///
/// # Errors
/// What the system said; a part of the tree may then exist.
pub fn make(sandbox: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    // Empty folders that old sandboxes left may be deleted at this moment.
    make_behind_gate(sandbox).or_else(|_| make_behind_gate(sandbox))?;
    if let Some((uid, gid)) = owner {
        std::os::unix::fs::lchown(sandbox, Some(uid), Some(gid))?;
    }
    if let (Some(runs), Some(run)) = (sandbox.parent(), sandbox.file_name())
        && runs.file_name().is_some_and(|name| name == "runs")
    {
        point_latest(runs, Path::new(run))?;
    }
    Ok(())
}

/// Replaces the link in one step, so that a reader never finds it missing.
fn point_latest(runs: &Path, run: &Path) -> io::Result<()> {
    let latest = runs.join(LATEST);
    match symlink(run, &latest) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        done => return done,
    }
    let mut fresh = run.as_os_str().to_owned();
    fresh.push(".latest");
    let fresh = runs.join(fresh);
    if let Err(error) = symlink(run, &fresh)
        && error.kind() != io::ErrorKind::AlreadyExists
    {
        return Err(error);
    }
    fs::rename(fresh, latest)
}

/// The path as it leads from a sandbox to a place below it; `None` when it leads elsewhere.
pub fn within(path: &str) -> Option<PathBuf> {
    let path = Path::new(path);
    let plain = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
    let stays = path.components().all(plain) && path.components().next().is_some();
    stays.then(|| path.components().filter(|part| *part != Component::CurDir).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids() -> (AgentId, FrameworkId, ExecutorId) {
        (
            AgentId::parse("a-S1").expect("a valid id"),
            FrameworkId::parse("f-1").expect("a valid id"),
            ExecutorId::parse("web.1").expect("a valid id"),
        )
    }

    #[test]
    fn the_newest_sandbox_is_behind_the_latest_link() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (agent, framework, executor) = ids();
        for run in ["c1", "c2", "c2"] {
            let container = ContainerId::parse(run).expect("a valid id");
            let sandbox = run_dir(work.path(), &agent, &framework, &executor, &container);
            make(&sandbox, None).expect("the sandbox is made");
            fs::write(sandbox.join("stdout"), run).expect("the sandbox is writable");
        }
        let latest = executor_dir(work.path(), &agent, &framework, &executor).join("runs/latest");
        assert_eq!(fs::read_link(&latest).expect("a link"), Path::new("c2"));
        assert_eq!(fs::read_to_string(latest.join("stdout")).expect("readable"), "c2");
        assert_eq!(fs::read_dir(latest.parent().expect("runs")).expect("readable").count(), 3);
    }

    #[test]
    fn a_file_in_the_place_of_a_sandbox_is_refused() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let sandbox = work.path().join("runs/c1");
        fs::create_dir(work.path().join("runs")).expect("writable");
        fs::write(&sandbox, "").expect("writable");
        assert_eq!(make(&sandbox, None).map_err(|e| e.kind()), Err(io::ErrorKind::AlreadyExists));
    }

    #[test]
    fn virtual_paths_are_those_that_clients_ask_for() {
        let (_, framework, executor) = ids();
        assert_eq!(virtual_latest(&framework, &executor), "/framework/f-1/executor/web.1/latest");
    }

    #[test]
    fn no_path_leads_out_of_a_sandbox() {
        for (path, stays) in [
            ("data", Some("data")),
            ("./a/b/", Some("a/b")),
            ("/etc", None),
            ("../x", None),
            ("a/../../x", None),
            ("", None),
        ] {
            assert_eq!(within(path), stays.map(PathBuf::from), "{path}");
        }
    }
}
