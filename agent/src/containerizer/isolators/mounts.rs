//! Volumes as bind mounts. Only the container sees them, so deleting a sandbox never reaches their files.

use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::launcher::setup::SetupStep;
use crate::sandbox::directory::Directory;

/// A file or directory at another path.
#[derive(Debug, Clone)]
pub struct Mount {
    /// An absolute path on the host.
    pub source: PathBuf,
    /// Whether the source is in a sandbox, and created if it is missing.
    pub may_be_new: bool,
    /// Within the sandbox, where it is created; or an absolute path that exists.
    pub target: PathBuf,
    /// Whether writing through the target is refused.
    pub read_only: bool,
}

/// Creates the mount points, and returns the steps in the order of `mounts`.
pub(super) fn steps(
    mounts: &[Mount],
    sandbox: &Path,
    owner: Option<(u32, u32)>,
) -> Result<Vec<SetupStep>, String> {
    let mut steps = Vec::new();
    for mount in mounts {
        let paths = prepare(mount, sandbox, owner);
        let (source, target) = paths
            .map_err(|error| format!("mount {:?} at {:?}: {error}", mount.source, mount.target))?;
        steps.push(SetupStep::Bind { source, target: target.clone() });
        steps.extend(mount.read_only.then_some(SetupStep::ReadOnly { target }));
    }
    Ok(steps)
}

fn prepare(
    Mount { source, may_be_new, target, .. }: &Mount,
    sandbox: &Path,
    owner: Option<(u32, u32)>,
) -> io::Result<(CString, CString)> {
    if *may_be_new && !source.exists() {
        Directory::open(Path::new("/"))?.make(source, owner)?;
    }
    let is_directory = source.metadata()?.is_dir();
    let (above, name) = target
        .parent()
        .zip(target.file_name())
        .ok_or_else(|| io::Error::other("the container path needs a name"))?;
    match (target.is_absolute(), is_directory) {
        (true, _) if target.exists() => {}
        (true, _) => {
            return Err(io::Error::other(
                "without an image, an absolute container path must exist on the host",
            ));
        }
        (false, true) => drop(Directory::open(sandbox)?.make(target, owner)?),
        (false, false) => Directory::open(sandbox)?.make(above, owner)?.make_file(name)?,
    }
    Ok((CString::new(source.as_os_str().as_bytes())?, CString::new(target.as_os_str().as_bytes())?))
}
